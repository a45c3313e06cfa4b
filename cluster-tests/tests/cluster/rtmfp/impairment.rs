//! RTMFP clients on bad networks: reliable messages arrive completely and in order, media
//! arrive in time or not at all, and sessions survive changes of the client's address.
//!
//! [`Weather`] simulates the network with a seeded proxy. The comparison with TCP uses links of
//! a netlab.

use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use netlab::Impairment;
use rtmfp::session;
use selvage_cluster_tests::lab::datagrams::Datagrams;
use selvage_cluster_tests::lab::field::Field;
use selvage_cluster_tests::lab::raw::amf::{self, Amf};
use selvage_cluster_tests::lab::raw::{Message, Raw, kind};
use selvage_cluster_tests::lab::weather::{Stranger, Weather};
use selvage_cluster_tests::lab::{Cadence, Dev, SOON, tier};

/// The longest wait for a client before the next one's turn.
const TURN: Duration = Duration::from_millis(5);

/// The duration of a step: one video frame and two audio frames.
const STEP: Duration = Duration::from_millis(40);

/// Steps from one key frame to the next.
const KEY_EVERY: u32 = 25;

/// The first messages: two configurations and a key frame.
const FIRST: usize = 3;

/// Steps from one data message to the next.
const DATA_EVERY: u32 = 5;

/// The properties of a stream.
#[derive(Clone, Copy, Debug)]
struct Stream {
    steps: u32,
    /// Bytes of a video frame. A key frame has four times as many.
    picture: usize,
}

const SMALL: Stream = Stream {
    steps: 75,
    picture: 2_500,
};

/// About 1.6 Mbit/s.
const LARGE: Stream = Stream {
    steps: 200,
    picture: 6_500,
};

fn rtmfp(dev: &mut Dev, edge: usize) -> SocketAddr {
    dev.process.listening(&format!("edge-{edge}"), "rtmfp")
}

/// The messages of one step, with their number and time in the body.
fn step(stream: Stream, number: u32, began: Instant) -> Vec<Message> {
    let stamp = |kind, prefix: &[u8], place: u32, len: usize| {
        let mut body = prefix.to_vec();
        body.extend((number * 2 + place).to_be_bytes());
        let micros = u64::try_from(began.elapsed().as_micros()).unwrap();
        body.extend(micros.to_be_bytes());
        let salt = number.to_be_bytes()[3];
        let bytes = (0_u8..=255)
            .cycle()
            .map(|at| at.wrapping_mul(31).wrapping_add(salt));
        body.extend(bytes.take(len));
        Message {
            kind,
            stream: 1,
            time: number * 40 + place * 20,
            body,
        }
    };
    let mut messages = Vec::new();
    if number == 0 {
        let config = |kind, body: &[u8]| Message {
            kind,
            stream: 1,
            time: 0,
            body: body.to_vec(),
        };
        messages.push(config(kind::VIDEO, &[0x17, 0, 0, 0, 0, 1, 2, 3, 4]));
        messages.push(config(kind::AUDIO, &[0xaf, 0, 0x12, 0x10]));
    }
    let picture = stream.picture;
    messages.push(if number.is_multiple_of(KEY_EVERY) {
        stamp(kind::VIDEO, &[0x17, 1, 0, 0, 0], 0, picture * 4)
    } else {
        stamp(kind::VIDEO, &[0x27, 1, 0, 0, 0], 0, picture)
    });
    messages.push(stamp(kind::AUDIO, &[0xaf, 1], 0, 120));
    messages.push(stamp(kind::AUDIO, &[0xaf, 1], 1, 120));
    if number.is_multiple_of(DATA_EVERY) {
        let words = [Amf::text("onStep"), Amf::Number(f64::from(number))];
        messages.push(Message {
            kind: kind::DATA,
            stream: 1,
            time: number * 40,
            body: amf::bytes(&words),
        });
    }
    messages
}

/// The time in a message.
fn stamped(message: &Message) -> Option<Duration> {
    let prefix = match (message.kind, message.body.get(1)) {
        (kind::VIDEO, Some(1)) => 5,
        (kind::AUDIO, Some(1)) => 2,
        _ => return None,
    };
    let micros = message.body[prefix + 4..].first_chunk::<8>()?;
    Some(Duration::from_micros(u64::from_be_bytes(*micros)))
}

