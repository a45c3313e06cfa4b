//! The media links of an origin.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use messages::LinkError;
use messages::v1::refused::Reason;
use messages::v1::{self, to_edge::Body};
use model::EdgeId;
use parking_lot::Mutex;

use crate::outbox::{LinkEnd, Outbox};
use crate::stream::{Demand, LinkId, OnLink, OutputId};

/// See the [module](self).
pub struct Links {
    max: usize,
    outboxes: Mutex<BTreeMap<LinkId, Arc<Outbox>>>,
    /// The links that their edges use.
    used: Mutex<BTreeMap<LinkId, EdgeId>>,
    /// The members of the cluster, and the links that have asked for them. Locked before `outboxes`.
    members: Mutex<(Option<v1::Members>, BTreeSet<LinkId>)>,
    /// Whether the folder for recordings takes segments. Locked before `greeted`.
    is_writable: Mutex<bool>,
    /// The links that are told about that. Locked before `outboxes`.
    greeted: Mutex<BTreeSet<LinkId>>,
    next: AtomicU64,
}

impl Links {
    pub(super) const fn new(max: usize) -> Self {
        Self {
            max,
            outboxes: Mutex::new(BTreeMap::new()),
            used: Mutex::new(BTreeMap::new()),
            members: Mutex::new((None, BTreeSet::new())),
            is_writable: Mutex::new(true),
            greeted: Mutex::new(BTreeSet::new()),
            next: AtomicU64::new(1),
        }
    }

    /// A number for an output that is not a link.
    pub fn number_output(&self) -> OutputId {
        OutputId(self.next.fetch_add(1, Ordering::Relaxed))
    }

    /// Registers a link whose messages are sent through `outbox`.
    ///
    /// # Errors
    /// The limit of links is reached.
    pub fn add(&self, outbox: Arc<Outbox>) -> Result<LinkId, LinkError> {
        let mut outboxes = self.outboxes.lock();
        if outboxes.len() >= self.max {
            return Err(LinkError::LimitExceeded(format!("{} links", self.max)));
        }
        let link = LinkId(self.number_output().0);
        outboxes.insert(link, outbox);
        Ok(link)
    }

    /// Removes a link. Its publications and subscriptions end by
    /// [`Hub::link_lost`](super::Hub::link_lost) and [`Hub::unsubscribe`](super::Hub::unsubscribe).
    pub fn remove(&self, link: LinkId) {
        self.members.lock().1.remove(&link);
        self.greeted.lock().remove(&link);
        self.used.lock().remove(&link);
        self.outboxes.lock().remove(&link);
    }

    /// Number of links.
    #[must_use]
    pub fn count(&self) -> usize {
        self.outboxes.lock().len()
    }

    /// An edge has accepted the greeting, and uses the link.
    pub fn set_load(&self, link: LinkId, edge: &EdgeId, _: v1::Load) {
        self.used.lock().insert(link, edge.clone());
    }

    /// The edge that uses a link.
    #[must_use]
    pub fn edge_of(&self, link: LinkId) -> Option<EdgeId> {
        self.used.lock().get(&link).cloned()
    }

    /// The edges that use a link.
    #[must_use]
    pub fn edges(&self) -> BTreeSet<EdgeId> {
        self.used.lock().values().cloned().collect()
    }

    /// Sends the members on a link, now and at every change.
    pub fn follow_members(&self, link: LinkId) {
        let (known, followers) = &mut *self.members.lock();
        followers.insert(link);
        if let Some(members) = known {
            self.send_members(link, members);
        }
    }

    /// Sends the members to the edges, if they have changed.
    pub fn set_members(&self, members: v1::Members) {
        let (known, followers) = &mut *self.members.lock();
        let is_same =
            |known: &v1::Members| known.members == members.members && known.log == members.log;
        if !known.as_ref().is_some_and(is_same) {
            for link in &*followers {
                self.send_members(*link, &members);
            }
        }
        *known = Some(members);
    }

    /// The members, as edges were last told them.
    #[must_use]
    pub fn members(&self) -> Option<v1::Members> {
        self.members.lock().0.clone()
    }

