//! The fuzz targets `webrtc_offer` and `webrtc_packets`. They are here so that ordinary tests replay their corpora.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use model::{FourCc, Kind, Secret};

use crate::{Call, Endpoint, Identity, Media, Offer, Output, Peer, Role, av1, stun};

const CLIENT: Endpoint = Endpoint::Udp(std::net::SocketAddr::V4(std::net::SocketAddrV4::new(
    std::net::Ipv4Addr::new(192, 0, 2, 1),
    5000,
)));
const SERVER: ([u8; 4], u16) = ([192, 0, 2, 2], 1935);

/// Far more than the retransmissions of a handshake, and than any input of the fuzzer can ask for.
const OUTPUTS_MAX: usize = 10_000;

static IDENTITY: LazyLock<Option<Identity>> =
    LazyLock::new(|| Identity::new("server".to_owned(), Secret::new("a".repeat(26))));

/// Answers an offer in both roles.
///
/// # Panics
/// An answer lacks its candidate, or the connection never rests.
pub fn offer(input: &[u8]) {
    for role in [Role::Publisher, Role::Viewer] {
        let (text, now) = (String::from_utf8_lossy(input), Instant::now());
        let (Ok(offer), Some(mut identity)) = (Offer::parse(&text, role), IDENTITY.clone()) else {
            continue;
        };
        if let Ok((mut peer, answer)) = Peer::new(&offer, &mut identity, now) {
            assert!(answer.with_candidates(&[CLIENT]).contains("a=candidate:1 "));
            outputs(&mut peer, now);
        }
    }
}

/// Connects a client to a server, and gives the server further packets from the client's address. The first byte chooses the role.
/// Each step then has a byte whose lowest bit lets the two exchange packets, and a packet with a byte for its length. A publisher
/// also sends that packet as a frame, and each packet is cut as a frame of AV1. Returns how many frames the server has got.
///
/// # Panics
/// The connection never rests, or a payload of AV1 is too long.
#[must_use]
pub fn packets(input: &[u8]) -> Option<usize> {
    let (mode, mut rest) = input.split_first()?;
    let role = [Role::Publisher, Role::Viewer][usize::from(mode & 1)];
    let (mut now, mut identity, mut frames) = (Instant::now(), IDENTITY.clone()?, 0);
    let (call, offer) = Call::new(role, now)?;
    let offer = Offer::parse(&offer, role).ok()?;
    let (mut server, answer) = Peer::new(&offer, &mut identity, now).ok()?;
    let mut client = call.accept(&answer.with_candidates(&[]), SERVER.into(), now)?;
    let mut ticks = 0;
    while let Some((&[pause, length], after)) = rest.split_first_chunk() {
        let (packet, after) = after.split_at(after.len().min(length.into()));
        (rest, now) = (after, now + Duration::from_millis(pause.into()));
        let _ = (stun::session_of(packet), identity.has_signed(packet));
        assert!(av1::packetize(packet, 32).iter().all(|it| it.len() <= 32));
        server.handle_packet(CLIENT, packet, now);
        ticks += 3_000;
        if role == Role::Publisher {
            let frame = Media {
                kind: Kind::Video,
                codec: FourCc(*b"avc1"),
                ticks,
                data: [&[0, 0, 1], packet].concat().into(),
            };
            client.send(frame, <[u8]>::to_vec, 0, now);
        }
        let mut from_server = outputs(&mut server, now);
        if pause & 1 == 1 {
            for output in outputs(&mut client, now) {
                if let Output::Packet(_, packet) = output {
                    server.handle_packet(CLIENT, &packet, now);
                    from_server.extend(outputs(&mut server, now));
                }
            }
        }
        for output in from_server {
            frames += usize::from(matches!(output, Output::Media { .. }));
            if let Output::Packet(_, packet) = output {
                client.handle_packet(Endpoint::Udp(SERVER.into()), &packet, now);
            }
        }
    }
    Some(frames)
}

fn outputs(peer: &mut Peer, now: Instant) -> Vec<Output> {
    let all: Vec<_> = (std::iter::from_fn(|| peer.poll(now)).take(OUTPUTS_MAX)).collect();
    assert!(all.len() < OUTPUTS_MAX);
    all
}