fn is_key(message: &Message) -> bool {
    message.kind == kind::VIDEO && message.body[..2] == [0x17, 1]
}

fn is_delta(message: &Message) -> bool {
    message.kind == kind::VIDEO && message.body[0] == 0x27
}

/// Whether it is the publisher's final message.
fn is_last(stream: Stream, message: &Message) -> bool {
    let last = stream.steps.next_multiple_of(DATA_EVERY) - DATA_EVERY;
    let words = [Amf::text("onStep"), Amf::Number(f64::from(last))];
    message.kind == kind::DATA && message.body == amf::bytes(&words)
}

/// Publishes by RTMP in real time, on a perfect path.
fn publish_well(edge: SocketAddr, name: &str, stream: Stream, began: Instant) -> Publishing {
    let mut raw = Raw::connect(edge, "live").unwrap();
    let id = raw.create_stream().unwrap();
    assert_eq!(raw.publish(id, name).unwrap(), "NetStream.Publish.Start");
    Publishing(std::thread::spawn(move || {
        let mut sent = Vec::new();
        let mut cadence = Cadence::every(STEP);
        for number in 0..stream.steps {
            cadence.tick();
            for message in step(stream, number, began) {
                if raw
                    .send(message.kind, id, message.time, &message.body)
                    .is_err()
                {
                    // The test has ended.
                    return (sent, None);
                }
                sent.push(message);
            }
        }
        // The connection remains open, so that the stream does not end.
        (sent, Some(raw))
    }))
}

struct Publishing(JoinHandle<(Vec<Message>, Option<Raw>)>);

/// Plays a stream by RTMFP through a bad network.
fn play(mut player: Datagrams, name: &str) -> Datagrams {
    let stream = player.create_stream().unwrap();
    let code = player.ask(stream, "play", name).unwrap();
    assert_eq!(code, "NetStream.Play.Start");
    player
}

/// Receives messages until a condition is true or the time is over.
fn watch(
    player: &mut Datagrams,
    began: Instant,
    patience: Duration,
    mut enough: impl FnMut(Option<&Message>) -> bool,
) -> Vec<(Duration, Message)> {
    let mut got = Vec::new();
    let started = Instant::now();
    while !enough(None) {
        player.turn(TURN).unwrap();
        while let Some(message) = player.take() {
            let done = enough(Some(&message));
            got.push((began.elapsed(), message));
            if done {
                return got;
            }
        }
        assert!(!player.is_closed(), "the session ended");
        assert!(
            started.elapsed() < patience,
            "the player waits in vain: {} messages",
            got.len()
        );
    }
    got
}

/// Receives all messages of a stream, except for abandoned media.
fn watch_all(player: &mut Datagrams, began: Instant, stream: Stream) -> Vec<(Duration, Message)> {
    let (mut over, mut sounds, mut last_picture) = (None, 0, false);
    watch(player, began, SOON * 2, |message| {
        match message {
            Some(message) if is_last(stream, message) => over = Some(Instant::now()),
            Some(message) if message.kind == kind::AUDIO => sounds += 1,
            Some(message) if is_delta(message) => {
                last_picture = message.body[5..9] == ((stream.steps - 1) * 2).to_be_bytes();
            }
            Some(_) | None => {}
        }
        // The last frames count as much as the others.
        let grace = match (sounds > stream.steps * 2, last_picture) {
            (true, true) => 0,
            (true, false) => 2500,
            (false, _) => 6000,
        };
        over.is_some_and(|over: Instant| over.elapsed() >= ms(grace))
    })
}

/// The bodies of one kind.
fn bodies<'a>(messages: impl IntoIterator<Item = &'a Message>, wanted: u8) -> Vec<&'a [u8]> {
    let wanted = messages.into_iter().filter(|it| it.kind == wanted);
    wanted.map(|message| &message.body[..]).collect()
}

