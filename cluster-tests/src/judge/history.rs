//! The history of a test: requests of clients, and what the server sent.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use super::gaps::{Gap, Gaps, Site, Visit};

/// An object with comparable versions.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Object {
    /// Its name.
    pub name: String,
    /// The incarnation, if the test knows that a temporary object was created again; otherwise
    /// 0.
    #[serde(default)]
    pub incarnation: u64,
}

/// Slots with their values, as text.
pub type Slots = BTreeMap<String, String>;

/// One record. `at` is in nanoseconds since the start of the test, from one clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub enum Record {
    /// A client opened a connection.
    Open {
        /// The time.
        at: u64,
        /// Its number, unique in the history.
        connection: u32,
        /// The client.
        client: u32,
        /// The client's previous connection, if this one continues it. It must not contradict
        /// what the client knows.
        resumes: Option<u32>,
    },
    /// A connection ended. Its unanswered requests are undecided.
    Close {
        /// The time.
        at: u64,
        /// The connection.
        connection: u32,
    },
    /// A client sent a request.
    Ask {
        /// The time.
        at: u64,
        /// The connection.
        connection: u32,
        /// Its number, unique in the history.
        ask: u64,
        /// The object.
        object: Object,
        /// The request.
        what: Ask,
    },
    /// A request was answered.
    Answer {
        /// The time.
        at: u64,
        /// The request.
        ask: u64,
        /// Its result.
        answer: Answer,
    },
    /// A message about an object arrived. Answers in it are also recorded as
    /// [`Record::Answer`].
    Seen {
        /// The time.
        at: u64,
        /// The connection.
        connection: u32,
        /// The object.
        object: Object,
        /// The version in its header.
        version: u32,
        /// Its events, in order.
        events: Vec<Event>,
    },
}

/// A request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ask {
    /// Subscribe.
    Use,
    /// Unsubscribe.
    Release,
    /// Change slots, in one version.
    Write {
        /// The version that the client has seen, if the first writer wins; `None` if the last
        /// one does.
        base: Option<u32>,
        /// The steps, in order.
        ops: Vec<Op>,
    },
    /// Send a message to all subscribers.
    Send {
        /// The message, unique in the history.
        id: String,
    },
    /// Lock the object.
    Lock {
        /// The lease in milliseconds.
        lease_ms: u32,
    },
    /// Unlock the object.
    Unlock,
}

/// A step of a write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Op {
    /// Set a slot.
    Set {
        /// The slot.
        slot: String,
        /// The value.
        value: String,
    },
    /// Remove a slot.
    Remove {
        /// The slot.
        slot: String,
    },
    /// Remove all slots.
    Clear,
}

/// The result of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// Use: subscribed to the object in this state.
    Used {
        /// Its version.
        version: u32,
        /// All of its slots, even if the message contained only the difference.
        slots: Slots,
    },
    /// Write: applied in this version (or at it, if nothing changed), except for the refused
    /// steps.
    Written {
        /// The version.
        version: u32,
        /// Refused steps by their index in `ops`, with the slot's value.
        #[serde(default, with = "rows")]
        refused: BTreeMap<usize, Option<String>>,
    },
    /// Write: applied completely, in this version or an earlier one.
    Made {
        /// The version.
        version: u32,
    },
    /// Send, Unlock, Release: successful.
    Done,
    /// Lock: acquired, with this token.
    Locked {
        /// The same for nested locks.
        token: u64,
    },
    /// Unlock: the client did not have the lock.
    NotLocked,
    /// Not applied, for reasons other than the object's state.
    Unavailable,
    /// It may have been applied, or may still be.
    Undecided,
}

/// Serializes a map as rows, because keys of JSON objects must be text.
mod rows {
    use std::collections::BTreeMap;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    type Table = BTreeMap<usize, Option<String>>;

    pub(super) fn serialize<S: Serializer>(table: &Table, to: S) -> Result<S::Ok, S::Error> {
        table.iter().collect::<Vec<_>>().serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Table, D::Error> {
        let rows = Vec::<(usize, Option<String>)>::deserialize(from)?;
        Ok(rows.into_iter().collect())
    }
}

/// An event of a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// All slots were removed.
    Clear,
    /// A slot has a value.
    Set {
        /// The slot.
        slot: String,
        /// The value.
        value: String,
        /// The reason.
        why: Why,
    },
    /// A slot was removed.
    Remove {
        /// The slot.
        slot: String,
    },
    /// A message to all subscribers.
    Send {
        /// The message.
        id: String,
    },
}

/// Why a client received a slot's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Why {
    /// Another client wrote it.
    Changed,
    /// The client's own write succeeded (`Success`; the value is the requested one).
    Accepted,
    /// The client's own write was refused.
    Refused,
}

/// All records, in order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    /// The test. Part of the file's name.
    pub title: String,
    /// Its seed.
    pub seed: u64,
    /// The records.
    pub records: Vec<Record>,
    /// Where and when messages may be missing.
    pub gaps: Gaps,
}

/// The first line of a file.
#[derive(Debug, Serialize, Deserialize)]
struct Header {
    title: String,
    seed: u64,
    #[serde(default)]
    gaps: Gaps,
}

