//! RTMFP over different paths: to hosts with several addresses, slower than the stream, with
//! loss, and with a small MTU.
#![allow(
    clippy::print_stdout,
    reason = "tests fail by panicking, in their helpers too"
)]

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use netlab::Impairment;
use rtmfp::session;
use selvage_cluster_tests::lab::datagrams::Datagrams;
use selvage_cluster_tests::lab::field::Field;
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::raw::{Message, Raw, is_timeout, kind};
use selvage_cluster_tests::lab::weather::Weather;
use selvage_cluster_tests::lab::{Cadence, Dev, Process, SOON};

/// The longest wait for a client before the next one's turn.
const TURN: Duration = Duration::from_millis(5);

/// The interval of frames.
const STEP: Duration = Duration::from_millis(40);

/// Frames from one key frame to the next.
const KEY_EVERY: u32 = 25;

/// Bytes of a frame. A key frame has four times as many. Together 1.5 Mbit/s.
const PICTURE: usize = 6_600;

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Creates a numbered frame.
fn picture(number: u32) -> Vec<u8> {
    let is_key = number.is_multiple_of(KEY_EVERY);
    let mut body = vec![if is_key { 0x17 } else { 0x27 }, 1, 0, 0, 0];
    body.extend(number.to_be_bytes());
    body.resize(if is_key { PICTURE * 4 } else { PICTURE }, 0x5a);
    body
}

/// The number of a frame.
fn numbered(message: &Message) -> Option<u32> {
    let of_picture = message.kind == kind::VIDEO && message.body.get(1) == Some(&1);
    let number = message.body.get(5..)?.first_chunk::<4>()?;
    of_picture.then(|| u32::from_be_bytes(*number))
}

/// Publishes by RTMP in real time until it is stopped.
fn publish(edge: SocketAddr, name: &str, enough: &AtomicBool) {
    let mut raw = Raw::connect(edge, "live").unwrap();
    let id = raw.create_stream().unwrap();
    assert_eq!(raw.publish(id, name).unwrap(), "NetStream.Publish.Start");
    raw.send(kind::VIDEO, id, 0, &[0x17, 0, 0, 0, 0, 1, 2, 3, 4])
        .unwrap();
    let mut cadence = Cadence::every(STEP);
    for number in (0..).take_while(|_| !enough.load(Ordering::Relaxed)) {
        cadence.tick();
        raw.send(kind::VIDEO, id, number * 40, &picture(number))
            .unwrap();
    }
}

/// Sets a flag when it is dropped, so that publishers also stop if a test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// The result of playing a stream.
#[derive(Clone, Copy, Debug, Default)]
struct Shown {
    /// Frames that arrived.
    arrived: u32,
    /// Frames that arrived with all frames they depend on.
    decodable: u32,
    /// Frames that were published, up to the last one that arrived.
    published: u32,
}

/// Plays a stream, and counts frames until this many are decodable.
fn watch(player: &mut Datagrams, name: &str, pictures: u32) -> Shown {
    let stream = player.create_stream().unwrap();
    let code = player.ask(stream, "play", name).unwrap();
    assert!(code.starts_with("NetStream.Play."), "{code}");
    let (mut shown, mut before, began) = (Shown::default(), None, Instant::now());
    while shown.decodable < pictures {
        assert!(began.elapsed() < 2 * SOON, "{name}: {shown:?}");
        player.turn(TURN).unwrap();
        assert!(!player.is_closed(), "the session ended");
        while let Some(message) = player.take() {
            let Some(number) = numbered(&message) else {
                continue;
            };
            shown.published = number + 1;
            shown.arrived += 1;
            if number.is_multiple_of(KEY_EVERY) || before.is_some_and(|last| last + 1 == number) {
                shown.decodable += 1;
                before = Some(number);
            } else {
                before = None;
            }
        }
    }
    shown
}

