//! Rehearsals, and the broadcasts around them.

use model::Epoch;
use recording::broadcast::{Observation, Presence, Visibility};

use super::{Change, Changes, Log, NOW, name};
use crate::broadcast::{self, Setup};
use crate::stage;

pub(super) const SETUP: Setup = Setup {
    log: 7,
    gap_ms: 60_000,
};

impl Log {
    pub(super) fn set_stage(&mut self, rehearsal: Option<bool>, manual_start: Option<bool>) {
        let changes = Changes {
            rehearsal,
            manual_start,
            ..Changes::default()
        };
        self.change("a", &Change::Set(changes)).unwrap();
    }

    /// Observes the publish with this epoch, and returns the visibility of the newest broadcast.
    pub(super) fn see(&mut self, epoch: u64, presence: Presence) -> Visibility {
        let seen = Observation {
            epoch: Epoch(epoch),
            began: Epoch(epoch),
            presence,
            opening: self.floor().opening,
            since_ms: NOW * 1_000,
            at_ms: NOW * 1_000,
            ..Observation::default()
        };
        let stream = name("a").stream();
        let observe = |draft: &mut crate::Draft<'_>| {
            broadcast::observe(draft, &stream, &seen, SETUP);
            Ok(broadcast::newest(draft.peek(), &stream)
                .unwrap()
                .visibility())
        };
        self.transact(observe).unwrap()
    }

    pub(super) fn returns_after(&mut self, seconds: u64, is_published: bool) -> bool {
        let now = (SETUP.log, (NOW + seconds) * 1_000);
        let check = |it: &mut crate::Draft<'_>| {
            let encoders = stage::Encoders {
                is_published,
                have_given_up: true,
            };
            Ok(stage::time_out(it, &name("a"), encoders, now))
        };
        self.transact(check).unwrap()
    }
}

#[test]
fn only_the_end_of_the_show_begins_the_next_rehearsal() {
    let mut log = Log::migrated();
    log.create("a", false);
    log.set_stage(None, Some(true));
    assert_eq!(log.see(1, Presence::OnAir), Visibility::Hidden);
    log.set_stage(Some(false), None);
    assert!(!log.returns_after(3_600, false), "the rehearsal is no show");
    assert_eq!(log.see(1, Presence::OnAir), Visibility::Public);
    assert!(
        !log.returns_after(3_600, true),
        "a row expires while the origins lack a majority"
    );
    log.see(1, Presence::Left);
    assert!(!log.returns_after(59, false), "the encoder may return");
    assert!(log.returns_after(61, false));
    assert!(log.row("a").settings.rehearsal);
}

#[test]
fn a_manual_start_does_not_interrupt_a_running_show() {
    let mut log = Log::migrated();
    log.create("a", true);
    assert_eq!(log.see(1, Presence::OnAir), Visibility::Private);
    log.set_stage(None, Some(true));
    assert!(!log.row("a").settings.rehearsal);
    log.see(1, Presence::Left);
    assert!(log.returns_after(61, false));
}