impl History {
    /// Creates an empty history.
    #[must_use]
    pub fn new(title: &str, seed: u64) -> Self {
        Self {
            title: title.to_owned(),
            seed,
            records: Vec::new(),
            gaps: Gaps::default(),
        }
    }

    /// Adds a record. Those of one connection must be in order.
    pub fn push(&mut self, record: Record) {
        self.records.push(record);
    }

    /// Writes the history to a file: a line of JSON for title, seed and gaps, and one per record.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write(&self, path: &Path) -> io::Result<()> {
        let mut file = BufWriter::new(File::create(path)?);
        let header = Header {
            title: self.title.clone(),
            seed: self.seed,
            gaps: self.gaps.clone(),
        };
        serde_json::to_writer(&mut file, &header)?;
        for record in &self.records {
            file.write_all(b"\n")?;
            serde_json::to_writer(&mut file, record)?;
        }
        file.write_all(b"\n")?;
        file.flush()
    }

    /// Reads a file of [`Self::write`].
    ///
    /// # Errors
    /// The file cannot be read, or a line is malformed, which the error names.
    pub fn read(path: &Path) -> io::Result<Self> {
        let mut lines = BufReader::new(File::open(path)?).lines();
        let wrong = |line: usize, error: &dyn std::fmt::Display| {
            let text = format!("{}:{line}: {error}", path.display());
            io::Error::new(io::ErrorKind::InvalidData, text)
        };
        let first = lines.next().ok_or_else(|| wrong(1, &"it is empty"))??;
        let header: Header = serde_json::from_str(&first).map_err(|error| wrong(1, &error))?;
        let mut history = Self::new(&header.title, header.seed);
        history.gaps = header.gaps;
        for (number, line) in lines.enumerate() {
            let record = serde_json::from_str(&line?).map_err(|error| wrong(number + 2, &error))?;
            history.push(record);
        }
        Ok(history)
    }
}

/// Records a history from any thread or task.
#[derive(Debug, Clone)]
pub struct Recorder {
    started: Instant,
    started_wall: SystemTime,
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    history: History,
    connections: u32,
    asks: u64,
}

impl Recorder {
    /// Starts a history.
    #[must_use]
    pub fn new(title: &str, seed: u64) -> Self {
        Self {
            started: Instant::now(),
            started_wall: SystemTime::now(),
            state: Arc::new(Mutex::new(State {
                history: History::new(title, seed),
                connections: 0,
                asks: 0,
            })),
        }
    }

    /// Records a new connection of a client, which may continue an earlier one.
    #[must_use]
    pub fn open(&self, client: u32, resumes: Option<&Connection>) -> Connection {
        let mut state = self.state();
        let connection = state.connections;
        state.connections += 1;
        state.history.push(Record::Open {
            at: self.now(),
            connection,
            client,
            resumes: resumes.map(|earlier| earlier.number),
        });
        Connection {
            recorder: self.clone(),
            number: connection,
        }
    }

    /// Returns the history so far.
    #[must_use]
    pub fn history(&self) -> History {
        self.state().history.clone()
    }

    /// The wall time at which the history began.
    #[must_use]
    pub const fn began(&self) -> SystemTime {
        self.started_wall
    }

    /// Taken while the state is locked, so that times are in the order of the records.
    fn now(&self) -> u64 {
        nanos(self.started.elapsed())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// Records what happens on one connection.
#[derive(Debug, Clone)]
pub struct Connection {
    recorder: Recorder,
    number: u32,
}

impl Connection {
    /// Call right before sending a request. Returns the number for its answer.
    #[must_use]
    pub fn ask(&self, object: &Object, what: Ask) -> u64 {
        let mut state = self.recorder.state();
        let ask = state.asks;
        state.asks += 1;
        state.history.push(Record::Ask {
            at: self.recorder.now(),
            connection: self.number,
            ask,
            object: object.clone(),
            what,
        });
        ask
    }

    /// Call right after receiving an answer.
    pub fn answer(&self, ask: u64, answer: Answer) {
        let mut state = self.recorder.state();
        let at = self.recorder.now();
        state.history.push(Record::Answer { at, ask, answer });
    }

    /// Records a message.
    pub fn seen(&self, object: &Object, version: u32, events: Vec<Event>) {
        let mut state = self.recorder.state();
        state.history.push(Record::Seen {
            at: self.recorder.now(),
            connection: self.number,
            object: object.clone(),
            version,
            events,
        });
    }

    /// Records that the connection gets its messages from this edge from now on. Returns the time.
    pub fn visit(&self, edge: impl ToString) -> u64 {
        let mut state = self.recorder.state();
        let at = self.recorder.now();
        let (connection, edge) = (self.number, edge.to_string());
        state.history.gaps.visits.push(Visit {
            at,
            connection,
            edge,
        });
        at
    }

    /// Records a failover at the time `from`, to an edge that accepted the subscription at `subscribed`.
    pub fn fail_over(&self, from: u64, subscribed: Instant) {
        let gap = Gap {
            site: Site::Connection(self.number),
            from,
            until: nanos(subscribed.saturating_duration_since(self.recorder.started)),
        };
        self.recorder.state().history.gaps.list.push(gap);
    }

    /// Records the end of the connection.
    pub fn close(&self) {
        let mut state = self.recorder.state();
        state.history.push(Record::Close {
            at: self.recorder.now(),
            connection: self.number,
        });
    }
}
