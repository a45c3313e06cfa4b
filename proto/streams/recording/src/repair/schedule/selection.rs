//! Chooses the recordings that a sweep lists. Origins exchange [digests](Digest), so a recording that is in order costs little.

use std::collections::{BTreeMap, BTreeSet};

use ledger::tables::Versioned;
use model::StreamKey;

use super::{Schedule, set_count};
use crate::catalog::Recording;
use crate::repair::pass::Place;
use crate::repair::{Digest, Offer, preference};

/// For each other member, its [`Digest::hash`] by the [`stream_hash`]. `None` for an origin that does not answer.
pub type Offers = Vec<Option<BTreeMap<u64, u64>>>;

/// Stands for a stream in the digests that origins exchange.
#[must_use]
pub fn stream_hash(key: &StreamKey) -> u64 {
    preference(key, "")
}

impl Schedule {
    /// Counts the copies of the recordings that the digests settle, and selects the others for a pass. `digests` describes this
    /// origin's folder, `row` reads one row of the catalog, and `rows` has all of them.
    pub fn select(
        &mut self,
        digests: &BTreeMap<StreamKey, Digest>,
        row: impl Fn(&StreamKey) -> Versioned<Recording>,
        rows: impl Iterator<Item = (StreamKey, Recording)>,
    ) {
        let offers = self.sweeps.offers.take();
        let settled = std::mem::take(&mut self.sweeps.settled);
        self.sweeps.selected.clear();
        for (key, digest) in digests {
            match &offers {
                Some(offers) => self.compare((key, digest), row(key), offers, &settled),
                None => drop(self.sweeps.selected.insert(key.clone(), None)),
            }
        }
        let mut fileless = self.fileless(offers.as_ref(), rows);
        fileless.retain(|key| !digests.contains_key(key));
        (self.sweeps.selected).extend(fileless.into_iter().map(|key| (key, None)));
    }

    fn compare(
        &mut self,
        (key, digest): (&StreamKey, &Digest),
        row: Versioned<Recording>,
        offers: &Offers,
        settled: &BTreeMap<u64, u64>,
    ) {
        let (members, stream) = (&self.sweeps.members, stream_hash(key));
        let others = members
            .others
            .iter()
            .zip(offers)
            .map(|(member, offers)| Offer {
                name: &member.name,
                hash: (offers.as_ref()).map(|it| it.get(&stream).copied().unwrap_or_default()),
            });
        let others: Vec<_> = others.collect();
        let numbers = others.iter().map(|offer| offer.hash.unwrap_or(1));
        let hash = numbers
            .chain([row.version.0])
            .fold(digest.hash, Digest::mix);
        let hash = (!digest.needs_care).then_some(hash);
        let recording = row.row.unwrap_or_default();
        let missing = digest.missing(key, &members.name, &recording, &others, members.copies);
        let remembered = hash.filter(|hash| settled.get(&stream) == Some(hash));
        self.sweeps
            .settled
            .extend(remembered.map(|hash| (stream, hash)));
        let has_findings =
            self.damaged.contains_key(key) || self.left_in(key, Place::Folder).segments > 0;
        match missing.or(remembered.map(|_| 0)) {
            Some(missing) if !has_findings => {
                set_count(&mut self.missing, key, missing);
                self.set_unverified(key, digest.unverified);
            }
            Some(_) | None => drop(self.sweeps.selected.insert(key.clone(), hash)),
        }
    }

    /// The recordings that need a pass even if the folder has no file of them. Counts and findings last until the next pass.
    /// Only the leader looks after rows whose recording is in no folder.
    fn fileless(
        &self,
        offers: Option<&Offers>,
        rows: impl Iterator<Item = (StreamKey, Recording)>,
    ) -> BTreeSet<StreamKey> {
        let counted = self.missing.keys().chain(self.unverified.keys());
        let found = self.damaged.keys().chain(self.left.keys().map(|it| &it.0));
        let mut all: BTreeSet<StreamKey> = counted.chain(found).cloned().collect();
        if !self.sweeps.members.leads {
            return all;
        }
        let is_due = |row: &Recording| match self.settings.has_bucket {
            true => row.has_garbage,
            false => row.summary().is_some(),
        };
        let may_be_held = |key: &StreamKey| {
            let (mut offers, stream) = (offers.into_iter().flatten(), stream_hash(key));
            offers.any(|it| it.as_ref().is_none_or(|it| it.contains_key(&stream)))
        };
        let due = rows.filter(|(key, row)| is_due(row) && !may_be_held(key));
        all.extend(due.map(|(key, _)| key));
        all
    }
}
