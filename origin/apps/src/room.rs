//! Accounts for the memory that an instance holds outside its script's heap.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use amf::Value;
use amf::value::Vector;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use origin_config::limits::{APP_WAITING_ALWAYS, APPS_MESSAGE, APPS_WAITING};

/// The room for waiting events of all instances of an origin. Clones are the same.
#[derive(Clone)]
pub(super) struct SharedRoom(Arc<Semaphore>);

impl Default for SharedRoom {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(APPS_WAITING)))
    }
}

/// The room for one kind of events that wait for one instance.
pub(super) struct Room {
    size: usize,
    own: Arc<Semaphore>,
    shared: SharedRoom,
}

/// Room that is taken until this is dropped.
pub struct Permit {
    own: OwnedSemaphorePermit,
    shared: OwnedSemaphorePermit,
}

impl Permit {
    /// Adds another permit of the same room.
    pub(super) fn merge(&mut self, other: Self) {
        self.own.merge(other.own);
        self.shared.merge(other.shared);
    }
}

impl Room {
    pub(super) fn new(size: usize, shared: &SharedRoom) -> Self {
        Self {
            size,
            own: Arc::new(Semaphore::new(size)),
            shared: shared.clone(),
        }
    }

    /// Takes room for an event with this many bytes of content, if there is any. An instance that keeps up needs no shared
    /// room, so busy instances cannot starve it.
    pub(super) fn try_take(&self, bytes: usize) -> Option<Permit> {
        let count = u32::try_from(APPS_MESSAGE + bytes).ok()?;
        let own = self.own.clone().try_acquire_many_owned(count).ok()?;
        let is_behind = self.size - self.own.available_permits() > APP_WAITING_ALWAYS;
        let count = if is_behind { count } else { 0 };
        let shared = self.shared.0.clone().try_acquire_many_owned(count).ok()?;
        Some(Permit { own, shared })
    }

    /// Waits for room. An event that is larger than the room waits for all of it.
    pub(super) async fn take(&self, bytes: usize) -> Option<Permit> {
        let count = u32::try_from(self.size.min(APPS_MESSAGE + bytes)).ok()?;
        let own = self.own.clone().acquire_many_owned(count).await.ok()?;
        let is_behind = self.size - self.own.available_permits() > APP_WAITING_ALWAYS;
        let count = if is_behind { count } else { 0 };
        let shared = self.shared.0.clone().acquire_many_owned(count).await;
        Some(Permit {
            own,
            shared: shared.ok()?,
        })
    }
}

/// Bytes of a script's actions that are not complete, and of their results that wait for the script. The script gets an
/// error when they exceed [`script::limits::PENDING_BYTES_MAX`]. Clones are the same.
#[derive(Clone, Default)]
pub(super) struct Pending(Arc<AtomicUsize>);

/// Bytes that count as [`Pending`] until this is dropped.
pub struct Held {
    pending: Pending,
    bytes: usize,
}

impl Pending {
    pub(super) fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn hold(&self, bytes: usize) -> Held {
        self.0.fetch_add(bytes, Ordering::Relaxed);
        let pending = self.clone();
        Held { pending, bytes }
    }
}

impl Held {
    /// Stops counting up to this many bytes.
    pub(super) fn less(self, bytes: usize) -> Self {
        self.pending.hold(self.bytes.saturating_sub(bytes))
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.pending.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// How a waiting event is accounted for.
pub struct Account {
    _room: Option<Permit>,
    _pending: Option<Held>,
}

impl From<Permit> for Account {
    fn from(permit: Permit) -> Self {
        Self {
            _room: Some(permit),
            _pending: None,
        }
    }
}

impl From<Held> for Account {
    fn from(held: Held) -> Self {
        Self {
            _room: None,
            _pending: Some(held),
        }
    }
}

/// The memory of a decoded value, which can be forty times its encoded size.
pub(super) fn weight(value: &Value) -> usize {
    let list = |values: &[Value]| values.iter().map(weight).sum::<usize>();
    let pairs = |pairs: &[(Arc<str>, Value)]| {
        let sizes = pairs.iter().map(|(name, value)| name.len() + weight(value));
        sizes.sum::<usize>()
    };
    let content = match value {
        Value::String(text) | Value::XmlDocument(text) | Value::Xml(text) => text.len(),
        Value::ByteArray(bytes) => bytes.len(),
        Value::Object(members) => pairs(members),
        Value::EcmaArray(array) => pairs(&array.pairs) + list(&array.dense),
        Value::StrictArray(values) => list(values),
        Value::TypedObject(typed) => {
            typed.class.len() + pairs(&typed.pairs) + list(typed.external.as_slice())
        }
        Value::Vector(vector) => match &**vector {
            Vector::Int(values, _) => size_of_val(&values[..]),
            Vector::Uint(values, _) => size_of_val(&values[..]),
            Vector::Double(values, _) => size_of_val(&values[..]),
            Vector::Object(class, values, _) => class.len() + list(values),
        },
        Value::Dictionary(dictionary) => {
            let entries = dictionary.entries.iter();
            entries.map(|(key, it)| weight(key) + weight(it)).sum()
        }
        Value::Undefined
        | Value::Null
        | Value::Boolean(_)
        | Value::Number(_)
        | Value::Integer(_)
        | Value::Date { .. }
        | Value::Unsupported
        | Value::Reference(_) => 0,
    };
    script::limits::VALUE_COST + content
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_instances_share_one_limit_and_do_not_starve_others() {
        let shared = SharedRoom::default();
        let rooms: Vec<Room> = (0..100).map(|_| Room::new(16 << 20, &shared)).collect();
        let fill = |room| std::iter::from_fn(move || Room::try_take(room, 1 << 20));
        let taken: Vec<Permit> = rooms.iter().flat_map(fill).collect();
        assert_eq!(taken.len(), (APPS_WAITING >> 20) - 1);
        let calm = Room::new(16 << 20, &shared);
        assert!(calm.try_take(1000).is_some() && calm.try_take(1 << 20).is_none());
        drop(taken);
        assert_eq!(fill(&calm).take(100).collect::<Vec<_>>().len(), 15);
    }
}