    /// This origin has left its cluster.
    pub fn forget_members(&self) {
        self.members.lock().0 = None;
    }

    fn send_members(&self, link: LinkId, members: &v1::Members) {
        if let Some(outbox) = self.outboxes.lock().get(&link) {
            outbox.push(Body::Members(members.clone()));
        }
    }

    /// Tells a link that has been greeted if the folder for recordings takes no segments, and later every change.
    pub fn follow_store(&self, link: LinkId) {
        let is_writable = self.is_writable.lock();
        self.greeted.lock().insert(link);
        if !*is_writable {
            self.send_store(link, false);
        }
    }

    /// Tells the edges whether the folder for recordings takes segments, if that has changed.
    pub fn set_writable(&self, is_writable: bool) {
        let mut known = self.is_writable.lock();
        if std::mem::replace(&mut *known, is_writable) != is_writable {
            for link in &*self.greeted.lock() {
                self.send_store(*link, is_writable);
            }
        }
    }

    fn send_store(&self, link: LinkId, is_writable: bool) {
        if let Some(outbox) = self.outboxes.lock().get(&link) {
            outbox.push(Body::Store(v1::Store { is_writable }));
        }
    }

    /// Notifies the edge of a publication that a segment of it could not be stored.
    pub(super) fn notify_segment_refused(&self, by: OnLink) {
        if let Some(outbox) = self.outboxes.lock().get(&by.link) {
            outbox.push(Body::SegmentRefused(v1::SegmentRefused { id: by.id }));
        }
    }

    /// Returns credit to the edge of a publication.
    pub(super) fn notify_credit(&self, by: OnLink, bytes: u64) {
        if let Some(outbox) = self.outboxes.lock().get(&by.link) {
            outbox.push(Body::Credit(v1::Credit::of(by.id, bytes)));
        }
    }

    /// Notifies the edge of a publication what this origin needs of it.
    pub(super) fn notify_demand(&self, by: OnLink, demand: Demand, is_only_origin: bool) {
        if let Some(outbox) = self.outboxes.lock().get(&by.link) {
            outbox.push(Body::Demand(v1::Demand {
                id: by.id,
                epoch: demand.from.epoch.0,
                seq: demand.from.seq,
                is_unwatched: demand.is_unwatched,
                is_only_origin,
                only_subscription: demand.only_subscription,
            }));
        }
    }

    /// Asks the edge of a publication for the position of its next frame.
    pub fn ask_count(&self, by: OnLink, opening: model::Epoch) {
        if let Some(outbox) = self.outboxes.lock().get(&by.link) {
            outbox.push(Body::Count(v1::Count {
                id: by.id,
                opening: opening.0,
                next: None,
            }));
        }
    }

    /// Tells an edge whether the tail of a recorded publish is stored.
    pub fn answer_tail(&self, by: OnLink, is_stored: bool) {
        if let Some(outbox) = self.outboxes.lock().get(&by.link) {
            outbox.push(Body::TailAnswer(v1::TailAnswer {
                id: by.id,
                is_stored,
            }));
        }
    }

    /// Closes all links.
    pub fn close(&self) {
        for outbox in self.outboxes.lock().values() {
            outbox.end(LinkEnd::Error(LinkError::Leaving));
        }
    }

    /// Notifies the edge of a publication that another one has replaced it.
    pub(super) fn notify_ended(&self, by: OnLink) {
        if let Some(outbox) = self.outboxes.lock().get(&by.link) {
            outbox.push(Body::Ended(v1::Ended {
                id: by.id,
                reason: Reason::Superseded.into(),
            }));
        }
    }

    /// Notifies the edge of a publication whether it is recorded.
    pub fn notify_recorded(&self, by: OnLink, state: v1::recorded::State) {
        if let Some(outbox) = self.outboxes.lock().get(&by.link) {
            outbox.push(Body::Recorded(v1::Recorded {
                id: by.id,
                state: state.into(),
            }));
        }
    }

    /// Notifies all edges that this origin grants no more publishes.
    pub(super) fn notify_draining(&self) {
        for outbox in self.outboxes.lock().values() {
            outbox.push(Body::Draining(v1::Draining {}));
        }
    }
}
