//! What the script of an instance wants.

use std::collections::BTreeMap;
use std::time::Instant;

use amf::Value;
use bytes::Bytes;
use fabric::v1::from_app::{Accepted, Action as ToClients, Inserted, Rejected};
use fabric::v1::{Answer, Call};
use script::{Action, Isolate};
use tracing::{error, info, warn};

use super::{End, Running, priority};
use crate::apps::edges::{EdgeLink, write};
use crate::apps::host::AppHost;

/// Slots of a shared object, and their new values.
type Changes = Vec<(String, Option<Value>)>;

impl Running {
    pub(super) fn carry_out(&mut self, isolate: &mut Isolate, host: &AppHost) {
        // Changes of an object that follow each other are one.
        let mut written: Option<(u32, Changes)> = None;
        while let Some((action, bytes)) = isolate.poll_action_with_size() {
            if self.seen.is_given_up() || !self.may_act(host) {
                return;
            }
            if let Action::Write { object, changes } = action {
                match &mut written {
                    Some((before, all)) if *before == object => all.extend(changes),
                    _ => {
                        if let Some((object, changes)) = written.replace((object, changes)) {
                            host.write(object, changes);
                        }
                    }
                }
                continue;
            }
            if let Some((object, changes)) = written.take() {
                host.write(object, changes);
            }
            self.act(action, bytes, host);
        }
        if let Some((object, changes)) = written {
            host.write(object, changes);
        }
    }

    fn tell(&self, client: u64, action: ToClients) {
        if let Some(client) = self.clients.get(&client) {
            self.send(&client.link, vec![client.number], action);
        }
    }

    fn send(&self, link: &EdgeLink, clients: Vec<u64>, action: ToClients) {
        if link.send_paced(clients, action, &self.outside.runtime()) {
            // Waiting for an edge is no hang of the script.
            self.busy(true);
        }
    }

    fn answer(&self, client: u64, request: u64, result: bool, value: Bytes) {
        let answer = Answer {
            request,
            result,
            value,
        };
        self.tell(client, ToClients::Answer(answer));
    }

    /// Whether the script may write a line to the log.
    fn may_write(&mut self) -> bool {
        let Some(missed) = self.voice.admit(Instant::now()) else {
            return false;
        };
        if missed > 0 {
            let text = format!("{missed} lines are left out: the script writes too much");
            warn!(target: "app", instance = %self.at, text);
            self.apps.0.journal.note(&self.at, text, false);
        }
        true
    }

    pub(super) fn warn(&mut self, text: String) {
        if self.warnings.admit(Instant::now()).is_some() {
            warn!(target: "app", instance = %self.at, text);
            self.apps.0.journal.note(&self.at, text, false);
        }
    }

    fn act(&mut self, action: Action, bytes: usize, host: &AppHost) {
        if let Action::SendData {
            name,
            method,
            args,
            to: 0,
            ..
        } = &action
            && let Some(publisher) = self.published.get(name)
        {
            let values: Vec<Value> = std::iter::once(method.as_str().into())
                .chain(args.iter().cloned())
                .collect();
            let inserted = Inserted {
                name: name.clone(),
                data: write(&values),
            };
            return self.tell(*publisher, ToClients::Inserted(inserted));
        }
        let Some(action) = self.outside.act(action, bytes) else {
            return;
        };
        match action {
            Action::Trace(text) => {
                if self.phase.is_wanted() {
                    self.phase.note("trace", text.clone());
                }
                if self.may_write() {
                    info!(target: "app", instance = %self.at, text, "trace");
                    self.apps.0.journal.note(&self.at, text, false);
                }
            }
            Action::Warn(text) => self.warn(text),
            Action::Failed(failure) => {
                self.phase.fail(failure.to_string());
                self.apps.0.journal.fail();
                if self.may_write() {
                    error!(target: "app", instance = %self.at, error = %failure, "the script has failed");
                    self.apps
                        .0
                        .journal
                        .note(&self.at, failure.to_string(), true);
                }
                if failure.is_late {
                    priority::go_last();
                }
                if failure.is_exhausted {
                    self.end = Some(End::Full);
                }
            }
            Action::Accept {
                client,
                read,
                write,
            } => {
                self.has_accepted = true;
                self.tell(client, ToClients::Accepted(Accepted { read, write }));
            }
            Action::Access {
                client,
                read,
                write,
            } => self.tell(client, ToClients::Access(Accepted { read, write })),
            Action::Reject {
                client,
                description,
                application,
            } => {
                let application = if application == Value::Undefined {
                    Bytes::new()
                } else {
                    write(&[application])
                };
                let rejected = Rejected {
                    description,
                    application,
                    redirect: String::new(),
                };
                self.tell(client, ToClients::Rejected(rejected));
            }
            Action::Redirect {
                client,
                address,
                description,
            } => {
                let rejected = Rejected {
                    description,
                    application: Bytes::new(),
                    redirect: address,
                };
                self.tell(client, ToClients::Rejected(rejected));
            }
            Action::Limit { client, bytes } => self.tell(client, ToClients::Limit(bytes)),
            Action::Disconnect { client } => {
                if let Some(client) = self.clients.get(&client) {
                    client.close("The application has closed the connection.");
                }
            }
            Action::Call {
                client,
                call,
                method,
                args,
            } => {
                let call = call_of(call, method, &args);
                self.traffic.sent(client, call.args.len());
                self.tell(client, ToClients::Call(call));
            }
            Action::Broadcast { method, args } => {
                let mut by_link: BTreeMap<u64, (&EdgeLink, Vec<u64>)> = BTreeMap::new();
                for client in self.clients.values() {
                    let entry = by_link.entry(client.link.number);
                    let (_, numbers) = entry.or_insert_with(|| (&client.link, Vec::new()));
                    numbers.push(client.number);
                }
                let call = call_of(0, method, &args);
                self.traffic.broadcast(call.args.len());
                let call = ToClients::Call(call);
                for (link, numbers) in by_link.into_values() {
                    self.send(link, numbers, call.clone());
                }
            }
            Action::Result {
                client,
                request,
                value,
            } => {
                let value = write(&[value]);
                self.traffic.sent(client, value.len());
                self.answer(client, request, true, value);
            }
            Action::Fail {
                client,
                request,
                why,
            } => self.answer(client, request, false, write(&[why.into()])),
            Action::Write { object, changes } => host.write(object, changes),
            Action::Send {
                object,
                method,
                args,
            } => host.send(object, method, args),
            Action::Unlock { object } => host.unlock(object),
            Action::CloseObject { object } => host.close(object),
            Action::Record { name, mode, .. } => {
                let recordings = self.recordings();
                let held = self.inbox.rooms.pending.hold(bytes);
                let order = async move {
                    recordings.order(&name, !mode.is_empty()).await;
                    drop(held);
                };
                self.outside.runtime().spawn(node::task::boxed(order));
            }
            Action::Play { .. }
            | Action::Stop { .. }
            | Action::SendData { .. }
            | Action::Join { .. }
            | Action::Leave { .. }
            | Action::Connect { .. }
            | Action::CallServer { .. }
            | Action::AnswerServer { .. }
            | Action::Header { .. }
            | Action::CloseConnection { .. }
            | Action::Http { .. }
            | Action::OpenSocket { .. }
            | Action::SendSocket { .. }
            | Action::CloseSocket { .. } => {}
            Action::Shutdown => self.end = Some(End::Closed),
        }
    }
}

fn call_of(call: u32, method: String, args: &[Value]) -> Call {
    Call {
        request: call.into(),
        method,
        args: write(args),
        ..Call::default()
    }
}
