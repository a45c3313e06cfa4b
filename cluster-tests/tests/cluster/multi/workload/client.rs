//! Gives random commands to a worker, and records what it reports.

use std::collections::BTreeMap;

use selvage_cluster_tests::dice::Dice;
use serde_json::{Value as Json, json};

use super::worker::Worker;
use super::{LASTING, OBJECTS};
use crate::multi::program::Language;

/// A client with so many unanswered commands waits.
const UNANSWERED_MAX: usize = 40;

const HANDLES_MAX: usize = 4;

/// The result of a command of the workload.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Outcome {
    /// It has no answer. If its client was killed, it may have been applied.
    Pending,
    Done(Json),
    Undecided,
    Refused(String),
}

#[derive(Clone, Debug)]
pub(super) struct Command {
    pub(super) object: &'static str,
    pub(super) words: Json,
    pub(super) outcome: Outcome,
}

#[derive(Debug)]
pub(super) struct Handle {
    pub(super) object: &'static str,
    /// The index of the command that has opened it.
    opened_by: usize,
    pub(super) state: State,
    /// The messages; `None` for the report of a gap.
    pub(super) heard: Vec<Option<String>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// It is open from before the first message to the end.
    Anchor,
    Held,
    Abandoned,
    Closed,
}

pub(super) struct Client {
    pub(super) name: String,
    is_lasting: bool,
    /// `None` once it is killed.
    worker: Option<Worker>,
    is_ready: bool,
    has_quit: bool,
    dice: Dice,
    pub(super) commands: Vec<Command>,
    pub(super) handles: Vec<Handle>,
    /// The last command about its presence in each object, until it closes its last handle. `None` if it is not known whether a
    /// handle was left.
    presences: BTreeMap<&'static str, Option<usize>>,
}

impl Client {
    pub(super) fn start(language: Language, number: usize, urls: &[String], dice: Dice) -> Self {
        let name = format!("{language:?}{number}");
        Self {
            worker: Some(Worker::start(language, &name, urls)),
            name,
            is_lasting: number < LASTING,
            is_ready: false,
            has_quit: false,
            dice,
            commands: Vec::new(),
            handles: Vec::new(),
            presences: BTreeMap::new(),
        }
    }

    pub(super) const fn is_alive(&self) -> bool {
        self.worker.is_some() && !self.has_quit
    }

    pub(super) fn is_ready(&mut self) -> bool {
        self.listen();
        self.is_ready
    }

    pub(super) fn anchor(&mut self, object: &'static str) {
        self.open(object, State::Anchor);
    }

    /// Kills the client, or lets it close its connection.
    pub(super) fn end(&mut self, is_killed: bool) {
        if self.is_ready() && !is_killed {
            self.command("", json!({ "op": "quit" }));
            self.has_quit = true;
        } else {
            self.worker = None;
        }
    }

    /// Gives a random command.
    pub(super) fn act(&mut self) {
        if self.unanswered().len() >= UNANSWERED_MAX || !self.is_ready || !self.is_alive() {
            return;
        }
        let held = (0..self.handles.len()).filter(|it| self.is_held(*it));
        let held = Vec::from_iter(held);
        if held.is_empty() || (held.len() < HANDLES_MAX && self.dice.percent(8)) {
            let object = *self.dice.pick(&OBJECTS);
            return self.open(object, State::Held);
        }
        let handle = *self.dice.pick(&held);
        if self.is_open(handle) {
            // In a burst, requests wait for each other.
            for _ in 0..*self.dice.pick(&[1, 1, 1, 1, 1, 4]) {
                self.request(handle);
            }
        }
        if self.handles[handle].state == State::Held && self.dice.percent(20) {
            let abandons = self.dice.percent(4);
            self.close(handle, abandons);
        }
    }

    fn request(&mut self, handle: usize) {
        let value = format!("{}:{}", self.name, self.commands.len());
        // The outcomes of a killed client are unknown, so it has a counter of its own, and the others' stay exact.
        let counter = if self.is_lasting { "n" } else { "m" };
        let words = match self.dice.below(20) {
            0..6 => json!({ "op": "increment", "slot": counter, "by": 1 + self.dice.below(9) }),
            6..12 => json!({ "op": "send", "value": value }),
            12..14 => json!({ "op": "append", "slot": "log", "value": value, "max": 4096 }),
            14..16 => json!({ "op": "set", "slot": self.name, "value": value }),
            16 => json!({ "op": "update", "slot": "u" }),
            17 => json!({ "op": "presence", "value": null }),
            _ => json!({ "op": "presence", "value": value }),
        };
        self.on(handle, words);
    }

