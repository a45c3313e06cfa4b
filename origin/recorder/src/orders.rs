//! Commands of operators and scripts about single streams: whether they are recorded, whoever publishes them.
//!
//! They are rows of a replicated table. Origins of 0.2.0 kept them in a file, which is moved into the table.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{fs, io};

use bytes::Bytes;
use fabric::convert;
use fabric::v1::{RecordingOrder, RecordingOrders};
use ledger::tables::Schema;
use model::StreamKey;
use parking_lot::Mutex;
use tonic::Status;

use super::catalog::stream_named;
use origin_config::limits::ORDERS_MAX;
use origin_raft::RaftHandle;

/// A command. The greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Order {
    /// Greater than that of the command before: its sender raises it above what the row has. So a late repetition changes
    /// nothing. It begins as the wall time.
    pub at_ms: u64,
    /// Whether the stream is recorded.
    pub is_on: bool,
}

impl Schema for Order {
    const TABLE: &'static str = "recording-commands";

    fn encode(&self) -> Bytes {
        [&self.at_ms.to_be_bytes()[..], &[self.is_on.into()]]
            .concat()
            .into()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (at_ms, rest) = bytes.split_first_chunk()?;
        Some(Self {
            at_ms: u64::from_be_bytes(*at_ms),
            is_on: *rest.first()? != 0,
        })
    }
}

/// All commands.
pub(super) struct Orders {
    raft: RaftHandle,
    path: PathBuf,
    /// Those of the file, until the table has them.
    filed: Mutex<BTreeMap<StreamKey, Order>>,
}

impl Orders {
    /// The file need not exist.
    pub(super) fn open(raft: RaftHandle, path: PathBuf) -> io::Result<Self> {
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            text => text?,
        };
        let filed = Mutex::new(text.lines().filter_map(read).collect());
        Ok(Self { raft, path, filed })
    }

    /// Whether a stream is recorded, if there is a command about it.
    pub(super) fn about(&self, key: &StreamKey) -> Option<bool> {
        self.newest(key).map(|order| order.is_on)
    }

    /// The command that applies to a stream.
    pub(super) fn newest(&self, key: &StreamKey) -> Option<Order> {
        let filed = self.filed.lock().get(key).copied();
        let row = self.raft.tables().get::<Order>(&key.to_string()).row;
        row.max(filed)
    }

    /// Whether a stream has a channel. Not recording is an ordinary setting there, and no problem.
    pub(super) fn has_channel(&self, key: &StreamKey) -> bool {
        api::channels::Row::of(&self.raft.tables(), key).is_some()
    }

    pub(super) fn all(&self) -> Vec<(StreamKey, Order)> {
        let mut all = self.filed.lock().clone();
        for (name, order) in self.raft.tables().rows::<Order>() {
            if let Some(key) = stream_named(name) {
                let known = all.entry(key).or_insert(order);
                *known = order.max(*known);
            }
        }
        all.into_iter().collect()
    }

    /// Stores commands that are newer than the known ones.
    pub(super) async fn merge(&self, orders: &[(StreamKey, Order)]) -> Result<(), Status> {
        self.raft.until_enabled().await?;
        self.raft.barrier().await?;
        for (key, order) in orders {
            let newest = |known: Option<Order>| known.max(Some(*order));
            self.raft.update(&key.to_string(), newest).await?;
        }
        let mut all = self.all();
        // A channel keeps its setting, however many commands follow.
        all.retain(|(key, _)| !self.has_channel(key));
        all.sort_by_key(|(_, order)| std::cmp::Reverse(*order));
        for (key, oldest) in all.into_iter().skip(ORDERS_MAX) {
            let forget = |known: Option<Order>| known.filter(|known| *known != oldest);
            self.raft.update(&key.to_string(), forget).await?;
        }
        Ok(())
    }

    /// Moves the commands of the file into the table, if the cluster has tables.
    pub(super) async fn migrate(&self) -> Result<(), Status> {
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
fn read(line: &str) -> Option<(StreamKey, Order)> {
    let (at_ms, rest) = line.split_once(' ')?;
    let (word, path) = rest.split_once(' ')?;
    let is_on = match word {
        "on" => true,
        "off" => false,
        _ => return None,
    };
    let key = stream_named(path)?;
    let at_ms = at_ms.parse().ok()?;
    Some((key, Order { at_ms, is_on }))
}

/// Reads orders from a message.
pub fn from_wire(orders: RecordingOrders) -> impl Iterator<Item = (StreamKey, Order)> {
    let orders = orders.orders.into_iter().take(ORDERS_MAX);
    orders.filter_map(|order| {
        let key = convert::key(order.key, "key").ok()?;
        let RecordingOrder { record, at_ms, .. } = order;
        Some((
            key,
            Order {
                at_ms,
                is_on: record,
            },
        ))
    })
}

/// Orders as a message.
pub fn to_wire(orders: &[(StreamKey, Order)]) -> RecordingOrders {
    let orders = orders.iter().map(|(key, order)| RecordingOrder {
        key: Some(key.into()),
        record: order.is_on,
        at_ms: order.at_ms,
    });
    RecordingOrders {
        orders: orders.collect(),
    }
}
