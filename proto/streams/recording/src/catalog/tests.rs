use ledger::tables::Schema as _;
use model::RecordMode::{self, Append, Replace};

use super::*;
use crate::Timeline;
use crate::limits::SESSIONS_MAX;

const NOW: u64 = 1_766_000_000_000;

/// Segments of a session that began so many seconds after [`NOW`].
fn session(epoch: u64, began: i64, mode: RecordMode, count: u64) -> Vec<Segment> {
    let segment = |number: u64| Segment {
        wall_ms: NOW.saturating_add_signed(began * 1_000) + number * 6_000,
        epoch: Epoch(epoch),
        first: number * 100,
        next: number * 100 + 100,
        time: MediaTime(number * 6_000),
        duration_ms: 6_000,
        discontinuity: 0,
        bytes: 1_000,
        mode,
    };
    (0..count).map(segment).collect()
}

fn catalog(since: u64, bound: u64) -> Catalog {
    Catalog {
        recording: Recording::default(),
        since: Epoch(since),
        bound: Epoch(bound),
        last: Epoch(0),
        start: LogStart::default(),
        ..Catalog::default()
    }
}

fn record(catalog: &mut Catalog, segments: &[Segment]) {
    for segment in segments {
        assert!(catalog.note_stored(segment));
    }
}

/// The repair finds these segments, and `owner` is in the seal of those that would replace others.
fn find(catalog: &mut Catalog, all: &[Segment], owner: Owner) {
    for first in catalog.replacing(all.to_vec()) {
        catalog.settle(&first, owner, all.to_vec());
    }
    catalog.adopt(all.to_vec(), true);
}

/// The epochs that are played. The summary and the stored row must agree with them.
#[track_caller]
fn played(catalog: &Catalog, all: &[&[Segment]]) -> Vec<u64> {
    let timeline = Timeline::of(catalog, all.concat());
    let summary = catalog.recording.summary();
    let listed = summary.map_or((0, 0), |it| (it.duration_ms, it.bytes));
    assert_eq!(listed, (timeline.duration_ms(), timeline.bytes()));
    let stored = Recording::decode(&catalog.recording.encode());
    assert_eq!(stored.as_ref(), Some(&catalog.recording));
    let entries = timeline.entries().iter();
    let mut epochs: Vec<u64> = entries.map(|entry| entry.segment.epoch.0).collect();
    epochs.dedup();
    epochs
}

#[test]
fn epochs_order_sessions_whatever_the_clocks_say() {
    let mut catalog = catalog(2, 2);
    let (first, second) = (session(5, 0, Replace, 2), session(9, -120, Append, 1));
    record(&mut catalog, &first);
    record(&mut catalog, &second);
    assert_eq!(played(&catalog, &[&first, &second]), [5, 9]);
    let third = session(12, -240, Replace, 1);
    record(&mut catalog, &third);
    assert_eq!(played(&catalog, &[&first, &second, &third]), [12]);
    let all = [&first[..], &second, &third].concat();
    assert_eq!(catalog.garbage(all), [first, second].concat());
    assert!(catalog.recording.has_garbage);
}

#[test]
fn a_deletion_covers_sessions_that_the_log_has_never_heard_of() {
    let mut catalog = catalog(2, 20);
    catalog.delete(None, 0, NOW);
    let (unknown, later) = (session(9, 120, Append, 1), session(30, -120, Append, 1));
    record(&mut catalog, &unknown);
    record(&mut catalog, &later);
    assert_eq!(played(&catalog, &[&unknown, &later]), [30]);
}

#[test]
fn a_running_publish_begins_a_new_recording_after_a_deletion() {
    // The second began before the catalog.
    for since in [2, 10] {
        let mut catalog = catalog(since, 20);
        let live = session(9, 0, Replace, 3);
        record(&mut catalog, &live[..2]);
        for _ in 0..2 {
            catalog.delete(Some(Epoch(9)), 0, NOW + 13_000);
        }
        assert!(played(&catalog, &[&live[..2]]).is_empty());
        record(&mut catalog, &live[1..]);
        assert_eq!(played(&catalog, &[&live]), [9]);
        assert_eq!(catalog.garbage(live.clone()), live[..2]);
        let has_ended = live
            .iter()
            .map(|segment| catalog.recording.has_ended(segment));
        assert_eq!(Vec::from_iter(has_ended), [true, true, false]);
    }
}