/// Whether `part` is a subsequence of `whole`.
fn is_part(part: &[&[u8]], whole: &[&[u8]]) -> bool {
    let mut rest = whole.iter();
    part.iter().all(|body| rest.any(|other| other == body))
}

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn path(delay: u64) -> Impairment {
    Impairment::delay(ms(delay))
}

/// Networks, and the longest datagram that passes each.
fn weathers() -> Vec<(&'static str, Impairment, usize)> {
    let whole = usize::MAX;
    let share = |loss: f64, reorder: f64, duplicate: f64, rule: Impairment| Impairment {
        loss,
        reorder,
        duplicate,
        ..rule
    };
    let uneven = Impairment {
        jitter: ms(40),
        ..path(60)
    };
    vec![
        ("loss of 2 %", share(0.02, 0.0, 0.0, path(20)), whole),
        ("loss of 10 %", share(0.10, 0.0, 0.0, path(20)), whole),
        ("disorder", share(0.0, 0.2, 0.0, path(20)), whole),
        ("doubles", share(0.0, 0.0, 0.2, path(20)), whole),
        ("200 ms", path(200), whole),
        // The minimum MTU of IPv6 is 1280 bytes, including headers.
        ("a black hole", path(20), 1280 - 48),
        ("everything", share(0.03, 0.1, 0.1, uneven), 1280 - 48),
    ]
}

#[test]
fn reliable_messages_arrive_complete_and_in_order_under_every_impairment() {
    let mut dev = Dev::start(1, 2);
    let (near, far, clean) = (rtmfp(&mut dev, 0), rtmfp(&mut dev, 1), dev.rtmp(1));
    let began = Instant::now();
    let tests = weathers().into_iter().zip(1..);
    let running: Vec<_> = tests
        .map(|((what, rule, longest), seed)| {
            std::thread::spawn(move || {
                let weather = |server| {
                    let weather = Weather::before(server, &rule, seed);
                    weather.swallows_above(longest);
                    weather
                };
                let (up, down) = (weather(near), weather(far));
                reliable_in(what, &up, &down, clean, began);
            })
        })
        .collect();
    for test in running {
        test.join().unwrap();
    }
}

/// A publisher and a player behind different bad networks, and a player on a good one.
fn reliable_in(what: &str, up: &Weather, down: &Weather, clean: SocketAddr, began: Instant) {
    let name = what.replace(' ', "-").replace('%', "percent");
    let mut publisher = Datagrams::connect(up.addr(), "live").unwrap();
    let stream = publisher.create_stream().unwrap();
    let code = publisher.ask(stream, "publish", &name).unwrap();
    assert_eq!(code, "NetStream.Publish.Start", "{what}");
    let mut well = Raw::connect(clean, "live").unwrap();
    let well_stream = well.create_stream().unwrap();
    let code = well.play(well_stream, &name).unwrap();
    assert_eq!(code, "NetStream.Play.Start", "{what}");
    let player = play(Datagrams::connect(down.addr(), "live").unwrap(), &name);

    let [there, over] = [(); 2].map(|()| Arc::new(AtomicBool::new(false)));
    let (are_there, told) = (Arc::clone(&there), Arc::clone(&over));
    let publishing = std::thread::spawn(move || {
        let (mut sent, mut first) = (Vec::new(), Instant::now());
        for number in 0..SMALL.steps {
            while first.elapsed() < STEP * number {
                publisher.turn(TURN).unwrap();
            }
            for message in step(SMALL, number, began) {
                publisher
                    .send(message.kind, stream, message.time, &message.body)
                    .unwrap();
                // Audio can overtake a video frame of many packets, and a new viewer starts
                // with the key frame. So the rest is sent when both viewers have received that.
                if sent.len() + 1 == FIRST {
                    while !are_there.load(Ordering::Relaxed) {
                        publisher.turn(TURN).unwrap();
                    }
                    first = Instant::now();
                }
                sent.push(message);
            }
        }
        // Retransmits while the players are read.
        while !told.load(Ordering::Relaxed) {
            publisher.turn(TURN).unwrap();
        }
        sent
    });
    let total = SMALL.steps as usize * 3 + 2 + SMALL.steps.div_ceil(DATA_EVERY) as usize;
    let (mut all, mut watching): (Vec<Message>, _) = (Vec::new(), Some(player));
    let mut watched = None;
    while all.len() < total {
        if all.len() == FIRST
            && let Some(mut player) = watching.take()
        {
            let mut got = watch(&mut player, began, SOON, |message| {
                message.is_some_and(is_key)
            });
            there.store(true, Ordering::Relaxed);
            watched = Some(std::thread::spawn(move || {
                got.extend(watch_all(&mut player, began, SMALL));
                got
            }));
        }
        let message = well.read_media().unwrap();
        let is_ours = message.kind != kind::DATA || message.body.starts_with(b"\x02\0\x06onStep");
        if is_ours {
            all.push(message);
        }
    }
    let got = watched.expect("it began").join().unwrap();
    over.store(true, Ordering::Relaxed);
    let sent = publishing.join().unwrap();
    let got: Vec<_> = got.into_iter().map(|(_, message)| message).collect();
    for kind in [kind::AUDIO, kind::VIDEO, kind::DATA] {
        assert_eq!(bodies(&all, kind), bodies(&sent, kind), "{what}");
        let (part, whole) = (bodies(&got, kind), bodies(&sent, kind));
        if kind == kind::DATA {
            let part: Vec<_> = part
                .into_iter()
                .filter(|body| whole.contains(body))
                .collect();
            assert_eq!(part, whole, "{what}");
        } else {
            assert!(is_part(&part, &whole), "{what}: kind {kind}");
        }
    }
}

