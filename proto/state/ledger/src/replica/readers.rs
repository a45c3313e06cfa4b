//! Objects that the edge has opened only for readers. Such an object may be [vacant](object::Request::Watch), so the first
//! writer at this edge waits until the ledger has created the object.

use std::time::Instant;

use bytes::Bytes;
use model::object::ObjectStatus;
use model::{ObjectKey, ObjectKind};

use super::object::{Object, Use};
use super::timers::Timer;
use super::{Replica, limited};
use crate::effect::Answer;
use crate::object;

/// For whom the edge has an object open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Interest {
    Reading,
    /// For readers at first, and then for a writer.
    Joined,
    Writing,
}

impl Replica {
    /// A writer subscribes to an object that the edge has or is opening. Returns the number of the request that the
    /// subscription must wait for.
    pub(super) fn admit_writer(&mut self, key: &ObjectKey, kind: ObjectKind) -> Option<u64> {
        let object = self.objects.get_mut(key)?;
        match (object.interest, &object.held) {
            (Interest::Joined | Interest::Writing, _) => None,
            (Interest::Reading, None) => {
                (object.interest, object.kind) = (Interest::Joined, kind);
                self.propose_open(key);
                None
            }
            (Interest::Reading, Some(held)) if !held.slots.is_empty() => None,
            (Interest::Reading, Some(_)) => {
                let mut same = object.uses.iter().filter(|it| it.kind == kind);
                let asked = same.find_map(|it| it.creation);
                Some(asked.unwrap_or_else(|| self.propose_creation(key, kind)))
            }
        }
    }

    /// The object stays open meanwhile, so that its readers miss no message.
    fn propose_creation(&mut self, key: &ObjectKey, kind: ObjectKind) -> u64 {
        let (key, have) = (key.clone(), self.held(key));
        self.push_own(
            object::Request::Open { key, kind, have }.into(),
            Bytes::new(),
        )
    }

    /// The edge has begun a new incarnation, so the requests that writers wait for get no answers.
    pub(super) fn create_anew(&mut self, key: &ObjectKey) {
        for kind in [ObjectKind::Persistent, ObjectKind::Temporary] {
            let waits = |it: &Use| it.kind == kind && it.creation.is_some();
            if self
                .objects
                .get(key)
                .is_some_and(|it| it.uses.iter().any(waits))
            {
                let seq = self.propose_creation(key, kind);
                let uses = self
                    .objects
                    .get_mut(key)
                    .into_iter()
                    .flat_map(|it| &mut it.uses);
                uses.filter(|it| waits(it))
                    .for_each(|it| it.creation = Some(seq));
            }
        }
    }

    /// The ledger has answered an `Open` other than the one that the object itself waits for.
    pub(super) fn creation_answered(
        &mut self,
        seq: u64,
        key: &ObjectKey,
        answer: &Answer,
        now: Instant,
    ) {
        let Some(object) = self.objects.get_mut(key) else {
            return;
        };
        let is_meant = |it: &Use| it.creation == Some(seq);
        if !object.uses.iter().any(is_meant) {
            return;
        }
        let kind = if let Answer::Object(object::Answer::Opened(sync)) = answer {
            sync.kind
        } else if let Answer::Object(object::Answer::OtherKind { kind }) = answer {
            *kind
        } else {
            let (failed, others) = std::mem::take(&mut object.uses)
                .into_iter()
                .partition(is_meant);
            object.uses = others;
            self.uses_waiting -= failed.len();
            for waiting in failed {
                if let Answer::Full { limit } = answer {
                    self.limited(waiting.subscriber, key, limited::of_ledger(limit));
                }
                self.fail_use(&waiting, key, ObjectStatus::CreationFailed);
            }
            return self.linger_if_unused(key, now);
        };
        for waiting in object.uses.iter_mut().filter(|it| is_meant(it)) {
            (waiting.creation, waiting.fresh) = (None, true);
        }
        match kind == object.kind {
            true => object.interest = Interest::Joined,
            false => self.reopen(key),
        }
        self.settle_uses(key, now);
    }

    /// A writer has given another kind to a vacant object. The subscriptions of its readers end; those that wait go on.
    pub(super) fn dismiss_readers(&mut self, key: &ObjectKey, now: Instant) {
        let Some(object) = self.objects.get_mut(key) else {
            return;
        };
        let mut next = Object::opening(object.kind, object.interest);
        next.uses = std::mem::take(&mut object.uses);
        // A reader that has asked for the other kind meanwhile keeps that request.
        next.uses
            .iter()
            .for_each(|it| object.release(it.subscriber));
        self.fail_object(key, ObjectStatus::BadPersistence, now);
        if next.is_unused() {
            self.closing.insert(key.clone());
            return;
        }
        if let Some(due) = next.uses.iter().find_map(|it| it.due) {
            self.timers.set(Timer::Uses(key.clone().into()), due);
        }
        self.objects.insert(key.clone(), next);
        self.propose_open(key);
    }
}
