//! Changing addresses, path MTU discovery, and video frames that depend on others.

use super::*;

const NEW: ([u8; 4], u16) = ([192, 0, 2, 1], 6000);
const LIAR: ([u8; 4], u16) = ([203, 0, 113, 6], 1);

/// The number of the flow that checks an address.
fn flow_asked_by(played: &mut Played, to: SocketAddr) -> Option<u64> {
    let mut buffer = [0; DATAGRAM_MAX];
    let mut found = None;
    while let Some(packet) = played.session.poll_transmit(&mut buffer, played.now) {
        if packet.to != to {
            continue;
        }
        assert!(packet.len < 100, "little goes to who proved nothing");
        let read = Packet::parse(&buffer[..packet.len]).unwrap();
        for chunk in read.chunks() {
            if let Chunk::UserData(data) = chunk {
                assert!(data.data.is_empty() && data.options.is_none());
                found = Some(data.flow);
            }
        }
    }
    found
}

fn acknowledged(flow: u64) -> Chunk<'static> {
    Chunk::Ack(Ack {
        flow,
        buffer_blocks: 0,
        cumulative: 1,
        form: AckForm::Ranges,
        beyond: &[],
    })
}

#[test]
fn a_peer_that_answers_pings_without_their_message_is_found_at_its_new_address() {
    let mut played = Played::new();
    let (home, new, liar) = (played.far, NEW.into(), LIAR.into());
    let empty = [Chunk::PingReply(b"")];
    // An empty reply to a ping for another address causes no check.
    played.receive_from(new, &empty);
    assert_eq!(flow_asked_by(&mut played, new), None, "a ping comes first");
    played.receive_from(new, &empty);
    let flow = flow_asked_by(&mut played, new).unwrap();
    assert!(flow >= 1 << 55, "nobody guesses it: {flow}");
    // An attacker at another address does not know the number.
    for wrong in [0, 2, flow - 1, flow + 1] {
        played.receive_from(new, &[acknowledged(wrong)]);
        played.receive_from(new, &empty);
    }
    // An attacker's own address is not verified by it.
    played.receive_from(liar, &[acknowledged(flow)]);
    assert_eq!(played.session.far(), home);
    played.receive_from(new, &[acknowledged(flow)]);
    assert_eq!(played.session.far(), new);
    played.receive_from(home, &[acknowledged(flow)]);
    assert_eq!(played.session.far(), new, "once");
}

#[test]
fn empty_replies_from_many_addresses_cause_few_checks() {
    let mut played = Played::new();
    let mut sent = 0;
    for _ in 0..1000 {
        played.receive_from(LIAR.into(), &[Chunk::PingReply(b"")]);
        let strange = played.sent_to().into_iter();
        sent += strange.filter(|(to, _)| *to != played.far).count();
        played.wait(1);
    }
    assert!(sent <= 10, "{sent} packets in a second");
}

/// The transfer of messages over a path with this MTU.
struct Narrow {
    longest: usize,
    mode: Mode,
}

impl Narrow {
    /// Exchanges packets up to the MTU until nothing happens for three seconds. Returns the
    /// messages.
    fn run(&self, ends: &mut [Session; 2], now: &mut Instant) -> Vec<bytes::Bytes> {
        let at = [NEW.into(), LIAR.into()];
        let (mut messages, end) = (Vec::new(), *now + Duration::from_secs(3));
        while *now < end {
            for from in 0..2 {
                let mut buffer = [0; DATAGRAM_MAX];
                while let Some(packet) = ends[from].poll_transmit(&mut buffer, *now) {
                    if packet.len <= self.longest {
                        ends[1 - from].handle_packet(at[from], &buffer[..packet.len], *now);
                    }
                }
                while let Some(event) = ends[from].poll_event() {
                    if let Event::Message { message, .. } = event {
                        messages.push(message.bytes);
                    }
                }
            }
            *now += Duration::from_millis(10);
            ends.iter_mut().for_each(|end| end.handle_timeout(*now));
        }
        messages
    }

    fn ends(&self, now: Instant) -> [Session; 2] {
        let end = |mode, far| Session::new(Config::default(), mode, far, [3; 32], now);
        [
            end(self.mode, SocketAddr::from(LIAR)),
            end(self.mode.other(), SocketAddr::from(NEW)),
        ]
    }
}