#[test]
fn late_video_is_dropped_and_the_rest_keeps_its_order() {
    play_on_bad_paths(LARGE, |name, sent, got| {
        for kind in [kind::AUDIO, kind::VIDEO] {
            let part = bodies(got.iter().map(|(_, message)| message), kind);
            let whole = bodies(sent, kind);
            assert!(!part.is_empty() && is_part(&part, &whole), "{name}");
            if (name, kind) == ("narrow", kind::VIDEO) {
                assert!(part.len() < whole.len(), "nothing was dropped");
            }
        }
    });
}

/// Gets the name of a path, and what was sent and received over it.
type Judge = fn(&str, &[Message], &[(Duration, Message)]);

/// Plays a stream over several paths.
fn play_on_bad_paths(stream: Stream, judge: Judge) {
    let mut dev = Dev::start(1, 2);
    let (clean, far) = (dev.rtmp(0), rtmfp(&mut dev, 1));
    let narrow = Impairment {
        rate: Some(900_000),
        queue: 64 << 10,
        ..path(20)
    };
    let lossy = |loss| Impairment { loss, ..path(20) };
    let tests = [
        ("clear", path(20)),
        ("loss-of-2", lossy(0.02)),
        ("loss-of-10", lossy(0.10)),
        ("narrow", narrow),
    ];
    let began = Instant::now();
    let running = tests.into_iter().zip(1..).map(|((name, rule), seed)| {
        std::thread::spawn(move || {
            let weather = Weather::before(far, &rule, seed);
            let player = Datagrams::connect(weather.addr(), "live").unwrap();
            let mut player = play(player, name);
            let Publishing(sent) = publish_well(clean, name, stream, began);
            let got = watch_all(&mut player, began, stream);
            let (sent, _stays) = sent.join().unwrap();
            judge(name, &sent, &got);
        })
    });
    for test in running.collect::<Vec<_>>() {
        test.join().unwrap();
    }
}

/// Plays a stream that does not end, behind a path with this delay.
fn wander(dev: &mut Dev, delay: u64, began: Instant) -> (Weather, Datagrams) {
    let name = format!("wanderer-{delay}");
    let weather = Weather::before(rtmfp(dev, 1), &path(delay), delay);
    let mut player = play(Datagrams::connect(weather.addr(), "live").unwrap(), &name);
    let endless = Stream {
        steps: u32::MAX,
        ..SMALL
    };
    publish_well(dev.rtmp(0), &name, endless, began);
    watch_until_sent(&mut player, began, began.elapsed());
    (weather, player)
}

