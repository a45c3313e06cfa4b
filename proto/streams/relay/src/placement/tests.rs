//! Which origins streams are placed at, when, and what their viewers are told.

#![allow(
    clippy::wildcard_enum_match_arm,
    reason = "a test looks for one kind of action"
)]

mod overtaken;
mod recordings;
mod tails;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use ledger::effect::StreamState;
use ledger::replica::ClaimOutcome;
use model::{EdgeId, EdgeLife, Epoch, VhostName};

use super::*;
use crate::link::{OnLink, Parting, Reason, Vacancy};
use crate::publication::{Challenger, ToPlacement, ToPublisher};
use crate::stream::{Event, Output, OutputId, Source, Stream};

const SETTINGS: Settings = Settings {
    linger: Duration::from_secs(5),
    interrupted: Duration::from_secs(30),
    republish: Duration::from_secs(2),
    join: Duration::from_secs(5),
};

/// A placement whose actions are read one by one.
struct Edge {
    placement: Placement<()>,
    begin: Instant,
    now: Instant,
}

/// Notes whether viewers are told that the stream is over.
#[derive(Default)]
struct Viewers(AtomicBool);

impl Output<()> for Viewers {
    fn handle(&self, _: SubscriptionId, event: Event<()>) {
        if matches!(event, Event::Unpublished) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
}

impl Viewers {
    fn are_told(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

impl Edge {
    /// An edge that knows so many addresses, none of which has answered.
    #[expect(
        clippy::disallowed_methods,
        reason = "a test needs one instant to begin with"
    )]
    fn start(addresses: usize) -> Self {
        let now = Instant::now();
        let mut placement = Placement::new(SETTINGS);
        placement.handle_addresses(addresses, now);
        Self {
            placement,
            begin: now,
            now,
        }
    }

    /// An edge with a link to each of these origins; the first is link 1.
    fn connected(origins: &[&str]) -> Self {
        let mut edge = Self::start(origins.len());
        for (link, origin) in (1..).zip(origins) {
            edge.up(link, origin);
        }
        edge
    }

    fn up(&mut self, link: u64, name: &str) {
        self.placement
            .handle_link_up(LinkId(link), origin(name), self.now);
    }

    /// Lets time pass without anything but timeouts.
    fn pass(&mut self, time: Duration) {
        let until = self.now + time;
        while let Some(at) = self.placement.deadline().filter(|at| *at <= until) {
            self.now = at;
            self.placement.handle_timeout(at);
        }
        self.now = until;
    }

    /// The next action of a kind. Others before it are dropped, and time passes until it comes.
    fn next<R>(&mut self, wanted: impl Fn(Action<()>) -> Option<R>) -> R {
        for _ in 0..1000 {
            while let Some(action) = self.placement.poll_output() {
                if let Some(found) = wanted(action) {
                    return found;
                }
            }
            self.now = self.placement.deadline().expect("something is due");
            self.placement.handle_timeout(self.now);
        }
        panic!("it never comes");
    }

    fn reachable(&mut self) -> Vec<String> {
        self.next(|action| match action {
            Action::Reachable(origins) => Some(origins.iter().map(OriginId::to_string).collect()),
            _ => None,
        })
    }

    fn command(&mut self) -> (u64, Command<()>) {
        self.next(|action| match action {
            Action::ToLink { link, command } => Some((link.0, command)),
            _ => None,
        })
    }

    fn subscribed(&mut self) -> (u64, Arc<Stream<()>>) {
        match self.command() {
            (link, Command::Subscribe { stream, .. }) => (link, stream),
            (_, other) => panic!("{other:?}"),
        }
    }

    /// The link that is asked to carry the publish, the number there, the epoch and the next frame.
    fn asked(&mut self) -> (OnLink, u64, u64) {
        match self.command() {
            (
                link,
                Command::Publish {
                    id, epoch, next, ..
                },
            ) => {
                let link = LinkId(link);
                (OnLink { link, id }, epoch.0, next)
            }
            (_, other) => panic!("{other:?}"),
        }
    }

    fn notified(&mut self) -> ToPublisher {
        self.next(|action| match action {
            Action::ToPublisher { message, .. } => Some(message),
            _ => None,
        })
    }

    fn watch(&mut self) -> Arc<Viewers> {
        let viewers = Arc::new(Viewers::default());
        self.placement.subscribe_with(
            (key(), crate::Reach::Live),
            (OutputId(1), viewers.clone()),
            None,
            self.now,
        );
        viewers
    }

