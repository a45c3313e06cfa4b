//! The verdicts that clients may still ask for, so that a repeated operation is applied once.

use std::collections::{BTreeMap, BTreeSet};

use model::{LogIndex, SessionId};

use super::Verdict;
use crate::codec::layout;
use crate::limits::{DETACHED_ENTRIES, SESSIONS_MAX, VERDICTS_MAX, WINDOW};
use crate::table::Table;

/// The verdicts of all clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Results {
    clients: Table<SessionId, Client>,
    by_age: BTreeSet<(LogIndex, SessionId)>,
    verdicts: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Client {
    /// The entry with its latest operation.
    newest: LogIndex,
    /// The client has settled all lower numbers.
    first: u64,
    verdicts: BTreeMap<u64, Verdict>,
}

impl Results {
    pub(super) const fn all(&self) -> &Table<SessionId, Client> {
        &self.clients
    }

    pub(super) fn restored(clients: Table<SessionId, Client>) -> Self {
        Self {
            by_age: clients.iter().map(|(id, it)| (it.newest, *id)).collect(),
            verdicts: clients.iter().map(|(_, it)| it.verdicts.len()).sum(),
            clients,
        }
    }

    /// The verdict of an operation that must not be applied again.
    pub(super) fn get(&self, id: SessionId, number: u64) -> Option<Verdict> {
        let client = self.clients.get(&id)?;
        let late = (number < client.first).then_some(Verdict::Late);
        client.verdicts.get(&number).copied().or(late)
    }

    /// Remembers a verdict, and forgets the client's verdicts below `first`.
    pub(super) fn insert(
        &mut self,
        id: SessionId,
        numbers: std::ops::RangeInclusive<u64>,
        verdict: Verdict,
        index: LogIndex,
    ) {
        let (first, number) = numbers.into_inner();
        let mut client = self.remove(id).unwrap_or_default();
        let lowest = number.saturating_sub(WINDOW - 1);
        client.first = client.first.max(first.clamp(lowest, number));
        client.verdicts = client.verdicts.split_off(&client.first);
        client.verdicts.insert(number, verdict);
        client.newest = index;
        self.verdicts += client.verdicts.len();
        self.by_age.insert((index, id));
        self.clients.insert(id, client);
        while let Some(&(newest, oldest)) = self.by_age.first()
            && (self.clients.len() > SESSIONS_MAX
                || self.verdicts > VERDICTS_MAX
                || index.0.saturating_sub(newest.0) > DETACHED_ENTRIES)
        {
            self.remove(oldest);
        }
    }

    fn remove(&mut self, id: SessionId) -> Option<Client> {
        let client = self.clients.remove(&id)?;
        self.by_age.remove(&(client.newest, id));
        self.verdicts -= client.verdicts.len();
        Some(client)
    }
}

layout! {
    struct Client { newest, first, verdicts }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verdict_is_kept_until_its_client_has_settled_it() {
        let (mut results, amy, bob) = (Results::default(), SessionId(1), SessionId(2));
        results.insert(amy, 1..=3, Verdict::Done, LogIndex(1));
        assert_eq!(results.get(amy, 3), Some(Verdict::Done));
        assert_eq!(results.get(amy, 2), None, "it may arrive after 3");
        assert_eq!(results.get(bob, 3), None);
        results.insert(amy, 4..=4, Verdict::Done, LogIndex(2));
        assert_eq!(results.get(amy, 2), Some(Verdict::Late));
        for number in 5..500 {
            results.insert(amy, 1..=number, Verdict::Done, LogIndex(3));
        }
        assert_eq!(results.verdicts as u64, WINDOW);
        assert_eq!(Results::restored(results.clients.clone()), results);
        results.insert(bob, 1..=1, Verdict::Done, LogIndex(4 + DETACHED_ENTRIES));
        assert_eq!((results.clients.len(), results.verdicts), (1, 1));
    }
}
