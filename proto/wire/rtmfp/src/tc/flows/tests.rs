use super::sending::metadata;
use super::*;
use crate::flow::{Options, Priority};
use crate::packet::Mode;
use crate::session::Config;
use std::net::SocketAddr;

/// A client and a server, with a network without losses.
struct Pair {
    now: Instant,
    ends: [(Session, Flows); 2],
    outcomes: Vec<(usize, Outcome)>,
}

const CLIENT: usize = 0;
const SERVER: usize = 1;

impl Pair {
    #[allow(clippy::disallowed_methods, reason = "any instant will do")]
    fn new(queue_max: usize) -> Self {
        let now = Instant::now();
        let config = || Config {
            queue_max,
            ..Config::default()
        };
        let session = |mode, port| {
            let far = SocketAddr::new([192, 0, 2, 1].into(), port);
            Session::new(config(), mode, far, [7; 32], now)
        };
        Self {
            now,
            ends: [
                (session(Mode::Initiator, 1935), Flows::client()),
                (session(Mode::Responder, 5000), Flows::server()),
            ],
            outcomes: Vec::new(),
        }
    }

    fn settle(&mut self) {
        let mut buffer = [0; 1200];
        // Each round exchanges packets, or advances the time by a quarter of a second.
        for _ in 0..1000 {
            let mut idle = true;
            for end in [CLIENT, SERVER] {
                let (session, flows) = &mut self.ends[end];
                while let Some(event) = session.poll_event() {
                    let outcomes = flows.handle_event(session, event, self.now);
                    self.outcomes.push((end, outcomes));
                    idle = false;
                }
                if let Some(packet) = session.poll_transmit(&mut buffer, self.now) {
                    let plain = buffer[..packet.len].to_vec();
                    let (other, far) = (1 - end, self.ends[1 - end].0.far());
                    self.ends[other].0.handle_packet(far, &plain, self.now);
                    idle = false;
                }
            }
            if idle {
                self.now += std::time::Duration::from_millis(250);
                for (session, _) in &mut self.ends {
                    session.handle_timeout(self.now);
                }
                if self
                    .ends
                    .iter()
                    .all(|(session, flows)| flows.unsent(session) == 0)
                {
                    return;
                }
            }
        }
        panic!("it does not come to rest");
    }

    fn write(&mut self, end: usize, message: &Message) {
        let (session, flows) = &mut self.ends[end];
        flows.write(session, message, self.now);
    }

    fn received(&mut self, end: usize) -> Vec<Message> {
        std::iter::from_fn(|| self.ends[end].1.poll_message()).collect()
    }
}

fn message(kind: MessageKind, stream: u32, len: usize) -> Message {
    Message {
        kind,
        stream: StreamId(stream),
        time: 5,
        payload: Bytes::from(vec![1; len]),
    }
}

/// A connection with open control flows.
fn connected(queue_max: usize) -> Pair {
    let mut pair = Pair::new(queue_max);
    let command = message(MessageKind::CommandAmf0, 0, 100);
    pair.write(CLIENT, &command);
    pair.settle();
    assert_eq!(pair.received(SERVER), std::slice::from_ref(&command));
    pair.write(SERVER, &command);
    pair.settle();
    assert_eq!(pair.received(CLIENT), [command]);
    pair
}

#[test]
fn messages_of_each_kind_have_a_flow_that_answers_the_far_control_flow() {
    let mut pair = connected(1 << 20);
    for end in [CLIENT, SERVER] {
        for kind in [
            MessageKind::CommandAmf0,
            MessageKind::Audio,
            MessageKind::Video,
        ] {
            pair.write(end, &message(kind, 3, 2000));
        }
        pair.settle();
        let mut got = pair.received(1 - end);
        got.sort_by_key(|message| message.kind.type_id());
        let kinds: Vec<_> = got.iter().map(|message| message.kind.type_id()).collect();
        assert_eq!(kinds, [8, 9, 20]);
        assert!(got.iter().all(|message| message.stream == StreamId(3)));
        // The control flow, and three others.
        assert_eq!(pair.ends[1 - end].1.receiving.len(), 4);
    }
}

#[test]
fn messages_without_room_wait_and_keep_their_order() {
    let mut pair = connected(4000);
    for len in 1000..1020 {
        pair.write(CLIENT, &message(MessageKind::Video, 1, len));
    }
    let (session, flows) = &pair.ends[CLIENT];
    assert!(flows.waiting() > 0 && !flows.has_room_for_media(StreamId(1)));
    assert!(flows.unsent(session) > 20 * 1000);
    pair.settle();
    let got = pair.received(SERVER);
    assert!(got.iter().map(|m| m.payload.len()).eq(1000..1020));
    assert!(pair.ends[CLIENT].1.has_room_for_media(StreamId(1)));
}