    /// After which time viewers are told that the stream is over.
    fn over(&mut self, viewers: &Viewers) -> Duration {
        let since = self.now;
        while !viewers.are_told() {
            self.now = self.placement.deadline().expect("viewers are told");
            self.placement.handle_timeout(self.now);
        }
        self.now - since
    }

    fn request(&mut self, publication: u64, client: [u8; 4]) {
        let request = Request {
            key: key(),
            token: Bytes::new(),
            client: client.into(),
            span: None,
            record: None,
            priority: None,
            must_wait: false,
        };
        self.placement.publish(PublicationId(publication), request);
    }

    fn claim(&mut self, publication: u64, outcome: ClaimOutcome) {
        let is_refused = outcome == ClaimOutcome::Refused;
        self.placement
            .handle_claim(PublicationId(publication), outcome, self.now);
        if is_refused {
            // The log reports that no backup and no fallback is on air.
            let mark = self.next(|action| match action {
                Action::ToLog(ToLog::Follow(key)) => Some(key),
                _ => None,
            });
            self.placement
                .handle_stream_state(&mark, StreamState::default(), self.now);
        }
    }

    /// A publish that an origin carries in epoch 1.
    fn publish(&mut self) -> OnLink {
        self.request(1, [10, 0, 0, 1]);
        self.claim(1, granted(1));
        let (at, epoch, next) = self.asked();
        assert_eq!((epoch, next), (1, 0));
        self.placement
            .handle_granted(at, PublicationId(1), None, self.now);
        at
    }

    fn report(&mut self, message: ToPlacement) {
        self.placement
            .handle_publisher(PublicationId(1), message, self.now);
    }

