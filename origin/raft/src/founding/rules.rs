//! What an origin without a cluster does next, as a function of the answers of other origins.
//!
//! The basic rule: *a missing answer never means that there is no cluster*. Only other origins can
//! distinguish a founder that has lost its disk from a new one.

use std::collections::BTreeMap;

use fabric::v1::ClusterStatus;
use member::about;
use member::rivals::{Verdict, View};
use model::NodeId;
use node::link::Address;

use crate::rivals::view;

/// This origin.
pub(super) struct Me<'a> {
    pub(super) node: NodeId,
    pub(super) stamp: u64,
    pub(super) name: &'a str,
    /// The address at which other origins reach it.
    pub(super) address: &'a str,
}

/// The result of asking one origin.
pub(super) struct Answer {
    /// Its address or name, for messages.
    pub(super) at: String,
    /// The founder that is expected there, if any.
    pub(super) founder: Option<NodeId>,
    /// The address that answered, and its status.
    pub(super) reply: Option<(Address, ClusterStatus)>,
}

/// The next step.
#[derive(Debug)]
pub(super) enum Step<'a> {
    /// There is a cluster: join it through this member.
    Join(&'a Address, &'a ClusterStatus),
    /// There is none: these founders form it.
    Found(Vec<(NodeId, consensus::About)>),
    /// Ask again.
    Wait(Why),
}

/// Why there is no cluster.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub(super) enum Why {
    /// It may resolve itself.
    #[display("{_0}")]
    NotYet(String),
    /// An origin is configured wrongly.
    #[display("{_0}")]
    Never(String),
}

/// The founders, as reported to other origins.
pub(super) fn listed(founders: &BTreeMap<NodeId, Address>) -> Vec<fabric::v1::Member> {
    founders
        .iter()
        .map(|(id, address)| fabric::v1::Member {
            node: id.0.get(),
            address: address.to_string(),
            ..fabric::v1::Member::default()
        })
        .collect()
}

/// What an origin with an empty folder does next.
pub(super) fn next_step<'a>(
    me: &Me<'_>,
    founders: &BTreeMap<NodeId, Address>,
    answers: &'a [Answer],
) -> Step<'a> {
    if let Some((address, status)) = cluster(answers) {
        return Step::Join(address, status);
    }
    if !founders.contains_key(&me.node) {
        return Step::Wait(Why::NotYet(none_to_join(me, answers)));
    }
    match all_blank(me, founders, answers) {
        Ok(()) => {}
        Err(why) => return Step::Wait(why),
    }
    let mut all = Vec::new();
    for (id, address) in founders {
        let text = address.to_string();
        let reply = answers.iter().find(|answer| answer.founder == Some(*id));
        let about = match reply.and_then(|answer| answer.reply.as_ref()) {
            Some((_, status)) => about::write(status.stamp, &status.name, &text),
            // All other founders have answered.
            None => about::write(me.stamp, me.name, &text),
        };
        all.push((*id, about));
    }
    Step::Found(all)
}

/// A member of a cluster, preferably one that knows the leader. An origin that must yield to another log does not count.
fn cluster(answers: &[Answer]) -> Option<(&Address, &ClusterStatus)> {
    let reply = answers.iter().filter_map(|answer| answer.reply.as_ref());
    let members = reply.filter(|(_, status)| !status.blank && !status.members.is_empty());
    let view = |(address, status): &(Address, ClusterStatus)| view(status, &address.to_string());
    let views: Vec<View> = members.clone().map(view).collect();
    let yields = |own: View| {
        views
            .iter()
            .any(|it| own.judge(it) >= Some(Verdict::Refuse))
    };
    members
        .filter(|member| !yields(view(member)))
        .max_by_key(|(_, status)| (status.leader != 0, status.applied))
        .map(|(address, status)| (address, status))
}

fn none_to_join(me: &Me<'_>, answers: &[Answer]) -> String {
    let others = answers.iter().filter(|answer| !is_me(me, answer));
    let reasons: Vec<_> = others
        .map(|answer| match &answer.reply {
            None => format!("{} does not answer", answer.at),
            Some((_, status)) if status.removed => format!("{} was removed from one", answer.at),
            Some(_) => format!("{} belongs to no cluster either", answer.at),
        })
        .collect();
    if reasons.is_empty() {
        return "no cluster to join: no other origin is known".to_owned();
    }
    format!("no cluster to join yet: {}", reasons.join(", "))
}