#[test]
fn a_paused_connection_keeps_messages_until_it_resumes() {
    let mut pair = connected(1 << 20);
    let now = pair.now;
    let (session, flows) = &mut pair.ends[SERVER];
    flows.hold(session, true);
    let words = message(MessageKind::CommandAmf0, 0, 9);
    let (session, flows) = &mut pair.ends[CLIENT];
    flows.write(session, &words, now);
    pair.settle();
    assert_eq!(pair.received(SERVER), []);
    let (session, flows) = &mut pair.ends[SERVER];
    flows.hold(session, false);
    pair.settle();
    assert_eq!(pair.received(SERVER), [words]);
}

#[test]
fn a_finished_client_ends_when_everything_is_acknowledged() {
    let mut pair = connected(1 << 20);
    pair.write(CLIENT, &message(MessageKind::Video, 1, 50_000));
    let now = pair.now;
    let (session, flows) = &mut pair.ends[CLIENT];
    flows.finish(session, now);
    assert!(!flows.is_finished());
    pair.settle();
    assert!(pair.ends[CLIENT].1.is_finished());
    assert_eq!(pair.received(SERVER).len(), 1);
    assert!(
        pair.outcomes
            .contains(&(SERVER, Outcome::Over(Over::There)))
    );
}

#[test]
fn a_client_rejects_flows_of_other_peers() {
    let mut pair = connected(1 << 20);
    let now = pair.now;
    let (session, _) = &mut pair.ends[SERVER];
    let flow = session
        .open_flow(&metadata(StreamId(1)), Options::default())
        .unwrap();
    let payload = super::super::encode(&message(MessageKind::Video, 1, 9));
    session
        .write(flow, payload, Priority::Key, None, now)
        .unwrap();
    pair.settle();
    assert_eq!(pair.received(CLIENT), []);
}

#[test]
fn a_rejected_stream_gets_no_more_media_and_rejected_commands_end_the_connection() {
    let mut pair = connected(1 << 20);
    pair.write(CLIENT, &message(MessageKind::Video, 1, 9));
    pair.settle();
    let (session, flows) = &mut pair.ends[SERVER];
    let of = |wanted| {
        let found = flows
            .receiving
            .iter()
            .find(|(_, stream)| **stream == wanted);
        *found.unwrap().0
    };
    let (media, control) = (of(StreamId(1)), of(StreamId::CONNECTION));
    session.reject(media, 0);
    pair.settle();
    pair.write(CLIENT, &message(MessageKind::Video, 1, 9));
    assert_eq!(pair.ends[CLIENT].1.waiting(), 0);
    assert!(
        !pair
            .outcomes
            .contains(&(CLIENT, Outcome::Over(Over::Rejected)))
    );
    pair.ends[SERVER].0.reject(control, 0);
    pair.settle();
    assert!(
        pair.outcomes
            .contains(&(CLIENT, Outcome::Over(Over::Rejected)))
    );
}

/// Passes a message to the server's flows, as if it had arrived in this flow.
fn give(pair: &mut Pair, flow: u64, message: &Message) -> Outcome {
    let now = pair.now;
    let (session, flows) = &mut pair.ends[SERVER];
    let bytes = Bytes::from(super::super::encode(message).parts().concat());
    let message = crate::flow::Delivered {
        bytes,
        sequence: 1,
        gap: false,
        began: now,
    };
    let flow = ReceiveId(flow);
    flows.handle_event(session, Event::Message { flow, message }, now)
}

/// A server with `count` flows of stream 1, numbered from 100 on.
fn with_flows(count: u64) -> Pair {
    let mut pair = connected(1 << 20);
    for flow in 100..100 + count {
        pair.ends[SERVER]
            .1
            .receiving
            .insert(ReceiveId(flow), StreamId(1));
    }
    pair
}

fn numbered(number: u32) -> Message {
    let mut message = message(MessageKind::Video, 1, 1);
    message.time = number;
    message
}

fn times(pair: &mut Pair) -> Vec<u32> {
    let messages = pair.received(SERVER);
    messages.iter().map(|message| message.time).collect()
}

#[test]
fn flows_wait_for_each_other_as_in_figure_2() {
    let mut pair = with_flows(2);
    let sync = |id| super::super::flow_sync(id, 2);
    let (first, second) = (100, 101);
    // The messages of each flow, in the wrong order.
    give(&mut pair, first, &numbered(1));
    give(&mut pair, first, &numbered(2));
    give(&mut pair, first, &numbered(4));
    give(&mut pair, first, &sync(8));
    give(&mut pair, first, &sync(13));
    give(&mut pair, first, &numbered(7));
    assert_eq!(times(&mut pair), [1, 2, 4]);
    give(&mut pair, second, &numbered(3));
    assert_eq!(times(&mut pair), [3]);
    assert_eq!(give(&mut pair, second, &sync(8)), Outcome::Nothing);
    give(&mut pair, second, &numbered(5));
    assert_eq!(times(&mut pair), [5], "the first is at the next barrier");
    assert_eq!(give(&mut pair, second, &sync(13)), Outcome::Message);
    give(&mut pair, second, &numbered(6));
    assert_eq!(times(&mut pair), [7, 6]);
}

