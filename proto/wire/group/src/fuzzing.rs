//! What the fuzz targets `groupspec`, `group` and `group_cast` do with their input, here so that ordinary
//! tests replay their corpora.
#![allow(clippy::panic, reason = "a violated invariant must end the run")]

use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::member::{Event, FlowIn, Ground, Media, Output, Session, StreamSettings};
use crate::seal::Seal;
use crate::wire::{self, Hello};
use crate::{
    GroupSpec, GroupSpecifier, Member, MulticastAddress, PeerId, limits, membership_proof,
};

/// Parses a groupspec, and its text again.
///
/// # Panics
/// An invariant is violated.
pub fn read_spec(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else {
        return;
    };
    if let Ok(spec) = text.parse::<GroupSpec>() {
        assert!(text.starts_with(spec.canonical()));
        let again = spec.to_string().parse::<GroupSpec>();
        assert_eq!(again.as_ref(), Ok(&spec));
        assert_eq!(spec.without_authorizations().id(), spec.id());
    }
}

const OWN: PeerId = [1; 32];
const NEIGHBOUR: PeerId = [2; 32];

const NONCE: [u8; 32] = [3; 32];

/// Feeds a member with the messages of a neighbour that has proved its membership.
///
/// Each message has a head of two bytes: the flow, with the seconds before it in the upper bits, and its
/// length. Returns how many outputs there were.
///
/// # Panics
/// An invariant is violated.
pub fn hear(input: &[u8], start: Instant) -> usize {
    let spec = GroupSpecifier {
        routing: true,
        multicast: true,
        object_replication: true,
        posting: true,
        server_channel: true,
        ..GroupSpecifier::new("fuzz")
    }
    .build();
    let mut now = start;
    let mut member = Member::new(spec.clone(), OWN, 7, now);
    member.play("a", StreamSettings::default(), now);
    member.add_have_objects(0..=9, now);
    member.add_want_objects(10..=99, now);
    // The published stream and the wanted objects give the neighbour something to ask for.
    let _ = member.publish("b", StreamSettings::default(), now);
    let session = Session {
        near_nonce: NONCE,
        far_nonce: [4; 32],
        far: ([192, 0, 2, 1], 1).into(),
    };
    let hello = Hello {
        group: spec.id(),
        proof: membership_proof(&spec, &NONCE),
        recipient: OWN,
        is_own: true,
    };
    member.handle_hello(NEIGHBOUR, session, FlowIn(0), &hello, now);
    let mut outputs = 0;
    let mut flows = vec![FlowIn(0)];
    let mut drain = |member: &mut Member, flows: &mut Vec<FlowIn>| {
        while let Some(output) = member.poll_output() {
            outputs += 1;
            match output {
                // The neighbour answers each flow with one of the same kind.
                Output::Open { flow, metadata, .. } if flows.len() < 64 => {
                    let answer = match metadata {
                        wire::CONTROL => &[wire::MEDIA_CONTROL, wire::TALK, wire::OBJECTS][..],
                        wire::MEDIA_CONTROL => &[wire::MEDIA][..],
                        _ => &[],
                    };
                    for metadata in answer {
                        let theirs = FlowIn(flows.len() as u64);
                        if member.handle_flow(NEIGHBOUR, theirs, metadata, Some(flow)) {
                            flows.push(theirs);
                        }
                    }
                }
                Output::Event(Event::ObjectRequested { peer, index }) => {
                    member.write_object(peer, index, Bytes::from_static(b"object"));
                }
                Output::Event(Event::Posted { message, .. }) => {
                    assert!(message.len() <= limits::POST_MAX);
                }
                Output::Write { message, .. } => {
                    assert!(message.len() <= limits::POST_MAX + 1024 || message.len() < 1 << 20);
                }
                Output::Open { .. }
                | Output::Connect { .. }
                | Output::Release(_)
                | Output::Close(_)
                | Output::Reject(_)
                | Output::Cast { .. }
                | Output::Event(_) => {}
            }
        }
    };
    drain(&mut member, &mut flows);
    let mut rest = input;
    while let [head, len, more @ ..] = rest {
        let (message, others) = more.split_at(usize::from(*len).min(more.len()));
        rest = others;
        now += Duration::from_millis(u64::from(head >> 4) * 100);
        let flow = flows[usize::from(head & 15) % flows.len()];
        member.handle_message(flow, &Bytes::copy_from_slice(message), now);
        drain(&mut member, &mut flows);
        let media = Media {
            kind: 9,
            time: 0,
            payload: Bytes::copy_from_slice(message),
        };
        let _ = member.send_media("b", &media, now);
        if member.deadline() <= now {
            member.handle_timeout(now, |_| None);
        }
        drain(&mut member, &mut flows);
    }
    member.handle_disconnected(NEIGHBOUR, now);
    drain(&mut member, &mut flows);
    assert_eq!(member.neighbors().count(), 0);
    outputs
}

/// Feeds a member with messages of another one by IP multicast.
///
/// Each message has a head of two bytes: tenths of a second before it, and its length. Returns how many outputs
/// there were.
///
/// # Panics
/// An invariant is violated.
pub fn overhear(input: &[u8], start: Instant) -> usize {
    let via = MulticastAddress::USUAL[0];
    let spec = GroupSpecifier {
        multicast: true,
        member_updates: true,
        multicast_addresses: vec![via],
        ..GroupSpecifier::new("fuzz")
    }
    .build();
    let Some(mut seal) = Seal::new(&spec) else {
        return 0;
    };
    let mut now = start;
    let mut member = Member::new(spec, OWN, 7, now);
    let ground = Ground {
        clock: Duration::ZERO,
        addresses: vec![([192, 0, 2, 1], 1).into()],
        sends: true,
    };
    member.begin_ip_multicast(ground, now);
    member.play("a", StreamSettings::default(), now);
    let mut outputs = 0;
    let mut rest = input;
    while let [wait, len, more @ ..] = rest {
        let (message, others) = more.split_at(usize::from(*len).min(more.len()));
        rest = others;
        now += Duration::from_millis(u64::from(*wait) * 100);
        if let Some(datagram) = seal.seal(message) {
            let from = ([192, 0, 2, 2], 1).into();
            member.handle_cast(&via, from, &mut datagram.to_vec(), now);
        }
        if member.deadline() <= now {
            member.handle_timeout(now, |_| None);
        }
        outputs += std::iter::from_fn(|| member.poll_output()).count();
    }
    outputs
}
