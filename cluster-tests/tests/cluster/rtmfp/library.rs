//! The client library over RTMFP: streams, calls and shared objects as over RTMP, and the
//! fallback to RTMP if UDP is blocked.

use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use amf::Value;
use bytes::Bytes;
use client::{
    Connection, Error, Fallback, Item, NetConnection, NetStream, Options, Player, Publisher,
    Scheme, SharedObject, StreamEvent, Target,
};
use model::ObjectKind;
use rtmp::{Message, MessageKind, StreamId};
use selvage_cluster_tests::lab::{Cluster, Dev, SOON, Settings, tier};
use tokio::time::timeout;

fn rtmfp(dev: &mut Dev, edge: usize, rest: &str) -> Target {
    let addr = dev.process.listening(&format!("edge-{edge}"), "rtmfp");
    format!("rtmfp://{addr}/{rest}").parse().unwrap()
}

/// A group of pictures with audio: a key frame of several packets, and following frames.
fn frames() -> Vec<(MessageKind, u32, Bytes)> {
    let mut key = vec![0x17, 1, 0, 0, 0];
    key.extend((0..60_000_u32).map(|n| n.to_be_bytes()[3]));
    let avc = Bytes::from_static(&[0x17, 0, 0, 0, 0, 1, 2, 3, 4]);
    let aac = Bytes::from_static(&[0xaf, 0, 0x12, 0x10]);
    let mut frames = vec![
        (MessageKind::Video, 0, avc),
        (MessageKind::Audio, 0, aac),
        (MessageKind::Video, 0, Bytes::from(key)),
    ];
    for number in 1..40_u32 {
        let [.., low] = number.to_be_bytes();
        let delta = vec![0x27, 1, 0, 0, 0, low];
        let sound = vec![0xaf, 1, low];
        frames.push((MessageKind::Audio, number * 40, Bytes::from(sound)));
        frames.push((MessageKind::Video, number * 40, Bytes::from(delta)));
    }
    frames
}

/// The status for a published stream. Everything sent after it arrives.
const PUBLISHED: &str = "NetStream.Play.PublishNotify";

async fn until_published(player: &mut Player) {
    let told = async {
        loop {
            if let Item::Status(status) = player.next().await.unwrap()
                && status.code == PUBLISHED
            {
                return;
            }
        }
    };
    timeout(SOON, told).await.expect(PUBLISHED);
}

async fn next_media(player: &mut Player) -> Message {
    loop {
        let next = timeout(SOON, player.next_message()).await;
        let next = next.expect("a message in time").unwrap();
        let message = next.expect("the stream goes on").message;
        if matches!(message.kind, MessageKind::Audio | MessageKind::Video) {
            return message;
        }
    }
}

#[tokio::test]
async fn a_stream_published_by_rtmfp_is_played_at_another_edge_by_both_protocols() {
    let cluster = Cluster::start_lossless(2, 2);
    let [target, far] = [0, 1].map(|edge| {
        let url = format!("rtmfp://{}/live/a", cluster.rtmfp(edge));
        url.parse::<Target>().unwrap()
    });
    let near: Target = cluster.url(1, "live", "a").parse().unwrap();
    let mut players = Vec::new();
    for target in [far, near] {
        players.push(Player::open(&target, &Options::player()).await.unwrap());
    }
    let mut publisher = Publisher::open(&target, &Options::publisher())
        .await
        .unwrap();
    assert_eq!(publisher.connection().scheme(), Scheme::Rtmfp);
    assert_eq!(publisher.connection().fell_back(), None);
    for player in &mut players {
        until_published(player).await;
    }
    let frames = frames();
    let mut got = [Vec::new(), Vec::new()];
    for (kind, time, body) in &frames {
        publisher.send(*kind, *time, body.clone()).await.unwrap();
        // One after the other, because an edge drops what it cannot send in time.
        for (player, got) in players.iter_mut().zip(&mut got) {
            tokio::select! {
                message = next_media(player) => got.push(message),
                ended = publisher.idle() => panic!("the publisher ended: {ended:?}"),
            }
        }
    }
    for (player, got) in players.into_iter().zip(got) {
        let same = |(m, (kind, time, body)): (&Message, &(MessageKind, u32, Bytes))| {
            (m.kind, m.time, &m.payload) == (*kind, *time, body)
        };
        assert!(got.iter().zip(&frames).all(same), "{got:?}");
        player.close().await.unwrap();
    }
    publisher.close().await.unwrap();
}

#[tokio::test]
async fn streams_calls_and_objects_work_as_by_rtmp() {
    let mut dev = Dev::start(1, 2);
    let target = rtmfp(&mut dev, 0, "chat");
    let (nc, _events) = NetConnection::connect(&target, &Options::player())
        .await
        .unwrap();
    let other: Target = format!("rtmp://{}/chat", dev.rtmp(1)).parse().unwrap();
    let (far, _far_events) = NetConnection::connect(&other, &Options::player())
        .await
        .unwrap();

    let error = nc.call("nothing", []).await.unwrap_err();
    assert!(matches!(error, Error::CallFailed(_)), "{error}");
    nc.ping().await.unwrap();

    let (there, mut heard) = NetStream::open(&far).await.unwrap();
    there.play("words", Default::default()).await.unwrap();
    let (ns, _statuses) = NetStream::open(&nc).await.unwrap();
    ns.publish("words", client::PublishMode::Live)
        .await
        .unwrap();
    let told = async {
        loop {
            if let StreamEvent::Status(status) = heard.next().await.unwrap()
                && status.code == PUBLISHED
            {
                return;
            }
        }
    };
    timeout(SOON, told).await.expect(PUBLISHED);
    ns.send(0, "onWords", ["hello".into()]).await.unwrap();
    let words = async {
        loop {
            if let StreamEvent::Message(arrival) = heard.next().await.unwrap()
                && let Ok(values) = amf::amf0::read_all(&arrival.message.payload)
                && values.first() == Some(&Value::from("onWords"))
            {
                return values;
            }
        }
    };
    let words = timeout(SOON, words).await.unwrap();
    assert_eq!(words.get(1), Some(&Value::from("hello")));

    let (here, _changes) = SharedObject::connect(&nc, "room", ObjectKind::Temporary)
        .await
        .unwrap();
    let (_there, mut told) = SharedObject::connect(&far, "room", ObjectKind::Temporary)
        .await
        .unwrap();
    here.set("topic", "datagrams".into()).await.unwrap();
    let seen = async {
        loop {
            let event = told.next().await.unwrap();
            if format!("{event:?}").contains("datagrams") {
                return;
            }
        }
    };
    timeout(SOON, seen).await.expect("the change is told");
    nc.close().await.unwrap();
}

