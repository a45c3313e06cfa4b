//! The settings of 0.4.0. The cluster tests open that release's real data folder, also with deployments.

use ledger::access::Change as OldChange;
use ledger::tables::{Entry, Schema, Write};

use super::*;
use crate::migration::{OldChannel, OldLabel, OldTexts, steps};
use crate::{ban, link, position, record};

fn write<R: Schema>(log: &mut Log, key: &str, row: &R) {
    let write = Some(Write::new(key, LogIndex(0), Some(row)));
    log.apply(&Command::Tables(Entry { number: 0, write }));
}

fn change_keys(log: &mut Log, change: OldChange) {
    let (number, now) = (0, NOW);
    log.apply(&Command::Access(ledger::access::Entry {
        number,
        now,
        change,
    }));
}

/// The key's secret is its name.
fn old_key(name: &str, public: &str) -> OldChange {
    let key = ledger::access::Key {
        hash: hash(name).0,
        may: key::PUBLISH,
        on: String::new(),
        public: public.to_owned(),
        issued: NOW,
        until: None,
        former: None,
        at_once: 0,
    };
    let name = name.to_owned();
    OldChange::Issue { name, key }
}

/// The private channel `a` with everything, half a channel `b`, and enough keys for several steps.
fn old_log() -> Log {
    let mut log = Log::default();
    let texts = OldTexts {
        title: "Choir".into(),
        ..OldTexts::default()
    };
    let row = OldChannel {
        texts,
        keep_seconds: Some(60),
        ..OldChannel::default()
    };
    write(&mut log, "a", &row);
    write(
        &mut log,
        "a:link-1",
        &OldLabel {
            text: "Parents".into(),
        },
    );
    write(
        &mut log,
        &name("a").stream().to_string(),
        &record::Command::after(None, true, 5),
    );
    write(&mut log, "a.old", &rule::Row(push("a.old", "live/a", "k")));
    write(&mut log, "5", &rule::RestoredAt(LogIndex(5)));
    write(&mut log, "a.new", &rule::Row(push("a.new", "live/a", "k")));
    write(&mut log, "all", &rule::Row(push("all", "live/*", "k")));
    let reserved = [
        "a:revision",
        "a:private",
        "a:link-1",
        "a:preview-2",
        "b:private",
    ];
    let keys = reserved.map(|it| old_key(it, "")).into_iter();
    let keys = keys.chain([old_key("channel-a", "live/a"), old_key("spare", "live/a")]);
    let others =
        (0..300).map(|it| old_key(&format!("k{it:03}"), &format!("x/{}", "x".repeat(900))));
    for change in keys.chain(others) {
        change_keys(&mut log, change);
    }
    let (whom, until, newcomers_only) = ("10.0.0.0/8".into(), NOW + 9, false);
    change_keys(
        &mut log,
        OldChange::Ban {
            whom,
            until,
            newcomers_only,
        },
    );
    log
}

fn describe(tables: &Tables) -> String {
    let (channels, links) = (
        Vec::from_iter(Channel::all(tables)),
        link::of(tables, &name("a")),
    );
    let (keys, bans) = (key::all(tables), ban::all(tables));
    format!(
        "{channels:?} {links:?} {keys:?} {bans:?} {:?}",
        rules(tables)
    )
}

#[test]
fn a_channel_is_gathered_from_all_its_stores() {
    let mut log = old_log();
    let banned_at = log.0.applied();
    log.migrate(usize::MAX);
    let (row, tables) = (log.row("a"), log.tables());
    let settings = &row.settings;
    assert_eq!(
        (&*settings.title, settings.private, settings.keep_seconds),
        ("Choir", true, Some(60))
    );
    assert_eq!(row.key.unwrap().key.hash, hash("channel-a"));
    assert!(row.record.unwrap().is_on && row.jobs.len() == 2);
    assert_eq!(
        rules(tables),
        ["a.new live/a", "a.old live/a paused", "all live/*"]
    );
    let links = link::of(tables, &name("a")).into_iter();
    let links = Vec::from_iter(links.map(|(id, it)| (id, it.label, it.is_preview, it.hash)));
    let expected = [
        ("1".into(), "Parents".into(), false, hash("a:link-1")),
        ("2".into(), String::new(), true, hash("a:preview-2")),
    ];
    assert_eq!(links, expected);
    assert!(log.row("b").settings.private);
    assert_eq!(key_names(tables).len(), 302);
    // An edge would disconnect the clients again for a ban with a newer entry.
    assert_eq!(ban::all(tables)[0].0, banned_at);
    assert_eq!(
        tables.keys::<OldChannel>("").count() + tables.keys::<OldLabel>("").count(),
        0
    );
}

#[test]
fn a_migration_that_is_interrupted_after_any_step_ends_the_same() {
    let old = old_log();
    let mut whole = old.clone();
    whole.migrate(usize::MAX);
    let expected = describe(whole.tables());
    let count = steps(&old.0.freeze()).unwrap().len();
    assert!(count >= 3, "{count}");
    for done in 0..count {
        let mut log = old.clone();
        log.migrate(done);
        assert_eq!(position(log.tables()), None);
        log.migrate(usize::MAX);
        assert_eq!(describe(log.tables()), expected, "after {done} steps");
        assert_eq!(position(log.tables()), Some(log.0.applied()));
    }
}
