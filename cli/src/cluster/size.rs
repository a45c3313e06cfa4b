//! Keeps the members equal to the origins that an orchestrator runs: `check` compares them, and `retire` removes
//! members before their processes are taken away.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use fabric::v1::{ClusterStatus, Member, StatusRequest};
use node::link::Address;
use serde_json::json;
use tonic::Status;

use super::{OriginArgs, Outcome, POLL_EVERY, remove};
use cli_exit::cause;

/// Time for one answer of an origin or of DNS. An origin that polls the others needs some seconds if one is down.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// With fewer voters none may fail, so `retire` does not pause there.
const VOTERS_TOLERANT: usize = 3;

pub(super) const RETIRE_HELP: &str = "\
Names that are no members are ignored. Origins that do not answer are removed first. The others are removed one
at a time, each after all recordings have their copies; from three origins to one it is a single step.

With --domain the command also succeeds if no origin answers and DNS knows none of the NAME.DOMAIN: nothing is
about to be stopped then, and a broken cluster can be repaired.";

/// Polls until the origins at these addresses are the only members, and all vote.
pub(super) async fn check(
    at: &OriginArgs,
    others: &[Address],
    refused: &mut Option<Status>,
) -> Result<Outcome, Status> {
    let addresses: Vec<_> = [&at.origin].into_iter().chain(others).collect();
    loop {
        match compare(at, &addresses).await {
            Ok(()) => {
                let count = addresses.len();
                let value = json!({"origins": count, "voters": count});
                return Ok(Outcome::new(
                    value,
                    format!("origins={count} voters={count}\n"),
                ));
            }
            Err(why) if is_final(&why) => return Err(why),
            Err(why) => *refused = Some(why),
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}

async fn compare(at: &OriginArgs, addresses: &[&Address]) -> Result<(), Status> {
    let mut answers = Vec::new();
    for address in addresses {
        answers.push(ask(at, address, false).await?);
    }
    difference(&answers).map_or(Ok(()), |why| Err(Status::failed_precondition(why)))
}

/// How the members differ from the origins that gave these answers.
fn difference(answers: &[ClusterStatus]) -> Option<String> {
    let running: BTreeSet<_> = answers.iter().map(|answer| answer.node).collect();
    let cluster = answers.first()?.cluster;
    answers.iter().find_map(|answer| {
        let name = &answer.name;
        let votes = |member: &Member| member.node == answer.node && member.voter;
        let surplus = answer.members.iter();
        let surplus = surplus.filter(|member| !running.contains(&member.node));
        let surplus: Vec<_> = surplus.map(|member| member.name.as_str()).collect();
        if !is_member(answer) || answer.cluster != cluster {
            Some(format!("{name} is no member of the cluster"))
        } else if !answer.members.iter().any(votes) {
            Some(format!("{name} does not vote"))
        } else if !surplus.is_empty() {
            Some(format!(
                "the cluster has {} members, but {} origins were named; not among them: {}",
                answer.members.len(),
                answers.len(),
                surplus.join(", ")
            ))
        } else if running.len() < answers.len() {
            Some("two of the addresses lead to the same origin".to_owned())
        } else {
            (answer.leader == 0).then(|| format!("{name} knows no leader"))
        }
    })
}

/// Removes the members that have one of these names.
pub(super) async fn retire(
    at: &OriginArgs,
    fallback: &[Address],
    (names, domain): (&[String], Option<&str>),
    refused: &mut Option<Status>,
) -> Result<Outcome, Status> {
    let mut removed = Vec::new();
    loop {
        let why = match find_member(at, fallback).await {
            Ok((at, status)) => match next_step(&at, &status, names).await {
                Ok(step) if step.is_empty() => {
                    let (mut outcome, members) = (Outcome::removed(&removed), status.members.len());
                    outcome.value["members"] = members.into();
                    outcome.text += &format!("members={members}\n");
                    return Ok(outcome);
                }
                Ok(step) => match remove(&at, false, &step, refused).await {
                    Ok(more) => {
                        removed.extend(more);
                        None
                    }
                    Err(why) if why.code() == tonic::Code::Unavailable => Some(why),
                    Err(why) => return Err(why),
                },
                Err(why) => Some(why),
            },
            Err(_) if removed.is_empty() && are_absent(names, domain).await => {
                let text = "no origin answers, and none is about to be stopped\n";
                return Ok(Outcome::new(json!({"removed": [], "members": null}), text));
            }
            Err(why) if is_final(&why) => return Err(why),
            Err(why) => Some(why),
        };
        *refused = why;
        tokio::time::sleep(POLL_EVERY).await;
    }
}

/// The first origin that knows a leader, or else the last member that answers.
async fn find_member(
    at: &OriginArgs,
    fallback: &[Address],
) -> Result<(OriginArgs, ClusterStatus), Status> {
    let mut found = Err(Status::unavailable("no origin that answers is a member"));
    for address in [&at.origin].into_iter().chain(fallback) {
        match ask(at, address, false).await {
            Ok(status) if is_member(&status) => {
                let (origin, has_leader) = (address.clone(), status.leader != 0);
                let mut at = at.clone();
                at.origin = origin;
                found = Ok((at, status));
                if has_leader {
                    break;
                }
            }
            Err(why) if found.is_err() => found = Err(why),
            Ok(_) | Err(_) => {}
        }
    }
    found
}

/// The names to remove now, or why that must wait.
async fn next_step(
    at: &OriginArgs,
    status: &ClusterStatus,
    names: &[String],
) -> Result<Vec<String>, Status> {
    let leaving = status.members.iter();
    let leaving: Vec<_> = leaving.filter(|it| names.contains(&it.name)).collect();
    let mut step = Vec::new();
    for member in &leaving {
        let is_running = match member.address.parse() {
            Ok(address) => ask(at, &address, false).await.is_ok(),
            Err(_) => false,
        };
        if !is_running {
            step.push(member.name.clone());
        }
    }
    if step.is_empty()
        && let Some(last) = leaving.last()
    {
        let copies = ask(at, &at.origin, true).await?.copies;
        if let Some(copies) = copies.filter(|copies| !copies.unsettled.is_empty()) {
            return Err(Status::unavailable(copies.unsettled));
        }
        step.push(last.name.clone());
    }
    if status.members.len() - step.len() < VOTERS_TOLERANT {
        step = leaving.iter().map(|member| member.name.clone()).collect();
    }
    Ok(step)
}

/// Whether DNS says that none of these origins exists. A failure of DNS says nothing.
async fn are_absent(names: &[String], domain: Option<&str>) -> bool {
    let Some(domain) = domain else {
        return false;
    };
    for name in names {
        let found = node::resolve::look_up(&format!("{name}.{domain}"), 1, ANSWER_TIMEOUT).await;
        // The standard library has only the text of EAI_AGAIN.
        let is_answer = |error: &io::Error| {
            error.kind() != io::ErrorKind::TimedOut && !error.to_string().contains("Temporary")
        };
        if !found.is_err_and(|error| is_answer(&error)) {
            return false;
        }
    }
    true
}

async fn ask(
    at: &OriginArgs,
    address: &Address,
    fresh_copies: bool,
) -> Result<ClusterStatus, Status> {
    let request = StatusRequest {
        fresh_copies,
        ..StatusRequest::default()
    };
    let mut client = at.client(address)?;
    let why = match tokio::time::timeout(ANSWER_TIMEOUT, client.status(request)).await {
        Ok(Ok(status)) => return Ok(status.into_inner()),
        Ok(Err(why)) if is_final(&why) => return Err(why),
        Ok(Err(why)) => cause(&why),
        Err(_) => "no answer in time".to_owned(),
    };
    Err(Status::unavailable(format!("{address}: {why}")))
}

const fn is_member(status: &ClusterStatus) -> bool {
    !status.blank && !status.removed
}

/// Whether another attempt would end the same way.
fn is_final(why: &Status) -> bool {
    why.code() == tonic::Code::InvalidArgument || node::link::refusal(why).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What the first `running` of so many voters answer.
    fn answers(running: u64, voters: u64) -> Vec<ClusterStatus> {
        let member = |node| Member {
            node,
            name: format!("origin-{node}"),
            voter: true,
            ..Member::default()
        };
        let answer = |node| ClusterStatus {
            node,
            name: format!("origin-{node}"),
            leader: 1,
            members: (1..=voters).map(member).collect(),
            ..ClusterStatus::default()
        };
        (1..=running).map(answer).collect()
    }

    #[test]
    fn every_difference_between_origins_and_voters_is_named() {
        assert_eq!(difference(&answers(3, 3)), None);
        let why = difference(&answers(3, 5)).unwrap();
        assert!(why.ends_with("not among them: origin-4, origin-5"), "{why}");
        assert_eq!(
            difference(&answers(4, 3)).unwrap(),
            "origin-4 does not vote"
        );
        let changed = |change: fn(&mut ClusterStatus)| {
            let mut all = answers(3, 3);
            change(&mut all[2]);
            difference(&all).unwrap()
        };
        assert!(changed(|it| it.removed = true).contains("no member"));
        assert!(changed(|it| it.cluster = 7).contains("no member"));
        assert!(changed(|it| it.leader = 0).contains("no leader"));
        assert!(changed(|it| it.members[2].voter = false).contains("does not vote"));
        let twice = [answers(1, 1), answers(1, 1)].concat();
        assert!(difference(&twice).unwrap().contains("the same origin"));
    }
}
