//! Local delivery from a publisher to a real stream.

#![allow(clippy::disallowed_types, reason = "an output must be `Sync`")]

use std::sync::Mutex;

use model::{Sequenced, StreamKey, VhostName};

use super::*;
use crate::limits::{LOCAL_BYTES, LOCAL_EVENTS_MAX, LOCAL_WAIT};
use crate::stream::Item;
use crate::{Event, Output, OutputId, Reach, Stream, SubscriptionId};

#[derive(Default)]
struct Viewer(Mutex<Vec<Event<()>>>);

impl Output<()> for Viewer {
    fn handle(&self, _: SubscriptionId, event: Event<()>) {
        self.0.lock().unwrap().push(event);
    }
}

struct Edge {
    publisher: Publisher<Link>,
    link: Link,
    stream: Arc<Stream<()>>,
    viewer: Arc<Viewer>,
    now: Instant,
}

impl Edge {
    /// Frame 0 has come through the origin, which has then allowed local delivery.
    fn new(reach: Reach) -> Self {
        let (mut publisher, link, now) = accepted();
        let key = StreamKey::at_path(VhostName::default_vhost(), "live/a").unwrap();
        let stream = Arc::new(Stream::with_reach(SubscriptionId(1), key, reach));
        let viewer = Arc::new(Viewer::default());
        stream.attach(OutputId(1), viewer.clone());
        stream.handle_published(Epoch(1), None, None);
        publisher.handle_local_stream(LinkId(1), Some(stream.clone()));
        let mut edge = Self {
            publisher,
            link,
            stream,
            viewer,
            now,
        };
        edge.publish(Class::Key);
        assert_eq!(
            edge.arrived(),
            (vec![], 1),
            "a subscription joins at the origin"
        );
        edge.echo(0..1);
        assert_eq!(edge.arrived(), (vec![0], 0));
        edge
    }

    fn publish(&mut self, class: Class) {
        self.publisher.push(frame(class, 0), 0);
        self.publisher.send(self.now);
    }

    fn echo(&self, frames: std::ops::Range<u64>) {
        let items = frames.map(|seq| {
            let (at, frame) = (
                Position {
                    epoch: Epoch(1),
                    seq,
                },
                frame(Class::Key, 0),
            );
            Item::Frame(Sequenced { at, frame })
        });
        self.stream
            .push(items, Vec::new(), 0, &(Arc::new(()) as _), self.now);
    }

    /// The frames that the viewer has got since the last call, and the number of messages to the origin.
    fn arrived(&self) -> (Vec<u64>, usize) {
        let mut frames = Vec::new();
        for event in self.viewer.0.lock().unwrap().drain(..) {
            if let Event::Media { items, .. } = event {
                frames.extend(items.iter().map(|item| match item {
                    Item::Frame(Sequenced { at, .. }) | Item::InForce(at, _) => at.seq,
                }));
            }
        }
        (frames, self.link.take().len())
    }
}

#[test]
fn viewers_get_each_frame_at_once_and_the_origin_gets_it_later() {
    for (is_recorded, wait) in [(false, LOCAL_WAIT), (true, UNWATCHED_WAIT)] {
        let mut edge = Edge::new(Reach::Live);
        if is_recorded {
            edge.publisher.handle_recording();
        }
        for seq in 1..4 {
            edge.publish(Class::Delta);
            assert_eq!(edge.arrived(), (vec![seq], 0));
        }
        assert_eq!(edge.publisher.deadline(), Some(edge.now + wait));
        edge.publisher.handle_timeout(Input::Read, edge.now + wait);
        edge.echo(1..4);
        assert_eq!(edge.arrived(), (vec![], 3));
    }
}

#[test]
fn deferred_frames_leave_at_a_boundary_for_another_subscriber_and_before_every_end() {
    const SUPERSEDED: ToPublisher = ToPublisher::Ended {
        reason: Reason::Superseded,
    };
    let causes: [fn(&mut Edge); 5] = [
        |it| it.publish(Class::Cut),
        |it| it.publisher.handle_local_stream(LinkId(1), None),
        |it| it.publisher.end(Parting::Ended),
        |it| it.publisher.handle_placement(ToPublisher::Standby, it.now),
        |it| it.publisher.handle_placement(SUPERSEDED, it.now),
    ];
    for cause in causes {
        let mut edge = Edge::new(Reach::Live);
        edge.publish(Class::Delta);
        assert_eq!(edge.arrived(), (vec![1], 0));
        cause(&mut edge);
        assert_eq!(edge.link.take()[0], "Delta 1");
    }
}

#[test]
fn no_frame_overtakes_a_traced_one_on_its_way_through_the_origin() {
    let mut edge = Edge::new(Reach::Live);
    let at = edge.publisher.push(frame(Class::Key, 0), 0).unwrap();
    edge.publisher.trace(at, "traced");
    edge.publish(Class::Delta);
    edge.publish(Class::Delta);
    assert_eq!(edge.arrived(), (vec![], 3));
    edge.echo(1..2);
    edge.publish(Class::Delta);
    edge.echo(2..4);
    assert_eq!(edge.arrived(), (vec![1, 2, 3, 4], 0));
}

#[test]
fn an_output_that_lags_is_left_to_the_credit_of_its_subscription() {
    let mut edge = Edge::new(Reach::Live);
    (0..40).for_each(|_| edge.publish(Class::Delta));
    let (frames, sent) = edge.arrived();
    assert_eq!((frames.len(), sent), (LOCAL_EVENTS_MAX, 40));

    let payload = vec![0; LOCAL_BYTES.try_into().unwrap()].into();
    edge.publisher.push(
        Frame {
            payload,
            ..frame(Class::Key, 0)
        },
        0,
    );
    edge.publisher.send(edge.now);
    assert_eq!(edge.arrived(), (vec![], 1));
}

#[test]
fn only_a_live_subscription_to_the_same_publish_takes_frames_locally() {
    let edges = [Reach::Past, Reach::Live, Reach::Live].map(Edge::new);
    edges[1].stream.interrupt(None);
    edges[2].stream.handle_published(Epoch(2), None, None);
    for mut edge in edges {
        edge.publish(Class::Delta);
        assert_eq!(edge.arrived(), (vec![], 1));
    }
}
