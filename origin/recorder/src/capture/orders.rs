//! Commands of operators and scripts about single streams: whether they are recorded, whoever publishes them.
//!
//! [`settings::record`] stores them. Origins of 0.2.0 kept them in a file, which is moved into the tables.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{fs, io};

use fabric::convert;
use fabric::v1::{RecordingOrder, RecordingOrders};
use model::StreamKey;
use parking_lot::Mutex;
use settings::channel::Channel;
use settings::record::{self, Command};
use tonic::Status;

use crate::catalog::stream_named;
use origin_config::Rules;
use origin_raft::RaftHandle;

/// Commands in one message.
const COMMANDS_MAX: usize = 1_000;

/// All commands.
pub(crate) struct Orders {
    raft: RaftHandle,
    path: PathBuf,
    /// The rules for channels that are still [undecided](super::undecided).
    former_rules: Rules,
    /// Those of the file, until the table has them.
    filed: Mutex<BTreeMap<StreamKey, Command>>,
    /// The recorder holds this lock while it follows a command. A command arrives by a call and through the Raft log at the same
    /// time, and a second start would cut off the frames that the first start has kept.
    pub(crate) following: Mutex<()>,
}

impl Orders {
    /// The file need not exist.
    pub(crate) fn open(raft: RaftHandle, path: PathBuf, former_rules: Rules) -> io::Result<Self> {
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            text => text?,
        };
        let filed = Mutex::new(text.lines().filter_map(read).collect());
        Ok(Self {
            raft,
            path,
            former_rules,
            filed,
            following: Mutex::default(),
        })
    }

    /// Whether a stream is recorded, if there is a command about it.
    pub(crate) fn about(&self, key: &StreamKey) -> Option<bool> {
        self.newest(key).map(|order| order.is_on)
    }

    /// Whether a stream is recorded, if a command or its channel says so.
    pub(crate) fn setting(&self, key: &StreamKey) -> Option<bool> {
        let initial = || record::initial(&self.raft.tables(), key);
        let former = || {
            self.has_channel(key)
                .then(|| self.former_rules.of(key).is_recorded)
        };
        self.about(key).or_else(initial).or_else(former)
    }

    /// The command that applies to a stream.
    pub(crate) fn newest(&self, key: &StreamKey) -> Option<Command> {
        let filed = self.filed.lock().get(key).copied();
        record::of(&self.raft.tables(), key).max(filed)
    }

    /// Whether a stream has a channel. Not recording is an ordinary setting there, and no problem.
    pub(crate) fn has_channel(&self, key: &StreamKey) -> bool {
        Channel::of(&self.raft.tables(), key).is_some()
    }

    /// Whether a stream is a published rendition of a channel, and so is not recorded.
    pub(crate) fn is_rendition(&self, key: &StreamKey) -> bool {
        settings::rendition::source(&self.raft.tables(), key).is_some()
    }

    /// Waits until this origin knows all commands and stops, or has found no majority.
    pub(crate) async fn catch_up(&self) {
        let _lacks_majority = self.raft.barrier().await;
    }

    /// Stores commands that are newer than the known ones.
    pub(crate) async fn merge(&self, commands: &[(StreamKey, Command)]) -> Result<(), Status> {
        let merge = |draft: &mut settings::Draft<'_>| {
            for (key, command) in commands {
                record::merge(draft, key, *command);
            }
            Ok(())
        };
        self.raft.transact(merge).await
    }

    /// Moves the commands of the file into the table, if the cluster has tables.
    pub(crate) async fn migrate(&self) -> Result<(), Status> {
        let filed: Vec<_> = self.filed.lock().clone().into_iter().collect();
        if filed.is_empty() || self.raft.tables().enabled().is_none() {
            return Ok(());
        }
        self.merge(&filed).await?;
        self.filed.lock().clear();
        // Merging it again after the next start would change nothing.
        let path = self.path.clone();
        let _ = node::task::spawn_blocking(move || fs::remove_file(path)).await;
        Ok(())
    }
}

/// A line such as `1766538000123 on live/_definst_/a`. Names have no control characters.
fn read(line: &str) -> Option<(StreamKey, Command)> {
    let (at_ms, rest) = line.split_once(' ')?;
    let (word, path) = rest.split_once(' ')?;
    let is_on = match word {
        "on" => true,
        "off" => false,
        _ => return None,
    };
    let key = stream_named(path)?;
    let at_ms = at_ms.parse().ok()?;
    Some((key, Command { at_ms, is_on }))
}

/// Reads orders from a message.
pub fn from_wire(orders: RecordingOrders) -> impl Iterator<Item = (StreamKey, Command)> {
    let orders = orders.orders.into_iter().take(COMMANDS_MAX);
    orders.filter_map(|order| {
        let key = convert::key(order.key, "key").ok()?;
        let RecordingOrder { record, at_ms, .. } = order;
        Some((
            key,
            Command {
                at_ms,
                is_on: record,
            },
        ))
    })
}

/// Orders as a message.
pub fn to_wire(orders: &[(StreamKey, Command)]) -> RecordingOrders {
    let orders = orders.iter().map(|(key, order)| RecordingOrder {
        key: Some(key.into()),
        record: order.is_on,
        at_ms: order.at_ms,
    });
    RecordingOrders {
        orders: orders.collect(),
    }
}
