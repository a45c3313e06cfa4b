//! The state of one server of a facade.

use std::collections::BTreeMap;
use std::time::Instant;

use model::{Backoff, ObjectName};

use crate::multi::limits::{ANSWER_PATIENCE, BACKOFF_MAX, BACKOFF_MIN, PING_AFTER, SILENCE_MAX};
use crate::multi::mirror::Mirror;

const PAUSES: Backoff = Backoff {
    first: BACKOFF_MIN,
    longest: BACKOFF_MAX,
};

#[derive(Debug)]
pub(super) struct Server {
    pub(super) link: Link,
    /// Failed attempts and losses since the last stable connection.
    pub(super) attempts: usize,
    /// It has answered a ping, so its silence means something.
    pub(super) answers: bool,
    /// Whether the server supports operations, and keeps messages for a client that changes edges.
    pub(super) has_rooms: bool,
    /// The ID of the server's cluster, from the last connection that the server accepted.
    pub(super) cluster: Option<String>,
    pub(super) mirrors: BTreeMap<ObjectName, Mirror>,
    /// For each shared object, the reconnects with a fresh token since this server last accepted its subscription.
    pub(super) refreshes: BTreeMap<ObjectName, u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Link {
    Dialling,
    Up {
        since: Instant,
        /// It has requested a reconnect.
        leaving: bool,
        received: Instant,
        pinged: bool,
        resume: Resume,
    },
    Down {
        again: Instant,
    },
    Closed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Resume {
    No,
    Asked { at: Instant },
    Done { numbered: bool },
}

impl Server {
    pub(super) const fn is_up(&self) -> bool {
        matches!(self.link, Link::Up { .. })
    }

    /// The connection was lost or could not be made. Pauses start over only after a connection that
    /// lasted as long as the longest pause, so that a server that accepts and then rejects its
    /// clients is not dialled constantly.
    pub(super) fn lost(&mut self, now: Instant) {
        if let Link::Up { since, .. } = self.link
            && since + BACKOFF_MAX <= now
        {
            self.attempts = 0;
        }
        self.attempts = self.attempts.saturating_add(1);
        self.link = Link::Down {
            again: now + PAUSES.after(self.attempts),
        };
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let Link::Up {
            received,
            pinged,
            resume,
            ..
        } = self.link
        else {
            return match self.link {
                Link::Down { again } => Some(again),
                Link::Dialling | Link::Up { .. } | Link::Closed => None,
            };
        };
        let ping = (!pinged).then_some(received + PING_AFTER);
        let silence = self.answers.then_some(received + SILENCE_MAX);
        let mute = match resume {
            Resume::Asked { at } => Some(at + ANSWER_PATIENCE),
            Resume::No | Resume::Done { .. } => None,
        };
        [ping, silence, mute].into_iter().flatten().min()
    }
}
