//! The lock of an object, and the requests that wait for it.
//!
//! A lock is a lease between cooperating clients, not a fence. While one session holds it, requests
//! of others about the object wait. When the lease is over the lock ends, whether or not its
//! holder knows: it is not notified, and its later requests are ordinary ones. A
//! [`Request::Batch`] has no token, so a holder that was paused for longer than its lease, while
//! another session locked, wrote and unlocked, may still write. It cannot overwrite the other's
//! changes unseen: under [`Policy::Optimistic`](model::Policy::Optimistic) a batch has the version
//! that its client had seen, and each slot that was changed since is refused.
//!
//! A lock does not give these:
//!
//! * Under `LastWriterWins`, the late write replaces the other's.
//! * Slots that the other did not change, and messages, are not refused. If two slots must change
//!   together, put them into one slot, or let every holder of the lock write a common slot in each
//!   batch.
//! * A client that reads the other's changes before it goes on has seen the newer version. It must
//!   decide anew by what it sees then.
//!
//! The token identifies one lock of an object, so that a late timeout never ends the next one. It
//! grows with every lock and could be a fence, but the protocol has no place for it in a write.

use std::collections::{BTreeSet, VecDeque};

use model::{LogIndex, SessionId, SlotOp};

use super::Request;
use crate::limits::{LOCK_QUEUE_BYTES_MAX, LOCK_QUEUE_MAX};

/// An object's lock, and the requests that wait for it: none if it is free.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LockQueue {
    lock: Option<Lock>,
    queue: VecDeque<Waiting>,
    bytes: usize,
    /// The token of the newest lock.
    newest: u64,
}

/// A lock that is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lock {
    pub(crate) session: SessionId,
    /// The index of the entry that gave it, or more, if that entry gave several.
    pub(crate) token: u64,
    /// How often the session took it, at least once.
    pub(crate) depth: u32,
    pub(crate) lease_ms: u32,
}

/// A request that waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Waiting {
    pub(crate) session: SessionId,
    pub(crate) seq: u64,
    pub(crate) request: Request,
}

impl LockQueue {
    /// From a snapshot; `None` if no log leads to it.
    pub(crate) fn restored(newest: u64, lock: Option<Lock>, queue: Vec<Waiting>) -> Option<Self> {
        let sound = match &lock {
            None => queue.is_empty(),
            Some(lock) => {
                lock.depth > 0 && queue.iter().all(|waiting| waiting.session != lock.session)
            }
        };
        let bytes = queue.iter().map(|waiting| weight(&waiting.request)).sum();
        sound.then(|| Self {
            lock,
            queue: queue.into(),
            bytes,
            newest,
        })
    }

    pub(crate) fn newest_token(&self) -> u64 {
        self.newest
    }

    /// The lock, if a session holds it.
    pub(crate) fn held(&self) -> Option<&Lock> {
        self.lock.as_ref()
    }

    pub(crate) fn queue(&self) -> &VecDeque<Waiting> {
        &self.queue
    }

    /// Bytes of the waiting requests.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether another session holds the lock, so that this one must wait.
    pub(crate) fn blocks(&self, session: SessionId) -> bool {
        self.lock.is_some_and(|lock| lock.session != session)
    }

    /// Whether a request of the session waits.
    pub(crate) fn has_waiting(&self, session: SessionId) -> bool {
        self.queue.iter().any(|waiting| waiting.session == session)
    }

    /// Whether the session has the lock or waits.
    pub(crate) fn concerns(&self, session: SessionId) -> bool {
        self.lock.is_some_and(|lock| lock.session == session) || self.has_waiting(session)
    }