/// Receives until a frame arrives that the publisher has sent after `moment`. Returns the longest
/// time without a message.
fn watch_until_sent(player: &mut Datagrams, began: Instant, moment: Duration) -> Duration {
    let from = began.elapsed();
    let got = watch(player, began, SOON, |message| {
        message.and_then(stamped) > Some(moment)
    });
    let times: Vec<Duration> = [from]
        .into_iter()
        .chain(got.iter().map(|(at, _)| *at))
        .collect();
    times
        .windows(2)
        .map(|pair| pair[1] - pair[0])
        .max()
        .unwrap()
}

/// Changes a player's address several times. Returns the longest pause of its media.
fn rebind(times: u64) -> Duration {
    let mut dev = Dev::start(1, 2);
    let began = Instant::now();
    let running = [10, 50].map(|delay| {
        let (weather, mut player) = wander(&mut dev, delay, began);
        std::thread::spawn(move || {
            let pauses = (0..times).map(|number| {
                // An edge checks at most one new address per second (RFC 7016, 3.5.4.2).
                watch_until_sent(&mut player, began, began.elapsed() + ms(1000 + number * 70));
                let moment = began.elapsed();
                weather.rebind();
                watch_until_sent(&mut player, began, moment)
            });
            let longest = pauses.max().unwrap();
            // For the edge, it is the same client as before.
            player.create_stream().unwrap();
            longest
        })
    });
    running
        .map(|it| it.join().unwrap())
        .into_iter()
        .max()
        .unwrap()
}

/// The timed tier checks the second.
#[test]
fn media_follow_a_player_to_its_new_address_within_a_second() {
    rebind(6);
}

#[test]
fn an_attackers_address_does_not_take_over_a_session() {
    let mut dev = Dev::start(1, 2);
    let began = Instant::now();
    let (weather, mut player) = wander(&mut dev, 10, began);
    for does in [Stranger::Copies, Stranger::Captures] {
        let before = weather.counted();
        weather.stranger(does);
        // Media go on during the attack.
        watch_until_sent(&mut player, began, began.elapsed() + ms(3000));
        weather.stranger(Stranger::Absent);
        let after = weather.counted();
        let (sent, strange) = (
            after.strange_sent - before.strange_sent,
            after.strange_got - before.strange_got,
        );
        assert!(sent > 0, "{does:?}");
        // One ping at a time, which the attacker cannot decrypt, and no media.
        assert!(after.strange_longest <= 100, "{}", after.strange_longest);
        assert!(strange <= sent, "{does:?}: {strange} for {sent} bytes");
    }
    player.create_stream().unwrap();
}

mod timed {
    use super::*;

    #[weight(light)]
    #[test]
    fn media_resume_within_a_second_at_a_new_address() {
        tier::within("a pause of media", Duration::from_secs(1), rebind(2));
    }

    /// Abandoned messages are not retransmitted, but packets in flight still arrive: after the
    /// queue of the narrow path, and the time to restore their order.
    const UNDER_WAY: Duration = Duration::from_millis(1500);

    /// A slow machine makes frames late on any path, and a longer `rtmfp.late_after` would not test their priority.
    #[weight(light)]
    #[test]
    fn audio_is_complete_and_so_is_video_on_a_clear_path() {
        play_on_bad_paths(LARGE, |name, sent, got| {
            let got = |kind| bodies(got.iter().map(|(_, message)| message), kind);
            assert_eq!(got(kind::AUDIO), bodies(sent, kind::AUDIO), "{name}");
            if name == "clear" {
                assert_eq!(got(kind::VIDEO), bodies(sent, kind::VIDEO));
            }
        });
    }

    #[weight(light)]
    #[test]
    fn media_arrive_before_they_expire_or_not_at_all() {
        let stream = Stream {
            steps: 125,
            ..LARGE
        };
        play_on_bad_paths(stream, |name, _, got| {
            // Delta frames expire after two seconds, but wait at the receiver for the key frame that
            // they depend on.
            for (kind, seconds) in [(kind::AUDIO, 3), (kind::VIDEO, 5)] {
                let got = got.iter().filter(|(_, message)| message.kind == kind);
                let late =
                    got.filter_map(|(at, message)| Some(at.saturating_sub(stamped(message)?)));
                let limit = Duration::from_secs(seconds) + UNDER_WAY;
                tier::within(&format!("{name}: type {kind}"), limit, late.max().unwrap());
            }
        });
    }