/// Plays a stream of 1.5 Mbit/s with a loss of 1 % in each direction, over round trips of 50, 100
/// and 200 ms, until this many frames are decodable.
fn shown_on_long_paths(pictures: u32) -> [Shown; 3] {
    let mut dev = Dev::start(1, 1);
    let (rtmp, datagrams) = (dev.rtmp(0), dev.process.listening("edge-0", "rtmfp"));
    let running = [50, 100, 200].map(|round_trip| {
        std::thread::spawn(move || {
            let path = Impairment {
                loss: 0.01,
                ..Impairment::delay(ms(round_trip / 2))
            };
            let name = format!("film-{round_trip}");
            let weather = Weather::before(datagrams, &path, round_trip);
            let mut player = Datagrams::connect(weather.addr(), "live").unwrap();
            let enough = AtomicBool::new(false);
            std::thread::scope(|scope| {
                let _stop = Stop(&enough);
                scope.spawn(|| publish(rtmp, &name, &enough));
                watch(&mut player, &name, pictures)
            })
        })
    });
    running.map(|it| it.join().unwrap())
}

#[test]
fn received_frames_are_decodable_on_long_paths() {
    for shown in shown_on_long_paths(300) {
        assert!(shown.decodable + 5 >= shown.arrived, "{shown:?}");
    }
}

/// Bytes of the longest datagram on a path with an MTU of 1,100 bytes, without the headers of
/// IPv4 and UDP.
const NARROW: usize = 1100 - 28;

#[test]
fn media_pass_a_path_with_a_small_mtu() {
    let mut dev = Dev::start(1, 1);
    let edge = dev.process.listening("edge-0", "rtmfp");
    let narrow = |seed| {
        let weather = Weather::before(edge, &Impairment::delay(ms(10)), seed);
        weather.swallows_above(NARROW);
        weather
    };
    let (up, down) = (narrow(1), narrow(2));
    let mut player = Datagrams::connect(down.addr(), "live").unwrap();
    let enough = AtomicBool::new(false);
    let shown = std::thread::scope(|scope| {
        let _stop = Stop(&enough);
        scope.spawn(|| {
            let mut publisher = Datagrams::connect(up.addr(), "live").unwrap();
            let stream = publisher.create_stream().unwrap();
            let code = publisher.ask(stream, "publish", "narrow").unwrap();
            assert_eq!(code, "NetStream.Publish.Start");
            let (began, mut sent) = (Instant::now(), 0);
            while !enough.load(Ordering::Relaxed) {
                if began.elapsed() >= STEP * sent {
                    let (time, body) = (sent * 40, picture(sent));
                    publisher.send(kind::VIDEO, stream, time, &body).unwrap();
                    sent += 1;
                }
                publisher.turn(TURN).unwrap();
            }
        });
        watch(&mut player, "narrow", 150)
    });
    let (up, down) = (up.counted(), down.counted());
    println!("{shown:?}; up {up:?}; down {down:?}");
    assert!(shown.decodable + 5 >= shown.arrived, "{shown:?}");
    // Only probes are lost, and hardly anything else.
    assert!(up.too_long < 30 && down.too_long < 30);
}

/// What a TCP connection and a player of a stream of 1.5 Mbit/s got of a link of 2 Mbit/s.
#[derive(Debug, Default)]
struct Shares {
    /// Bytes.
    tcp: usize,
    film: usize,
    /// Whether the player was told that pictures are skipped.
    told: bool,
}

/// Lets both compete until `is_enough` holds for their shares and the time in which they got them.
fn compete(is_enough: impl Fn(&Shares, Duration) -> bool) -> Shares {
    let field = Field::start(1, 1, 12, false);
    let (edge, at) = (&field.edges[0].host, field.edges[0].addr);
    let narrow = Impairment {
        rate: Some(2_000_000),
        queue: 32 << 10,
        ..Impairment::delay(ms(20))
    };
    field.lab.set_between(&field.here, edge, &narrow);
    let enough = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _stop = Stop(&enough);
        scope.spawn(|| edge.inside(|| publish(at, "film", &enough)).unwrap());
        let listener = edge.inside(|| TcpListener::bind((edge.addr(), 0)));
        let listener = listener.unwrap().unwrap();
        let rival = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            let (mut socket, _) = listener.accept().unwrap();
            // It ends when the other end closes the connection.
            while socket.write_all(&[0; 4096]).is_ok() {}
        });
        let socket = UdpSocket::bind((field.here.addr(), 0)).unwrap();
        let (habits, identity) = (session::Config::default(), Datagrams::identity().unwrap());
        let player = Datagrams::connect_from(socket, habits, identity, at, "live", &[]);
        let mut player = player.unwrap();
        let stream = player.create_stream().unwrap();
        player.ask(stream, "play", "film").unwrap();
        let mut tcp = TcpStream::connect(rival).unwrap();
        tcp.set_nonblocking(true).unwrap();
        let (mut shares, mut room) = (Shares::default(), vec![0; 65536]);
        // In the first seconds, both find their rates.
        let from = Instant::now() + ms(2500);
        while !is_enough(&shares, from.elapsed()) {
            assert!(from.elapsed() < 2 * SOON, "{shares:?}");
            let counts = usize::from(Instant::now() > from);
            player.turn(TURN).unwrap();
            match tcp.read(&mut room) {
                Ok(len) => shares.tcp += counts * len,
                Err(error) => assert!(is_timeout(&error), "{error}"),
            }
            while let Some(message) = player.take() {
                shares.film += counts * message.body.len();
                let status = b"NetStream.Play.InsufficientBW";
                let mut parts = message.body.windows(status.len());
                shares.told |= message.kind != kind::VIDEO && parts.any(|part| part == status);
            }
        }
        shares
    })
}

