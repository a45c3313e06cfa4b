//! Which Raft log an edge follows if its origins report different ones.
//!
//! An edge follows the first log that it hears of. It changes to another log in three cases:
//!
//! * **The other log has replaced it.** Most members of the followed log answer with the other log, or the other log has
//!   removed them, as a restore does. And the followed log has lost its majority.
//! * **It is a splinter.** The other log has more members, among them all those of the followed log. For example, a new edge
//!   first hears an origin that lost its disk and founded a cluster of one, and then the two other origins.
//! * **It is gone.** None of its origins answers, and the other log has no member in common with it.
//!
//! So an edge that knows a cluster of three never follows a log that one of the three has founded alone.

use std::collections::{BTreeMap, BTreeSet};

use ledger::LogName;
use model::OriginId;

/// A Raft log, as one origin reports it. `A` is an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Log<A> {
    /// Its name.
    pub name: LogName,
    /// An index at which these were the members.
    pub index: u64,
    /// The members, with their advertised addresses.
    pub members: BTreeMap<OriginId, Option<A>>,
    /// The newest removed members.
    pub removed: BTreeSet<OriginId>,
}

/// See the [module](self).
#[derive(Debug)]
pub struct Logs<A> {
    followed: Option<Log<A>>,
    /// The origin that answers at each address, and its log.
    heard: BTreeMap<A, (OriginId, Log<A>)>,
}

impl<A> Default for Logs<A> {
    fn default() -> Self {
        Self {
            followed: None,
            heard: BTreeMap::new(),
        }
    }
}

impl<A: Clone + Ord> Logs<A> {
    /// The origin at an address reports its log. An origin that does not know the name of its log is not judged.
    pub fn handle_report(&mut self, address: A, origin: OriginId, log: Log<A>) {
        if !log.name.is_known() {
            return self.handle_silence(&address);
        }
        let is_newer = |known: &Log<A>| known.name == log.name && known.index <= log.index;
        if self.followed.as_ref().is_none_or(is_newer) {
            self.followed = Some(log.clone());
        }
        self.heard.insert(address, (origin, log));
        self.choose();
    }

    /// No origin with a log answers at this address.
    pub fn handle_silence(&mut self, address: &A) {
        self.heard.remove(address);
        self.choose();
    }

    /// Forgets the addresses that the edge no longer links to.
    pub fn retain_foreign(&mut self, is_used: impl Fn(&A) -> bool) {
        let followed = self.followed();
        self.heard
            .retain(|at, (_, log)| log.name == followed || is_used(at));
    }

    /// The log that the edge follows; unknown before the first report.
    #[must_use]
    pub fn followed(&self) -> LogName {
        self.followed.as_ref().map(|it| it.name).unwrap_or_default()
    }

    /// The origins with another log, which the edge must not use.
    pub fn foreign(&self) -> impl Iterator<Item = (&A, &OriginId)> {
        let followed = self.followed();
        let heard = self.heard.iter();
        heard.filter_map(move |(at, (origin, log))| (log.name != followed).then_some((at, origin)))
    }

    fn choose(&mut self) {
        let Some(followed) = &self.followed else {
            return;
        };
        let others = self.heard.values().map(|(_, log)| log);
        let better = others.filter(|it| it.name != followed.name && self.prefers(it, followed));
        if let Some(better) = better.max_by_key(|it| (it.members.len(), it.index)) {
            self.followed = Some(better.clone());
        }
    }

    fn prefers(&self, other: &Log<A>, followed: &Log<A>) -> bool {
        let knows = |name| other.members.contains_key(name) || other.removed.contains(name);
        if other.members.len() > followed.members.len() && followed.members.keys().all(knows) {
            // A restored log looks like a splinter of the log that it replaces.
            return self.has_majority(other) || !self.has_replaced(followed, other);
        }
        if self.has_replaced(other, followed) {
            return !self.has_majority(followed);
        }
        let is_silent = self.heard.values().all(|(_, it)| it.name != followed.name);
        let is_shared = |(name, at)| knows(name) || self.answers_with(other.name, name, at);
        is_silent && !followed.members.iter().any(is_shared)
    }

    /// Whether most members of `old` answer with the log `new`, or were removed from it.
    fn has_replaced(&self, new: &Log<A>, old: &Log<A>) -> bool {
        let is_removed = |name| new.removed.contains(name) && !new.members.contains_key(name);
        let members = old.members.iter();
        let won =
            members.filter(|&(name, at)| is_removed(name) || self.answers_with(new.name, name, at));
        2 * won.count() > old.members.len()
    }

