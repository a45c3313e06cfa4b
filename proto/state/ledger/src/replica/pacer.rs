//! Sends the messages and operations of a crowded object in batches.
//!
//! Each update costs a system call for each subscriber. So the updates of an object wait for a time that grows with its
//! audience, and leave as one. A write ends the wait, so writers are not slowed down.
//!
//! The subscribers form groups, which get their batches in turn. Writing to all at once would keep a shard from reading
//! for a large part of the interval, and a message would wait for that twice: on its way in, and on its way out.

mod group;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::ObjectKey;
use model::object::ObjectEvent;

use self::group::Group;
pub use self::group::{Batch, Paced};
use super::interface::{Output, Recipients, SubscriberId};

/// The most groups of one object. Each group costs a copy of every batch.
const GROUPS_MAX: usize = 16;

/// When and how long updates wait.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Objects with fewer subscribers are not paced.
    pub crowd: usize,
    /// An object gets more groups if its groups would have more subscribers than this.
    pub group: usize,
    /// The time between two batches, for each subscriber.
    pub per_subscriber: Duration,
    /// The longest time between two batches.
    pub longest: Duration,
}

impl Default for Pace {
    /// A write to a socket takes 10 to 15 µs, so one object takes about a third of a core up to 5,000 subscribers.
    fn default() -> Self {
        Self {
            crowd: 200,
            group: 300,
            per_subscriber: Duration::from_micros(38),
            longest: Duration::from_millis(190),
        }
    }
}

/// Batches the updates of crowded objects. The shell passes it every output of the replica, and handles the pacer's outputs instead.
#[derive(Debug, Default)]
pub struct Pacer {
    pace: Pace,
    rooms: BTreeMap<ObjectKey, Room>,
    outputs: VecDeque<Paced>,
}

type Subscribers = Arc<[SubscriberId]>;

#[derive(Debug)]
struct Room {
    /// When the group `next` gets its batch.
    due: Instant,
    next: usize,
    /// The time between two batches for one group.
    interval: Duration,
    groups: Vec<Group>,
    /// Counts consecutive groups that were due without a batch. The room is removed when this covers all groups.
    idle: usize,
    /// The subscribers of the last update, and those of each group.
    split: Option<(Subscribers, Vec<Subscribers>)>,
}

impl Pacer {
    /// A pacer that holds nothing.
    #[must_use]
    pub fn new(pace: Pace) -> Self {
        Self {
            pace,
            ..Self::default()
        }
    }

    /// Takes an output of the replica.
    pub fn handle_output(&mut self, output: Output, now: Instant) {
        match &output {
            Output::Update { .. } => return self.handle_update(output, now),
            Output::Mark {
                to,
                key,
                kind,
                mark,
            } => {
                if let Some(room) = self.rooms.get_mut(key) {
                    let parts = split(to, room.groups.len());
                    for (group, to) in room.groups.iter_mut().zip(parts) {
                        let (key, kind, mark) = (key.clone(), *kind, *mark);
                        let part = (!to.is_empty()).then_some(Output::Mark {
                            to,
                            key,
                            kind,
                            mark,
                        });
                        group.held.extend(part.map(Paced::Output));
                    }
                    return;
                }
            }
            Output::Operated {
                key, subscriber, ..
            } => {
                if let Some(room) = self.rooms.get_mut(key) {
                    return room.group(*subscriber).answers.push(output);
                }
            }
            // The holder of a lock must have all earlier changes, and the answer does not name its object.
            Output::CallAnswer { .. } | Output::Dismiss(_) | Output::SessionLost(_) => {
                for room in self.rooms.values_mut() {
                    room.flush(&mut self.outputs);
                }
            }
            Output::ToOrigin(_)
            | Output::Limited { .. }
            | Output::Claim { .. }
            | Output::Challenged { .. }
            | Output::Stream { .. }
            | Output::Reattach => {}
        }
        self.outputs.push_back(Paced::Output(output));
    }

    fn handle_update(&mut self, output: Output, now: Instant) {
        let Output::Update {
            to,
            key,
            update,
            position,
            is_operation,
        } = &output
        else {
            return;
        };
        let is_batchable = match &update.events[..] {
            [ObjectEvent::Send(_)] => true,
            [ObjectEvent::Clear, ..] => false,
            _ => *is_operation,
        };
        let audience = match to {
            Recipients::Many {
                subscribers,
                except: None,
            } if is_batchable => Some(subscribers),
            Recipients::Many { .. } | Recipients::One(_) => None,
        };
        let crowd = audience
            .map(|all| all.len())
            .filter(|count| *count >= self.pace.crowd);
        let Some(room) = self.rooms.get_mut(key) else {
            // The object has had no recent update, so this one is sent at once.
            let room = crowd.map(|count| (key.clone(), Room::new(&self.pace, count, now)));
            self.rooms.extend(room);
            return self.outputs.push_back(Paced::Output(output));
        };
        if let Some(audience) = audience {
            if let Some(count) = crowd {
                room.interval = self.pace.interval(count);
                if self.pace.groups(count) > room.groups.len() {
                    room.flush(&mut self.outputs);
                    *room = Room::new(&self.pace, count, now);
                }
            }
            for (group, to) in room.groups_of(audience) {
                group.add(key, to, update, *position);
            }
            return;
        }
        match (to, &update.events[..]) {
            (Recipients::One(one), [ObjectEvent::Sent { .. }]) => {
                room.group(*one).answers.push(output);
            }
            (Recipients::One(one), [ObjectEvent::UseSuccess, ..]) => {
                room.group(*one).held.push(Paced::Output(output));
            }
            _ => {
                room.flush(&mut self.outputs);
                self.outputs.push_back(Paced::Output(output));
            }
        }
    }