    /// Queues a request, or names the limit that forbids it.
    pub(crate) fn wait(&mut self, waiting: Waiting, room: usize) -> Result<(), &'static str> {
        let bytes = weight(&waiting.request);
        if self.queue.len() >= LOCK_QUEUE_MAX {
            return Err("requests waiting for the lock");
        }
        if self.bytes + bytes > LOCK_QUEUE_BYTES_MAX {
            return Err("bytes waiting for the lock");
        }
        if bytes > room {
            return Err("bytes of all objects");
        }
        self.bytes += bytes;
        self.queue.push_back(waiting);
        Ok(())
    }

    /// The first request that need not wait any more.
    pub(crate) fn next(&mut self) -> Option<Waiting> {
        let place = match self.lock {
            None => 0,
            Some(lock) => self.queue.iter().position(|w| w.session == lock.session)?,
        };
        let waiting = self.queue.remove(place)?;
        self.bytes -= weight(&waiting.request);
        Some(waiting)
    }

    /// Takes the lock, or takes it once more; whether it was free. Another session must not hold
    /// it.
    pub(crate) fn take(
        &mut self,
        session: SessionId,
        index: LogIndex,
        lease_ms: u32,
    ) -> (bool, u64) {
        match &mut self.lock {
            Some(lock) => {
                lock.depth = lock.depth.saturating_add(1);
                (false, lock.token)
            }
            None => {
                let token = index.0.max(self.newest.saturating_add(1));
                self.newest = token;
                self.lock = Some(Lock {
                    session,
                    token,
                    depth: 1,
                    lease_ms,
                });
                (true, token)
            }
        }
    }

    /// Gives back one level of the lock: `Err` if the session has none, the token if it
    /// was the last.
    pub(crate) fn unlock(&mut self, session: SessionId) -> Result<Option<u64>, ()> {
        match &mut self.lock {
            Some(lock) if lock.session == session => {
                lock.depth -= 1;
                let last = lock.depth == 0;
                Ok(if last { self.free() } else { None })
            }
            Some(_) | None => Err(()),
        }
    }

    /// Ends the lock and returns its token.
    pub(crate) fn free(&mut self) -> Option<u64> {
        self.lock.take().map(|lock| lock.token)
    }

    /// Drops the waiting requests of these sessions.
    pub(crate) fn drop_waiting(&mut self, sessions: &BTreeSet<SessionId>) {
        let bytes = &mut self.bytes;
        self.queue.retain(|waiting| {
            let keep = !sessions.contains(&waiting.session);
            if !keep {
                *bytes -= weight(&waiting.request);
            }
            keep
        });
    }
}

/// Bytes of a waiting request.
fn weight(request: &Request) -> usize {
    const REQUEST: usize = 64;
    REQUEST
        + match request {
            Request::Batch { ops, .. } => ops.iter().map(weight_of_op).sum(),
            Request::Send { payload, .. } => payload.len(),
            Request::Open { .. }
            | Request::Watch { .. }
            | Request::Close { .. }
            | Request::Lock { .. }
            | Request::Unlock { .. } => 0,
        }
}

fn weight_of_op(op: &SlotOp) -> usize {
    const OP: usize = 48;
    OP + match op {
        SlotOp::Set { slot, value } => slot.as_str().len() + value.0.len(),
        SlotOp::Remove { slot } => slot.as_str().len(),
        SlotOp::Clear => 0,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use model::{AppInstance, AppName, InstanceName, ObjectKey, ObjectName, VhostName};

    use super::*;

    #[test]
    fn a_queue_is_bounded_in_requests_and_in_bytes() {
        let send = |len| Waiting {
            session: SessionId(2),
            seq: 1,
            request: Request::Send {
                key: ObjectKey {
                    at: AppInstance {
                        vhost: VhostName::default_vhost(),
                        app: AppName::new("a").unwrap(),
                        instance: InstanceName::default_instance(),
                    },
                    name: ObjectName::new("o").unwrap(),
                },
                payload: Bytes::from(vec![0; len]),
            },
        };
        let mut lock = LockQueue::default();
        lock.take(SessionId(1), LogIndex(1), 1);
        for _ in 0..LOCK_QUEUE_MAX {
            assert_eq!(lock.wait(send(1), usize::MAX), Ok(()));
        }
        assert_eq!(
            lock.wait(send(1), usize::MAX),
            Err("requests waiting for the lock")
        );
        lock.drop_waiting(&BTreeSet::from([SessionId(2)]));
        assert_eq!(lock.bytes(), 0);
        let half = send(LOCK_QUEUE_BYTES_MAX / 2);
        assert_eq!(lock.wait(half.clone(), 10), Err("bytes of all objects"));
        assert_eq!(lock.wait(half.clone(), usize::MAX), Ok(()));
        assert_eq!(
            lock.wait(half, usize::MAX),
            Err("bytes waiting for the lock")
        );
        assert_eq!(lock.free(), Some(1));
        assert!(lock.next().is_some() && lock.next().is_none());
        assert_eq!(lock.bytes(), 0);
    }
}