mod needs_system {
    use super::*;

    #[test]
    fn video_leaves_tcp_its_share_of_a_link() {
        // Neither starves, and the video yields. The timed tier checks the rates.
        compete(|shares, _| shares.told && shares.tcp > 600_000 && shares.film > 350_000);
    }

    /// Clients and NATs drop responses from another address than they sent to.
    #[test]
    fn an_edge_responds_from_the_address_that_received_the_request() {
        let field = Field::start(1, 1, 11, false);
        let host = &field.edges[0].host;
        let six = host.addr6().expect("an address of IPv6");
        let mut other_six = six.octets();
        other_six[15] ^= 0x80;
        let other_six = IpAddr::from(other_six);
        let [a, b, c, d] = host.addr().octets();
        let other_four = IpAddr::from([a, b, c, d ^ 0x80]);
        for (more, bits) in [(other_six, "64"), (other_four, "24")] {
            let mut add = host.command("ip");
            let address = format!("{more}/{bits}");
            add.args(["addr", "add", &address, "dev", host.interface(), "nodad"]);
            if more.is_ipv4() {
                add = host.command("ip");
                add.args(["addr", "add", &address, "dev", host.interface()]);
            }
            assert!(add.status().unwrap().success(), "no second address");
        }
        let origin = field.origins[0].addr.to_string();
        let mut command = selvage();
        command.args(["edge", "--id", "edge-wild", "--rtmp", "[::]:2935"]);
        command.args(["--http", "127.0.0.1:0", "--origins", &origin]);
        let mut edge = Process::spawn("edge-wild", &host.place(&command));
        let port = edge.listening("edge-wild", "rtmfp").port();
        for asked in [host.addr().into(), other_four, six.into(), other_six] {
            let near: IpAddr = if asked.is_ipv4() {
                field.here.addr().into()
            } else {
                field.here.addr6().expect("an address of IPv6").into()
            };
            let asked = SocketAddr::new(asked, port);
            let socket = UdpSocket::bind((near, 0)).unwrap();
            // The system drops packets from other addresses.
            socket.connect(asked).unwrap();
            let (habits, identity) = (session::Config::default(), Datagrams::identity().unwrap());
            let client = Datagrams::connect_from(socket, habits, identity, asked, "live", &[]);
            let mut client = client.unwrap_or_else(|error| panic!("{asked}: {error}"));
            client.create_stream().unwrap();
        }
    }
}

mod timed {
    use super::*;

    #[weight(light)]
    #[test]
    fn most_frames_are_decodable_on_long_paths() {
        // A loss during slow start costs up to three groups of frames. The shares apply to 20 s.
        for (shown, percent) in shown_on_long_paths(500).into_iter().zip([90, 85, 70]) {
            assert!(
                shown.decodable * 100 >= shown.published * percent,
                "{shown:?}"
            );
        }
    }

    #[test]
    fn tcp_gets_a_quarter_of_a_link_beside_video() {
        let shares = compete(|_, time| time >= ms(5000));
        let [tcp, film] = [shares.tcp, shares.film].map(|bytes| bytes * 8 / 5000);
        println!("of 2000 kbit/s TCP has {tcp}, the film {film}");
        assert!(tcp >= 500, "TCP has {tcp} kbit/s");
        assert!(film >= 300, "the film has {film} kbit/s");
    }
}
