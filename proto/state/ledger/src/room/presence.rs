//! Which edge each present client is connected to. The clients' values are slots of the objects.

use std::collections::{BTreeMap, BTreeSet};

use model::{EdgeLife, ObjectKey, SessionId};

use crate::codec::layout;
use crate::limits::{PRESENCE_BYTES_MAX, PRESENT_MAX, SESSIONS_MAX};
use crate::table::Table;

/// The present clients of one object, by their public IDs.
pub(super) type Room = BTreeMap<SessionId, Member>;

/// The present clients of all objects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Presence {
    rooms: Table<ObjectKey, Room>,
    /// The number of members at each edge.
    by_edge: BTreeMap<EdgeLife, usize>,
    /// The lost edges among those.
    orphans: BTreeSet<EdgeLife>,
    members: usize,
}

/// One client in one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) edge: EdgeLife,
    /// The operation that set the slot.
    pub(super) number: u64,
    /// The size of the slot.
    pub(super) bytes: u64,
}

impl Presence {
    pub(super) const fn all(&self) -> &Table<ObjectKey, Room> {
        &self.rooms
    }

    pub(super) fn restored(
        rooms: Table<ObjectKey, Room>,
        is_registered: impl Fn(&EdgeLife) -> bool,
    ) -> Self {
        let mut presence = Self::default();
        for member in rooms.iter().flat_map(|(_, room)| room.values()) {
            *presence.by_edge.entry(member.edge.clone()).or_default() += 1;
            presence.members += 1;
        }
        let lost = presence.by_edge.keys().filter(|edge| !is_registered(edge));
        presence.orphans = lost.cloned().collect();
        presence.rooms = rooms;
        presence
    }

    pub(super) fn get(&self, key: &ObjectKey, client: SessionId) -> Option<&Member> {
        self.rooms.get(key)?.get(&client)
    }

    /// Whether the client may have a slot of this size. The limits leave half of the object to ordinary slots.
    pub(super) fn has_room(&self, key: &ObjectKey, client: SessionId, bytes: u64) -> bool {
        let before = self.get(key, client).map(|member| member.bytes);
        if before.is_some_and(|before| before >= bytes) {
            return true;
        }
        let others = self.rooms.get(key).into_iter().flatten();
        let others = others.filter(|(id, _)| **id != client);
        let (count, sum) = others.fold((1, bytes), |(count, sum), (_, member)| {
            (count + 1, sum.saturating_add(member.bytes))
        });
        let fits_cluster = before.is_some() || self.members < SESSIONS_MAX;
        fits_cluster && count <= PRESENT_MAX && sum <= PRESENCE_BYTES_MAX as u64
    }

    /// Adds or replaces a member, whose edge is registered.
    pub(super) fn insert(&mut self, key: &ObjectKey, client: SessionId, member: Member) {
        self.remove(key, client);
        *self.by_edge.entry(member.edge.clone()).or_default() += 1;
        self.members += 1;
        match self.rooms.get_mut(key) {
            Some(room) => drop(room.insert(client, member)),
            None => drop(self.rooms.insert(key.clone(), [(client, member)].into())),
        }
    }

    pub(super) fn remove(&mut self, key: &ObjectKey, client: SessionId) {
        let Some(room) = self.rooms.get_mut(key) else {
            return;
        };
        let Some(Member { edge, .. }) = room.remove(&client) else {
            return;
        };
        if room.is_empty() {
            self.rooms.remove(key);
        }
        self.members -= 1;
        match self.by_edge.get_mut(&edge) {
            Some(count) if *count > 1 => *count -= 1,
            Some(_) | None => {
                self.by_edge.remove(&edge);
                self.orphans.remove(&edge);
            }
        }
    }

    pub(super) fn lose(&mut self, edge: &EdgeLife) {
        if self.by_edge.contains_key(edge) {
            self.orphans.insert(edge.clone());
        }
    }

    pub(super) const fn orphans(&self) -> &BTreeSet<EdgeLife> {
        &self.orphans
    }

    /// The members of an edge.
    pub(super) fn at(&self, edge: &EdgeLife) -> Vec<(ObjectKey, SessionId)> {
        let mut found = Vec::new();
        for (key, room) in self.rooms.iter() {
            let there = room.iter().filter(|(_, member)| member.edge == *edge);
            found.extend(there.map(|(client, _)| (key.clone(), *client)));
        }
        found
    }
}

layout! {
    struct Member { edge, number, bytes }
}