#[test]
fn fragments_for_a_large_mtu_arrive_over_a_small_one() {
    let mut now = Played::new().now;
    let mut path = Narrow {
        longest: DATAGRAM_MAX,
        mode: Mode::Initiator,
    };
    let mut ends = path.ends(now);
    let flow = ends[0].open_flow(b"wide", Options::default()).unwrap();
    let message = |byte| vec![byte; 20_000];
    let write = |ends: &mut [Session; 2], byte, now| {
        let written = ends[0].write(flow, message(byte), Priority::Data, None, now);
        written.unwrap();
    };
    write(&mut ends, 1, now);
    assert_eq!(path.run(&mut ends, &mut now), [message(1)]);
    // Fragments are cut and lost, and then the session learns the shorter MTU.
    write(&mut ends, 2, now);
    path.longest = 700;
    let mut got = path.run(&mut ends, &mut now);
    for _ in 0..10 {
        got.extend(path.run(&mut ends, &mut now));
    }
    assert_eq!(got, [message(2)]);
    let before = ends[0].stats().packets_sent;
    write(&mut ends, 3, now);
    assert_eq!(path.run(&mut ends, &mut now), [message(3)]);
    let packets = ends[0].stats().packets_sent - before;
    assert!(packets < 45, "{packets} packets for 20,000 bytes");
}

#[test]
fn long_metadata_pass_a_small_mtu() {
    let mut now = Played::new().now;
    let path = Narrow {
        longest: 500,
        mode: Mode::Responder,
    };
    let mut ends = path.ends(now);
    let flow = ends[0].open_flow(&[7; 512], Options::default()).unwrap();
    let written = ends[0].write(flow, &b"there"[..], Priority::Data, None, now);
    written.unwrap();
    // The first packet is lost, which is noticed after the first timeout.
    let mut got = path.run(&mut ends, &mut now);
    got.extend(path.run(&mut ends, &mut now));
    assert_eq!(got, [&b"there"[..]]);
}

#[test]
fn frames_that_depend_on_an_abandoned_one_are_abandoned() {
    let mut played = Played::new();
    let flow = played.open();
    played.session.carry_pictures(flow);
    let start = played.now;
    let write = |played: &mut Played, priority, life: Option<u64>| {
        let deadline = life.map(|life| start + Duration::from_millis(life));
        let body = vec![0; 4000];
        let written = played
            .session
            .write(flow, body, priority, deadline, played.now);
        written.unwrap()
    };
    // The first message is started at once, and fills the window.
    let mut sent = vec![write(&mut played, Priority::Key, Some(5000))];
    played.sent();
    for life in [100, 900, 900] {
        sent.push(write(&mut played, Priority::Delta, Some(life)));
    }
    let config = write(&mut played, Priority::Key, None);
    let leans = write(&mut played, Priority::Delta, Some(900));
    let key = write(&mut played, Priority::Key, Some(5000));
    let last = write(&mut played, Priority::Delta, Some(900));
    played.wait(150);
    let late = |played: &mut Played| -> Vec<_> {
        let events = played.events().into_iter();
        events
            .filter_map(|event| match event {
                Event::Late { message, .. } => Some(message),
                _ => None,
            })
            .collect()
    };
    assert_eq!(late(&mut played), [sent[1], sent[2], sent[3], leans]);
    assert!(!played.session.awaits_key(flow), "one is there");
    played.wait(800);
    assert_eq!(late(&mut played), [last]);
    assert!(played.session.awaits_key(flow));
    let next = write(&mut played, Priority::Key, Some(9000));
    assert!(!played.session.awaits_key(flow));
    assert!(config < key && key < next, "neither is given up");
}

#[test]
fn the_mtu_of_a_new_address_is_probed_again() {
    let mut played = Played::new();
    let (home, new) = (played.far, SocketAddr::from(NEW));
    let flow = played.open();
    played.receive_from(new, &[Chunk::Ping(b"here")]);
    let check = played.sent_to().into_iter().find(|(to, _)| *to == new);
    let Some(Seen::Ping(message)) = check.and_then(|(_, seen)| seen.into_iter().next()) else {
        panic!("no check");
    };
    played.receive_from(new, &[Chunk::PingReply(&message)]);
    assert_ne!(played.session.far(), home);
    played.write(flow, &[7; 3000]);
    let (mut buffer, mut long) = ([0; DATAGRAM_MAX], 0);
    while let Some(packet) = played.session.poll_transmit(&mut buffer, played.now) {
        let read = Packet::parse(&buffer[..packet.len]).unwrap();
        if packet.len > 576 {
            long += 1;
            let is_probe = read.chunks().all(|chunk| matches!(chunk, Chunk::Ping(_)));
            assert!(is_probe, "data go in packets of {} bytes", packet.len);
        }
    }
    assert_eq!(long, 1, "one probe");
}