    /// Bytes sent for the comparison.
    const BULK: usize = 384 << 10;

    /// Sends the same bytes by RTMFP and by RTMP, over links with a loss of 3 % and a round trip of
    /// 100 ms. Compares the time until a player at the edge has them with that of Reno, the
    /// congestion control that every kernel has.
    ///
    /// Which packets are lost is chance, and an early loss triples the time of so short a transfer.
    /// So the best of several RTMFP transfers is compared with the worst of several by TCP.
    #[test]
    fn throughput_under_loss_and_delay_is_compared_with_tcp() {
        let field = Field::start(1, 1, 5, false);
        let (edge, at) = (&field.edges[0].host, field.edges[0].addr);
        let lossy = Impairment {
            loss: 0.03,
            ..path(50)
        };
        field.lab.set_between(&field.here, edge, &lossy);
        let bulk = u32::try_from(BULK / 8192).unwrap();
        let message = |number: u32| {
            let mut body = amf::bytes(&[Amf::text("onBulk"), Amf::Number(f64::from(number))]);
            let rest = "x".repeat(8192 - body.len() - 3);
            body.extend(amf::bytes(&[Amf::text(&rest)]));
            body
        };
        let watch = |name: &str| {
            let name = name.to_owned();
            let player = edge.inside(|| Raw::connect(at, "live")).unwrap();
            let mut player = player.unwrap();
            let stream = player.create_stream().unwrap();
            assert_eq!(player.play(stream, &name).unwrap(), "NetStream.Play.Start");
            std::thread::spawn(move || {
                for number in 0..bulk {
                    let next = loop {
                        let next = player.read_media().unwrap();
                        if next.body.starts_with(b"\x02\0\x06onBulk") {
                            break next;
                        }
                    };
                    assert_eq!(next.body, message(number), "{name}: message {number}");
                }
                Instant::now()
            })
        };
        let rivals = ["tcp-0", "tcp-1", "tcp-2", "tcp-3", "tcp-4"].map(|name| {
            let by_tcp = watch(name);
            std::thread::spawn(move || {
                let mut raw = Raw::connect(at, "live").unwrap();
                rustix::net::sockopt::set_tcp_congestion(raw.socket(), "reno").unwrap();
                let stream = raw.create_stream().unwrap();
                assert_eq!(
                    raw.publish(stream, name).unwrap(),
                    "NetStream.Publish.Start"
                );
                raw.set_chunk_size(60_000).unwrap();
                let began = Instant::now();
                for number in 0..bulk {
                    raw.send(kind::DATA, stream, number, &message(number))
                        .unwrap();
                }
                by_tcp.join().unwrap() - began
            })
        });
        let here = field.here.addr();
        let ours = ["udp-0", "udp-1", "udp-2", "udp-3", "udp-4"].map(|name| {
            let by_datagrams = watch(name);
            std::thread::spawn(move || {
                let socket = UdpSocket::bind((here, 0)).unwrap();
                let identity = Datagrams::identity().unwrap();
                let habits = session::Config::default();
                let client = Datagrams::connect_from(socket, habits, identity, at, "live", &[]);
                let mut client = client.unwrap();
                let stream = client.create_stream().unwrap();
                let code = client.ask(stream, "publish", name).unwrap();
                assert_eq!(code, "NetStream.Publish.Start");
                let began = Instant::now();
                for number in 0..bulk {
                    client
                        .send(kind::DATA, stream, number, &message(number))
                        .unwrap();
                }
                while !by_datagrams.is_finished() {
                    client.turn(TURN).unwrap();
                }
                by_datagrams.join().unwrap() - began
            })
        });
        let ours = ours.map(|it| it.join().unwrap());
        let rivals = rivals.map(|it| it.join().unwrap());
        eprintln!("RTMFP: {ours:?}, TCP: {rivals:?}");
        let datagrams = ours.into_iter().min().unwrap();
        let tcp = rivals.into_iter().max().unwrap();
        tier::within("RTMFP, at a third of the rate of TCP", 3 * tcp, datagrams);
    }
}