/// Checks that all origins have answered, that none is a member of a cluster, and that they agree
/// on the founders.
fn all_blank(
    me: &Me<'_>,
    founders: &BTreeMap<NodeId, Address>,
    answers: &[Answer],
) -> Result<(), Why> {
    let list = listed(founders);
    for answer in answers.iter().filter(|answer| !is_me(me, answer)) {
        let at = &answer.at;
        let who = match answer.founder {
            Some(id) => format!("peer {id} at {at}"),
            None => at.clone(),
        };
        let Some((_, status)) = &answer.reply else {
            return Err(Why::NotYet(match answer.founder {
                Some(_) => format!("{who} does not answer"),
                None => format!("{who} does not answer, and may belong to a cluster"),
            }));
        };
        if status.removed {
            let why = format!("{who} was removed from a cluster, which does not answer");
            return Err(Why::NotYet(why));
        }
        if !status.blank {
            let why = format!("{who} is starting, and has no members yet");
            return Err(Why::NotYet(why));
        }
        if let Some(id) = answer.founder
            && status.node != id.0.get()
        {
            return Err(Why::Never(format!(
                "{at} is configured as peer {id}, but is peer {}",
                status.node
            )));
        }
        // An origin that only joins need not know the founders. Different lists of founders would
        // form two clusters.
        let only_joins = answer.founder.is_none() && status.members.is_empty();
        if !only_joins && status.members != list {
            return Err(Why::Never(format!("{who} is configured with other peers")));
        }
    }
    Ok(())
}

