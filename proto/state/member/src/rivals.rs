//! What an origin does when it learns of another Raft log in its cluster.
//!
//! An origin that lost its disk, and is configured with no other origin, founds a cluster of one. The former cluster still
//! counts that origin as a member and calls it, so the origin learns of both logs:
//!
//! | own log | other log | verdict |
//! |---|---|---|
//! | founded alone | has a leader, and a member with this origin's name | [`Verdict::Join`] |
//! | founded alone | has no leader, or has removed this origin | [`Verdict::Refuse`] |
//! | restored, or with other members | has a leader, and counts this origin as a member | [`Verdict::Refuse`] |
//! | any other case in which the logs share a member | | [`Verdict::Stay`] |

use ledger::LogName;

/// A member of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// Its number.
    pub node: u64,
    /// Its name.
    pub name: String,
    /// Its advertised address, or empty.
    pub address: String,
    /// The stamp of its data folder.
    pub stamp: u64,
}

/// A cluster, as one of its members reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// The member that reports.
    pub origin: Origin,
    /// Unknown before the member has received a state.
    pub log: LogName,
    /// Whether a majority follows a leader.
    pub has_leader: bool,
    /// The members.
    pub members: Vec<Origin>,
    /// The newest removed members.
    pub removed: Vec<Origin>,
}

/// What an origin does about another log. Later variants take precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// The origin continues, and reports the other log.
    Stay,
    /// The origin answers no request, because its own log may be the wrong one.
    Refuse,
    /// The origin sets its own log aside, and joins the other cluster.
    Join,
}

impl View {
    /// The verdict of this origin; `None` if `other` has the same log, or shares no member with this cluster.
    #[must_use]
    pub fn judge(&self, other: &Self) -> Option<Verdict> {
        let (me, is_alone) = (&self.origin, self.is_founded_alone());
        let has_other_folder = |it: &Origin| it.name == me.name && it.stamp != me.stamp;
        let is_other_log = match other.log.is_known() {
            true => self.log.is_known() && self.log != other.log,
            false => is_alone && other.members.iter().any(has_other_folder),
        };
        if !is_other_log {
            return None;
        }
        let is_counted = me.is_among(&other.members);
        let is_former = is_counted || me.is_among(&other.removed);
        if is_alone && other.has_leader && other.members.iter().any(has_other_folder) {
            Some(Verdict::Join)
        } else if is_alone && is_former || is_counted && other.has_leader {
            Some(Verdict::Refuse)
        } else {
            (is_counted || other.origin.is_among(&self.members)).then_some(Verdict::Stay)
        }
    }

    /// Whether this origin has founded the log with an empty folder, and has been its only member ever since.
    fn is_founded_alone(&self) -> bool {
        let founded = LogName::founded_by([(self.origin.node, self.origin.stamp)]);
        self.log == founded && self.members.len() == 1 && self.removed.is_empty()
    }
}

impl Origin {
    fn is_among(&self, members: &[Self]) -> bool {
        let has_address = |it: &Self| !it.address.is_empty() && it.address == self.address;
        members
            .iter()
            .any(|it| it.name == self.name || has_address(it))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `origin-N` with its first folder.
    fn origin(number: u64) -> Origin {
        Origin {
            node: number + 1,
            name: format!("origin-{number}"),
            address: format!("10.0.0.{number}:9350"),
            stamp: 100 + number,
        }
    }

    /// The cluster of three that origin 0 has founded alone, as origin 1 sees it.
    fn grown(has_leader: bool) -> View {
        View {
            origin: origin(1),
            log: LogName::founded_by([(1, 100)]),
            has_leader,
            members: (0..3).map(origin).collect(),
            removed: Vec::new(),
        }
    }

    fn alone(origin: Origin) -> View {
        View {
            log: LogName::founded_by([(origin.node, origin.stamp)]),
            has_leader: true,
            members: vec![origin.clone()],
            removed: Vec::new(),
            origin,
        }
    }

    fn emptied() -> Origin {
        Origin {
            stamp: 7,
            ..origin(0)
        }
    }

    #[test]
    fn an_origin_that_lost_its_disk_joins_the_majority_and_refuses_without_one() {
        let second = alone(emptied());
        assert_eq!(second.judge(&grown(true)), Some(Verdict::Join));
        assert_eq!(second.judge(&grown(false)), Some(Verdict::Refuse));
        for has_leader in [false, true] {
            assert_eq!(grown(has_leader).judge(&second), Some(Verdict::Stay));
        }
        let previous_release = View {
            log: LogName::default(),
            ..grown(true)
        };
        assert_eq!(second.judge(&previous_release), Some(Verdict::Join));
        assert_eq!(grown(true).judge(&previous_release), None);
    }

    #[test]
    fn an_origin_with_another_name_or_a_removed_one_does_not_join_by_itself() {
        let renamed = alone(Origin {
            name: "other".into(),
            ..emptied()
        });
        assert_eq!(renamed.judge(&grown(true)), Some(Verdict::Refuse));
        let mut without = grown(true);
        without.removed.push(without.members.remove(0));
        assert_eq!(alone(emptied()).judge(&without), Some(Verdict::Refuse));
    }

    #[test]
    fn a_restored_log_is_never_set_aside_and_yields_only_to_a_majority() {
        let restored = View {
            log: LogName(9),
            ..alone(emptied())
        };
        assert_eq!(restored.judge(&grown(false)), Some(Verdict::Stay));
        assert_eq!(restored.judge(&grown(true)), Some(Verdict::Refuse));
    }

    #[test]
    fn the_same_log_and_an_unrelated_cluster_are_no_rivals() {
        // The folder from before the cluster has grown.
        assert_eq!(alone(origin(0)).judge(&grown(true)), None);
        assert_eq!(alone(origin(8)).judge(&grown(true)), None);
        let joining = View {
            log: LogName::default(),
            ..alone(emptied())
        };
        assert_eq!(joining.judge(&grown(true)), None);
    }
}
