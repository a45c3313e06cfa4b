use std::time::Duration;

use bytes::Bytes;
use media::{Cursor, Read};
use model::{Class, FourCc, Kind, MediaTime, Slot, VhostName};

use super::*;

/// Keeps what it receives.
#[derive(Default)]
struct Recorder(Mutex<Vec<Event<()>>>);

impl Output<()> for Recorder {
    fn handle(&self, _: SubscriptionId, event: Event<()>) {
        self.0.lock().push(event);
    }
}

impl Recorder {
    fn take(&self) -> Vec<Event<()>> {
        std::mem::take(&mut *self.0.lock())
    }

    /// The names of the events since the last call.
    fn names(&self) -> Vec<String> {
        let events = self.take();
        events.iter().map(|event| format!("{event:?}")).collect()
    }

    /// The positions of the items since the last call.
    fn positions(&self) -> Vec<Position> {
        let mut positions = Vec::new();
        for event in self.take() {
            if let Event::Media { items, .. } = event {
                positions.extend(items.iter().map(|item| match item {
                    Item::Frame(frame) => frame.at,
                    Item::InForce(at, _) => *at,
                }));
            }
        }
        positions
    }
}

fn stream() -> Stream<()> {
    let key = StreamKey::at_path(VhostName::default_vhost(), "live/a").unwrap();
    Stream::new(SubscriptionId(1), key)
}

fn at(epoch: u64, seq: u64) -> Position {
    let epoch = Epoch(epoch);
    Position { epoch, seq }
}

fn frame(class: Class, time: u64) -> Frame {
    Frame {
        kind: Kind::Video,
        class,
        codec: FourCc(*b"avc1"),
        slot: Slot(0),
        time: MediaTime(time),
        payload: Bytes::from_static(&[0x17, 1, 0, 0, 0]),
    }
}

fn key(epoch: u64, seq: u64) -> Item {
    Item::Frame(Sequenced {
        at: at(epoch, seq),
        frame: frame(Class::Key, 0),
    })
}

fn push(stream: &Stream<()>, items: Vec<Item>, now: Instant) {
    stream.push(items, Vec::new(), 0, &(Arc::new(()) as _), now);
}

/// Any instant: only differences matter.
#[expect(
    clippy::disallowed_methods,
    reason = "a test needs one instant to begin with"
)]
fn start() -> Instant {
    Instant::now()
}

#[test]
fn a_publish_older_than_the_newest_in_the_log_does_not_return() {
    let stream = stream();
    stream.handle_published(Epoch(5), None, None);
    stream.raise_floor(Epoch(9));
    assert_eq!(
        stream.source(),
        Source::Live(Epoch(5)),
        "its end has not arrived"
    );
    assert!(stream.interrupt(Some(Epoch(5))));
    stream.handle_published(Epoch(5), None, None);
    assert_eq!(stream.source(), Source::Interrupted(Epoch(5)));
    stream.handle_published(Epoch(9), None, None);
    assert_eq!(stream.source(), Source::Live(Epoch(9)));
}

#[test]
fn the_end_of_a_publish_that_another_has_followed_changes_nothing() {
    let stream = stream();
    stream.handle_published(Epoch(5), None, None);
    stream.handle_published(Epoch(9), None, None);
    assert!(!stream.end(Epoch(5)));
    assert!(!stream.interrupt(Some(Epoch(5))));
    assert!(!stream.give_up(), "it is live");
    assert_eq!(stream.source(), Source::Live(Epoch(9)));
    assert!(stream.end(Epoch(9)));
    assert_eq!(stream.source(), Source::Interrupted(Epoch(9)));
    assert!(stream.give_up());
    assert_eq!(stream.source(), Source::Absent);
}

#[test]
fn the_clock_of_viewers_runs_on_between_two_publishes() {
    let stream = stream();
    let now = start();
    push(&stream, vec![key(1, 9)], now);
    let later = now + Duration::from_secs(5);
    // The configuration in force may arrive in a batch of its own.
    let config = Item::InForce(at(2, 9), frame(Class::Config, 0));
    push(&stream, vec![config], later);
    push(&stream, vec![key(2, 9)], later);
    let state = stream.lock();
    assert_eq!(state.backlog.newest().unwrap().frame.time.0, 5_000);
}

