//! Clients that follow a server's reconnect request.

use std::cell::Cell;
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::limits::{FOLLOW_PAUSE, SEAM_SILENCE_MS};
use client::{Options, PlayStart, Player, Publisher, Target};
use model::{Class, Frame, Kind};
use rtmp::{Message, MessageKind, StreamId, UserControl};
use selvage_client as client;
use session::{Event, Notice};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

use crate::server::Server;

/// Far more than any test takes.
const PATIENCE: Duration = Duration::from_secs(30);

/// How often a client is rejected.
const REJECTIONS: u32 = 4;

const KEY: Bytes = Bytes::from_static(&[0x17, 1, 0, 0, 0, 1, 2, 3]);

/// A listener for clients.
struct Listener {
    listener: TcpListener,
    url: String,
}

impl Listener {
    async fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("rtmp://{}/live", listener.local_addr().unwrap());
        Self { listener, url }
    }

    fn target(&self) -> Target {
        format!("{}/a", self.url).parse().unwrap()
    }

    /// The next client, after its publish or play has begun, and the time of its connection.
    async fn accept(&self) -> (Server<TcpStream>, StreamId, Instant) {
        let (tcp, _) = self.listener.accept().await.unwrap();
        let came = Instant::now();
        let mut server = Server::new(tcp);
        let stream = server.accept().await;
        (server, stream, came)
    }
}

async fn request_reconnect(server: &mut Server<TcpStream>, tc_url: Option<&str>) {
    let asked = server.session.request_reconnect(tc_url, Instant::now());
    assert!(asked, "the client says that it follows");
    server.settle().await;
}

async fn send_video(server: &mut Server<TcpStream>, stream: StreamId, time: u32) {
    server.carrier.write_message(&Message {
        kind: MessageKind::Video,
        stream,
        time,
        payload: KEY,
    });
    server.flush().await;
}

/// Plays until the first video frame.
async fn play_until_video(target: Target) -> Bytes {
    let options = Options::player().following();
    let mut player = Player::open(&target, &options).await.unwrap();
    let seen = next_video(&mut player).await;
    player.close_abruptly();
    seen
}

async fn next_video(player: &mut Player) -> Bytes {
    loop {
        let message = player.next_message().await.unwrap().unwrap().message;
        if message.kind == MessageKind::Video {
            return message.payload;
        }
    }
}

/// Publishes until the server's part of the test ends.
async fn publish_during<T>(target: Target, server: impl Future<Output = T>) -> T {
    let publisher = async {
        let options = Options::publisher().following();
        let mut publisher = Publisher::open(&target, &options).await.unwrap();
        publisher.idle().await.unwrap_err()
    };
    tokio::select! {
        error = publisher => panic!("{error}"),
        done = server => done,
    }
}

/// Rejects the client again and again, and checks that each pause is longer. Returns the last
/// connection.
async fn reject_repeatedly(
    listener: &Listener,
    away: impl AsyncFn(Server<TcpStream>, StreamId) -> Option<Server<TcpStream>>,
) -> (Server<TcpStream>, StreamId) {
    let (mut new, mut stream, _) = listener.accept().await;
    for times in 0..REJECTIONS {
        let before = Instant::now();
        let _kept = away(new, stream).await;
        let came;
        (new, stream, came) = listener.accept().await;
        // Half of the pause, which doubles each time.
        let least = FOLLOW_PAUSE * 2_u32.pow(times) / 2;
        let waited = came - before;
        assert!(waited >= least, "{waited:?} at {times}");
    }
    (new, stream)
}

async fn within<T>(all: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, all).await.unwrap()
}

#[tokio::test]
async fn a_player_that_is_disconnected_each_time_pauses_longer_and_longer() {
    let listener = Listener::new().await;
    let server = async {
        let (mut old, ..) = listener.accept().await;
        request_reconnect(&mut old, None).await;
        let (mut new, stream) = reject_repeatedly(&listener, async |_, _| None).await;
        // The old connection has nothing more to deliver.
        drop(old);
        send_video(&mut new, stream, 40).await;
        while new.event().await.is_some() {}
    };
    let (seen, ()) =
        within(async { tokio::join!(play_until_video(listener.target()), server) }).await;
    assert_eq!(seen, KEY);
}

