//! Compares the results that the clients got with the final state.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde_json::Value as Json;

use super::OBJECTS;
use super::client::{Client, Command, Outcome, State};

/// A list with fewer appends has dropped no item.
const LIST_KEPT: usize = 3000;

macro_rules! require {
    ($holds:expr, $($why:tt)*) => {
        if !$holds {
            return Err(format!($($why)*));
        }
    };
}

/// Returns a summary, or the first violation. Unless `may_miss`, even a reported gap in the messages of an anchor is a violation.
pub(super) fn check(
    clients: &[Client],
    plain: &[Command],
    may_miss: bool,
) -> Result<String, String> {
    let all = Vec::from_iter(clients.iter().flat_map(|it| &it.commands).chain(plain));
    for object in OBJECTS {
        let commands = Vec::from_iter(all.iter().copied().filter(|it| it.object == object));
        check_object(clients, object, &commands, may_miss)
            .map_err(|why| format!("object {object}: {why}"))?;
    }
    let mut counts = BTreeMap::<&str, usize>::new();
    for command in &all {
        let outcome = match &command.outcome {
            Outcome::Done(_) => command.words["op"].as_str().unwrap(),
            Outcome::Pending => "killed",
            Outcome::Undecided => "undecided",
            Outcome::Refused(code) => code,
        };
        *counts.entry(outcome).or_default() += 1;
    }
    for op in [
        "open",
        "close",
        "increment",
        "append",
        "set",
        "send",
        "presence",
    ] {
        require!(counts.contains_key(op), "no {op} has succeeded");
    }
    let heard = || {
        clients
            .iter()
            .flat_map(|it| &it.handles)
            .flat_map(|it| &it.heard)
    };
    let (deliveries, gaps) = (
        heard().flatten().count(),
        heard().filter(|it| it.is_none()).count(),
    );
    Ok(format!(
        "{} commands {counts:?}, {deliveries} deliveries, {gaps} notices of gaps",
        all.len()
    ))
}

fn check_object(
    clients: &[Client],
    object: &str,
    commands: &[&Command],
    may_miss: bool,
) -> Result<(), String> {
    let state = common_state(clients, object)?;
    let of = |key: &str, value: &str| {
        Vec::from_iter(commands.iter().copied().filter(|it| it.words[key] == value))
    };
    for slot in ["n", "m", "p", "u"] {
        check_counter(&state["data"][slot], &of("slot", slot))
            .map_err(|why| format!("{slot} {why}"))?;
    }
    let undecided = of("slot", "n")
        .into_iter()
        .find(|it| it.outcome == Outcome::Undecided);
    require!(
        undecided.is_none(),
        "a client that awaits outcomes has not learnt this one: {undecided:?}"
    );
    let (log, appends) = (texts(&state["data"]["log"]), of("op", "append"));
    check_sequence(&log, &appends, appends.len() < LIST_KEPT)
        .map_err(|why| format!("the list {why}"))?;
    for client in clients {
        check_slot(&state["data"][&client.name], &of("slot", &client.name))?;
    }
    let mut expected = Vec::from_iter(clients.iter().filter_map(|it| it.presence(object)));
    let mut present = texts(&state["presence"]);
    expected.sort_unstable();
    present.sort_unstable();
    require!(
        present == expected,
        "{present:?} are present, and not {expected:?}"
    );
    check_messages(clients, object, &of("op", "send"), may_miss)
}

fn texts(list: &Json) -> Vec<&str> {
    let items = list.as_array().into_iter().flatten();
    items.map(|it| it.as_str().unwrap()).collect()
}

fn common_state<'a>(clients: &'a [Client], object: &str) -> Result<&'a Json, String> {
    let mut first = None;
    for client in clients.iter().filter(|it| it.is_alive()) {
        let mut commands = client.commands.iter();
        let last = commands.rfind(|it| it.object == object && it.words["op"] == "state");
        let Some(Outcome::Done(state)) = last.map(|it| &it.outcome) else {
            return Err(format!("{} has no state: {last:?}", client.name));
        };
        let (name, theirs) = *first.get_or_insert((&client.name, state));
        let present = |state: &'a Json| BTreeSet::from_iter(texts(&state["presence"]));
        let is_same = state["data"] == theirs["data"] && present(state) == present(theirs);
        require!(
            is_same,
            "{} has {state}, but {name} has {theirs}",
            client.name
        );
    }
    Ok(first.unwrap().1)
}

fn check_counter(count: &Json, commands: &[&Command]) -> Result<(), String> {
    let (mut least, mut unknown, mut results) = (0.0, 0.0, BTreeSet::new());
    for command in commands {
        let by = command.words["by"].as_f64().unwrap_or(1.0);
        match &command.outcome {
            Outcome::Done(result) => {
                least += by;
                let result = result.as_f64().map(f64::to_bits);
                require!(
                    result.is_none_or(|it| results.insert(it)),
                    "had the result of {command:?} twice"
                );
            }
            Outcome::Pending | Outcome::Undecided => unknown += by,
            Outcome::Refused(_) => {}
        }
    }
    let count = count.as_f64().unwrap_or_default();
    require!(
        (least..=least + unknown).contains(&count),
        "is {count}; {least} were accepted, and {unknown} are unknown"
    );
    Ok(())
}

