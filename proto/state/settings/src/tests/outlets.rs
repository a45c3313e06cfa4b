//! What a change of a channel's audience does to its live past, its destinations and its recordings.

use model::{Epoch, Floor, Position};
use recording::broadcast::{Observation, Presence, Visibility};

use super::stages::SETUP;
use super::{Change, Changes, Log, NOW, name, push};
use crate::{broadcast, key, past, rule};

impl Log {
    pub(super) fn floor(&self) -> Floor {
        past::floor(self.tables(), &name("a").stream())
    }

    fn set_private(&mut self, private: bool) -> Vec<String> {
        let changes = Changes {
            private: Some(private),
            open_broadcasts: Some(false),
            ..Changes::default()
        };
        let changed = self.change("a", &Change::Set(changes)).unwrap();
        changed.stopped_rules
    }

    /// Observes the publish with the epoch 1.
    fn see_frame(&mut self, next: u64, opening: Epoch, is_fallback: bool) {
        let seen = Observation {
            epoch: Epoch(1),
            presence: Presence::OnAir,
            at_ms: NOW * 1_000,
            next,
            opening,
            is_fallback,
            ..Observation::default()
        };
        let observe = |draft: &mut crate::Draft<'_>| {
            broadcast::observe(draft, &name("a").stream(), &seen, SETUP);
            Ok(())
        };
        self.transact(observe).unwrap();
    }

    fn visibilities(&self) -> Vec<Visibility> {
        let rows = broadcast::rows(self.tables(), &name("a").stream());
        Vec::from_iter(rows.broadcasts().iter().map(|row| row.visibility()))
    }
}

const fn at(epoch: Epoch, seq: u64) -> Position {
    Position { epoch, seq }
}

#[test]
fn an_opening_closes_all_earlier_frames_until_the_first_open_one_is_known() {
    let openings: [fn(&mut Log); 3] = [
        |log| drop(log.set_private(false)),
        |log| {
            log.set_stage(Some(true), None);
            log.set_stage(Some(false), None);
        },
        |log| log.delete("a"),
    ];
    for open in openings {
        let mut log = Log::migrated();
        log.create("a", true);
        log.see(1, Presence::OnAir);
        assert_eq!(log.floor(), Floor::default());
        open(&mut log);
        let opening = Epoch(log.0.applied().0);
        log.see_frame(40, Epoch(0), false);
        log.see_frame(45, opening, true);
        assert!(log.floor().covers(at(Epoch(1), u64::MAX)));
        log.see_frame(50, opening, false);
        log.see_frame(60, opening, false);
        let frames = [(1, 49), (1, 50), (2, 50), (opening.0 + 1, 0)];
        let closed = frames.map(|(epoch, seq)| log.floor().covers(at(Epoch(epoch), seq)));
        assert_eq!(closed, [true, false, true, false]);
    }
}

#[test]
fn going_private_turns_off_the_destinations_of_the_channel_for_good() {
    let mut log = Log::migrated();
    log.create("a", false);
    log.add_rule(push("own", "live/a", "k"));
    log.add_rule(push("other", "live/b", "k"));
    let is_off = |log: &Log| rule::own(log.tables(), &name("a"))[0].definition.is_off;
    assert_eq!(log.set_private(true), ["own"]);
    assert!(is_off(&log));
    assert!(log.transact(|draft| rule::resume(draft, "own")).is_err());
    log.transact(|draft| rule::switch(draft, "own", true))
        .unwrap();
    assert!(log.set_private(true).is_empty() && !is_off(&log));
    log.set_private(false);
    log.set_private(true);
    log.set_private(false);
    assert!(is_off(&log));
}

#[test]
fn the_recordings_of_a_deleted_channel_are_hidden_from_its_successor() {
    for is_private in [false, true] {
        let mut log = Log::migrated();
        log.create("a", is_private);
        log.see(1, Presence::OnAir);
        log.see(1, Presence::Lost);
        log.delete("a");
        assert_eq!(log.visibilities(), [Visibility::Hidden]);
        log.create("a", false);
        assert_eq!(log.see(99, Presence::OnAir), Visibility::Public);
        assert!(log.visibilities().contains(&Visibility::Hidden));
    }
}

#[test]
fn a_publish_that_is_first_reported_after_an_opening_is_hidden_up_to_its_first_open_frame() {
    let mut log = Log::migrated();
    log.create("a", true);
    log.set_private(false);
    log.see_frame(40, Epoch(0), false);
    assert_eq!(log.visibilities(), []);
    for next in [50, 60] {
        log.see_frame(next, log.floor().opening, false);
    }
    let rows = broadcast::of_epoch(log.tables(), &name("a").stream(), Epoch(1), SETUP.log);
    let rows = rows
        .iter()
        .map(|row| (row.first_frame_in(Epoch(1)), row.visibility()));
    let expected = [(50, Visibility::Public), (0, Visibility::Hidden)];
    assert_eq!(Vec::from_iter(rows), expected);
}

#[test]
fn a_destination_that_is_turned_on_has_a_floor_of_its_own() {
    for is_fallback in [false, true] {
        let mut log = Log::migrated();
        log.create("a", true);
        log.see(1, Presence::OnAir);
        log.add_rule(push("own", "live/a", "k"));
        let floor = |log: &Log| past::destinations_floor(log.tables(), &name("a").stream());
        log.see_frame(40, Epoch(0), is_fallback);
        assert!(floor(&log).covers(at(Epoch(1), u64::MAX)));
        log.see_frame(50, floor(&log).opening, is_fallback);
        let closed = [49, 50].map(|seq| floor(&log).covers(at(Epoch(1), seq)));
        assert_eq!((closed, log.floor()), ([true, false], Floor::default()));
    }
}

#[test]
fn a_key_that_closes_a_stream_turns_off_its_destinations_once() {
    let mut log = Log::migrated();
    log.create("a", false);
    for (rule, stream) in [("own", "live/a"), ("plain", "live/b"), ("apart", "other/a")] {
        log.add_rule(push(rule, stream, "k"));
    }
    let off_after_key = |log: &mut Log, on: &str| {
        let key = key::Key {
            hash: super::hash(on),
            may: key::PLAY,
            on: on.to_owned(),
            ..key::Key::default()
        };
        let issue = key::Change::Issue(key::Named {
            name: on.replace('/', "-"),
            key,
        });
        log.transact(|draft| key::change(draft, &issue, NOW))
            .unwrap();
        let all = rule::all(log.tables())
            .into_iter()
            .map(|stored| stored.rule);
        Vec::from_iter(
            all.filter(|rule| rule.definition.is_off)
                .map(|rule| rule.about.name),
        )
    };
    assert_eq!(off_after_key(&mut log, "live/a"), ["own"]);
    log.transact(|draft| rule::switch(draft, "own", true))
        .unwrap();
    assert_eq!(off_after_key(&mut log, "live"), ["plain"]);
}
