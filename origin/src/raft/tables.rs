//! How the parts of an origin read and change replicated tables and leases.

use std::collections::HashMap;
use std::num::NonZeroU64;
use std::time::{Duration, Instant};

use ledger::lease::{self, Keep, Observer, Reply};
use ledger::tables::{self, Outcome, Path, Schema, Write};
use ledger::{Command, Effect, Ledger};
use member::Member;
use model::NodeId;
use node::lease::NoReply;
use tokio::sync::{oneshot, watch};
use tonic::Status;
use tracing::info;

use super::handle::{Input, RaftHandle, shutting_down};
use super::{Leadership, ask};

/// How long the log may take for a read barrier or a write: longer than an election.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);

/// A request without an answer is repeated after this. It may be lost with a leader.
const REPEAT_AFTER: Duration = Duration::from_millis(500);

/// How often a request is tried while there is no leader.
const LEADER_PAUSE: Duration = Duration::from_millis(50);

/// How often the leader asks whether all origins know tables.
const ENABLE_EVERY: Duration = Duration::from_secs(1);

/// What origins must [know](ledger::command::KNOWN) before tables and leases are used.
const KNOWS_TABLES: u32 = 2;

/// What is asked of the log.
#[derive(Clone, Debug)]
pub(crate) enum Question {
    Barrier,
    Write(Option<Write>),
    Keep(Keep),
}

/// Its answer.
#[derive(Clone, Debug)]
pub(crate) enum Answer {
    Reached,
    Written(Outcome),
    Kept(Option<Reply>),
}

/// What has changed in the state of this origin.
#[derive(Clone, Debug)]
pub(crate) enum Update {
    Row(Path),
    /// An object that has the files or versions of applications.
    Deployments,
    /// Anything may have: tables were enabled, or the state was replaced.
    All,
}

/// The questions that wait for the log. Part of the driver.
#[derive(Default)]
pub(super) struct Questions {
    waiting: HashMap<u64, oneshot::Sender<Answer>>,
    observer: Observer,
}

impl Questions {
    /// Asks, or repeats the question with this number if `answer` is `None`. Without a leader it is dropped.
    pub(super) fn ask(
        &mut self,
        member: &mut Member,
        (number, question): (u64, Question),
        answer: Option<oneshot::Sender<Answer>>,
        now: Instant,
    ) {
        if member.role().2.is_none() {
            return;
        }
        if let Some(answer) = answer {
            if self.waiting.len() == self.waiting.capacity() {
                self.waiting.retain(|_, waiting| !waiting.is_closed());
            }
            self.waiting.insert(number, answer);
        } else if !self.waiting.contains_key(&number) {
            return;
        }
        let command = match question {
            Question::Barrier => return member.handle_read(number),
            Question::Write(write) => Command::Tables(tables::Entry { number, write }),
            Question::Keep(keep) => {
                let leases = member.ledger().leases();
                Command::Lease(self.observer.entry(number, keep, leases, now))
            }
        };
        member.handle_proposal(&command);
    }

    pub(super) fn answer(&mut self, number: u64, answer: Answer) {
        if let Some(waiting) = self.waiting.remove(&number) {
            let _ = waiting.send(answer);
        }
    }

    /// An entry had this effect.
    pub(super) fn applied(&mut self, effect: &Effect, ledger: &Ledger, raft: &RaftHandle) {
        if let Effect::Tables(tables::Effect::Written {
            number,
            path,
            outcome,
        }) = effect
        {
            let is_first = raft.tables().enabled().is_none();
            raft.set_tables(ledger.tables());
            if is_first {
                info!("replicated tables and leases are enabled");
                raft.announce(Update::All);
            } else if let (Some(path), Outcome::Done) = (path, outcome) {
                raft.announce(Update::Row(path.clone()));
            }
            self.answer(*number, Answer::Written(*outcome));
        } else if let Effect::Lease(lease::Effect::Kept { number, reply }) = effect {
            self.observer.handle_leases(ledger.leases(), crate::now());
            self.answer(*number, Answer::Kept(reply.clone()));
        } else if let Effect::Object(ledger::object::Effect::Changed { key, .. }) = effect
            && key.at.vhost.as_str() == crate::limits::APPS_VHOST
        {
            raft.announce(Update::Deployments);
        }
    }

    /// The state was read from the disk, or replaced.
    pub(super) fn restored(&mut self, ledger: &Ledger, raft: &RaftHandle) {
        self.observer = Observer::default();
        self.observer.handle_leases(ledger.leases(), crate::now());
        raft.set_tables(ledger.tables());
        raft.announce(Update::All);
    }
}

impl RaftHandle {
    /// Resolves when this origin has applied everything that was committed before the call.
    pub(crate) async fn barrier(&self) -> Result<(), Status> {
        self.ask_log(Question::Barrier).await.map(drop)
    }