#[test]
fn a_publish_that_continues_in_another_epoch_replaces_only_what_was_before_it() {
    let mut catalog = catalog(2, 2);
    let old = session(5, 0, Append, 1);
    record(&mut catalog, &old);
    // The origin of the first part was cut off from the log.
    let (first, second) = (session(9, 60, Replace, 1), session(14, 70, Append, 1));
    catalog.note_replaced(Epoch(9));
    record(&mut catalog, &second);
    assert_eq!(played(&catalog, &[&old, &second]), [14]);
    catalog.adopt(first.clone(), false);
    assert_eq!(played(&catalog, &[&old, &first, &second]), [9, 14]);
}

#[test]
fn sessions_from_before_the_catalog_keep_their_order_by_wall_time() {
    let mut catalog = catalog(1_000, 1_005);
    let (replaced, kept) = (session(900, 0, Replace, 1), session(40, 60, Replace, 3));
    // The origin with the beginning is down.
    find(
        &mut catalog,
        &[&replaced[..], &kept[1..]].concat(),
        Owner::Unknown,
    );
    assert_eq!(catalog.garbage([kept[0]]), []);
    catalog.adopt(kept.clone(), true);
    let new = session(1_003, -120, Append, 1);
    record(&mut catalog, &new);
    assert_eq!(played(&catalog, &[&replaced, &kept, &new]), [40, 1_003]);
}

#[test]
fn sessions_of_a_lost_log_stay_in_place_when_the_new_log_reaches_their_epochs() {
    let mut catalog = catalog(2, 3);
    let old = [session(50, 0, Replace, 2), session(70, 60, Append, 1)].concat();
    catalog.adopt(old.clone(), true);
    let (new, same_epoch) = (session(8, 600, Append, 1), session(50, 700, Append, 2));
    record(&mut catalog, &new);
    record(&mut catalog, &same_epoch);
    assert_eq!(
        played(&catalog, &[&old, &new, &same_epoch]),
        [50, 70, 8, 50]
    );
    catalog.delete(None, 0, NOW + 800_000);
    catalog.bound = Epoch(100);
    assert!(played(&catalog, &[&old, &new, &same_epoch]).is_empty());
}

#[test]
fn a_log_from_a_backup_keeps_what_was_recorded_after_the_backup() {
    let mut catalog = catalog(2, 20);
    let (before, after) = (session(9, 0, Replace, 1), session(500, 60, Append, 1));
    record(&mut catalog, &before);
    assert_eq!(catalog.garbage(after.clone()), []);
    catalog.adopt([before.clone(), after.clone()].concat(), true);
    let new = session(25, 600, Append, 1);
    record(&mut catalog, &new);
    assert_eq!(played(&catalog, &[&before, &after, &new]), [9, 500, 25]);
}

#[test]
fn an_import_after_a_deletion_counts_although_it_is_dated_earlier() {
    let mut catalog = catalog(2, 20);
    let imports =
        [-600, -900].map(|began| session(NOW.saturating_add_signed(began), began, Replace, 2));
    for import in &imports {
        catalog.delete(None, 0, NOW);
        catalog.bound.0 += 1;
        for segment in import {
            catalog.import(segment, ImportStep::Unmarked, None).unwrap();
        }
        assert_eq!(
            played(&catalog, &[&imports[0], &imports[1]]),
            [import[0].epoch.0]
        );
    }
    let new = session(30, -999, Append, 1);
    record(&mut catalog, &new);
    assert_eq!(
        played(&catalog, &[&imports[1], &new]),
        [imports[1][0].epoch.0, 30]
    );
}

#[test]
fn a_row_stays_small_and_adopting_the_same_again_changes_nothing() {
    let mut catalog = catalog(2, 2);
    let all: Vec<Segment> = (3..500_u32)
        .flat_map(|epoch| session(epoch.into(), 20 * i64::from(epoch), Append, 2))
        .collect();
    record(&mut catalog, &all);
    assert_eq!(catalog.recording.sessions.len(), SESSIONS_MAX);
    assert_eq!(played(&catalog, &[&all]).len(), 497);
    for is_all in [false, true] {
        let mut again = catalog.clone();
        again.adopt(all.clone(), is_all);
        assert_eq!(again, catalog);
    }
}

/// The log is founded or restored at this entry, so many seconds after [`NOW`].
fn restart(catalog: &mut Catalog, entry: u64, seconds: u64) {
    let wall_ms = NOW + seconds * 1_000;
    (catalog.start, catalog.bound) = (LogStart { entry, wall_ms }, Epoch(entry));
}