#[test]
fn outputs_receive_each_frame_once_and_nothing_stale() {
    let stream = stream();
    let output = Arc::new(Recorder::default());
    stream.attach(OutputId(1), output.clone());
    stream.handle_published(Epoch(5), None, None);
    assert_eq!(output.names(), ["Attached", "Published"]);
    push(&stream, vec![key(5, 0), key(5, 1)], start());
    // Another link delivers the newest frame again.
    push(&stream, vec![key(5, 1), key(5, 2)], start());
    stream.raise_floor(Epoch(9));
    push(&stream, vec![key(4, 7)], start());
    assert_eq!(output.positions(), [at(5, 0), at(5, 1), at(5, 2)]);
}

#[test]
fn an_output_that_a_publisher_overtakes_is_told_of_it_once() {
    let stream = stream();
    let output = Arc::new(Recorder::default());
    stream.handle_published(Epoch(5), None, None);
    stream.attach(OutputId(1), output.clone());
    stream.attach(OutputId(1), output.clone());
    assert_eq!(output.names(), ["Published", "Attached", "Attached"]);
}

#[test]
fn frames_do_not_return_after_the_end() {
    let stream = stream();
    let output = Arc::new(Recorder::default());
    stream.attach(OutputId(1), output.clone());
    stream.handle_published(Epoch(5), None, None);
    push(&stream, vec![key(5, 0), key(5, 1)], start());
    assert!(stream.end(Epoch(5)));
    assert!(stream.give_up());
    output.take();
    // An origin that did not learn of the end sends the publish again.
    stream.handle_published(Epoch(5), None, None);
    push(&stream, vec![key(5, 0), key(5, 1)], start());
    assert_eq!(output.positions(), []);
    // The publish was only interrupted, and continues.
    push(&stream, vec![key(5, 2)], start());
    assert_eq!(output.positions(), [at(5, 2)]);
}

#[test]
fn a_publish_that_continues_after_it_was_given_up_has_its_configuration() {
    let (stream, output) = (stream(), Arc::new(Recorder::default()));
    stream.attach(OutputId(1), output.clone());
    let config = || Item::InForce(at(5, 7), frame(Class::Config, 0));
    stream.handle_published(Epoch(5), None, None);
    push(&stream, vec![config(), key(5, 7)], start());
    assert!(stream.interrupt(None) && stream.give_up());
    // The new subscription joins at a frame that viewers have had.
    stream.handle_published(Epoch(5), None, None);
    push(&stream, vec![config(), key(5, 7)], start());
    output.take();
    push(&stream, vec![key(5, 8)], start());
    assert_eq!(stream.lock().backlog.in_force().len(), 1);
    assert_eq!(output.positions(), [at(5, 8), at(5, 8)]);
}

#[test]
fn a_later_output_receives_the_backlog_and_is_detached_by_its_number() {
    let stream = stream();
    stream.handle_published(Epoch(5), None, None);
    push(&stream, vec![key(5, 0), key(5, 1)], start());
    let outputs = [1, 2].map(|id| (OutputId(id), Arc::new(Recorder::default())));
    for (id, output) in &outputs {
        stream.attach(*id, output.clone());
    }
    for (_, output) in &outputs {
        let Some(Event::Attached { backlog, .. }) = output.take().pop() else {
            panic!("it is attached");
        };
        let Read::Frame(first) = backlog.read(&mut Cursor::join()) else {
            panic!("there is a frame to join at");
        };
        assert_eq!(first.at, at(5, 1), "the newest key frame");
    }
    assert!(!stream.detach(OutputId(1)));
    push(&stream, vec![key(5, 2)], start());
    assert!(outputs[0].1.take().is_empty());
    assert_eq!(outputs[1].1.names(), ["Media"]);
    assert!(stream.detach(OutputId(2)));
}

#[test]
fn credit_returns_when_the_last_output_has_taken_the_frames() {
    let stream = stream();
    let outputs = [1, 2].map(|id| (OutputId(id), Arc::new(Recorder::default())));
    for (id, output) in &outputs {
        stream.attach(*id, output.clone());
        output.take();
    }
    let credit: Arc<dyn Send + Sync> = Arc::new(());
    stream.push(vec![key(5, 0)], Vec::new(), 0, &credit, start());
    assert_eq!(Arc::strong_count(&credit), 3);
    outputs[0].1.take();
    assert_eq!(Arc::strong_count(&credit), 2);
    outputs[1].1.take();
    assert_eq!(Arc::strong_count(&credit), 1);
}
