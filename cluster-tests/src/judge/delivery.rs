//! Checks messages to all subscribers: the same order everywhere, each exactly once.

use std::collections::{BTreeMap, BTreeSet};

use super::account::{Account, Request};
use super::history::{Answer, Ask, Event, History, Object, Record};
use super::verdict::{Verdict, Violation};

/// The requests that sent messages, by object and text.
type Sent<'a> = BTreeMap<(&'a Object, &'a str), &'a Request>;

/// What one connection has received of one object.
#[derive(Default)]
struct Heard<'a> {
    /// The messages, each with the time of its arrival.
    messages: Vec<(&'a str, u64)>,
    /// The gaps that concern the connection.
    windows: Vec<Window>,
}

/// A gap as a span of time. A message may be in the gap if its request was under way in that span.
struct Window {
    /// When the last message before the gap was sent. A request that was answered earlier precedes the gap.
    from: u64,
    until: u64,
}

impl Heard<'_> {
    fn may_miss(&self, request: &Request) -> bool {
        let overlaps = |it: &Window| request.returned > it.from && request.called < it.until;
        self.windows.iter().any(overlaps)
    }

    fn ids(&self) -> impl Iterator<Item = &str> {
        self.messages.iter().map(|(id, _)| *id)
    }
}

/// Checks the messages to all subscribers.
pub(super) fn judge(history: &History, account: &Account, verdict: &mut Verdict) {
    let mut heard: BTreeMap<(&Object, u32), Heard<'_>> = BTreeMap::new();
    for request in account.requests.values() {
        heard
            .entry((&request.object, request.connection))
            .or_default();
    }
    let mut closed = BTreeSet::new();
    for record in &history.records {
        match record {
            Record::Seen {
                at,
                connection,
                object,
                events,
                ..
            } => {
                let ids = events.iter().filter_map(|event| match event {
                    Event::Send { id } => Some((id.as_str(), *at)),
                    Event::Clear | Event::Set { .. } | Event::Remove { .. } => None,
                });
                heard
                    .entry((object, *connection))
                    .or_default()
                    .messages
                    .extend(ids);
            }
            Record::Close { connection, .. } => {
                closed.insert(*connection);
            }
            Record::Open { .. } | Record::Ask { .. } | Record::Answer { .. } => {}
        }
    }
    let sent = sent(account);
    for (&(object, connection), heard) in &mut heard {
        for gap in history.gaps.of(connection) {
            let before = heard.messages.iter().filter(|(_, at)| *at < gap.from);
            let called = before.filter_map(|(id, _)| Some(sent.get(&(object, *id))?.called));
            let (from, until) = (called.max().unwrap_or(0), gap.until);
            heard.windows.push(Window { from, until });
        }
        judge_one(connection, object, heard, &sent, verdict);
    }
    judge_order(&heard, &sent, verdict);
    judge_loss(account, &heard, &closed, verdict);
}

fn sent(account: &Account) -> Sent<'_> {
    let sends = account.requests.values().filter_map(|request| {
        let Ask::Send { id } = &request.what else {
            return None;
        };
        Some(((&request.object, id.as_str()), request))
    });
    sends.collect()
}

fn judge_one(
    connection: u32,
    object: &Object,
    heard: &Heard<'_>,
    sent: &Sent<'_>,
    verdict: &mut Verdict,
) {
    let mut known = BTreeSet::new();
    for id in heard.ids() {
        let text = id.to_owned();
        if !known.insert(id) {
            let id = text.clone();
            verdict.found(Violation::SendTwice { connection, id });
        }
        match sent.get(&(object, id)).map(|request| &request.answer) {
            None => verdict.found(Violation::SendFromNowhere {
                connection,
                id: text,
            }),
            Some(Answer::Unavailable) => verdict.found(Violation::SendRefusedButSeen {
                connection,
                id: text,
            }),
            Some(_) => {}
        }
    }
}

/// Checks that all connections agree on one order: the relation "follows" has no cycle.
fn judge_order(
    heard: &BTreeMap<(&Object, u32), Heard<'_>>,
    sent: &Sent<'_>,
    verdict: &mut Verdict,
) {
    let objects: BTreeSet<&Object> = heard.keys().map(|(object, _)| *object).collect();
    for object in objects {
        let mut next: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        let mut before: BTreeMap<&str, usize> = BTreeMap::new();
        let lists = heard.iter().filter(|((of, _), _)| *of == object);
        for ((_, connection), heard) in lists {
            // A sender gets its own message from a gap as the answer, after the gap.
            let is_answer = |id: &str| {
                let request = sent.get(&(object, id));
                request.is_some_and(|it| it.connection == *connection && heard.may_miss(it))
            };
            // Only the first delivery counts here; repetitions are another violation.
            let mut known = BTreeSet::new();
            let ids: Vec<&str> = heard
                .ids()
                .filter(|id| known.insert(*id) && !is_answer(id))
                .collect();
            for id in &ids {
                before.entry(id).or_default();
            }
            for pair in ids.windows(2) {
                if next.entry(pair[0]).or_default().insert(pair[1]) {
                    *before.entry(pair[1]).or_default() += 1;
                }
            }
        }
        let mut free: Vec<&str> = before
            .iter()
            .filter(|(_, count)| **count == 0)
            .map(|(id, _)| *id)
            .collect();
        while let Some(id) = free.pop() {
            before.remove(id);
            for after in next.get(id).into_iter().flatten() {
                if let Some(count) = before.get_mut(after) {
                    *count -= 1;
                    if *count == 0 {
                        free.push(after);
                    }
                }
            }
        }
        if !before.is_empty() {
            verdict.found(Violation::SendOrder {
                object: object.clone(),
                ids: before.into_keys().take(8).map(str::to_owned).collect(),
            });
        }
    }
}

/// Checks that a client received what was sent between its subscription and its end, except in its gaps.
fn judge_loss(
    account: &Account,
    heard: &BTreeMap<(&Object, u32), Heard<'_>>,
    closed: &BTreeSet<u32>,
    verdict: &mut Verdict,
) {
    let mut since: BTreeMap<(&Object, u32), u64> = BTreeMap::new();
    let mut left = BTreeSet::new();
    for request in account.requests.values() {
        let key = (&request.object, request.connection);
        match (&request.what, &request.answer) {
            (Ask::Use, Answer::Used { .. }) => {
                let first = since.entry(key).or_insert(request.returned);
                *first = (*first).min(request.returned);
            }
            (Ask::Release, _) => {
                left.insert(key);
            }
            _ => {}
        }
    }
    for ((object, connection), since) in &since {
        if closed.contains(connection) || left.contains(&(*object, *connection)) {
            continue;
        }
        let heard = &heard[&(*object, *connection)];
        let ids: BTreeSet<&str> = heard.ids().collect();
        for request in account.requests.values() {
            let Ask::Send { id } = &request.what else {
                continue;
            };
            let must = request.object == **object
                && request.answer == Answer::Done
                && request.called > *since;
            if !must || ids.contains(id.as_str()) {
                continue;
            }
            if heard.may_miss(request) {
                verdict.missed_in_gaps += 1;
            } else {
                verdict.found(Violation::SendLost {
                    connection: *connection,
                    id: id.clone(),
                });
            }
        }
    }
}