#[test]
fn a_deletion_in_a_backup_does_not_cover_what_was_recorded_or_imported_after_the_backup() {
    let slow_edge = session(40, -120, Append, 2);
    let import = session(NOW - 600_000, -600, Replace, 2);
    for later in [slow_edge, import] {
        let mut catalog = catalog(2, 20);
        catalog.delete(None, 0, NOW);
        restart(&mut catalog, 25, 60);
        catalog.adopt(later.clone(), true);
        assert_eq!(played(&catalog, &[&later]), [later[0].epoch.0]);
    }
}

#[test]
fn sessions_of_a_lost_log_that_are_found_late_do_not_replace_a_newer_one() {
    // The old sessions have a smaller epoch, the same, or a greater one.
    for epoch in [12, 9, 5] {
        for (mode, expected) in [(Replace, vec![epoch]), (Append, vec![9, 11, epoch])] {
            let old = [session(9, 0, Replace, 1), session(11, 20, Append, 2)].concat();
            let mut catalog = catalog(2, 3);
            restart(&mut catalog, 3, 60);
            let new = session(epoch, 70, mode, 2);
            record(&mut catalog, &new);
            catalog.bound = Epoch(50);
            catalog.adopt([&old[..], &new].concat(), true);
            assert_eq!(
                played(&catalog, &[&old, &new]),
                expected,
                "{epoch} {mode:?}"
            );
        }
    }
}

#[test]
fn a_session_from_a_slow_edge_counts_although_it_seems_older_than_the_log() {
    let mut catalog = catalog(2, 3);
    restart(&mut catalog, 3, 0);
    let (first, slow) = (session(5, 1, Replace, 1), session(9, -110, Append, 3));
    record(&mut catalog, &first);
    record(&mut catalog, &slow[1..]);
    catalog.last = Epoch(12);
    assert_eq!(catalog.garbage([slow[0]]), []);
    catalog.adopt(slow.clone(), false);
    assert_eq!(played(&catalog, &[&first, &slow]), [5, 9]);
}

#[test]
fn a_session_is_not_removed_if_only_wall_times_say_that_it_was_replaced() {
    let mut catalog = catalog(2, 3);
    let all = [session(50, 0, Replace, 1), session(70, -120, Append, 1)].concat();
    catalog.adopt(all.clone(), true);
    assert_eq!(catalog.garbage(all.clone()), []);
    catalog.delete(None, 0, NOW + 60_000);
    assert_eq!(catalog.garbage(all).len(), 2);
}

const fn evidence(owner: Owner, is_claimed: bool) -> Evidence {
    Evidence {
        owner,
        is_claimed,
        claims_since_ms: NOW,
        may_be_shared: false,
    }
}

/// A trial in epoch 9, deleted at entry 30.
fn after_a_trial() -> (Catalog, Vec<Segment>) {
    let (mut catalog, trial) = (catalog(2, 2), session(9, 10, Append, 1));
    restart(&mut catalog, 3, 0);
    record(&mut catalog, &trial);
    catalog.bound = Epoch(30);
    catalog.delete(None, 0, NOW + 20_000);
    (catalog, trial)
}

#[test]
fn only_a_seal_of_this_log_or_a_claim_allows_a_removal() {
    use Verdict::{Adopt, Leave, Remove};
    let (catalog, trial) = after_a_trial();
    let verdicts = |owner| [true, false].map(|it| catalog.verdict(&trial[0], evidence(owner, it)));
    assert_eq!(verdicts(Owner::This), [Remove, Remove]);
    assert_eq!(verdicts(Owner::Neighbour), [Leave, Leave]);
    assert_eq!(verdicts(Owner::Other), [Remove, Adopt]);
    assert_eq!(verdicts(Owner::Unknown), [Remove, Adopt]);
    // The origin was down for its update during the deletion, so the file may be the deleted one.
    let updated = Evidence {
        claims_since_ms: NOW + 60_000,
        ..evidence(Owner::Unknown, false)
    };
    assert_eq!(catalog.verdict(&trial[0], updated), Leave);
}