#[tokio::test]
async fn a_publisher_that_is_refused_each_time_pauses_longer_and_longer() {
    let listener = Listener::new().await;
    let server = async {
        let (mut old, ..) = listener.accept().await;
        request_reconnect(&mut old, None).await;
        let refuse = async |mut new: Server<TcpStream>, stream| {
            new.session
                .handle_notice(stream, Notice::Superseded, Instant::now());
            new.settle().await;
            // The connection stays open: only the status shows that it is useless.
            Some(new)
        };
        reject_repeatedly(&listener, refuse).await;
    };
    within(publish_during(listener.target(), server)).await;
}

#[tokio::test]
async fn a_player_that_is_redirected_after_each_switch_pauses_longer_and_longer() {
    let listener = Listener::new().await;
    let over = Notify::new();
    let server = async {
        let (mut old, ..) = listener.accept().await;
        request_reconnect(&mut old, None).await;
        drop(old);
        let time = Cell::new(0);
        let send_on = async |mut new: Server<TcpStream>, stream| {
            // The previous connection is closed, so the player switches at the first video frame.
            time.set(time.get() + 40);
            send_video(&mut new, stream, time.get()).await;
            over.notified().await;
            request_reconnect(&mut new, None).await;
            None
        };
        reject_repeatedly(&listener, send_on).await;
    };
    let player = async || -> ! {
        let options = Options::player().following();
        let mut player = Player::open(&listener.target(), &options).await.unwrap();
        loop {
            next_video(&mut player).await;
            over.notify_one();
        }
    };
    within(async {
        tokio::select! {
            never = player() => match never {},
            () = server => {}
        }
    })
    .await;
}

#[tokio::test]
async fn a_player_that_is_redirected_during_a_switch_continues() {
    let (listener, next) = (Listener::new().await, Listener::new().await);
    let server = async {
        let (mut old, ..) = listener.accept().await;
        request_reconnect(&mut old, None).await;
        let (mut new, ..) = listener.accept().await;
        request_reconnect(&mut new, Some(&next.url)).await;
        let (mut last, stream, _) = next.accept().await;
        drop((old, new));
        send_video(&mut last, stream, 40).await;
        while last.event().await.is_some() {}
    };
    let (seen, ()) =
        within(async { tokio::join!(play_until_video(listener.target()), server) }).await;
    assert_eq!(seen, KEY);
}

#[tokio::test]
async fn a_player_asks_the_next_server_for_a_recording_only_if_it_plays_one() {
    for (is_recorded, expected) in [(false, PlayStart::Live), (true, PlayStart::Recorded(0.0))] {
        let listener = Listener::new().await;
        let server = async {
            let (mut old, stream, _) = listener.accept().await;
            if is_recorded {
                old.carrier.write_message(&Message {
                    kind: MessageKind::UserControl,
                    stream: StreamId::CONNECTION,
                    time: 0,
                    payload: UserControl::StreamIsRecorded(stream).encode(),
                });
            }
            request_reconnect(&mut old, None).await;
            let (tcp, _) = listener.listener.accept().await.unwrap();
            Server::new(tcp).welcome().await
        };
        let asked = within(async {
            tokio::select! {
                asked = server => asked,
                _ = play_until_video(listener.target()) => panic!("no video was sent"),
            }
        })
        .await;
        assert!(
            matches!(&asked, Event::Play { window, .. } if window.start == expected),
            "{asked:?}"
        );
    }
}

