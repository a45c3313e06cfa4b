//! The recent messages of each object, for clients that have missed some. Every origin keeps its own; they are not
//! part of the replicated state.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::{LogIndex, ObjectKey};

use crate::effect::{Applied, Effect, ObjectChange};
use crate::limits::{RECALLED_BYTES_MAX, RECALLED_MAX};
use crate::object;
use crate::wire::Place;

/// How long a message is kept: twice the time that clients are promised, because their positions can be older than
/// the failure.
const KEPT_FOR: Duration = Duration::from_secs(120);

/// Bytes of all messages, with their overhead.
const BYTES_MAX: usize = 32 * 1024 * 1024;

/// Memory that a message takes besides its payload and its object's name.
const OVERHEAD: usize = 256;

/// The messages of all objects.
#[derive(Debug, Default)]
pub(super) struct Messages {
    objects: BTreeMap<ObjectKey, Kept>,
    /// The object of each message, by serial number.
    order: BTreeMap<u64, ObjectKey>,
    serial: u64,
    bytes: usize,
    /// Objects that are not in `objects` have had no message after this place. `None` before the first entry.
    complete_after: Option<Place>,
    /// When messages arrived: at each of these times, all messages up to that serial number were here.
    times: VecDeque<(Instant, u64)>,
}

#[derive(Debug)]
struct Kept {
    messages: VecDeque<(u64, Place, Bytes)>,
    bytes: usize,
    complete_after: Place,
}

impl Messages {
    pub(super) fn push(&mut self, applied: &Applied) {
        let index = applied.index;
        let before = Place::end_of(LogIndex(index.0.saturating_sub(1)));
        self.complete_after.get_or_insert(before);
        let mut counts: BTreeMap<&ObjectKey, u32> = BTreeMap::new();
        for effect in &applied.effects {
            if let Effect::Object(object::Effect::Changed {
                key,
                change: ObjectChange::Send { payload },
                ..
            }) = effect
            {
                let count = counts.entry(key).or_default();
                *count += 1;
                let ordinal = *count;
                self.keep(key, Place { index, ordinal }, payload.clone());
            }
        }
    }

    fn keep(&mut self, key: &ObjectKey, place: Place, payload: Bytes) {
        let kept = self.objects.entry(key.clone()).or_insert_with(|| Kept {
            messages: VecDeque::new(),
            bytes: 0,
            complete_after: self.complete_after.unwrap_or_default(),
        });
        self.serial += 1;
        self.order.insert(self.serial, key.clone());
        self.bytes += weight(key, &payload);
        kept.bytes += payload.len();
        kept.messages.push_back((self.serial, place, payload));
        let is_full = |it: &Kept| it.messages.len() > RECALLED_MAX || it.bytes > RECALLED_BYTES_MAX;
        while self.objects.get(key).is_some_and(is_full) {
            self.drop_oldest_of(key);
        }
        self.drop_while(|all, _| all.bytes > BYTES_MAX);
    }

    /// Drops old messages. Must be called about once a second.
    pub(super) fn expire(&mut self, now: Instant) {
        let is_noted = |(at, serial): &(Instant, u64)| {
            *serial == self.serial || now < *at + Duration::from_secs(1)
        };
        if !self.order.is_empty() && !self.times.back().is_some_and(is_noted) {
            self.times.push_back((now, self.serial));
        }
        while let Some((_, last)) = self.times.pop_front_if(|(at, _)| *at + KEPT_FOR <= now) {
            self.drop_while(|_, serial| serial <= last);
        }
    }

    /// Starts over after the entry `at`. Messages up to that entry are not known here.
    pub(super) fn restart(&mut self, at: LogIndex) {
        *self = Self {
            complete_after: Some(Place::end_of(at)),
            ..Self::default()
        };
    }