    fn has_majority(&self, log: &Log<A>) -> bool {
        let members = log.members.iter();
        let present = members.filter(|(name, at)| self.answers_with(log.name, name, at));
        2 * present.count() > log.members.len()
    }

    /// Whether an origin with this name, or at this address, answers with a log.
    #[expect(clippy::ref_option, reason = "it takes an entry of `Log::members`")]
    fn answers_with(&self, log: LogName, name: &OriginId, address: &Option<A>) -> bool {
        self.heard.iter().any(|(at, (origin, its))| {
            its.name == log && (origin == name || address.as_ref() == Some(at))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(number: u8) -> OriginId {
        OriginId::new(&format!("origin-{number}")).unwrap()
    }

    /// Origin `n` has the address `n`.
    fn log(id: u64, members: &[u8], removed: &[u8]) -> Log<u8> {
        Log {
            name: LogName(id),
            index: 1,
            members: members.iter().map(|n| (name(*n), Some(*n))).collect(),
            removed: removed.iter().copied().map(name).collect(),
        }
    }

    /// The followed log, and the addresses that are refused.
    fn hear(logs: &mut Logs<u8>, origin: u8, log: &Log<u8>) -> (u64, Vec<u8>) {
        logs.handle_report(origin, name(origin), log.clone());
        let foreign = logs.foreign().map(|(at, _)| *at);
        (logs.followed().0, foreign.collect())
    }

    /// An edge that has followed log 1 of three origins, of which these still answer.
    fn running(answering: &[u8]) -> Logs<u8> {
        let mut logs = Logs::default();
        for origin in 0..3 {
            hear(&mut logs, origin, &log(1, &[0, 1, 2], &[]));
        }
        for origin in (0..3).filter(|it| !answering.contains(it)) {
            logs.handle_silence(&origin);
        }
        logs
    }

    #[test]
    fn a_running_edge_refuses_a_second_cluster_even_if_the_first_is_silent() {
        for answering in [&[1, 2][..], &[2], &[]] {
            let mut logs = running(answering);
            assert_eq!(hear(&mut logs, 0, &log(2, &[0], &[])), (1, vec![0]));
            assert_eq!(hear(&mut logs, 0, &log(1, &[0, 1, 2], &[0])), (1, vec![]));
        }
        let mut logs = running(&[]);
        logs.handle_report(0, name(9), log(2, &[9], &[]));
        assert_eq!(logs.followed().0, 1, "another name at a member's address");
    }

    #[test]
    fn a_new_edge_follows_the_larger_cluster_in_either_order() {
        let (first, second) = (log(1, &[0, 1, 2], &[]), log(2, &[0], &[]));
        let mut logs = Logs::default();
        assert_eq!(hear(&mut logs, 0, &second), (2, vec![]));
        assert_eq!(hear(&mut logs, 1, &first), (1, vec![0]));
        let mut logs = Logs::default();
        hear(&mut logs, 1, &first);
        assert_eq!(hear(&mut logs, 0, &second), (1, vec![0]));
    }

    #[test]
    fn a_restored_log_is_followed_unless_the_former_one_has_a_majority() {
        let (former, restored) = (log(1, &[0, 1, 2], &[]), log(2, &[0], &[1, 2]));
        let mut logs = running(&[]);
        assert_eq!(hear(&mut logs, 0, &restored), (2, vec![]));
        assert_eq!(hear(&mut logs, 1, &former), (2, vec![1]));
        assert_eq!(hear(&mut logs, 2, &former), (1, vec![0]));
        logs.handle_silence(&2);
        assert_eq!(logs.followed().0, 2);
    }

    #[test]
    fn a_new_log_is_followed_once_most_members_have_it() {
        let (mut logs, new) = (running(&[]), log(2, &[0, 1, 2], &[]));
        assert_eq!(hear(&mut logs, 0, &new), (1, vec![0]));
        assert_eq!(hear(&mut logs, 1, &new), (2, vec![]));
        let mut single = Logs::default();
        hear(&mut single, 0, &log(1, &[0], &[]));
        assert_eq!(hear(&mut single, 0, &log(2, &[0], &[])), (2, vec![]));
    }

    #[test]
    fn an_unrelated_cluster_is_followed_only_when_the_first_is_gone() {
        let mut logs = running(&[2]);
        assert_eq!(hear(&mut logs, 7, &log(2, &[7], &[])), (1, vec![7]));
        logs.handle_silence(&2);
        assert_eq!(logs.followed().0, 2);
    }

    #[test]
    fn an_origin_that_does_not_name_its_log_is_not_refused() {
        let mut logs = running(&[1, 2]);
        assert_eq!(hear(&mut logs, 0, &log(0, &[0], &[])), (1, vec![]));
    }
}
