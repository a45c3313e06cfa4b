//! Requests to the shell that have no reply yet.

use std::collections::BTreeMap;

use rtmp::StreamId;

use crate::command::Transaction;
use crate::error::Misuse;
use crate::event::RequestId;
use crate::limits::OPEN_CALLS_MAX;

/// The command behind a [`RequestId`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Pending {
    /// `connect`.
    Connect,
    /// A remote call on this message stream; the response carries this transaction.
    Call(StreamId, Transaction),
    /// `publish` on this stream.
    Publish(StreamId),
    /// `play` on this stream.
    Play(StreamId),
}

/// The open requests of one session: at most one per message stream, one for `connect`, and
/// [`OPEN_CALLS_MAX`] calls.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    next: u64,
    open: BTreeMap<RequestId, Pending>,
    calls: usize,
}

impl Requests {
    /// Opens a request about the connection or one of its streams.
    pub(crate) fn open(&mut self, pending: Pending) -> RequestId {
        let id = RequestId(self.next);
        self.next += 1;
        self.open.insert(id, pending);
        id
    }

    /// Opens a request for a remote call, unless [`OPEN_CALLS_MAX`] are open.
    pub(crate) fn open_call(
        &mut self,
        stream: StreamId,
        transaction: Transaction,
    ) -> Option<RequestId> {
        if self.calls >= OPEN_CALLS_MAX {
            return None;
        }
        self.calls += 1;
        Some(self.open(Pending::Call(stream, transaction)))
    }

    /// Returns the command behind a request, or `None` if the request was answered or
    /// withdrawn.
    pub(crate) fn get(&self, id: RequestId) -> Result<Option<Pending>, Misuse> {
        if id.0 >= self.next {
            return Err(Misuse::UnknownRequest(id));
        }
        Ok(self.open.get(&id).copied())
    }

    /// Closes a request that was answered or withdrawn.
    pub(crate) fn close(&mut self, id: RequestId) {
        if let Some(Pending::Call(..)) = self.open.remove(&id) {
            self.calls -= 1;
        }
        if self.open.is_empty() {
            // An emptied map keeps its node, and most sessions make no further request.
            self.open = BTreeMap::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answered_requests_are_known_and_others_are_not() {
        let mut requests = Requests::default();
        let id = requests.open(Pending::Connect);
        assert_eq!(requests.get(id), Ok(Some(Pending::Connect)));
        requests.close(id);
        assert_eq!(requests.get(id), Ok(None));
        assert_eq!(
            requests.get(RequestId(1)),
            Err(Misuse::UnknownRequest(RequestId(1)))
        );
    }

    #[test]
    fn open_calls_are_limited() {
        let mut requests = Requests::default();
        let transaction = Transaction::new(5.0).unwrap();
        let ids: Vec<_> = (0..OPEN_CALLS_MAX)
            .filter_map(|_| requests.open_call(StreamId(0), transaction))
            .collect();
        assert_eq!(ids.len(), OPEN_CALLS_MAX);
        assert_eq!(requests.open_call(StreamId(0), transaction), None);
        requests.close(ids[0]);
        assert!(requests.open_call(StreamId(0), transaction).is_some());
    }
}
