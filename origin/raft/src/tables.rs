//! How the parts of an origin read and change replicated tables and leases.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use ledger::lease::{self, Keep, Observer, Reply};
use ledger::tables::{self, Outcome, Path, Schema, Transaction, Write};
use ledger::{Command, Effect, Ledger, access};
use member::Member;
use model::LogIndex;
use settings::follow::FOLLOWED;
use tokio::sync::{oneshot, watch};
use tonic::Status;
use tracing::info;

use super::handle::{Input, RaftHandle, shutting_down};
use super::{DiskFault, Leadership, storage};

/// How long the log may take for a read barrier or a write: longer than an election.
pub(super) const LOG_TIMEOUT: Duration = Duration::from_secs(3);

/// A request without an answer is repeated after this. It may be lost with a leader.
const REPEAT_AFTER: Duration = Duration::from_millis(500);

/// How often a request is tried while there is no leader.
const LEADER_PAUSE: Duration = Duration::from_millis(50);

/// How often the leader tries to enable tables.
const ENABLE_EVERY: Duration = Duration::from_secs(1);

/// What is asked of the log.
#[derive(Clone, Debug)]
pub enum Question {
    Barrier,
    Write(Option<Write>),
    /// The question's number replaces that of the transaction.
    Transaction(Transaction),
    /// Removes the keys and bans that the migration has copied.
    ClearOldKeys,
    Keep(Keep),
    /// See [`Observer::handle_contact`]. It has no answer.
    Contact(String, LogIndex),
    /// Proposes [`ledger::room::Entry::Enable`]. It has no answer.
    EnableRooms,
}

/// Its answer.
#[derive(Clone, Debug)]
pub enum Answer {
    Reached,
    Written(Outcome),
    Kept(Option<Reply>),
}

/// What has changed in the state of this origin.
#[derive(Clone, Debug)]
pub enum Update {
    Row(Path),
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
        if let Question::Contact(node, since) = question {
            return self.observer.handle_contact(node, since, now);
        }
        if member.role().2.is_none() {
            return;
        }
        if matches!(question, Question::EnableRooms) {
            return member.handle_proposal(&Command::Room(ledger::room::Entry::Enable));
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
            Question::Contact(..) | Question::EnableRooms => return,
            Question::Write(write) => Command::Tables(tables::Entry { number, write }),
            Question::Transaction(it) => Command::Transaction(it.numbered(number)),
            Question::ClearOldKeys => Command::Access(access::Entry {
                number,
                now: super::unix_seconds(),
                change: access::Change::Clear,
            }),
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
        match effect {
            Effect::Tables(effect) => self.written(effect, ledger, raft),
            Effect::Lease(lease::Effect::Kept { number, reply }) => {
                self.observer
                    .handle_leases(ledger.leases(), node::clock::now());
                self.answer(*number, Answer::Kept(reply.clone()));
            }
            Effect::Access(access::Effect::Changed { number, .. }) => {
                self.answer(*number, Answer::Reached);
            }
            Effect::Answer { .. } | Effect::Edge(_) | Effect::Object(_) | Effect::Claim(_) => {}
        }
    }

    fn written(&mut self, effect: &tables::Effect, ledger: &Ledger, raft: &RaftHandle) {
        let before = raft.tables();
        raft.set_tables(ledger.tables());
        let (number, outcome, paths) = match effect {
            tables::Effect::Written {
                number,
                path,
                outcome,
            } => {
                let paths = path.as_slice();
                let paths = if *outcome == Outcome::Done {
                    paths
                } else {
                    &[]
                };
                (number, outcome, paths)
            }
            tables::Effect::Transacted {
                number,
                paths,
                outcome,
            } => (number, outcome, &paths[..]),
        };
        if paths.iter().any(|path| FOLLOWED.contains(&path.table())) {
            raft.settings_changed().send_replace(());
        }
        if before.enabled().is_none() {
            info!("replicated tables and leases are enabled");
            raft.announce(Update::All);
        }
        for path in paths {
            raft.announce(Update::Row(path.clone()));
        }
        self.answer(*number, Answer::Written(*outcome));
    }

    /// The state was read from the disk, or replaced.
    pub(super) fn restored(&mut self, ledger: &Ledger, raft: &RaftHandle) {
        self.observer = Observer::default();
        self.observer
            .handle_leases(ledger.leases(), node::clock::now());
        raft.set_tables(ledger.tables());
        raft.settings_changed().send_replace(());
        raft.announce(Update::All);
    }
}

