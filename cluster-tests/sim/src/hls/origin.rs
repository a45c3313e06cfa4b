//! An origin: the machine of one stream.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub::stream::{
    Claimed, LinkId, OnLink, Output, PublishEnd, SharedStream, Sink, Stream, SubscribeRequest,
};
use media::{Cursor, Limits};
use messages::v1::source::State;
use model::trace::SpanPlace;
use model::{EdgeId, EdgeLife, Epoch, Frame, Position, Sequenced};
use relay::Parting;
use relay::limits::PAST_MS;
use relay::publisher::Grant;
use relay::stream::Item;

use super::HlsSimulation;
use super::link::{Link, TO_ORIGIN, ToEdge, ToOrigin};

/// How long an origin waits for a publisher whose link has closed.
const GRACE: Duration = Duration::from_secs(1);

/// Credits are not simulated.
const CREDIT: u64 = u64::MAX >> 1;

pub(super) struct Origin {
    pub(super) stream: Stream,
    pub(super) paused_until: Duration,
}

impl Origin {
    pub(super) fn new(limits: Limits) -> Self {
        Self {
            stream: Stream::new(limits),
            paused_until: Duration::ZERO,
        }
    }

    pub(super) fn lose(&mut self, link: &Link, now: Instant) {
        for id in &link.publishes {
            self.stream.link_lost(on(link, *id), now, GRACE);
        }
        for id in &link.subscriptions {
            self.stream.unsubscribe(on(link, *id).into());
        }
    }

    fn handle(&mut self, link: &mut Link, message: ToOrigin) {
        match message {
            ToOrigin::Publish {
                id,
                ingest,
                epoch,
                completes,
            } => {
                let answer = self.publish(on(link, id), ingest, epoch, completes);
                link.publishes.push(id);
                link.to_edge.push_back(answer);
            }
            ToOrigin::Frame { id, arrival } => {
                // The frames of a superseded publish are dropped.
                let _ = self.stream.append(on(link, id), [arrival], 0);
            }
            ToOrigin::Unpublish { id, how } => {
                let how = match how {
                    Parting::Ended => PublishEnd::Unpublished,
                    Parting::Lost => PublishEnd::Lost,
                    Parting::Moved => PublishEnd::Moved,
                };
                self.stream.unpublish(on(link, id), how);
            }
            ToOrigin::Subscribe {
                id,
                resume,
                last_cut,
            } => {
                let request = SubscribeRequest {
                    resume,
                    join: Cursor::from_tail(),
                    past_ms: PAST_MS.into(),
                    credit: CREDIT,
                };
                self.stream
                    .subscribe(on(link, id).into(), &request, Arc::new(Polled));
                self.stream.note_cut(&last_cut);
                link.subscriptions.push(id);
            }
            ToOrigin::Unsubscribe { id } => {
                self.stream.unsubscribe(on(link, id).into());
                link.subscriptions.retain(|other| *other != id);
            }
        }
    }

    fn publish(
        &mut self,
        by: OnLink,
        ingest: u64,
        epoch: Epoch,
        completes: Option<Epoch>,
    ) -> ToEdge {
        let claimed = Claimed {
            life: EdgeLife {
                edge: EdgeId::new("edge").unwrap(),
                incarnation: ingest,
            },
            epoch,
            completes,
            next: 0,
            trace: None,
            shares_payloads: false,
        };
        let Ok(granted) = self.stream.publish(by, claimed) else {
            return ToEdge::Refused { ingest, epoch };
        };
        ToEdge::Granted {
            id: by.id,
            ingest,
            grant: Grant {
                epoch,
                completes,
                next: granted.next,
                credit: CREDIT,
            },
            last_cut: self.stream.last_cut(),
        }
    }
}

impl HlsSimulation {
    pub(super) fn run_origin(&mut self, place: usize) {
        if self.origins[place].paused_until > self.now {
            return;
        }
        let now = self.instant();
        self.origins[place].stream.handle_timeout(now);
        for edge in 0..self.edges.len() {
            if self.is_open((edge, place), TO_ORIGIN)
                && let Some(link) = self.links.get_mut(&(edge, place))
            {
                let messages = link.to_origin.take();
                for message in messages {
                    self.origins[place].handle(link, message);
                }
            }
        }
        let stream = &mut self.origins[place].stream;
        for (_, link) in self
            .links
            .iter_mut()
            .filter(|((_, origin), _)| *origin == place)
        {
            for id in &link.subscriptions {
                let by = on(link, *id).into();
                stream.read(by, usize::MAX, &mut Writer(&mut link.to_edge));
            }
        }
        // As in the hub, the stream is forgotten, and with it the last segment number.
        if stream.is_idle() {
            *stream = Stream::new(self.limits);
        }
    }
}

const fn on(link: &Link, id: u32) -> OnLink {
    let link = LinkId(link.id.0);
    OnLink { link, id }
}

/// Subscriptions are read in every step, and need no wake-up.
struct Polled;

impl Output for Polled {
    fn attached(&self, _: u32, _: Arc<SharedStream>) {}
    fn ready(&self, _: u32) {}
    fn detached(&self, _: u32) {}
}

struct Writer<'a>(&'a mut VecDeque<ToEdge>);

impl Sink for Writer<'_> {
    fn published(&mut self, id: u32, next: Position, _: Option<SpanPlace>) {
        self.0.push_back(ToEdge::Published { id, next });
    }

    fn source(&mut self, id: u32, _: State, _: Epoch, _: bool) {
        self.0.push_back(ToEdge::Vacant { id });
    }

    /// The edge knows the epoch from [`ToEdge::Published`].
    fn in_force(&mut self, id: u32, seq: u64, frame: &Frame) {
        let epoch = Epoch::default();
        let item = Item::InForce(Position { epoch, seq }, frame.clone());
        self.0.push_back(ToEdge::Item { id, item });
    }

    fn frame(&mut self, id: u32, frame: &Sequenced, _: u64) {
        let item = Item::Frame(frame.clone());
        self.0.push_back(ToEdge::Item { id, item });
    }

    fn skipped(&mut self, _: u32, _: u64) {}
}