/// Whether this origin has asked itself: a list of all origins includes it.
fn is_me(me: &Me<'_>, answer: &Answer) -> bool {
    answer.at == me.address
        || answer
            .reply
            .as_ref()
            .is_some_and(|(_, status)| status.stamp == me.stamp && status.name == me.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u64) -> NodeId {
        NodeId(std::num::NonZeroU64::new(number).unwrap())
    }

    fn founders(count: u64) -> BTreeMap<NodeId, Address> {
        (1..=count)
            .map(|number| (id(number), at(number).parse().unwrap()))
            .collect()
    }

    fn at(number: u64) -> String {
        format!("origin-{}:1", number - 1)
    }

    fn me(number: u64) -> (NodeId, String, String) {
        (id(number), format!("origin-{}", number - 1), at(number))
    }

    /// The status of a blank origin with these founders.
    fn blank(number: u64, founders: &BTreeMap<NodeId, Address>) -> Option<ClusterStatus> {
        Some(ClusterStatus {
            node: number,
            name: format!("origin-{}", number - 1),
            stamp: 100 + number,
            blank: true,
            members: listed(founders),
            ..ClusterStatus::default()
        })
    }

    fn member_status(number: u64, leader: u64, applied: u64) -> Option<ClusterStatus> {
        Some(ClusterStatus {
            node: number,
            name: format!("origin-{}", number - 1),
            stamp: 200 + number,
            leader,
            applied,
            members: vec![fabric::v1::Member::default()],
            ..ClusterStatus::default()
        })
    }

    fn asked(number: u64, founder: bool, reply: Option<ClusterStatus>) -> Answer {
        Answer {
            at: at(number),
            founder: founder.then(|| id(number)),
            reply: reply.map(|status| (at(number).parse().unwrap(), status)),
        }
    }

    /// The next step as text.
    fn step(number: u64, founders: &BTreeMap<NodeId, Address>, answers: &[Answer]) -> String {
        let (node, name, address) = me(number);
        let me = Me {
            node,
            stamp: 100 + number,
            name: &name,
            address: &address,
        };
        match next_step(&me, founders, answers) {
            Step::Join(address, _) => format!("join {address}"),
            Step::Found(all) => {
                let all = all
                    .iter()
                    .map(|(id, about)| format!("{id}:{}", about.stamp));
                format!("found {}", all.collect::<Vec<_>>().join(" "))
            }
            Step::Wait(Why::NotYet(why)) => format!("not yet: {why}"),
            Step::Wait(Why::Never(why)) => format!("never: {why}"),
        }
    }

    #[test]
    fn founders_form_a_cluster_once_all_answer_and_are_blank() {
        let three = founders(3);
        let answers = [2, 3].map(|number| asked(number, true, blank(number, &three)));
        assert_eq!(step(1, &three, &answers), "found 1:101 2:102 3:103");
        let answers = [asked(2, true, blank(2, &three)), asked(3, true, None)];
        let waits = "not yet: peer 3 at origin-2:1 does not answer";
        assert_eq!(step(1, &three, &answers), waits);
        let answers = [asked(2, true, blank(3, &three))];
        let never = "never: origin-1:1 is configured as peer 2, but is peer 3";
        assert_eq!(step(1, &three, &answers), never);
        let answers = [asked(2, true, blank(2, &founders(2)))];
        let never = "never: peer 2 at origin-1:1 is configured with other peers";
        assert_eq!(step(1, &three, &answers), never);
    }

    #[test]
    fn a_single_founder_waits_while_an_origin_to_join_is_silent() {
        let one = founders(1);
        // The list includes the founder itself, whose name may not resolve yet.
        let all = |third| {
            [
                asked(1, false, None),
                asked(2, false, blank(2, &one)),
                asked(3, false, third),
            ]
        };
        let waits = "not yet: origin-2:1 does not answer, and may belong to a cluster";
        assert_eq!(step(1, &one, &all(None)), waits);
        let belongs = "join origin-2:1";
        assert_eq!(step(1, &one, &all(member_status(3, 0, 7))), belongs);
        assert_eq!(step(1, &one, &all(blank(3, &one))), "found 1:101");
    }

    #[test]
    fn an_origin_that_is_no_founder_never_founds_a_cluster() {
        let one = founders(1);
        let answers = [
            asked(1, true, None),
            asked(2, false, blank(2, &one)),
            asked(3, false, blank(3, &one)),
        ];
        let waits = "not yet: no cluster to join yet: origin-0:1 does not answer, \
                     origin-1:1 belongs to no cluster either";
        assert_eq!(step(3, &one, &answers), waits);
        let waits = "not yet: no cluster to join: no other origin is known";
        assert_eq!(step(3, &BTreeMap::new(), &[]), waits);
    }

    #[test]
    fn a_member_that_knows_the_leader_is_preferred() {
        let answers = [
            asked(1, false, member_status(1, 0, 9)),
            asked(2, false, member_status(2, 2, 5)),
        ];
        assert_eq!(step(3, &founders(1), &answers), "join origin-1:1");
    }

    #[test]
    fn a_second_cluster_is_not_joined_although_only_it_has_a_leader() {
        let member = |stamp| fabric::v1::Member {
            name: "origin-0".into(),
            stamp,
            ..fabric::v1::Member::default()
        };
        let second = member_status(1, 1, 9).map(|status| ClusterStatus {
            log: ledger::LogName::founded_by([(1, status.stamp)]).0,
            members: vec![member(status.stamp)],
            ..status
        });
        let first = member_status(2, 0, 5).map(|status| ClusterStatus {
            log: 1,
            members: vec![member(7), fabric::v1::Member::default()],
            ..status
        });
        let answers = [asked(1, false, second), asked(2, false, first)];
        assert_eq!(step(3, &BTreeMap::new(), &answers), "join origin-1:1");
    }

    #[test]
    fn a_removed_origin_proves_that_a_cluster_exists_and_cannot_be_joined() {
        let one = founders(1);
        let removed = Some(ClusterStatus {
            node: 2,
            removed: true,
            ..ClusterStatus::default()
        });
        let answers = [asked(2, false, removed)];
        let waits = "not yet: origin-1:1 was removed from a cluster, which does not answer";
        assert_eq!(step(1, &one, &answers), waits);
        let waits = "not yet: no cluster to join yet: origin-1:1 was removed from one";
        assert_eq!(step(3, &one, &answers), waits);
    }

    #[test]
    fn different_lists_of_founders_found_no_cluster() {
        let one = founders(1);
        let other = BTreeMap::from([(id(2), at(2).parse().unwrap())]);
        let answers = [asked(2, false, blank(2, &other))];
        let never = "never: origin-1:1 is configured with other peers";
        assert_eq!(step(1, &one, &answers), never);
        // An origin that joins by the list of all origins, without founders, is no founder.
        let answers = [asked(2, false, blank(2, &BTreeMap::new()))];
        assert_eq!(step(1, &one, &answers), "found 1:101");
    }
}