#[test]
fn sessions_that_are_copied_in_after_a_deletion_are_played_until_the_next_one() {
    for live in [None, Some(Epoch(40))] {
        let (mut catalog, trial) = after_a_trial();
        let old = [session(9, -900, Replace, 2), session(70, -600, Replace, 1)].concat();
        assert_eq!(catalog.garbage(old.clone()), old);
        catalog.revive(old.clone());
        find(&mut catalog, &old, Owner::Other);
        let new = session(40, 60, Append, 1);
        record(&mut catalog, &new);
        assert_eq!(played(&catalog, &[&trial, &old, &new]), [9, 70, 40]);
        assert_eq!(catalog.garbage([&trial[..], &old].concat()), trial);
        catalog.bound = Epoch(50);
        catalog.delete(live, 0, NOW + 90_000);
        assert!(played(&catalog, &[&trial, &old, &new]).is_empty());
    }
}

#[test]
fn a_found_session_replaces_the_recording_only_if_it_is_of_this_log() {
    for (owner, expected) in [
        (Owner::This, &[14][..]),
        (Owner::Other, &[9, 14]),
        (Owner::Neighbour, &[9, 14]),
        (Owner::Unknown, &[9, 14]),
    ] {
        let (mut catalog, own) = (catalog(2, 20), session(9, 0, Append, 1));
        record(&mut catalog, &own);
        let found = session(14, 60, Replace, 1);
        let all = [&own[..], &found].concat();
        catalog.adopt(all.clone(), true);
        assert_eq!(catalog.garbage(all.clone()), []);
        find(&mut catalog, &all, owner);
        assert_eq!(played(&catalog, &[&all]), expected, "{owner:?}");
        assert_eq!(catalog.replacing(all), []);
    }
}

#[test]
fn a_session_of_this_log_is_not_removed_for_its_date() {
    let (mut catalog, _) = after_a_trial();
    (catalog.bound, catalog.last) = (Epoch(60), Epoch(50));
    let slow = session(40, -2 * 86_400, Append, 1);
    assert_eq!(catalog.garbage(slow.clone()), slow);
    let verdict = catalog.verdict(&slow[0], evidence(Owner::This, true));
    assert_eq!(verdict, Verdict::Adopt);
}

#[test]
fn no_adopted_session_falls_below_the_floor_when_the_eras_run_out() {
    let (mut catalog, _) = after_a_trial();
    let mut all = session(9, -900, Append, 1);
    catalog.revive(all.clone());
    for round in 1..40_u32 {
        let (epoch, began) = (40 + u64::from(round), 100 * i64::from(round));
        let own = session(epoch, began, Append, 1);
        record(&mut catalog, &own);
        all.extend([own, session(1_000 + epoch, began + 50, Append, 1)].concat());
        catalog.adopt(all.clone(), true);
        assert_eq!(catalog.kept(all.clone()).len(), all.len());
    }
}

#[test]
fn of_two_imports_the_later_one_stays_and_the_earlier_one_fails() {
    use ImportStep::{First, Next, Unmarked};
    let [one, other] =
        [-600, -900].map(|it| session(NOW.saturating_add_signed(it), it, Replace, 2));
    let mut catalog = catalog(2, 20);
    catalog.import(&one[0], First, None).unwrap();
    assert!(catalog.recording.is_importing());
    assert_eq!(played(&catalog, &[&one[..1]]), [one[0].epoch.0]);
    catalog.import(&other[0], First, None).unwrap();
    assert_eq!(
        catalog.import(&one[1], Next, None),
        Err(ImportRefusal::Ended)
    );
    assert_eq!(catalog.finish_import(&one[1]), Err(ImportRefusal::Ended));
    catalog.import(&other[1], Next, None).unwrap();
    catalog.finish_import(&other[1]).unwrap();
    for step in [First, Unmarked] {
        assert_eq!(
            catalog.import(&one[0], step, None),
            Err(ImportRefusal::Exists)
        );
    }
    assert_eq!(played(&catalog, &[&one, &other]), [other[0].epoch.0]);
}

#[test]
fn a_session_that_the_lost_log_had_replaced_is_not_played_and_stays_until_a_deletion() {
    let mut catalog = catalog(2, 3);
    restart(&mut catalog, 3, 600);
    let old = [session(14, 0, Replace, 1), session(17, 60, Replace, 2)].concat();
    find(&mut catalog, &old, Owner::Unknown);
    assert_eq!(played(&catalog, &[&old]), [17]);
    assert_eq!(
        (catalog.kept(old.clone()), catalog.unplayed(&old)),
        (old.clone(), 1)
    );
    catalog.delete(None, 0, NOW + 700_000);
    assert_eq!(catalog.garbage(old.clone()), old);
}
