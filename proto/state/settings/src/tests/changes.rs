//! Changes of channels, keys, rules, bans and uploads.

use bytes::Bytes;
use ledger::limits::BANS_MAX;

use super::*;
use crate::ban::{self, Ban};
use crate::link::{self, LINKS_MAX, Link, PREVIEWS_MAX};
use crate::upload::{Chunk, Upload};
use crate::{deployment, record};

fn restore(log: &mut Log) {
    let at = LogIndex(log.0.applied().0 + 1);
    let restored = log.transact(|draft| {
        draft.put(&at.to_string(), Some(&rule::RestoredAt(at)));
        Ok(())
    });
    restored.unwrap();
}

fn upload(log: &mut Log, text: &'static str, at: u64) -> Upload {
    let upload = Upload::new(text.len(), at, log.0.applied().0);
    let stored = log.transact(|draft| {
        for (key, chunk) in upload.chunks(&Bytes::from(text)) {
            draft.put(&key, Some(&chunk));
        }
        Ok(())
    });
    stored.map(|()| upload).unwrap()
}

#[test]
fn a_channel_takes_over_what_its_stream_has_and_leaves_only_the_recording_command() {
    let (mut log, stream) = (Log::migrated(), name("a").stream());
    log.issue("studio", "live/a").unwrap();
    log.add_rule(push("out", "live/_definst_/a", "k"));
    log.add_rule(push("all", "live/*", "k"));
    let command = record::Command::after(None, true, 7);
    let merge = |draft: &mut Draft<'_>| {
        record::merge(draft, &stream, command);
        Ok(())
    };
    log.transact(merge).unwrap();

    assert_eq!(log.create("a", false).key, None);
    let row = log.row("a");
    assert_eq!(
        (row.key.unwrap().name, row.record),
        ("studio".into(), Some(command))
    );
    assert_eq!(log.tables().keys::<Key>("").count(), 0);
    assert_eq!(Vec::from_iter(log.tables().keys::<rule::Row>("")), ["all"]);
    assert_eq!(rules(log.tables()), ["all live/*", "out live/a"]);

    log.issue("spare", "live/a").unwrap();
    log.delete("a");
    assert_eq!(key_names(log.tables()), ["spare"]);
    assert_eq!(rules(log.tables()), ["all live/*"]);
    assert_eq!(record::of(log.tables(), &stream), Some(command));
}

#[test]
fn the_stream_key_is_changed_by_its_name_like_any_other_key() {
    let mut log = Log::migrated();
    log.issue("channel-b", "").unwrap();
    assert_eq!(log.create("a", false).key.unwrap(), "channel-a");
    assert_eq!(log.create("b", false).key.unwrap(), "channel-b-1f");
    assert_eq!(
        key_names(log.tables()),
        ["channel-a", "channel-b", "channel-b-1f"]
    );
    assert_eq!(log.issue("channel-a", ""), Err(key::taken("channel-a")));

    let rotate = key::Change::Rotate {
        name: "channel-a".into(),
        hash: hash("new"),
        former_until: NOW + 60,
    };
    for _ in 0..2 {
        log.transact(|it| key::change(it, &rotate, NOW)).unwrap();
        let key = log.row("a").key.unwrap().key;
        assert_eq!(
            (key.hash, key.former),
            (hash("new"), Some((hash("a"), NOW + 60)))
        );
    }

    log.issue("spare", "live/a").unwrap();
    let revoke = key::Change::Revoke("channel-a".into());
    log.transact(|it| key::change(it, &revoke, NOW)).unwrap();
    let again = log.transact(|it| key::change(it, &revoke, NOW));
    assert_eq!(again, Err(key::unknown("channel-a")));
    let shown = log.row("a").stream_key(log.tables(), &name("a"), NOW);
    assert_eq!(shown.unwrap().name, "spare");
}

