//! Peers of other releases. They are imitated by what they send: none before 0.4.0 announces its release.

use std::net::SocketAddr;
use std::time::Duration;

use fabric::v1::apps_client::AppsClient;
use fabric::v1::cluster_client::ClusterClient;
use fabric::v1::media_client::MediaClient;
use fabric::v1::peers_client::PeersClient;
use fabric::v1::raft_client::RaftClient;
use fabric::v1::shared_client::SharedClient;
use fabric::v1::{self, to_directory, to_edge, to_origin};
use ledger::wire;
use model::{EdgeId, EdgeLife, LogIndex};
use node::link::{Address, Listener, Settings};
use tokio::sync::mpsc;
use tokio_stream::{Stream, StreamExt as _};
use tonic::service::Routes;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Code, Status, Streaming};

use crate::fake_cluster::Cluster;

/// Nothing here takes this long.
const TIMEOUT: Duration = Duration::from_secs(30);

const GO_THROUGH: &str = "update the older node to 0.3.0 first";

/// The method that origins have from 0.3.0 on.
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
        let listener = Listener::tcp(([127, 0, 0, 1], 0).into()).await.unwrap();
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

/// Opens the media link of `edge-0`. Edges of 0.3.0 want the members, and older ones do not.
async fn greet(channel: Channel, wants_members: bool) -> Result<(), Status> {
    let hello = to_origin::Body::Hello(v1::Hello {
        edge: "edge-0".into(),
        incarnation: 1,
        wants_members,
    });
    let messages = open_with(v1::ToOrigin { body: Some(hello) });
    let mut link = MediaClient::new(channel).link(messages).await?;
    let first = link.get_mut().message().await?.unwrap().body;
    assert!(matches!(first, Some(to_edge::Body::Welcome(_))));
    Ok(())
}

async fn attach(channel: Channel, edge: &str) -> Streaming<v1::ToReplica> {
    let attach = wire::ToOrigin::Attach {
        edge: EdgeLife {
            edge: EdgeId::new(edge).unwrap(),
            incarnation: 1,
        },
        log: ledger::LogName::default(),
        seen: LogIndex(0),
        objects: Vec::new(),
        streams: Vec::new(),
    };
    let messages = open_with(v1::ToLedger {
        messages: vec![attach.encode()],
    });
    let attached = SharedClient::new(channel).attach(messages).await;
    attached.unwrap().into_inner()
}

/// Whether the origin answers with `Attached` before it ends the call.
async fn is_attached(messages: &mut Streaming<v1::ToReplica>) -> bool {
    while let Ok(Some(batch)) = messages.message().await {
        let mut decoded = batch.messages.into_iter().map(wire::ToEdge::decode);
        if decoded.any(|it| matches!(it, Ok(wire::ToEdge::Attached { .. }))) {
            return true;
        }
    }
    false
}

async fn until_ended<T>(mut messages: Streaming<T>) {
    let ended = async { while let Ok(Some(_)) = messages.message().await {} };
    tokio::time::timeout(TIMEOUT, ended).await.unwrap();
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
        messages: Vec::new(),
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
async fn an_edge_of_0_2_0_loses_all_its_links_until_it_is_updated() {
    let cluster = Cluster::start(1).await;
    let channel = unannounced(&cluster);
    let mut ledger = attach(channel.clone(), "edge-0").await;
    assert!(is_attached(&mut ledger).await);
    let greeting = to_directory::Body::Greeting(v1::Greeting {
        edge: "edge-0".into(),
        incarnation: 1,
    });
    let greeting = open_with(v1::ToDirectory {
        body: Some(greeting),
    });
    let directory = PeersClient::new(channel.clone()).keep(greeting).await;
    let named = open_with(v1::ToApps {
        ingests: false,
        edge: "edge-0".into(),
        events: Vec::new(),
    });
    let apps = AppsClient::new(channel.clone()).serve(named).await;

    assert_names(greet(channel.clone(), false).await, GO_THROUGH);
    until_ended(ledger).await;
    until_ended(directory.unwrap().into_inner()).await;
    until_ended(apps.unwrap().into_inner()).await;
    assert!(!is_attached(&mut attach(channel.clone(), "edge-0").await).await);
    assert!(is_attached(&mut attach(channel.clone(), "edge-1").await).await);

    greet(channel.clone(), true).await.unwrap();
    assert!(is_attached(&mut attach(channel, "edge-0").await).await);
}

#[tokio::test]
async fn raft_messages_are_taken_from_an_origin_of_0_3_0_and_not_from_an_older_one() {
    let cluster = Cluster::start(1).await;
    let (old, previous) = (Imitation::start(false).await, Imitation::start(true).await);
    assert_names(exchange(&cluster, &old.address).await, GO_THROUGH);
    exchange(&cluster, &previous.address).await.unwrap();

    let folder = tempfile::tempdir().unwrap();
    let absent = Address::Unix(folder.path().join("absent"));
    let unknown = exchange(&cluster, &absent).await.unwrap_err();
    assert_eq!(unknown.code(), Code::Unavailable, "{unknown}");
}

#[tokio::test]
async fn an_origin_of_0_2_0_is_not_added() {
    let cluster = Cluster::start(1).await;
    let request = v1::AddRequest {
        node: 0,
        address: Imitation::start(false).await.address.to_string(),
        name: "origin-9".into(),
        stamp: 1,
    };
    let added = ClusterClient::new(unannounced(&cluster)).add(request).await;
    assert_names(added.map(drop), GO_THROUGH);
    assert_eq!(cluster.plain_status(0).await.members.len(), 1);
}

#[tokio::test]
async fn a_link_is_made_to_an_origin_of_0_3_0_and_not_to_an_older_one() {
    let (old, previous) = (Imitation::start(false).await, Imitation::start(true).await);
    let settings = Settings::default();
    let linked = node::link::dial(&previous.address, &settings, None).await;
    linked.unwrap();
    let refused = node::link::dial(&old.address, &settings, None).await;
    let reason = node::link::refusal(&refused.unwrap_err()).unwrap();
    assert!(reason.contains(GO_THROUGH), "{reason}");
}

#[tokio::test]
async fn a_new_origin_asks_an_origin_of_0_2_0_for_nothing_but_its_release() {
    let mut old = Imitation::start(false).await;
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
        ("selvage/0.2.9 oldest/0.1.0", Some(GO_THROUGH)),
    ] {
        let endpoint = endpoint(cluster.addresses[0]).user_agent(agent);
        let channel = endpoint.unwrap().connect_lazy();
        let greeted = greet(channel.clone(), true).await;
        match refusal {
            Some(text) => assert_names(greeted, text),
            None => greeted.unwrap(),
        }
        let mut command = ClusterClient::new(channel);
        command.status(v1::StatusRequest::default()).await.unwrap();
    }
}