#[tokio::test]
async fn a_publisher_that_is_redirected_on_standby_continues() {
    let (listener, next) = (Listener::new().await, Listener::new().await);
    let server = async {
        let (mut old, ..) = listener.accept().await;
        request_reconnect(&mut old, None).await;
        let (mut new, ..) = listener.accept().await;
        request_reconnect(&mut new, Some(&next.url)).await;
        next.accept().await;
    };
    within(publish_during(listener.target(), server)).await;
}

/// Publishes to a server that requests a reconnect and ends before the publisher has left. Then
/// repeats one message until the next server has received it twice, and returns everything that it
/// received.
async fn publish_through_the_end(
    before: &[(MessageKind, Bytes)],
    again: (MessageKind, Bytes),
) -> Vec<Frame> {
    let listener = Listener::new().await;
    let accepted = Notify::new();
    let server = async {
        let (mut old, ..) = listener.accept().await;
        for _ in before {
            frame(&mut old).await;
        }
        request_reconnect(&mut old, None).await;
        let (mut new, ..) = listener.accept().await;
        drop(old);
        accepted.notify_one();
        let mut got = Vec::new();
        while got.iter().filter(|f: &&Frame| f.payload == again.1).count() < 2 {
            got.push(frame(&mut new).await);
        }
        got
    };
    let publisher = async || -> ! {
        let options = Options::publisher().following();
        let mut publisher = Publisher::open(&listener.target(), &options).await.unwrap();
        for (kind, payload) in before {
            publisher.send(*kind, 0, payload.clone()).await.unwrap();
        }
        tokio::select! {
            error = publisher.idle() => panic!("{}", error.unwrap_err()),
            () = accepted.notified() => {}
        }
        let (kind, payload) = again.clone();
        for time in (0..).step_by(100) {
            publisher.send(kind, time, payload.clone()).await.unwrap();
            // Faster than real time.
            let pace = Duration::from_millis(1);
            let idle = tokio::time::timeout(pace, publisher.idle()).await;
            assert!(idle.is_err(), "the publish has ended");
        }
        panic!("the next server received nothing")
    };
    within(async {
        tokio::select! {
            never = publisher() => match never {},
            got = server => got,
        }
    })
    .await
}

/// The next published frame.
async fn frame(server: &mut Server<TcpStream>) -> Frame {
    loop {
        if let Event::Frame { frame, .. } = server.event().await.unwrap() {
            return frame;
        }
    }
}

#[tokio::test]
async fn a_publisher_of_data_alone_continues_elsewhere() {
    const CUE: Bytes = Bytes::from_static(b"\x02\x00\x05onCue\x05");
    // Data for late viewers is repeated to the next server anyway, and only once.
    const METADATA: Bytes = Bytes::from_static(b"\x02\x00\x0aonMetaData\x05");
    for again in [CUE, METADATA] {
        let [cue, again] = [CUE, again].map(|payload| (MessageKind::DataAmf0, payload));
        let got = publish_through_the_end(&[cue], again).await;
        let times: Vec<_> = got.into_iter().map(|frame| frame.time.0).collect();
        assert!(
            matches!(times[..], [first, second] if second == first + 100),
            "{times:?}"
        );
    }
}

#[tokio::test]
async fn a_publisher_without_video_continues_elsewhere_with_its_audio() {
    const START: Bytes = Bytes::from_static(&[0x17, 0, 0, 0, 0, 1]);
    const SOUND: Bytes = Bytes::from_static(&[0xaf, 1, 1, 2]);
    let before = [
        (MessageKind::Video, START),
        (MessageKind::Video, KEY),
        (MessageKind::Audio, SOUND),
    ];
    let got = publish_through_the_end(&before, (MessageKind::Audio, SOUND)).await;
    let got: Vec<_> = got
        .into_iter()
        .map(|f| (f.kind, f.class, f.time.0))
        .collect();
    let [
        (Kind::Video, Class::Config, _),
        (Kind::Audio, Class::Audio, time),
        (Kind::Audio, ..),
    ] = got[..]
    else {
        panic!("{got:?}");
    };
    assert!(time >= u64::from(SEAM_SILENCE_MS), "{time}");
}