#[test]
fn a_barrier_of_three_and_four_flows_opens_with_the_last() {
    for count in 3..5_u32 {
        let mut pair = with_flows(u64::from(count));
        for flow in 0..count {
            assert_eq!(times(&mut pair), [], "{flow} of {count}");
            give(
                &mut pair,
                100 + u64::from(flow),
                &super::super::flow_sync(1, count),
            );
            give(&mut pair, 100 + u64::from(flow), &numbered(flow));
        }
        let mut got = times(&mut pair);
        got.sort_unstable();
        assert!(got.into_iter().eq(0..count));
    }
}

#[test]
fn a_lost_flow_does_not_block_others() {
    // The control flow and two others; one of them ends before it reaches the barrier.
    let mut pair = with_flows(2);
    let now = pair.now;
    give(&mut pair, 100, &super::super::flow_sync(1, 3));
    give(&mut pair, 100, &numbered(9));
    assert_eq!(times(&mut pair), []);
    let (session, flows) = &mut pair.ends[SERVER];
    let flow = ReceiveId(101);
    let outcomes = flows.handle_event(session, Event::FlowComplete { flow }, now);
    assert_eq!(outcomes, Outcome::Message);
    assert_eq!(times(&mut pair), [9]);
}

#[test]
fn a_barrier_that_is_not_reached_opens_after_a_while() {
    let mut pair = with_flows(2);
    give(&mut pair, 100, &super::super::flow_sync(1, 2));
    give(&mut pair, 100, &numbered(9));
    pair.now += std::time::Duration::from_secs(4);
    assert_eq!(times(&mut pair), []);
    give(&mut pair, 101, &numbered(8));
    assert_eq!(times(&mut pair), [8, 9]);
    // Barriers for one flow or none, and one that cannot be reached, block nothing.
    for count in [0, 1, u32::MAX] {
        give(&mut pair, 100, &super::super::flow_sync(2, count));
        give(&mut pair, 100, &numbered(1));
        assert_eq!(times(&mut pair), [1], "{count}");
    }
}

#[test]
fn messages_of_a_waiting_flow_are_kept_in_order() {
    let mut pair = connected(1 << 20);
    pair.write(CLIENT, &message(MessageKind::Audio, 1, 1));
    pair.settle();
    pair.received(SERVER);
    let now = pair.now;
    let (session, flows) = &mut pair.ends[CLIENT];
    let audio = flows.sending[&(StreamId(1), Lane::Audio)].flow.unwrap();
    let barrier = super::super::encode(&super::super::flow_sync(1, 3));
    session
        .write(audio, barrier, Priority::Audio, None, now)
        .unwrap();
    // Far more than the session buffers: the sender has to wait until the barrier opens, which
    // no other flow reaches.
    for len in 1..100 {
        pair.write(CLIENT, &message(MessageKind::Audio, 1, len * 100));
    }
    pair.write(CLIENT, &message(MessageKind::Video, 1, 7));
    for _ in 0..20 {
        pair.settle();
        pair.write(CLIENT, &message(MessageKind::Video, 1, 7));
    }
    let got = pair.received(SERVER);
    let audio: Vec<_> = got
        .iter()
        .filter(|message| message.kind == MessageKind::Audio)
        .map(|message| message.payload.len())
        .collect();
    assert!(audio.into_iter().eq((1..100).map(|len| len * 100)));
}

#[test]
fn skipped_frames_are_reported_once_per_gap() {
    let mut pair = connected(1 << 20);
    let stream = StreamId(1);
    let write = |pair: &mut Pair, is_key, life| {
        let deadline = Some(pair.now + std::time::Duration::from_millis(life));
        let picture = message(MessageKind::Video, 1, 4000);
        let (session, flows) = &mut pair.ends[SERVER];
        flows.write_media(session, &picture, is_key, deadline, pair.now);
    };
    for _ in 0..2 {
        write(&mut pair, true, 60_000);
        pair.settle();
        assert!(!pair.ends[SERVER].1.take_skipped(stream));
        // These expire before anything can be sent.
        write(&mut pair, false, 0);
        write(&mut pair, false, 0);
        pair.settle();
        write(&mut pair, false, 60_000);
        pair.settle();
        assert!(pair.ends[SERVER].1.take_skipped(stream));
        assert!(!pair.ends[SERVER].1.take_skipped(stream), "once");
        let got = pair.received(CLIENT);
        assert_eq!(got.len(), 1, "the key frame alone: {got:?}");
    }
}
