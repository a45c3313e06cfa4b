//! A new viewer behind a line with a rate and a short queue, in simulated time.

use super::*;

const SERVER: ([u8; 4], u16) = ([192, 0, 2, 2], 1935);
const FRAMES: u64 = 900;
const ONE_WAY: Duration = Duration::from_millis(20);
const QUEUE: Duration = Duration::from_millis(100);

/// The viewer joins a stream of 6 Mbit/s this many frames after a key frame.
const PAST: u64 = 45;

/// A codec, and the bytes before each frame.
type Codec = (FourCc, &'static [u8]);

/// This crate packetizes H.264, and `str0m` packetizes HEVC.
const CODECS: [Codec; 2] = [(H264, &[0, 0, 1]), (FourCc(*b"hvc1"), &[0, 0, 1, 2, 1])];

struct Seen {
    /// How late each frame has arrived whole.
    delays: Vec<Duration>,
    /// The packets that the line's queue has dropped.
    dropped: usize,
}

/// The stream has 30 frames a second, and a key frame of 250 kB every 2 s.
fn watch((codec, start): Codec, bits_per_second: u64) -> Seen {
    let began = Instant::now();
    let (call, offer) = Call::new(Role::Viewer, began).unwrap();
    let (mut server, answer) = answer(&offer, Role::Viewer, &mut identity()).unwrap();
    let viewer = call.accept(&answer.with_candidates(&[]), SERVER.into(), began);
    let mut viewer = viewer.unwrap();
    // A browser asks again for a lost retransmission. `str0m` alone has given up by then, 100 packets later.
    viewer.repair = Some(Box::default());
    let made =
        |number: u64| began + Duration::from_millis(3_000 + number * 100 / 3 - PAST * 100 / 3);
    let (mut up, mut down) = (VecDeque::new(), VecDeque::new());
    let (mut sent, mut busy_until) = (0, began);
    let (mut delays, mut dropped) = (Vec::new(), 0);
    for now in (0..35_000).map(|ms| began + Duration::from_millis(ms)) {
        let is_due = sent < FRAMES && now >= made(sent.max(PAST));
        if is_due && server.takes_video_at().is_some_and(|at| at <= now) {
            let frame = Media {
                kind: Kind::Video,
                codec,
                ticks: 3_000 * sent,
                data: vec![0x41; if sent % 60 == 0 { 250_000 } else { 21_000 }].into(),
            };
            server.pace(6_000_000, now);
            server.send(frame, |unit| [start, unit].concat(), 0, now);
            sent += 1;
        }
        loop {
            while let Some(output) = server.poll(now) {
                let Output::Packet(_, packet) = output else {
                    continue;
                };
                if busy_until > now + QUEUE {
                    dropped += 1;
                    continue;
                }
                // With the headers of UDP, IP and Ethernet.
                let bits = 8 * (packet.len() as u64 + 42);
                busy_until = busy_until.max(now)
                    + Duration::from_nanos(bits * 1_000_000_000 / bits_per_second);
                down.push_back((busy_until + ONE_WAY, packet));
            }
            let Some((_, packet)) = up.pop_front_if(|it: &mut (Instant, Vec<u8>)| it.0 <= now)
            else {
                break;
            };
            server.handle_packet(client(), &packet, now);
        }
        loop {
            while let Some(output) = viewer.poll(now) {
                if let Output::Packet(_, packet) = output {
                    up.push_back((now + ONE_WAY, packet));
                } else if let Output::Media { media, .. } = output {
                    delays.push(now - made(media.ticks / 3_000));
                }
            }
            let Some((_, packet)) = down.pop_front_if(|it| it.0 <= now) else {
                break;
            };
            viewer.handle_packet(Endpoint::Udp(SERVER.into()), &packet, now);
        }
    }
    Seen { delays, dropped }
}

#[test]
fn a_line_of_8_mbit_gets_every_frame_and_catches_up() {
    for codec in CODECS {
        let Seen { delays, dropped } = watch(codec, 8_000_000);
        let latest = delays[delays.len() - 300..].iter().max().unwrap();
        let seen = format!(
            "{codec:?}: {} frames, {dropped} packets dropped, {latest:?} late at the end",
            delays.len()
        );
        assert!(delays.len() as u64 == FRAMES && dropped < 100, "{seen}");
        assert!(*latest < Duration::from_millis(500), "{seen}");
    }
}

#[test]
fn a_fast_line_is_live_after_three_seconds_and_soon_gets_key_frames_at_once() {
    for codec in CODECS {
        let Seen { delays, dropped } = watch(codec, 200_000_000);
        assert_eq!((delays.len() as u64, dropped), (FRAMES, 0));
        assert!(delays[135] < 2 * ONE_WAY, "{:?}", delays[135]);
        let latest = delays[450..].iter().max().unwrap();
        assert!(*latest < 2 * ONE_WAY, "{codec:?}: {latest:?}");
    }
}
