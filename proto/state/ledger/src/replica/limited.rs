//! The limit that a client reached. A status of an object has no room for it, so it is reported
//! separately.

use model::ObjectKey;

use super::batches::is_too_large;
use super::interface::{Output, SubscriberId};
use super::session::{Content, Session, op_bytes};
use super::{Replica, limits};
use crate::limits::{
    BATCH_OPS_MAX, COMMAND_BYTES_MAX, INSTANCE_BYTES_MAX, INSTANCE_OBJECTS_MAX,
    LOCK_QUEUE_BYTES_MAX, LOCK_QUEUE_MAX, OBJECT_BYTES_MAX, OBJECTS_MAX, PRESENCE_BYTES_MAX,
    PRESENT_MAX, SLOTS_MAX, TOTAL_BYTES_MAX, VALUE_BYTES_MAX,
};
use crate::shortage::{Shortage, may_grow};

/// Bytes of a command besides the client's: names, numbers, a trace.
const COMMAND_OVERHEAD: usize = 4096;

/// Bytes of all operations of one write, as [`op_bytes`] counts them.
pub(super) const BATCH_BYTES_MAX: usize = COMMAND_BYTES_MAX - COMMAND_OVERHEAD;

/// A limit: its subject and value.
pub(super) type Reached = (&'static str, usize);

impl Replica {
    /// Reports why the client's request about the object is refused. A limit that is reached
    /// repeatedly is reported once.
    pub(super) fn limited(&mut self, subscriber: SubscriberId, key: &ObjectKey, reached: Reached) {
        let (what, _) = reached;
        let member = self.subscribers.get_mut(&subscriber);
        if member.is_some_and(|member| member.limited.replace(what) == Some(what)) {
            return;
        }
        self.outputs.push_back(Output::Limited {
            subscriber,
            key: key.clone(),
            why: text(reached),
        });
    }
}

/// The limit and its value, for people.
pub(super) fn text(reached: Reached) -> String {
    match reached {
        (what, 0) => what.to_owned(),
        (what @ "presence in the object", most) => {
            format!("{what}: at most {most} clients and {PRESENCE_BYTES_MAX} bytes")
        }
        (what, most) => format!("{what}: at most {most}"),
    }
}

/// The limit that the ledger names.
pub(super) fn of_ledger(limit: &'static str) -> Reached {
    let most = match limit {
        "objects" => OBJECTS_MAX,
        "slots of the object" => SLOTS_MAX,
        "bytes of the value" | "bytes of the message" => VALUE_BYTES_MAX,
        "bytes of the object" => OBJECT_BYTES_MAX,
        "bytes of all objects" => TOTAL_BYTES_MAX,
        "operations of the batch" => BATCH_OPS_MAX,
        "requests waiting for the lock" => LOCK_QUEUE_MAX,
        "bytes waiting for the lock" => LOCK_QUEUE_BYTES_MAX,
        "objects of the instance" => INSTANCE_OBJECTS_MAX,
        "bytes of the instance" => INSTANCE_BYTES_MAX,
        "presence in the object" => PRESENT_MAX,
        _ => 0,
    };
    (limit, most)
}

/// The limit that a client's session has reached.
pub(super) fn of_session(session: &Session) -> Option<Reached> {
    if session.requests.len() >= limits::REQUESTS_MAX {
        return Some(("unanswered requests of a client", limits::REQUESTS_MAX));
    }
    (session.bytes >= limits::REQUEST_BYTES_MAX).then_some((
        "bytes of a client's unanswered requests",
        limits::REQUEST_BYTES_MAX,
    ))
}

/// The shortage that keeps a request out of the Raft log.
pub(super) fn of_shortage(shortage: Shortage, what: &Content) -> Option<Reached> {
    let may_grow = matches!(what, Content::Write { ops, .. } if may_grow(ops));
    shortage.refuses(may_grow).then(|| (shortage.why(), 0))
}

/// The limit for which the ledger would not accept the request.
pub(super) fn of_request(what: &Content) -> Option<Reached> {
    match what {
        Content::Write { ops, .. } => {
            if ops.len() > BATCH_OPS_MAX {
                Some(of_ledger("operations of the batch"))
            } else if ops.iter().any(is_too_large) {
                Some(of_ledger("bytes of the value"))
            } else {
                (ops.iter().map(op_bytes).sum::<usize>() > BATCH_BYTES_MAX)
                    .then_some(("bytes of the batch", BATCH_BYTES_MAX))
            }
        }
        Content::Send { payload, .. } => {
            (payload.len() > VALUE_BYTES_MAX).then(|| of_ledger("bytes of the message"))
        }
        Content::Lock { .. } | Content::Unlock { .. } | Content::Void { .. } | Content::Edge(_) => {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::LIMIT_NAMES;

    #[test]
    fn every_limit_of_an_object_has_its_figure() {
        let without: Vec<_> = LIMIT_NAMES
            .into_iter()
            .filter(|limit| of_ledger(limit).1 == 0)
            .collect();
        // None of these can be the answer to a client's request about an object.
        let others = [
            "a limit",
            "edges",
            "streams",
            "bytes of the token",
            "epochs",
            "homes",
        ];
        assert_eq!(without, others);
    }
}
