use std::sync::Arc;

use ledger::tables::Schema as _;
use model::{Epoch, LogIndex, MediaTime, RecordMode};

use crate::broadcast::{Broadcast, Edit, Observation, Presence, Terms, Visibility, observe};
use crate::sessions::{Audience, Decisions, Grouping, Unlabelled};
use crate::{Catalog, LogStart, Recording, Segment, Timeline};

const NOW: u64 = 1_798_350_920_000;
const DAY_MS: u64 = 86_400_000;

/// Every log grants this epoch.
const EPOCH: Epoch = Epoch(9);

/// The row that the log with this name opens, on the day with the same number.
fn opened(log: u64, epoch: Epoch) -> Broadcast {
    let seen = Observation {
        epoch,
        began: epoch,
        presence: Presence::Left,
        since_ms: NOW + log * DAY_MS,
        at_ms: NOW + log * DAY_MS,
        ..Observation::default()
    };
    let terms = Terms {
        log,
        channel: Some(Visibility::Public),
        ..Terms::default()
    };
    observe(None::<(_, LogIndex)>, &seen, &terms).remove(0)
}

fn segment(row: &Broadcast) -> Segment {
    let segment = Segment {
        wall_ms: row.began_ms,
        epoch: row.first_epoch(),
        first: 0,
        next: 10,
        time: MediaTime(0),
        duration_ms: 1_000,
        discontinuity: 0,
        bytes: 1,
        mode: RecordMode::Append,
    };
    segment.labelled(row.label())
}

/// The catalog's row after a new log has found the segment of an earlier log's broadcast.
fn found(earlier: &Broadcast) -> Recording {
    let mut catalog = Catalog {
        since: Epoch(1),
        bound: Epoch(2),
        start: LogStart {
            entry: 1,
            wall_ms: earlier.began_ms + DAY_MS / 2,
        },
        ..Catalog::default()
    };
    catalog.adopt([segment(earlier)], true);
    catalog.recording
}

/// What a viewer gets of the `recorded` broadcasts while the log has `rows`.
struct Viewed(Grouping, Arc<Timeline>);

impl Viewed {
    fn of(rows: &[&Broadcast], recorded: &[&Broadcast]) -> Self {
        let stored = rows
            .iter()
            .map(|row| Broadcast::decode(&row.encode()).unwrap());
        let decisions = Decisions::new(Unlabelled::default(), stored.collect());
        let grouping = Grouping {
            decisions: decisions.into(),
            gap_ms: 0,
        };
        let timeline = Timeline::new(recorded.iter().map(|row| segment(row)));
        let (timeline, _) = grouping.for_audience(&timeline.into(), Audience::Viewer);
        Self(grouping, timeline)
    }

    fn ids(&self) -> Vec<Epoch> {
        let sessions = self.0.sessions(&self.1);
        sessions.iter().map(|session| session.id()).collect()
    }

    /// The beginning of the broadcast that an ID names.
    fn began_ms(&self, id: Epoch) -> Option<u64> {
        Some(self.0.find(&self.1, Some(id))?.began_ms())
    }
}

#[test]
fn a_link_keeps_its_broadcast_when_a_new_log_grants_the_epoch_again() {
    let (old, mut new) = (opened(1, EPOCH), opened(2, EPOCH));
    new.choose_id(None, &found(&old));
    let both = Viewed::of(&[&new], &[&old, &new]);
    assert_eq!(both.ids(), [EPOCH, new.public_id()]);
    assert_eq!(both.began_ms(EPOCH), Some(old.began_ms));
    assert_eq!(both.began_ms(new.public_id()), Some(new.began_ms));

    let expired = Viewed::of(&[&new], &[&new]);
    assert_eq!(expired.ids(), [new.public_id()]);
    assert_eq!(expired.began_ms(EPOCH), None);

    let lost_again = Viewed::of(&[], &[&new]);
    assert_eq!(lost_again.began_ms(new.public_id()), Some(new.began_ms));
}

#[test]
fn only_a_broadcast_whose_epoch_may_have_been_granted_before_gets_a_long_id() {
    let (old, nothing) = (opened(1, EPOCH), Recording::default());
    let is_long = |mut row: Broadcast, newest, listed| {
        row.choose_id(newest, listed);
        row.public_id() != row.id
    };
    let listed = found(&old);
    assert!(!is_long(opened(1, Epoch(20)), Some(&old), &nothing));
    assert!(!is_long(opened(2, Epoch(20)), None, &listed));
    assert!(
        is_long(opened(2, Epoch(8)), None, &listed),
        "a reconnect may get epoch 9"
    );

    let mut restored = opened(2, Epoch(20));
    restored.choose_id(Some(&old), &nothing);
    assert_eq!(restored.public_id(), restored.long_id());
    assert!(is_long(opened(2, Epoch(30)), Some(&restored), &nothing));

    let (early, colliding) = (opened(2, Epoch(8)), opened(2, EPOCH));
    assert!(!is_long(early.clone(), Some(&early), &listed));
    assert!(is_long(colliding.clone(), Some(&colliding), &listed));
}

#[test]
fn of_two_stored_broadcasts_with_one_epoch_the_newer_keeps_it_even_when_it_is_withdrawn() {
    let (old, new) = (opened(1, EPOCH), opened(2, EPOCH));
    let both = Viewed::of(&[&new], &[&old, &new]);
    assert_eq!(both.ids(), [old.long_id(), EPOCH]);
    assert_eq!(both.began_ms(old.long_id()), Some(old.began_ms));

    let (mut hidden, mut deleted) = (new.clone(), new.clone());
    hidden.edit(&Edit::to(Visibility::Hidden), new.log, NOW);
    deleted.delete(NOW);
    for withdrawn in [hidden, deleted] {
        let viewed = Viewed::of(&[&withdrawn], &[&old, &new]);
        assert_eq!(viewed.ids(), [old.long_id()]);
        assert_eq!(viewed.began_ms(EPOCH), None);
    }
}
