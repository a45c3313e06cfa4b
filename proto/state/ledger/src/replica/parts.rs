//! Collects messages that come in parts.

use std::collections::BTreeMap;

use model::{ObjectKey, StreamKey};

use super::interface::Misbehaviour;
use super::{Replica, limits};
use crate::effect::{Applied, Effect, ObjectSync, StreamState};
use crate::limits::APPLIED_PARTS_MAX;

/// The parts so far.
#[derive(Debug, Default)]
pub(super) struct Parts {
    pub(super) objects: BTreeMap<ObjectKey, ObjectSync>,
    pub(super) streams: BTreeMap<StreamKey, StreamState>,
    effects: Vec<Effect>,
    /// The number of parts of an entry's effects.
    count: usize,
}

impl Replica {
    /// A part of the state for the attachment, which has only what the edge holds.
    pub(super) fn holds(
        &mut self,
        objects: Vec<(ObjectKey, ObjectSync)>,
        streams: Vec<(StreamKey, StreamState)>,
    ) -> Result<(), Misbehaviour> {
        let mine = objects
            .into_iter()
            .filter(|(key, _)| self.objects.contains_key(key));
        self.parts.objects.extend(mine);
        self.parts.streams.extend(streams);
        if self.parts.streams.len() > limits::FOLLOWED_MAX + limits::PUBLICATIONS_MAX {
            return Err(Misbehaviour::TooMuch);
        }
        Ok(())
    }

    /// A part of an entry's effects.
    pub(super) fn part(&mut self, part: Applied) -> Result<(), Misbehaviour> {
        self.parts.count += 1;
        self.parts.effects.extend(part.effects);
        if self.parts.count > APPLIED_PARTS_MAX {
            return Err(Misbehaviour::TooMuch);
        }
        Ok(())
    }

    /// The entry with its earlier parts.
    pub(super) fn whole(&mut self, mut last: Applied) -> Applied {
        if self.parts.count > 0 {
            let mut effects = std::mem::take(&mut self.parts).effects;
            effects.append(&mut last.effects);
            last.effects = effects;
        }
        last
    }
}