    /// The place after which no message of the object is missing, and the messages after `after`. `applied` is the newest
    /// entry of the state.
    pub(super) fn recall(
        &self,
        key: &ObjectKey,
        after: Place,
        applied: LogIndex,
    ) -> (Place, Vec<(Place, Bytes)>) {
        let Some(kept) = self.objects.get(key) else {
            let complete_after = self.complete_after.unwrap_or(Place::end_of(applied));
            return (complete_after, Vec::new());
        };
        let later = kept.messages.iter().filter(|(_, place, _)| *place > after);
        let later = later.map(|(_, place, payload)| (*place, payload.clone()));
        (kept.complete_after, later.collect())
    }

    fn drop_while(&mut self, is_due: impl Fn(&Self, u64) -> bool) {
        while let Some((serial, key)) = self.order.first_key_value()
            && is_due(self, *serial)
        {
            self.drop_oldest_of(&key.clone());
        }
    }

    fn drop_oldest_of(&mut self, key: &ObjectKey) {
        let Some(kept) = self.objects.get_mut(key) else {
            return;
        };
        let Some((serial, place, payload)) = kept.messages.pop_front() else {
            return;
        };
        self.order.remove(&serial);
        self.bytes -= weight(key, &payload);
        kept.bytes -= payload.len();
        kept.complete_after = place;
        if kept.messages.is_empty() {
            self.objects.remove(key);
            self.complete_after = self.complete_after.max(Some(place));
        }
    }
}

fn weight(key: &ObjectKey, payload: &Bytes) -> usize {
    OVERHEAD + key.name.as_str().len() + payload.len()
}

#[cfg(test)]
mod tests {
    use model::{AppInstance, Epoch, InstanceName, ObjectName, VhostName};

    use super::*;

    fn key(name: &str) -> ObjectKey {
        let at = AppInstance {
            vhost: VhostName::default_vhost(),
            app: "chat".parse().unwrap(),
            instance: InstanceName::default_instance(),
        };
        let name = ObjectName::new(name).unwrap();
        ObjectKey { name, at }
    }

    fn send(all: &mut Messages, index: u64, name: &str, bytes: usize) {
        let effect = object::Effect::Changed {
            key: key(name),
            epoch: Epoch(1),
            by: None,
            change: ObjectChange::Send {
                payload: vec![0; bytes].into(),
            },
        };
        all.push(&Applied {
            index: LogIndex(index),
            trace: Bytes::new(),
            effects: vec![effect.into()],
        });
    }

    /// The entry after which nothing is missing, and the number of messages.
    fn kept(all: &Messages, name: &str) -> (u64, usize) {
        let (complete_after, messages) = all.recall(&key(name), Place::default(), LogIndex(7));
        (complete_after.index.0, messages.len())
    }

    #[test]
    fn a_busy_object_does_not_displace_the_messages_of_another() {
        let mut all = Messages::default();
        assert_eq!(kept(&all, "quiet"), (7, 0));
        send(&mut all, 10, "quiet", 10);
        (11..1_000).for_each(|index| send(&mut all, index, "large", 64 << 10));
        (1_000..200_000).for_each(|index| send(&mut all, index, "many", 1));
        assert_eq!(kept(&all, "quiet"), (9, 1));
        assert_eq!(kept(&all, "large"), (983, 16));
        assert_eq!(kept(&all, "many"), (195_903, RECALLED_MAX));
        (200_000..201_000).for_each(|index| send(&mut all, index, &index.to_string(), 64 << 10));
        assert!(all.bytes <= BYTES_MAX);
        assert!(kept(&all, "quiet").0 >= 10, "its message is missing");
    }

    #[test]
    fn old_messages_are_dropped() {
        #[expect(clippy::disallowed_methods, reason = "any time will do")]
        let start = Instant::now();
        let mut all = Messages::default();
        send(&mut all, 10, "a", 1);
        all.expire(start);
        send(&mut all, 11, "a", 1);
        all.expire(start + KEPT_FOR / 2);
        assert_eq!(kept(&all, "a"), (9, 2));
        all.expire(start + KEPT_FOR);
        assert_eq!(kept(&all, "a"), (10, 1));
        all.expire(start + KEPT_FOR * 2);
        assert_eq!((kept(&all, "a"), all.bytes), ((11, 0), 0));
    }
}