    /// When [`handle_timeout`](Self::handle_timeout) must be called.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        self.rooms.values().map(|room| room.due).min()
    }

    /// Releases the batches that are due.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.rooms
            .retain(|_, room| room.release(now, &mut self.outputs));
    }

    /// The pacer's next output. Call this until it returns `None`.
    pub fn poll_output(&mut self) -> Option<Paced> {
        self.outputs.pop_front()
    }
}

impl Pace {
    fn interval(&self, subscribers: usize) -> Duration {
        let count = u32::try_from(subscribers).unwrap_or(u32::MAX);
        self.per_subscriber.saturating_mul(count).min(self.longest)
    }

    /// A power of two, so that a growing audience is rarely grouped anew.
    fn groups(&self, subscribers: usize) -> usize {
        let needed = subscribers.div_ceil(self.group.max(1));
        needed.min(GROUPS_MAX).next_power_of_two()
    }
}

impl Room {
    fn new(pace: &Pace, subscribers: usize, now: Instant) -> Self {
        let groups = std::iter::repeat_with(Group::default).take(pace.groups(subscribers));
        let mut room = Self {
            due: now,
            next: 0,
            interval: pace.interval(subscribers),
            groups: groups.collect(),
            idle: 0,
            split: None,
        };
        room.due += room.step();
        room
    }

    /// The time from one group's batch to the next group's batch.
    fn step(&self) -> Duration {
        self.interval / u32::try_from(self.groups.len()).unwrap_or(1)
    }

    fn group(&mut self, subscriber: SubscriberId) -> &mut Group {
        let index = group_index(subscriber, self.groups.len());
        &mut self.groups[index]
    }

    /// Pairs each group with its subscribers among `all`, and skips groups without any.
    fn groups_of(&mut self, all: &Subscribers) -> impl Iterator<Item = (&mut Group, &Subscribers)> {
        self.split.take_if(|(known, _)| !Arc::ptr_eq(known, all));
        let count = self.groups.len();
        let (_, parts) = self
            .split
            .get_or_insert_with(|| (all.clone(), split(all, count)));
        let pairs = self.groups.iter_mut().zip(&*parts);
        let empty = pairs.filter(|(_, to)| to.is_empty());
        empty.for_each(|(group, _)| group.skip());
        let pairs = self.groups.iter_mut().zip(&*parts);
        pairs.filter(|(_, to)| !to.is_empty())
    }

    /// Moves the batches that are due to `outputs`. Returns false if the room is empty and has been idle for a whole interval.
    fn release(&mut self, now: Instant, outputs: &mut VecDeque<Paced>) -> bool {
        let (count, step) = (self.groups.len(), self.step());
        // A late timer does not stretch the interval: the groups that it has passed catch up.
        for _ in 0..count {
            if now < self.due {
                break;
            }
            let group = &mut self.groups[self.next];
            self.idle = if group.has_batch() { 0 } else { self.idle + 1 };
            group.flush(outputs);
            self.next = (self.next + 1) % count;
            self.due += step;
        }
        if self.due <= now {
            self.due = now + step;
        }
        if self.idle >= count {
            self.flush(outputs);
        }
        self.idle < count
    }

    fn flush(&mut self, outputs: &mut VecDeque<Paced>) {
        for group in &mut self.groups {
            group.flush(outputs);
        }
    }
}

/// Subscribers' numbers may all be even, for example, so they are hashed.
fn group_index(subscriber: SubscriberId, groups: usize) -> usize {
    let hash = subscriber.0.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 48;
    (usize::try_from(hash).unwrap_or_default() * groups) >> 16
}

/// Divides subscribers into one list for each group. An ascending list gives ascending lists.
fn split(all: &[SubscriberId], groups: usize) -> Vec<Subscribers> {
    let mut parts = vec![Vec::new(); groups];
    for one in all {
        parts[group_index(*one, groups)].push(*one);
    }
    parts.into_iter().map(Arc::from).collect()
}
