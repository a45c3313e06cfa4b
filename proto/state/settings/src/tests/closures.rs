//! Restored data, and data whose rules are absent.

use access::closure::{Actions, Closure, Stance};

use super::*;
use crate::closure::{self, Review};
use crate::lease;

const PLAY: Actions = Actions::from_bits(1);
const NONE: Actions = Actions::from_bits(0);

impl Log {
    fn renew(&mut self, edge: &str, guarded: Actions, unruled: Actions) {
        let renewal = self.transact(|draft| {
            closure::list_edge(draft, edge, Stance { guarded, unruled });
            draft.overwrite("", &crate::follow::Position);
            Ok(())
        });
        renewal.unwrap();
    }

    fn open(&mut self, reviewed: &str) -> Result<bool, Refusal> {
        self.transact(|draft| closure::open(draft, reviewed))
    }
}

#[test]
fn opening_a_restore_forgets_no_guard_that_was_not_reviewed() {
    let mut log = Log::migrated();
    log.renew("edge-0", PLAY, NONE);
    assert!(closure::may_delete(log.tables()));
    let write = Some(closure::after_restore(LogIndex(9)));
    log.apply(&Command::Tables(ledger::tables::Entry { number: 0, write }));
    assert!(!closure::may_delete(log.tables()));
    let reviewed = Review::of(log.tables()).id();

    let mut without_rules = log.clone();
    without_rules.renew("edge-0", NONE, PLAY);
    assert!(without_rules.open(&reviewed).is_err());
    let review = Review::of(without_rules.tables());
    assert_eq!((review.is_restored, review.missing), (true, PLAY));
    assert_eq!(without_rules.open(&review.id()), Ok(true));
    assert_eq!(closure::of(without_rules.tables()), Closure::default());

    assert_eq!(log.open(&reviewed), Ok(true));
    assert!(closure::may_delete(log.tables()));
    assert_eq!(closure::of(log.tables()).guarded, PLAY);
}

#[test]
fn a_guard_is_not_forgotten_while_an_edge_has_it() {
    let mut log = Log::migrated();
    log.renew("edge-0", PLAY, NONE);
    log.renew("edge-1", NONE, PLAY);
    let reviewed = Review::of(log.tables()).id();
    assert!(matches!(log.open(&reviewed), Err(Refusal::Refused(why)) if why.contains("edge-0")));
    let write = lease::retire(log.tables(), |edge| edge == "edge-0").pop();
    log.apply(&Command::Tables(ledger::tables::Entry { number: 0, write }));
    assert_eq!(log.open(&reviewed), Ok(true));
}

#[test]
fn a_key_of_an_earlier_release_closes_its_path_until_an_operator_opens_it() {
    use crate::guard;
    use crate::key::{Key, PLAY, PUBLISH};

    let mut log = Log::migrated();
    let issue = |draft: &mut crate::Draft<'_>| {
        for (name, may, until) in [
            ("club", PLAY, None),
            ("expired", PLAY, Some(5)),
            ("studio", PLAY | PUBLISH, None),
        ] {
            let on = format!("live/{name}");
            draft.put(
                name,
                Some(&Key {
                    may,
                    on,
                    until,
                    ..Key::default()
                }),
            );
        }
        Ok(())
    };
    log.transact(issue).unwrap();
    let converted = |log: &mut Log| {
        log.transact(|draft| Ok(guard::close_for_earlier_keys(draft, 10)))
            .unwrap();
        ["club", "expired", "studio"]
            .map(|channel| guard::needs_key(log.tables(), &super::name(channel)))
    };
    assert_eq!(converted(&mut log), [true, false, false]);
    log.transact(|draft| guard::open(draft, "live/club"))
        .unwrap();
    assert_eq!(converted(&mut log), [false; 3]);
}

#[test]
fn a_key_for_play_does_not_take_the_name_of_a_channel_for_an_application() {
    use crate::key::{self, Key, Named, PLAY};

    let mut log = Log::migrated();
    log.create("club", false);
    let is_issued = ["club", "club/", "live/club"].map(|on| {
        let key = Key {
            may: PLAY,
            on: on.to_owned(),
            ..Key::default()
        };
        let change = key::Change::Issue(Named {
            name: "k".to_owned(),
            key,
        });
        log.transact(|draft| key::change(draft, &change, 10))
            .is_ok()
    });
    assert_eq!(is_issued, [false, true, true]);
}
