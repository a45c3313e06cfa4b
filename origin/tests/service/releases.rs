//! Peers of other releases. They are imitated by what they send: none before 0.4.0 announces its release.

use std::net::SocketAddr;
use std::time::Duration;

use fabric::v1::cluster_client::ClusterClient;
use fabric::v1::media_client::MediaClient;
use fabric::v1::raft_client::RaftClient;
use fabric::v1::{self, to_edge, to_origin};
use node::link::{Address, Listener, Settings};
use tokio::sync::mpsc;
use tokio_stream::{Stream, StreamExt as _};
use tonic::Status;
use tonic::service::Routes;
use tonic::transport::{Channel, Endpoint, Server};

use crate::fake_cluster::Cluster;

/// Nothing here takes this long.
const TIMEOUT: Duration = Duration::from_secs(30);

const GO_THROUGH: &str = "update the older node to 0.5.0 first";

/// The path of the probe. Origins have this method from 0.3.0 on.
const HEALTH: &str = "/selvage.fabric.v1.Recordings/Health";

/// An origin that announces nothing.
struct Imitation {
    address: Address,
    /// The paths of the calls that it has received.
    calls: mpsc::UnboundedReceiver<String>,
}

impl Imitation {
    /// An origin of 0.2.0, or with `has_health` of 0.3.0.
    async fn start(has_health: bool) -> Self {
        let listener = Listener::tcp(([127, 0, 0, 1], 0).into())
            .await
            .unwrap()
            .unguarded();
        let address = listener.to_string().parse().unwrap();
        let (called, calls) = mpsc::unbounded_channel();
        let answer = move |uri: http::Uri| {
            let _ = called.send(uri.path().to_owned());
            std::future::ready(match has_health && uri.path() == HEALTH {
                true => http::Response::new(axum::body::Body::from(vec![0; 5])),
                false => Status::unimplemented("").into_http(),
            })
        };
        let server =
            Server::builder().add_routes(Routes::from(axum::Router::new().fallback(answer)));
        tokio::spawn(server.serve_with_incoming(listener.incoming()));
        Self { address, calls }
    }
}

fn endpoint(addr: SocketAddr) -> Endpoint {
    Endpoint::from_shared(format!("http://{addr}")).unwrap()
}

/// A channel of a program that announces nothing.
fn unannounced(cluster: &Cluster) -> Channel {
    endpoint(cluster.addresses[0]).connect_lazy()
}

/// The messages of a link that stays open after its first one.
fn open_with<T>(first: T) -> impl Stream<Item = T> {
    tokio_stream::once(first).chain(tokio_stream::pending())
}

/// Opens the media link of `edge-0`.
async fn greet(channel: Channel) -> Result<(), Status> {
    let hello = to_origin::Body::Hello(v1::Hello {
        edge: "edge-0".into(),
        incarnation: 1,
        wants_members: true,
    });
    let messages = open_with(v1::ToOrigin { body: Some(hello) });
    let mut link = MediaClient::new(channel).link(messages).await?;
    let first = link.get_mut().message().await?.unwrap().body;
    assert!(matches!(first, Some(to_edge::Body::Welcome(_))));
    Ok(())
}

/// Opens and closes a Raft stream in the name of an origin at this address.
async fn exchange(cluster: &Cluster, address: &Address) -> Result<(), Status> {
    let status = cluster.plain_status(0).await;
    let hello = v1::RaftBatch {
        hello: Some(v1::RaftHello {
            from: 9,
            to: status.node,
            cluster: status.cluster,
            name: "origin-9".into(),
            address: address.to_string(),
        }),
        ..v1::RaftBatch::default()
    };
    let mut client = RaftClient::new(unannounced(cluster));
    client.exchange(tokio_stream::once(hello)).await.map(drop)
}

#[track_caller]
fn assert_names(refused: Result<(), Status>, text: &str) {
    let status = refused.unwrap_err();
    assert!(status.message().contains(text), "{status}");
}

#[tokio::test]
async fn edges_and_origins_that_announce_no_release_are_refused() {
    let cluster = Cluster::start(1).await;
    assert_names(greet(unannounced(&cluster)).await, GO_THROUGH);
    let old = Imitation::start(true).await;
    assert_names(exchange(&cluster, &old.address).await, GO_THROUGH);
}

#[tokio::test]
async fn an_origin_of_0_3_0_is_not_added() {
    let cluster = Cluster::start(1).await;
    let request = v1::AddRequest {
        node: 0,
        address: Imitation::start(true).await.address.to_string(),
        name: "origin-9".into(),
        stamp: 1,
    };
    let added = ClusterClient::new(unannounced(&cluster)).add(request).await;
    assert_names(added.map(drop), GO_THROUGH);
    assert_eq!(cluster.plain_status(0).await.members.len(), 1);
}

#[tokio::test]
async fn no_link_is_made_to_an_origin_that_announces_no_release() {
    for has_health in [false, true] {
        let old = Imitation::start(has_health).await;
        let refused = node::link::dial(&old.address, &Settings::default(), None).await;
        let reason = node::link::refusal(&refused.unwrap_err()).unwrap();
        assert!(reason.contains(GO_THROUGH), "{reason}");
    }
}

#[tokio::test]
async fn a_new_origin_asks_an_origin_of_0_3_0_for_nothing_but_its_release() {
    let mut old = Imitation::start(true).await;
    let (mut cluster, mut listeners) = Cluster::planned(1, |_| {}).await;
    cluster.spawn(0, listeners.remove(0), vec![old.address.clone()]);
    for _ in 0..3 {
        let call = tokio::time::timeout(TIMEOUT, old.calls.recv()).await;
        assert_eq!(call.unwrap().unwrap(), HEALTH);
    }
    assert!(cluster.plain_status(0).await.blank);
}

#[tokio::test]
async fn announced_releases_are_checked_both_ways_and_commands_are_always_served() {
    let cluster = Cluster::start(1).await;
    for (agent, refusal) in [
        ("selvage/99.0.0 oldest/0.3.0", None),
        ("selvage/99.0.0 oldest/98.0.0", Some("to 98.0.0 first")),
        ("selvage/0.3.9 oldest/0.2.0", Some(GO_THROUGH)),
    ] {
        let endpoint = endpoint(cluster.addresses[0]).user_agent(agent);
        let channel = endpoint.unwrap().connect_lazy();
        let greeted = greet(channel.clone()).await;
        match refusal {
            Some(text) => assert_names(greeted, text),
            None => greeted.unwrap(),
        }
        let mut command = ClusterClient::new(channel);
        command.status(v1::StatusRequest::default()).await.unwrap();
    }
}