impl RaftHandle {
    /// Resolves when this origin has applied everything that was committed before the call.
    pub async fn barrier(&self) -> Result<(), Status> {
        self.ask_log(Question::Barrier).await.map(drop)
    }

    /// Reads the state of this origin, which may be behind. `read` holds up the log, so it must be quick.
    pub async fn read<T: Send + 'static>(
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
    pub async fn write(&self, write: Write) -> Result<bool, Status> {
        self.until_enabled().await?;
        self.ask_to_write(Question::Write(Some(write))).await
    }

    /// Returns false after a conflict.
    pub(super) async fn ask_to_write(&self, question: Question) -> Result<bool, Status> {
        self.admit_rows(&question)?;
        match self.ask_log(question).await? {
            Answer::Written(Outcome::Done) => Ok(true),
            Answer::Written(Outcome::Full) => Err(Status::resource_exhausted(
                "the replicated tables are full: delete recordings",
            )),
            Answer::Written(Outcome::Conflict) | Answer::Reached | Answer::Kept(_) => Ok(false),
        }
    }

    /// Changes a row by a function of its value, which is called again if another origin was faster.
    pub async fn update<R: Schema + PartialEq + Clone>(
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
    pub async fn keep_leases(&self, keep: Keep) -> Option<Reply> {
        self.until_enabled().await.ok()?;
        match self.ask_log(Question::Keep(keep)).await.ok()? {
            Answer::Kept(reply) => reply,
            Answer::Reached | Answer::Written(_) => None,
        }
    }

    /// See [`Observer::handle_contact`]. A contact is dropped while the log is busy; the next one follows within a second.
    pub fn note_contact(&self, node: String, since: LogIndex) {
        self.tell_log(Question::Contact(node, since));
    }

    /// Waits for tables and leases. A new cluster, or one with the data of 0.2.0 or older, [enables](enable) them as soon as
    /// it has a leader.
    pub async fn until_enabled(&self) -> Result<(), Status> {
        let mut updates = self.updates();
        let enabled = async {
            while self.tables().enabled().is_none() {
                updates.next().await;
            }
        };
        let enabled = tokio::time::timeout(LOG_TIMEOUT, enabled).await;
        enabled.map_err(|_| not_enabled())
    }

    /// Every question may be repeated: the first answer counts, and a second entry changes nothing.
    pub(super) async fn ask_log(&self, question: Question) -> Result<Answer, Status> {
        let check_disk = |answer: fn(&DiskFault) -> Status| match (&question, self.outage()) {
            (Question::Barrier, _) | (_, None) => Ok(()),
            (_, Some(fault)) => Err(answer(&fault)),
        };
        check_disk(DiskFault::refusal)?;
        let asked = async {
            loop {
                let number = node::random::nonzero() >> 2;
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
                        Err(_) => {
                            check_disk(DiskFault::undecided)?;
                            self.send(input(None)).await?;
                        }
                    }
                }
            }
        };
        if let Ok(answer) = tokio::time::timeout(LOG_TIMEOUT, asked).await {
            return answer;
        }
        check_disk(DiskFault::undecided)?;
        Err(node::task::boxed(storage::why_undecided(self)).await)
    }

    /// Sends the Raft log a question that needs no answer. The question is dropped while the Raft log is busy.
    pub(super) fn tell_log(&self, question: Question) {
        if let Ok((_, inputs)) = self.running() {
            let (question, answer) = ((0, question), None);
            let _ = inputs.try_send(Input::Ask { question, answer });
        }
    }
}

/// The error for what needs tables or leases before they are enabled.
pub fn not_enabled() -> Status {
    Status::failed_precondition("the cluster has not enabled its replicated tables yet")
}

/// Enables increments, appends and presence when an edge first asks for them. Edges ask again until that has happened.
pub async fn enable_rooms(raft: RaftHandle) {
    loop {
        raft.rooms_wanted().notified().await;
        raft.tell_log(Question::EnableRooms);
    }
}

/// Enables tables and leases when this origin leads, and then migrates the settings.
pub async fn enable(raft: RaftHandle, mut lead: watch::Receiver<Leadership>) {
    while lead.wait_for(|lead| lead.here).await.is_ok() {
        if raft.tables().enabled().is_none() {
            drop(raft.ask_log(Question::Write(None)).await);
        }
        if raft.tables().enabled().is_some() {
            return super::settings::migrate(&raft, lead).await;
        }
        tokio::time::sleep(ENABLE_EVERY).await;
    }
}
