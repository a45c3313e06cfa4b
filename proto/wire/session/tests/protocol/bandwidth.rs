//! How fast a client gets data, as players learn it.
#![allow(
    clippy::disallowed_methods,
    reason = "tests fail by panicking, and start their own clock"
)]

use std::time::{Duration, Instant};

use amf::Value;
use rtmp::{Message, MessageKind, StreamId};
use selvage_session::{Event, Output, Reply, ServerSession, ServerSetup};

fn command(values: &[Value]) -> Message {
    Message {
        kind: MessageKind::CommandAmf0,
        stream: StreamId(0),
        time: 0,
        payload: amf::amf0::write_all(values).unwrap(),
    }
}

/// Lengths of what a client gets, and the arguments of `onBWDone`. `answer` is what it calls its answers, if it sends any.
fn check(latency_ms: u64, bytes_per_ms: u64, answer: Option<&str>) -> (Vec<usize>, Vec<Value>) {
    let mut now = Instant::now();
    let mut session = ServerSession::new(ServerSetup::new(7), now);
    let app = Value::object([("app", Value::from("live"))]);
    let connect = command(&["connect".into(), 1.0.into(), app]);
    session.handle_message(connect, now).unwrap();
    let (mut lengths, mut is_asked) = (Vec::new(), false);
    loop {
        let Some(output) = session.poll_output() else {
            now = session.deadline().unwrap();
            session.handle_timeout(now);
            continue;
        };
        match output {
            Output::Event(Event::Connect { request, .. }) => {
                session.handle_reply(request, Reply::Accept, now).unwrap();
                let check = ["checkBandwidth".into(), 0.0.into(), Value::Null];
                session.handle_message(command(&check), now).unwrap();
            }
            Output::Event(Event::BandwidthCheck) => {
                is_asked = true;
                session.measure_bandwidth(now);
                // The second one adds nothing.
                session.measure_bandwidth(now);
            }
            Output::Event(event) => panic!("{event:?}"),
            Output::Message(message) if message.kind == MessageKind::CommandAmf0 => {
                let values = amf::amf0::read_all(&message.payload).unwrap();
                match values[0].as_str() {
                    Some("onBWDone") if is_asked => return (lengths, values[3..].to_vec()),
                    Some("onBWCheck") => {
                        let length = values[3].as_str().unwrap().len();
                        lengths.push(length);
                        let Some(answer) = answer else {
                            continue;
                        };
                        now += Duration::from_millis(latency_ms + length as u64 / bytes_per_ms);
                        let answer = [answer.into(), values[1].clone(), Value::Null, 0.0.into()];
                        session.handle_message(command(&answer), now).unwrap();
                    }
                    _ => {}
                }
            }
            Output::Message(_) => {}
        }
    }
}

#[test]
fn players_learn_how_fast_they_get_data() {
    let figures = |found: Vec<Value>| -> Vec<f64> {
        let figures = found.iter().map(|value| value.as_f64().unwrap());
        figures.collect()
    };
    // 64 KiB take long enough at 2 Mbit/s.
    let (lengths, found) = check(40, 256, Some("_result"));
    assert_eq!(lengths, [0, 0, 16_384, 65_536]);
    assert_eq!(figures(found), [2048.0, 524.288, 0.256, 40.0]);
    let (lengths, found) = check(1, 1 << 14, Some("_result"));
    assert_eq!(lengths.len(), 5);
    assert_eq!(figures(found), [131_072.0, 2097.152, 0.016, 1.0]);
}

#[test]
fn a_player_that_does_not_take_part_is_told_that_this_is_over() {
    for answer in [Some("_error"), None] {
        assert_eq!(check(1, 1, answer), (vec![0], vec![]), "{answer:?}");
    }
}