#[test]
fn of_two_concurrent_requests_that_contradict_each_other_one_has_a_conflict() {
    type Plan = fn(&mut Draft<'_>) -> Result<(), Refusal>;
    fn change(draft: &mut Draft<'_>, channel: &str, change: &Change) -> Result<(), Refusal> {
        request::change(draft, &name(channel), change, NOW * 1_000).map(drop)
    }
    let create: Plan = |it| change(it, "b", &creation("b", false));
    let delete: Plan = |draft| change(draft, "a", &super::deletion(Default::default()));
    let add_link: Plan = |it| {
        let (id, link) = ("1".to_owned(), Link::default());
        change(it, "a", &Change::AddLink { id, link })
    };
    let rule_of_a: Plan = |it| rule::add(it, &rule::check(push("x", "live/a", "k"))?);
    let rule_of_b: Plan = |it| rule::add(it, &rule::check(push("x", "live/b", "k"))?);
    let same_name: Plan = |it| key::change(it, &issue("channel-b", ""), NOW);
    let other_key: Plan = |it| key::change(it, &issue("amy", ""), NOW);
    for (number, (one, other, expected)) in (1..).zip([
        (create, create, Outcome::Conflict),
        (create, same_name, Outcome::Conflict),
        (create, rule_of_b, Outcome::Conflict),
        (delete, add_link, Outcome::Conflict),
        (delete, rule_of_a, Outcome::Conflict),
        (rule_of_a, rule_of_b, Outcome::Conflict),
        (same_name, other_key, Outcome::Done),
        (add_link, other_key, Outcome::Done),
    ]) {
        for (first, second) in [(one, other), (other, one)] {
            let mut log = Log::migrated();
            log.create("a", false);
            let mut draft = Draft::new(log.tables());
            second(&mut draft).unwrap();
            let late = crate::finish(draft).unwrap();
            log.transact(first).unwrap();
            assert_eq!(log.commit(late), expected, "case {number}");
        }
    }
}

#[test]
fn a_channel_that_became_private_after_the_check_is_not_deleted_but_a_renamed_one_is() {
    let mut log = Log::migrated();
    log.create("b", false);
    let checked = crate::channel::Settings {
        title: "Former".to_owned(),
        ..Default::default()
    };
    log.change("b", &super::deletion(checked)).unwrap();
    log.create("a", true);
    let checked = Default::default();
    assert!(log.change("a", &super::deletion(checked)).is_err());
}

#[test]
fn a_restored_push_stays_paused_when_its_channel_changes() {
    let mut log = Log::migrated();
    log.create("a", false);
    for (rule, streams) in [("one", "live/a"), ("two", "live/a"), ("three", "live/b")] {
        log.add_rule(push(rule, streams, rule));
    }
    restore(&mut log);
    log.create("b", false);
    let chat = Changes {
        chat: Some(true),
        ..Changes::default()
    };
    log.change("a", &Change::Set(chat)).unwrap();
    assert_eq!(log.transact(|it| rule::resume(it, "two")), Ok(true));
    assert_eq!(log.transact(|it| rule::resume(it, "two")), Ok(false));
    let expected = ["one live/a paused", "three live/b paused", "two live/a"];
    assert_eq!(rules(log.tables()), expected);
    restore(&mut log);
    assert!(rules(log.tables()).iter().all(|it| it.ends_with("paused")));
}

#[test]
fn a_destination_replaces_only_an_equal_one_or_the_one_that_it_names() {
    let mut log = Log::migrated();
    log.create("a", false);
    log.add_rule(push("a.youtube", "live/a", "one"));
    log.add_rule(push("a.other", "live/b", "one"));
    for (given, key, expected) in [
        ("", "one", Some("a.youtube")),
        ("", "two", Some("a.youtube-2")),
        ("youtube", "two", Some("a.youtube")),
        ("a.youtube", "two", Some("a.youtube")),
        ("other", "two", None),
    ] {
        let definition = push(given, "live/a", key);
        let named = rule::name_for(log.tables(), &name("a"), definition, Some("youtube"));
        let named = named.ok().map(|it| it.about.name);
        assert_eq!(named.as_deref(), expected, "{given} {key}");
    }
}

#[test]
fn rules_that_do_not_fit_into_the_row_still_belong_to_the_channel() {
    let mut log = Log::migrated();
    log.create("a", false);
    for number in 0..80 {
        log.add_rule(push(&format!("r{number}"), "live/a", &"k".repeat(500)));
    }
    assert!(log.row("a").jobs.len() < 80);
    assert_eq!(rule::own(log.tables(), &name("a")).len(), 80);
    log.delete("a");
    assert_eq!(rules(log.tables()), [""; 0]);
}

#[test]
fn a_revocation_of_previews_spares_other_previews_and_share_links() {
    let tables = Tables::default();
    let mut draft = Draft::new(&tables);
    for (id, secret, is_preview) in [("a/1", 1, true), ("a/2", 2, true), ("a/3", 3, false)] {
        let hash = SecretHash([secret; 32]);
        let link = Link {
            hash,
            is_preview,
            ..Link::default()
        };
        draft.put(id, Some(&link));
    }
    link::revoke_previews(&mut draft, &[[1; 32], [3; 32]]);
    assert_eq!(
        Vec::from_iter(draft.peek().keys::<Link>("")),
        ["a/2", "a/3"]
    );
}

#[test]
fn links_are_refused_at_their_limit_and_previews_replace_the_oldest() {
    let mut log = Log::migrated();
    log.create("a", true);
    let mut add = |number: usize, until, is_preview| {
        let link = Link {
            created: NOW + number as u64,
            until,
            is_preview,
            ..Link::default()
        };
        let id = format!("{is_preview}{number}");
        log.change("a", &Change::AddLink { id, link }).map(drop)
    };
    add(0, Some(NOW + 1), false).unwrap();
    (1..=LINKS_MAX)
        .try_for_each(|it| add(it, None, false))
        .unwrap();
    assert!(add(LINKS_MAX + 1, None, false).is_err());
    (0..=PREVIEWS_MAX)
        .try_for_each(|it| add(it, None, true))
        .unwrap();
    let ids = Vec::from_iter(
        link::of(log.tables(), &name("a"))
            .into_iter()
            .map(|it| it.0),
    );
    assert_eq!(ids.len(), LINKS_MAX + PREVIEWS_MAX);
    assert!(!ids.iter().any(|it| it == "false0" || it == "true0"));
    assert!(
        log.change("a", &Change::RevokeLink("true1".into()))
            .is_err()
    );
    log.delete("a");
    assert_eq!(log.tables().keys::<Link>("").count(), 0);
}

#[test]
fn the_initial_recording_setting_is_decided_once_and_is_no_command() {
    let (mut log, stream) = (Log::migrated(), name("a").stream());
    log.create("a", false);
    for is_on in [false, true] {
        let decided = log.transact(|draft| {
            record::decide(draft, &stream, is_on);
            Ok(())
        });
        decided.unwrap();
        assert_eq!(record::initial(log.tables(), &stream), Some(false));
        assert_eq!(record::of(log.tables(), &stream), None);
    }
}

#[test]
fn a_recording_command_outlasts_those_for_other_streams() {
    let mut log = Log::migrated();
    let stream = |number: u64| name(&format!("cam{number}")).stream();
    let command = |number| record::Command::after(None, false, number + 1);
    for numbers in [0..1, 1..600, 600..1_200] {
        let merged = log.transact(|draft| {
            for number in numbers.clone() {
                record::merge(draft, &stream(number), command(number));
            }
            Ok(())
        });
        merged.unwrap();
    }
    assert_eq!(record::of(log.tables(), &stream(0)), Some(command(0)));
}

#[test]
fn old_bans_make_room_and_a_repeated_kick_is_a_new_one() {
    let mut log = Log::migrated();
    let mut add = |whom: usize, until, now| {
        let ban = Ban {
            until,
            newcomers_only: false,
            made_at: None,
        };
        let added = log.transact(|draft| ban::add(draft, &whom.to_string(), &ban, now));
        added.unwrap();
        Vec::from_iter(
            ban::all(log.tables())
                .into_iter()
                .map(|it| (it.1.to_owned(), it.0)),
        )
    };
    assert!(add(0, NOW, NOW) < add(0, NOW, NOW));
    let all = (1..=BANS_MAX).map(|it| add(it, NOW, NOW)).last().unwrap();
    assert_eq!((all.len(), all[0].0.as_str()), (BANS_MAX, "1"));
    assert_eq!(add(7, NOW + 900, NOW + 600).len(), 1);
}

#[test]
fn no_kick_and_no_further_ban_ends_a_ban() {
    let mut log = Log::migrated();
    let mut add = |whom: usize, until| {
        let ban = Ban {
            until,
            newcomers_only: false,
            made_at: None,
        };
        log.transact(|draft| ban::add(draft, &whom.to_string(), &ban, NOW))
    };
    (0..BANS_MAX).for_each(|it| add(it, NOW + 60).unwrap());
    assert!(add(BANS_MAX, NOW + 60).is_err());
    (BANS_MAX..BANS_MAX + 3).for_each(|it| add(it, NOW).unwrap());
    add(7, NOW).unwrap();
    add(BANS_MAX, NOW + 60).unwrap();
    let all = ban::all(log.tables());
    assert_eq!((all.len(), all[0].1), (BANS_MAX, "0"));
    assert!(all.iter().all(|it| it.2.until > NOW));
}

#[test]
fn an_application_keeps_two_versions_and_failed_uploads_are_removed() {
    let (mut log, app) = (Log::migrated(), model::AppName::new("chat").unwrap());
    upload(&mut log, "failed", NOW - 601);
    let running = upload(&mut log, "running", NOW - 5);
    for (number, text) in (1..).zip(["one", "two", "three"]) {
        let files = upload(&mut log, text, NOW - 700);
        assert_eq!(
            log.transact(|it| deployment::deploy(it, &app, &files)),
            Ok(number)
        );
    }
    let sweep = |draft: &mut Draft<'_>| {
        crate::sweep(draft, NOW);
        Ok(())
    };
    log.transact(sweep).unwrap();
    assert_eq!(log.tables().keys::<Chunk>("").count(), 3);
    assert!(running.read(log.tables()).is_some());
    assert_eq!(
        log.transact(|it| deployment::roll_back(it, &app)),
        Ok(Some(2))
    );
    let row: deployment::Deployment = log.tables().get("chat").row.unwrap();
    assert_eq!(
        row.current.unwrap().files.read(log.tables()).unwrap(),
        b"two"
    );
    let missing = Upload::new(5, NOW, 0);
    assert!(
        log.transact(|it| deployment::deploy(it, &app, &missing))
            .is_err()
    );
}