    /// Reads the state of this origin, which may be behind. `read` holds up the log, so it must be quick.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Ledger) -> T + Send + 'static,
    ) -> Result<T, Status> {
        let (answer, reply) = oneshot::channel();
        let read = Box::new(move |ledger: &Ledger| drop(answer.send(read(ledger))));
        self.send(Input::Read(read)).await?;
        reply.await.map_err(|_| shutting_down())
    }

    /// Changes a row. Returns false if it has another version; [`Self::tables`] has that one then.
    ///
    /// After an error the write may still be applied.
    pub(crate) async fn write(&self, write: Write) -> Result<bool, Status> {
        if self.tables().enabled().is_none() {
            return Err(not_enabled());
        }
        match self.ask_log(Question::Write(Some(write))).await? {
            Answer::Written(Outcome::Done) => Ok(true),
            Answer::Written(Outcome::Full) => Err(Status::resource_exhausted(
                "the replicated tables are full: delete recordings",
            )),
            Answer::Written(Outcome::Conflict) | Answer::Reached | Answer::Kept(_) => Ok(false),
        }
    }

    /// Changes a row by a function of its value, which is called again if another origin was faster.
    pub(crate) async fn update<R: Schema + PartialEq + Clone>(
        &self,
        key: &str,
        change: impl Fn(Option<R>) -> Option<R>,
    ) -> Result<(), Status> {
        loop {
            let read = self.tables().get::<R>(key);
            let row = change(read.row.clone());
            let write = Write::new(key, read.version, row.as_ref());
            if row == read.row || self.write(write).await? {
                return Ok(());
            }
        }
    }

    /// Renews and changes the leases of a holder.
    pub(crate) async fn keep_leases(&self, keep: Keep) -> Result<Reply, NoReply> {
        if self.tables().enabled().is_none() {
            // This origin may only be behind.
            self.barrier().await.map_err(|_| NoReply::Failed)?;
            self.tables().enabled().ok_or(NoReply::Unsupported)?;
        }
        match self.ask_log(Question::Keep(keep)).await {
            Ok(Answer::Kept(Some(reply))) => Ok(reply),
            Ok(_) | Err(_) => Err(NoReply::Failed),
        }
    }

    /// Every question may be repeated: the first answer counts, and a second entry changes nothing.
    async fn ask_log(&self, question: Question) -> Result<Answer, Status> {
        let asked = async {
            loop {
                let number = crate::chance() >> 2;
                let input = |answer| Input::Ask {
                    question: (number, question.clone()),
                    answer,
                };
                let (answer, mut reply) = oneshot::channel();
                self.send(input(Some(answer))).await?;
                loop {
                    match tokio::time::timeout(REPEAT_AFTER, &mut reply).await {
                        Ok(Ok(answer)) => return Ok(answer),
                        Ok(Err(_)) => break tokio::time::sleep(LEADER_PAUSE).await,
                        Err(_) => self.send(input(None)).await?,
                    }
                }
            }
        };
        let answer = tokio::time::timeout(LOG_TIMEOUT, asked).await;
        answer.unwrap_or_else(|_| Err(Status::unavailable("no majority of the origins answers")))
    }

    /// Checks that all other members [know](ledger::command::KNOWN) a kind of entry. An earlier release would skip it.
    pub(crate) async fn check_known(&self, known: u32, what: &str) -> Result<(), Status> {
        let status = self.status(false).await?;
        for member in status.members.iter().filter(|it| it.node != status.node) {
            let node = NonZeroU64::new(member.node).map(NodeId);
            let answer = match node.and_then(|node| self.addresses().find(node)) {
                Some(address) => ask(&address, self).await,
                None => None,
            };
            let name = &member.name;
            match answer {
                Some(answer) if answer.known >= known => {}
                Some(_) => {
                    let why = format!("{name} runs an earlier release: update it first");
                    return Err(Status::failed_precondition(why));
                }
                None => {
                    let why = format!("{name} does not answer: for {what}, all origins must run");
                    return Err(Status::unavailable(why));
                }
            }
        }
        Ok(())
    }
}

/// The error for what needs tables or leases before they are enabled.
pub(crate) fn not_enabled() -> Status {
    Status::failed_precondition("not all origins have run this release yet")
}

/// Enables tables and leases when this origin leads and all members know them.
pub(crate) async fn enable(raft: RaftHandle, mut lead: watch::Receiver<Leadership>) {
    let mut logged = String::new();
    while lead.wait_for(|lead| lead.here).await.is_ok() {
        if raft.tables().enabled().is_none() {
            match raft.check_known(KNOWS_TABLES, "this").await {
                Ok(()) => drop(raft.ask_log(Question::Write(None)).await),
                Err(why) if why.message() != logged => {
                    why.message().clone_into(&mut logged);
                    info!(
                        why = logged,
                        "replicated tables and leases are not used yet"
                    );
                }
                Err(_) => {}
            }
        }
        if raft.tables().enabled().is_some() {
            return;
        }
        tokio::time::sleep(ENABLE_EVERY).await;
    }
}