/// An edge without RTMFP.
fn without_datagrams() -> (Cluster, Settings) {
    let settings = Settings::new("rtmfp.enabled = false");
    (Cluster::start_with(1, 1, &settings.args()), settings)
}

fn at(addr: SocketAddr) -> Target {
    format!("rtmfp://{addr}/live").parse().unwrap()
}

#[tokio::test]
async fn a_client_falls_back_at_once_if_the_udp_port_is_closed() {
    let (cluster, _file) = without_datagrams();
    let target = at(cluster.edges[0].addr);
    let connection = Connection::open(&target, &Options::player()).await.unwrap();
    assert_eq!(connection.scheme(), Scheme::Rtmp);
    let fell = connection.fell_back().expect("it says so");
    assert_eq!(Some(&fell.to), target.without_datagrams().as_ref());

    // The closed port is the reason, not a timeout.
    let never = Options::player().with_fallback(Fallback::Never);
    let error = Connection::open(&target, &never).await.unwrap_err();
    assert!(matches!(error, Error::Connect { .. }), "{error}");
}

#[tokio::test]
async fn a_client_without_a_fallback_waits_for_a_slow_edge() {
    let mut cluster = Cluster::start(1, 1);
    let target = at(cluster.rtmfp(0));
    let options = Options::player()
        .with_fallback(Fallback::Never)
        .with_patience(SOON);
    cluster.edges[0].process.freeze();
    let mut opening = Box::pin(Connection::open(&target, &options));
    let early = timeout(2 * client::limits::DATAGRAM_PATIENCE, &mut opening).await;
    assert!(early.is_err(), "the client has given up");
    cluster.edges[0].process.thaw();
    assert_eq!(opening.await.unwrap().scheme(), Scheme::Rtmfp);
}

/// The timed tier checks the three seconds.
#[tokio::test]
async fn a_client_falls_back_to_rtmp_within_three_seconds_if_udp_is_blocked() {
    let (cluster, _file) = without_datagrams();
    let addr = cluster.edges[0].addr;
    // Like a firewall that drops packets.
    let _silent = UdpSocket::bind(addr).unwrap();
    let (nc, _events) = NetConnection::connect(&at(addr), &Options::player())
        .await
        .unwrap();
    assert_eq!(nc.scheme(), Scheme::Rtmp);
    let fell = nc.fell_back().expect("it says so");
    assert!(fell.why.contains("RTMFP"), "{}", fell.why);
    let error = NetStream::open_direct(&nc, |_| true).await.unwrap_err();
    assert!(matches!(error, Error::NoPeers), "{error}");

    let other = Fallback::To(format!("rtmp://{addr}/other").parse().unwrap());
    let options = Options::player().with_fallback(other.clone());
    let connection = Connection::open(&at(addr), &options).await.unwrap();
    let to = connection.fell_back().map(|fell| fell.to.clone());
    assert_eq!(to.map(Fallback::To), Some(other));
}

#[tokio::test]
async fn an_edge_learns_at_once_that_a_client_has_gone() {
    let cluster = Cluster::with_config(1, "", 1, "publish.timeout = '1h'");
    let edge = cluster.edges[0].listener("rtmfp");
    let target: Target = format!("rtmfp://{edge}/live/left").parse().unwrap();
    let first = Publisher::open(&target, &Options::publisher())
        .await
        .unwrap();
    assert_eq!(first.stream(), StreamId(1));
    first.close_abruptly();
    let began = Instant::now();
    // The name is released at once, not after a timeout.
    loop {
        match Publisher::open(&target, &Options::publisher()).await {
            Ok(_) => return,
            Err(error) => assert!(began.elapsed() < SOON, "{error}"),
        }
    }
}

mod timed {
    use super::*;

    #[weight(light)]
    #[tokio::test]
    async fn a_client_connects_soon_without_udp() {
        let (cluster, _file) = without_datagrams();
        let addr = cluster.edges[0].addr;
        let connect = async || {
            let began = Instant::now();
            Connection::open(&at(addr), &Options::player())
                .await
                .unwrap();
            began.elapsed()
        };
        tier::within(
            "with a closed port",
            Duration::from_secs(1),
            connect().await,
        );
        let _silent = UdpSocket::bind(addr).unwrap();
        tier::within(
            "with a silent port",
            Duration::from_secs(3),
            connect().await,
        );
    }

    #[weight(light)]
    #[tokio::test]
    async fn a_publisher_closes_promptly() {
        let mut dev = Dev::start(1, 1);
        let target = rtmfp(&mut dev, 0, "live/a");
        let publisher = Publisher::open(&target, &Options::publisher()).await;
        let began = Instant::now();
        publisher.unwrap().close().await.unwrap();
        tier::within("closing", Duration::from_secs(2), began.elapsed());
    }
}