/// The slot has the last accepted value, or one with an unknown outcome.
fn check_slot(value: &Json, sets: &[&Command]) -> Result<(), String> {
    let last = sets
        .iter()
        .rfind(|it| matches!(it.outcome, Outcome::Done(_)));
    let unknown = sets
        .iter()
        .filter(|it| matches!(it.outcome, Outcome::Pending | Outcome::Undecided));
    let mut possible = last.into_iter().chain(unknown).map(|it| &it.words["value"]);
    require!(
        possible.any(|it| it == value) || (last.is_none() && value.is_null()),
        "a slot is {value} after {last:?}"
    );
    Ok(())
}

/// No value comes twice, and none that was refused. With `is_whole`, every accepted one is there.
fn check_sequence(values: &[&str], commands: &[&Command], is_whole: bool) -> Result<(), String> {
    let mut left = BTreeSet::new();
    for value in values {
        require!(left.insert(*value), "has {value} twice");
    }
    for command in commands {
        let is_there = left.remove(command.words["value"].as_str().unwrap());
        match command.outcome {
            Outcome::Done(_) => require!(is_there || !is_whole, "lacks {command:?}"),
            Outcome::Refused(_) => require!(!is_there, "has {command:?}"),
            Outcome::Pending | Outcome::Undecided => {}
        }
    }
    require!(left.is_empty(), "has {left:?}, which nobody has sent");
    Ok(())
}

fn check_messages(
    clients: &[Client],
    object: &str,
    sends: &[&Command],
    may_miss: bool,
) -> Result<(), String> {
    let handles = clients.iter().flat_map(|client| {
        let handles = client.handles.iter().enumerate();
        handles
            .filter(|(_, it)| it.object == object)
            .map(move |(number, it)| (client, number, it))
    });
    let mut reference: Vec<&str> = Vec::new();
    for (client, _, anchor) in handles.clone().filter(|(.., it)| it.state == State::Anchor) {
        let heard = Vec::from_iter(anchor.heard.iter().flatten().map(String::as_str));
        let is_whole = heard.len() == anchor.heard.len();
        require!(is_whole || may_miss, "{} was told of a gap", client.name);
        check_sequence(&heard, sends, is_whole).map_err(|why| format!("{} {why}", client.name))?;
        if is_whole {
            reference = heard;
        }
    }
    if reference.is_empty() {
        let heard = handles.clone().map(|(.., it)| it.heard.as_slice());
        reference = merge(&Vec::from_iter(heard))?;
        check_sequence(&reference, sends, false)?;
    }
    let mut last = BTreeMap::new();
    for message in &reference {
        let (sender, number) = message.split_once(':').unwrap();
        let number: usize = number.parse().unwrap();
        require!(
            last.insert(sender, number) < Some(number),
            "{message} comes after a later message of its sender"
        );
    }
    for (client, number, handle) in handles {
        let (mut rest, who) = (
            &reference[..],
            format!("handle {number} of {}", client.name),
        );
        let mut may_skip = true;
        for heard in &handle.heard {
            let Some(message) = heard else {
                may_skip = true;
                continue;
            };
            let place = rest.iter().position(|it| it == message);
            let place = place.ok_or(format!("{who} has heard {message} twice or out of order"))?;
            require!(
                place == 0 || may_skip,
                "{who} has missed {:?} without a notice",
                &rest[..place]
            );
            (rest, may_skip) = (&rest[place + 1..], false);
        }
        let listens = client.is_alive() && matches!(handle.state, State::Anchor | State::Held);
        require!(
            !listens || may_skip || rest.is_empty(),
            "{who} has not heard {rest:?}"
        );
        let name = number.to_string();
        let own = client.commands.iter().find(|it| {
            it.words["handle"] == name
                && it.words["op"] == "send"
                && matches!(it.outcome, Outcome::Done(_))
        });
        let is_deaf = listens && client.is_open(number) && handle.heard.is_empty();
        require!(
            !is_deaf || own.is_none(),
            "{who} has not heard its own {own:?}"
        );
    }
    Ok(())
}

/// One sequence that agrees with the order in which each handle has heard its messages.
fn merge<'a>(lists: &[&'a [Option<String>]]) -> Result<Vec<&'a str>, String> {
    let heard = |list: &&'a [Option<String>]| -> VecDeque<&'a str> {
        list.iter().flatten().map(String::as_str).collect()
    };
    let mut lists = Vec::from_iter(lists.iter().map(heard));
    let mut merged = Vec::new();
    while lists.iter().any(|it| !it.is_empty()) {
        let is_next = |message: &&str| {
            (lists.iter()).all(|list| list.iter().position(|it| it == message).unwrap_or(0) == 0)
        };
        let next = lists
            .iter()
            .filter_map(|it| it.front().copied())
            .find(is_next);
        let next = next.ok_or("the handles have heard the messages in different orders")?;
        for list in lists.iter_mut().filter(|it| it.front() == Some(&next)) {
            list.pop_front();
        }
        merged.push(next);
    }
    Ok(merged)
}