    /// The state of the stream in the log changes.
    fn state(&mut self, epoch: u64, held: bool, at: Option<&str>) {
        let edge = EdgeId::new("edge-1").unwrap();
        let holder = held.then_some(EdgeLife {
            edge,
            incarnation: 1,
        });
        let state = StreamState {
            epoch: Epoch(epoch),
            holder,
            origin: at.map(origin),
        };
        self.placement.handle_stream_state(&key(), state, self.now);
    }
}

fn origin(name: &str) -> OriginId {
    OriginId::new(name).unwrap()
}

fn key() -> StreamKey {
    StreamKey::at_path(VhostName::default_vhost(), "live/a").unwrap()
}

const fn granted(epoch: u64) -> ClaimOutcome {
    ClaimOutcome::Granted {
        epoch: Epoch(epoch),
        takeover: false,
    }
}

// ----- origins

#[test]
fn an_edge_that_cannot_reach_every_address_serves_with_the_others_after_its_discovery() {
    let mut edge = Edge::start(3);
    edge.up(1, "origin-0");
    edge.pass(Duration::from_millis(100));
    edge.up(2, "origin-1");
    assert_eq!(edge.reachable(), ["origin-0", "origin-1"]);
    assert_eq!(edge.now - edge.begin, DISCOVERY);
}

#[test]
fn an_edge_does_not_wait_for_an_origin_that_is_known_to_be_absent() {
    let mut edge = Edge::start(3);
    edge.placement.handle_absent(1);
    edge.up(1, "origin-0");
    edge.up(2, "origin-1");
    assert_eq!(edge.reachable(), ["origin-0", "origin-1"]);
    assert_eq!(edge.now, edge.begin);
}

#[test]
fn an_edge_that_reaches_every_address_serves_at_once_though_two_lead_to_one_origin() {
    let mut edge = Edge::connected(&["origin-0", "origin-0"]);
    assert_eq!(edge.reachable(), ["origin-0"]);
    assert_eq!(edge.now, edge.begin);
}

#[test]
fn the_discovery_begins_with_the_first_known_address() {
    let mut edge = Edge::start(0);
    edge.pass(DISCOVERY * 2);
    let known = edge.now;
    edge.placement.handle_addresses(2, known);
    edge.up(1, "origin-0");
    edge.reachable();
    assert_eq!(edge.now - known, DISCOVERY);
}

// ----- subscriptions

#[test]
fn viewers_are_told_of_an_end_that_only_the_log_knows() {
    let mut edge = Edge::connected(&["origin-0"]);
    let viewers = edge.watch();
    let (_, stream) = edge.subscribed();
    stream.handle_published(Epoch(5), None, None);
    edge.state(5, true, Some("origin-0"));
    // The next publisher left before its media had an origin.
    edge.state(6, true, None);
    edge.state(6, false, None);
    assert_eq!(edge.over(&viewers), SETTINGS.interrupted);
}

#[test]
fn viewers_are_told_of_the_end_of_a_publish_that_was_over_when_its_origin_was_asked() {
    let names = ["origin-0", "origin-1"];
    let mut edge = Edge::connected(&names);
    let viewers = edge.watch();
    let (first, stream) = edge.subscribed();
    stream.handle_published(Epoch(5), None, None);
    let (other, name) = match first {
        1 => (2, names[1]),
        _ => (1, names[0]),
    };
    edge.state(6, true, Some(name));
    assert!(matches!(edge.command(), (_, Command::Unsubscribe { .. })));
    let (second, stream) = edge.subscribed();
    assert_eq!(second, other);
    assert_eq!(stream.source(), Source::Interrupted(Epoch(5)));
    edge.placement.handle_vacancy(
        LinkId(other),
        stream.id(),
        Epoch::default(),
        Vacancy::Waiting,
        edge.now,
    );
    edge.state(6, false, Some(name));
    assert_eq!(edge.over(&viewers), SETTINGS.interrupted);
}

#[test]
fn a_subscription_resumes_at_another_origin_and_ends_some_time_after_its_last_output() {
    let mut edge = Edge::connected(&["origin-0", "origin-1"]);
    let viewers = edge.watch();
    let (first, stream) = edge.subscribed();
    stream.handle_published(Epoch(5), None, None);
    edge.placement.handle_link_down(LinkId(first), edge.now);
    let (second, again) = edge.subscribed();
    assert!(second != first && Arc::ptr_eq(&stream, &again));
    stream.handle_published(Epoch(5), None, None);
    assert_eq!(stream.source(), Source::Live(Epoch(5)));
    edge.placement.unsubscribe(&key(), OutputId(1), edge.now);
    let left = edge.now;
    let (link, command) = edge.command();
    assert!(
        matches!(command, Command::Unsubscribe { .. }),
        "{command:?}"
    );
    assert_eq!((link, edge.now - left), (second, SETTINGS.linger));
    assert!(!viewers.are_told());
}

#[test]
fn a_refused_subscription_is_repeated() {
    let mut edge = Edge::connected(&["origin-0"]);
    edge.watch();
    let (link, stream) = edge.subscribed();
    let refused = edge.now;
    edge.placement.handle_vacancy(
        LinkId(link),
        stream.id(),
        Epoch::default(),
        Vacancy::Refused,
        refused,
    );
    edge.subscribed();
    assert_eq!(edge.now - refused, Duration::from_secs(1));
}

// ----- publications

#[test]
fn a_publisher_that_leaves_before_it_begins_does_not_end_the_wait_of_viewers() {
    let mut edge = Edge::connected(&["origin-0"]);
    edge.request(1, [10, 0, 0, 1]);
    edge.claim(1, granted(1));
    let (asked, ..) = edge.asked();
    edge.report(ToPlacement::Unpublish);
    let (_, Command::Unpublish { id, how }) = edge.command() else {
        panic!("the origin is not told");
    };
    assert_eq!((id, how), (asked.id, Parting::Lost));
}

#[test]
fn a_publish_continues_at_another_origin_in_the_same_epoch() {
    let mut edge = Edge::connected(&["origin-0", "origin-1"]);
    let at = edge.publish();
    edge.placement.handle_link_down(at.link, edge.now);
    let link = at.link;
    assert_eq!(edge.notified(), ToPublisher::Detached { link });
    assert_eq!(edge.notified(), ToPublisher::ReportPosition);
    let epoch = Epoch(1);
    edge.report(ToPlacement::Position {
        completes: None,
        epoch,
        next: 70,
    });
    let (next, epoch, frame) = edge.asked();
    assert!(next.link != at.link);
    assert_eq!((epoch, frame), (1, 70));
}

#[test]
fn the_owner_takes_its_stream_back_when_it_has_settled() {
    let mut edge = Edge::connected(&["origin-0", "origin-1"]);
    let at = edge.publish();
    let name = match at.link.0 {
        1 => "origin-0",
        _ => "origin-1",
    };
    edge.placement.handle_link_down(at.link, edge.now);
    let epoch = Epoch(1);
    edge.report(ToPlacement::Position {
        completes: None,
        epoch,
        next: 70,
    });
    let (other, ..) = edge.asked();
    edge.placement
        .handle_granted(other, PublicationId(1), None, edge.now);
    while edge.placement.poll_output().is_some() {}
    let returned = edge.now;
    edge.up(9, name);
    assert_eq!(edge.notified(), ToPublisher::ReportPosition);
    assert_eq!(edge.now - returned, SETTLE);
    edge.report(ToPlacement::Position {
        completes: None,
        epoch,
        next: 90,
    });
    assert_eq!(edge.asked().0.link, LinkId(9));
}

#[test]
fn a_running_publish_restarts_under_a_new_epoch_and_old_answers_do_not_count() {
    let mut edge = Edge::connected(&["origin-0"]);
    let at = edge.publish();
    edge.claim(1, ClaimOutcome::Lost);
    edge.claim(1, granted(8));
    let epoch = Epoch(8);
    assert_eq!(edge.notified(), ToPublisher::Restart { epoch });
    edge.placement
        .handle_ended(at, PublicationId(1), Reason::Superseded);
    let old = Epoch(1);
    edge.report(ToPlacement::Position {
        completes: None,
        epoch: old,
        next: 9,
    });
    edge.report(ToPlacement::Position {
        completes: None,
        epoch,
        next: 3,
    });
    let (_, epoch, next) = edge.asked();
    assert_eq!((epoch, next), (8, 3));
}

#[test]
fn a_claim_is_above_every_epoch_that_viewers_have_seen() {
    let mut edge = Edge::connected(&["origin-0"]);
    edge.watch();
    let (_, stream) = edge.subscribed();
    let frame = model::Frame {
        kind: model::Kind::Data,
        class: model::Class::Data,
        codec: model::FourCc(*b"amf0"),
        slot: model::Slot(0),
        time: model::MediaTime(0),
        payload: Bytes::new(),
    };
    let epoch = Epoch(40);
    let at = model::Position { epoch, seq: 0 };
    let item = crate::stream::Item::Frame(model::Sequenced { at, frame });
    stream.push(vec![item], Vec::new(), 0, &(Arc::new(()) as _), edge.now);
    edge.request(1, [10, 0, 0, 1]);
    let above = edge.next(|action| match action {
        Action::ToLog(ToLog::Claim { above, .. }) => Some(above),
        _ => None,
    });
    assert_eq!(above, epoch);
}

#[test]
fn a_challenge_says_whether_the_other_client_has_the_address_of_the_publisher() {
    let mut edge = Edge::connected(&["origin-0"]);
    edge.publish();
    for (client, by) in [
        ([10, 0, 0, 2], Challenger::Other),
        ([10, 0, 0, 1], Challenger::SameAddress),
    ] {
        edge.request(2, client);
        edge.placement.handle_challenge(PublicationId(1));
        assert_eq!(edge.notified(), ToPublisher::Challenged { by });
        edge.claim(2, ClaimOutcome::Refused);
        let reason = Reason::InUse;
        assert_eq!(edge.notified(), ToPublisher::Ended { reason });
    }
}

#[test]
fn only_the_log_ends_a_publish_that_an_origin_calls_superseded() {
    let ended = |reason| ToPublisher::Ended { reason };
    for (outcome, expected) in [
        // The edge was counted as lost, and nobody else wants the name.
        (granted(8), ToPublisher::Restart { epoch: Epoch(8) }),
        (ClaimOutcome::Standby, ToPublisher::Standby),
        (ClaimOutcome::Refused, ended(Reason::InUse)),
        (granted(1), ended(Reason::Superseded)),
    ] {
        let mut edge = Edge::connected(&["origin-0"]);
        let at = edge.publish();
        edge.placement
            .handle_ended(at, PublicationId(1), Reason::Superseded);
        assert_eq!(edge.notified(), ToPublisher::Fenced { link: at.link });
        let verify = edge.placement.poll_output();
        assert!(
            matches!(verify, Some(Action::ToLog(ToLog::Verify(_, Epoch(1))))),
            "{verify:?}"
        );
        edge.claim(1, outcome);
        assert_eq!(edge.notified(), expected);
    }
}

#[test]
fn a_publisher_learns_that_the_link_of_its_completed_epoch_broke() {
    let mut edge = Edge::connected(&["origin-0", "origin-1"]);
    let link = edge.publish().link;
    let epoch = Epoch(1);
    edge.report(ToPlacement::Completed { epoch, next: 2 });
    assert_eq!(edge.asked().0.link, link);
    edge.placement.handle_link_down(link, edge.now);
    assert_eq!(edge.notified(), ToPublisher::Detached { link });
    assert_eq!(edge.notified(), ToPublisher::ReportPosition);
}