    fn open(&mut self, object: &'static str, state: State) {
        self.handles.push(Handle {
            object,
            opened_by: self.commands.len(),
            state,
            heard: Vec::new(),
        });
        let words = json!({ "op": "open", "object": object, "persistent": true });
        self.on(self.handles.len() - 1, words);
    }

    fn close(&mut self, handle: usize, abandons: bool) {
        self.on(
            handle,
            json!({ "op": if abandons { "abandon" } else { "close" } }),
        );
        let (object, was_open) = (self.handles[handle].object, self.is_open(handle));
        self.handles[handle].state = if abandons {
            State::Abandoned
        } else {
            State::Closed
        };
        let others = (0..self.handles.len()).filter(|it| {
            self.handles[*it].object == object && self.handles[*it].state != State::Closed
        });
        let others = Vec::from_iter(others);
        if others.is_empty() && was_open {
            self.presences.remove(object);
        } else if !others.iter().any(|it| self.is_open(*it)) {
            self.presences.entry(object).and_modify(|it| *it = None);
        }
    }

    /// Opens a new handle of every object.
    pub(super) fn open_all(&mut self) {
        for object in OBJECTS
            .into_iter()
            .filter(|_| self.is_alive())
            .collect::<Vec<_>>()
        {
            self.open(object, State::Held);
        }
    }

    /// Sets the presence once more where its last change has failed. Needs [`Self::open_all`].
    pub(super) fn resolve_presence(&mut self) {
        for (object, last) in self.presences.clone() {
            let is_done = |it: usize| matches!(self.commands[it].outcome, Outcome::Done(_));
            if self.is_alive() && !last.is_some_and(is_done) {
                self.on(
                    self.newest(object),
                    json!({ "op": "presence", "value": self.name }),
                );
            }
        }
    }

    /// The state with which it must be present.
    pub(super) fn presence(&self, object: &str) -> Option<&str> {
        let last = self.presences.get(object).filter(|_| self.is_alive())?;
        self.commands[(*last)?].words["value"].as_str()
    }

    pub(super) fn ask_states(&mut self) {
        for object in OBJECTS
            .into_iter()
            .filter(|_| self.is_alive())
            .collect::<Vec<_>>()
        {
            self.on(self.newest(object), json!({ "op": "state" }));
        }
    }

    fn newest(&self, object: &str) -> usize {
        self.handles
            .iter()
            .rposition(|it| it.object == object)
            .unwrap()
    }

    /// Whether its `open` has succeeded.
    pub(super) fn is_open(&self, handle: usize) -> bool {
        matches!(
            self.commands[self.handles[handle].opened_by].outcome,
            Outcome::Done(_)
        )
    }

    fn is_held(&self, handle: usize) -> bool {
        let Handle {
            state, opened_by, ..
        } = self.handles[handle];
        matches!(state, State::Anchor | State::Held)
            && matches!(
                self.commands[opened_by].outcome,
                Outcome::Pending | Outcome::Done(_)
            )
    }

    fn on(&mut self, handle: usize, mut words: Json) {
        let object = self.handles[handle].object;
        if words["op"] == "presence" {
            self.presences.insert(object, Some(self.commands.len()));
        }
        words["handle"] = handle.to_string().into();
        self.command(object, words);
    }

    fn command(&mut self, object: &'static str, mut words: Json) {
        words["id"] = self.commands.len().into();
        self.worker.as_mut().unwrap().say(words.clone());
        let outcome = Outcome::Pending;
        self.commands.push(Command {
            object,
            words,
            outcome,
        });
    }

    /// The commands without an answer, unless it was killed.
    pub(super) fn unanswered(&mut self) -> Vec<String> {
        self.listen();
        let commands = self.commands.iter().filter(|_| self.worker.is_some());
        let open = commands.filter(|it| it.outcome == Outcome::Pending);
        open.map(|it| format!("{} on {}: {}", self.name, it.object, it.words))
            .collect()
    }

    fn listen(&mut self) {
        for report in self
            .worker
            .as_mut()
            .map(Worker::reports)
            .unwrap_or_default()
        {
            if let Some(id) = report["id"].as_u64() {
                let command = &mut self.commands[usize::try_from(id).unwrap()];
                assert_eq!(
                    command.outcome,
                    Outcome::Pending,
                    "{} answers again: {report}",
                    self.name
                );
                command.outcome = match report["error"].as_str() {
                    None => Outcome::Done(report["ok"].clone()),
                    Some("SharedObject.Undecided") => Outcome::Undecided,
                    Some(code) => Outcome::Refused(code.to_owned()),
                };
            } else if let Some(handle) = report["handle"].as_str() {
                let heard = report["heard"].as_str().map(str::to_owned);
                self.handles[handle.parse::<usize>().unwrap()]
                    .heard
                    .push(heard);
            } else {
                self.is_ready |= report["ready"] == true;
            }
        }
    }
}
