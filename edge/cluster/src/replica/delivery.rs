//! Passes the replica's outputs to the origin, the shards and the placement of streams.

use std::sync::Arc;

use ledger::LogName;
use ledger::replica::{self, Mark, Output, Paced, Recipients, SubscriberId};
use model::LogIndex;
use model::object::{ObjectStatus, ObjectUpdate};
use relay::PublicationId;
use session::object::{Position, Progress, is_positioned};
use tracing::debug;

use super::{ClientEvent, StreamEvent, Task};
use edge_runtime::ids::{is_place, shard_of};

impl Task {
    pub(super) fn carry_out(&mut self) {
        let now = super::now();
        while let Some(paced) = self.next_output(now) {
            match paced {
                Paced::Output(output) => self.handle_output(output),
                Paced::Batch(batch) => {
                    let to = Recipients::Many {
                        subscribers: batch.to,
                        except: None,
                    };
                    let positions: Vec<_> = batch.positions.into_iter().map(for_client).collect();
                    self.update(&to, &Arc::new(batch.update), &positions);
                }
            }
        }
    }

    fn next_output(&mut self, now: std::time::Instant) -> Option<Paced> {
        loop {
            if let Some(paced) = self.pacer.poll_output() {
                return Some(paced);
            }
            self.pacer.handle_output(self.replica.poll_output()?, now);
        }
    }

    fn handle_output(&mut self, output: Output) {
        match output {
            Output::ToOrigin(message) => self.ready.push(message.encode()),
            Output::Update {
                to,
                update,
                position,
                ..
            } => {
                let count = update.events.iter().filter(|it| is_positioned(it)).count();
                self.update(&to, &update, &vec![for_client(position); count]);
            }
            Output::Mark {
                to,
                key,
                kind,
                mark,
            } => {
                let progress = match mark {
                    Mark::Passed(position) => Progress::Passed(for_client(position)),
                    Mark::Missed => Progress::Missed,
                    Mark::Stalled => Progress::Stalled,
                    Mark::Continued => Progress::Continued,
                };
                for shard in shards_of(&to) {
                    let (to, name) = (to.clone(), key.name.clone());
                    let marked = ClientEvent::Marked {
                        to,
                        name,
                        kind,
                        progress,
                    };
                    self.receivers.clients.send(shard, marked);
                }
            }
            Output::Operated {
                subscriber,
                call,
                result,
                ..
            } => {
                let operated = ClientEvent::Operated {
                    client: subscriber,
                    call,
                    result,
                };
                self.receivers.clients.send_to(subscriber.0, operated);
            }
            Output::Limited {
                subscriber,
                key,
                why,
            } => {
                let limited = ClientEvent::Limited {
                    client: subscriber,
                    name: key.name,
                    status: ObjectStatus::CreationFailed,
                    why,
                };
                self.receivers.clients.send_to(subscriber.0, limited);
            }
            Output::CallAnswer {
                subscriber,
                call,
                result,
            } => {
                let called = ClientEvent::Called {
                    client: subscriber,
                    call,
                    result,
                };
                self.receivers.clients.send_to(subscriber.0, called);
            }
            Output::SessionLost(client) => {
                let lost = ClientEvent::SessionLost(client);
                self.receivers.clients.send_to(client.0, lost);
            }
            Output::Dismiss(client) => {
                let dismiss = ClientEvent::Dismiss(client);
                self.receivers.clients.send_to(client.0, dismiss);
            }
            Output::Claim {
                publication,
                outcome,
            } => self.report(StreamEvent::Claim {
                publication: PublicationId(publication),
                outcome,
            }),
            Output::Challenged { publication } => self.report(StreamEvent::Challenged {
                publication: PublicationId(publication),
            }),
            Output::Stream { key, state } => self.report(StreamEvent::State { key, state }),
            Output::Reattach => {
                if self.attach.has_choice() {
                    debug!("attaching to another origin");
                    self.detach();
                }
            }
        }
    }

    fn report(&self, event: StreamEvent) {
        if let StreamEvent::Claim { publication, .. } | StreamEvent::Challenged { publication } =
            &event
            && is_place(publication.0)
        {
            return (self.receivers.places)(event);
        }
        let _ = self.receivers.streams.send(event);
    }

    /// Sends an update to each shard that has recipients.
    fn update(&self, to: &Recipients, update: &Arc<ObjectUpdate>, positions: &[Position]) {
        let all = match to {
            Recipients::One(one) => std::slice::from_ref(one),
            Recipients::Many { subscribers, .. } => subscribers,
        };
        for shard in shards_of(all) {
            let updated = ClientEvent::Updated {
                to: to.clone(),
                update: update.clone(),
                positions: positions.to_vec(),
                span: self.span.clone(),
            };
            self.receivers.clients.send(shard, updated);
        }
    }
}

/// The shards of these subscribers. The subscribers must be in ascending order, which groups them by shard.
fn shards_of(mut all: &[SubscriberId]) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let shard = shard_of(all.first()?.0);
        all = &all[all.partition_point(|one| shard_of(one.0) == shard)..];
        Some(shard)
    })
}

const fn for_client(position: replica::Position) -> Position {
    Position {
        log: position.log.0,
        index: position.index.0,
        ordinal: position.ordinal,
    }
}

pub(super) const fn from_client(position: Position) -> replica::Position {
    replica::Position {
        log: LogName(position.log),
        index: LogIndex(position.index),
        ordinal: position.ordinal,
    }
}
