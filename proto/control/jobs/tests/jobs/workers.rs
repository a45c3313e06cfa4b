//! Which offers a worker takes, and what it reports of its configuration.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::Secret;
use selvage_jobs::conversion::FOR_BROWSERS;
use selvage_jobs::wire::{JobId, Offer, Report};
use selvage_jobs::{About, Definition, Kind, Rule};

fn push(name: &str, host: &str) -> Definition {
    Definition {
        name: name.to_owned(),
        streams: "live/a".to_owned(),
        urls: vec![Secret::new(format!("rtmp://{host}/live/key"))],
        ..Definition::default()
    }
}

fn confirmed(host: &str) -> Definition {
    Definition {
        is_confirmed: true,
        ..push("a", host)
    }
}

fn offer(rule: &str, stored: Option<Definition>) -> Offer {
    let id = JobId {
        rule: rule.to_owned(),
        stream: "live/a".to_owned(),
    };
    Offer {
        id,
        stored,
        ..Offer::default()
    }
}

/// A worker whose `jobs.hosts` has only `listed.example`.
fn worker(takes_confirmed: bool) -> Report {
    Report {
        is_worker: true,
        hosts: vec!["listed.example".to_owned()],
        takes_confirmed,
        ..Report::default()
    }
}

fn runs(worker: &Report, stored: Definition) -> bool {
    worker
        .rule_of(&offer("a", Some(stored)), &BTreeMap::new())
        .is_some()
}

/// Pushes, each with its name and its host.
fn configuration(pushes: &[(&str, &str)]) -> BTreeMap<String, About> {
    let entry = |(name, host): &(&str, &str)| {
        (
            (*name).to_owned(),
            Rule::new(push(name, host)).unwrap().about,
        )
    };
    pushes.iter().map(entry).collect()
}

#[test]
fn a_stored_rule_runs_only_if_its_host_is_listed_or_its_confirmation_counts() {
    assert!(runs(&worker(false), push("a", "listed.example")));
    assert!(!runs(&worker(true), push("a", "other.example")));
    assert!(!runs(&worker(false), confirmed("other.example")));
    assert!(runs(&worker(true), confirmed("other.example")));
}

#[test]
fn a_stored_rule_that_names_a_file_or_is_invalid_does_not_run() {
    let with_file = Definition {
        ca: Some("ca.pem".into()),
        ..push("a", "listed.example")
    };
    let without_url = Definition {
        urls: Vec::new(),
        ..push("a", "listed.example")
    };
    assert!(!runs(&worker(true), with_file));
    assert!(!runs(&worker(true), without_url));
}

#[test]
fn an_offer_without_a_definition_needs_a_configured_or_a_built_in_rule() {
    let rule = Rule::new(push("a", "other.example")).unwrap();
    let configured = BTreeMap::from([("a".to_owned(), rule.clone())]);
    let rule_of = |name| worker(false).rule_of(&offer(name, None), &configured);
    assert_eq!(
        rule_of("a"),
        Some(rule),
        "jobs.hosts does not limit the configuration"
    );
    assert_eq!(rule_of(FOR_BROWSERS).unwrap().about.kind, Kind::Conversion);
    assert_eq!(rule_of("b"), None);
}

#[test]
fn a_confirmation_adds_only_the_hosts_that_its_rule_names() {
    let listed: Arc<[String]> = worker(true).hosts.into();
    let hosts = |takes_confirmed, definition| {
        worker(takes_confirmed).hosts_for(&Rule::new(definition).unwrap().about, &listed)
    };
    assert_eq!(
        *hosts(true, confirmed("other.example")),
        ["listed.example", "other.example"]
    );
    assert_eq!(hosts(false, confirmed("other.example")), listed);
    assert_eq!(hosts(true, push("a", "other.example")), listed);
}

#[test]
fn an_edge_that_is_no_worker_takes_exchanges_until_it_drains() {
    let taken =
        |report: Report| Vec::from_iter(Kind::ALL.into_iter().filter(|kind| report.takes(*kind)));
    assert_eq!(taken(worker(false)), Kind::ALL);
    assert_eq!(taken(Report::default()), [Kind::Exchange]);
    assert!(
        taken(Report {
            is_draining: true,
            ..Report::default()
        })
        .is_empty()
    );
}

#[test]
fn a_rule_counts_as_replaced_only_by_a_new_rule_for_the_same_destination() {
    let replaced = |before: &[_], now: &[_]| {
        let mut report = Report::default();
        report.note_replaced(&configuration(before), &configuration(now));
        report.replaced
    };
    assert_eq!(replaced(&[("old", "one")], &[("new", "one")]), ["old"]);
    assert!(replaced(&[("old", "one")], &[("new", "two")]).is_empty());
    assert!(replaced(&[("old", "one")], &[("old", "one"), ("new", "one")]).is_empty());
    assert!(replaced(&[("old", "one"), ("kept", "one")], &[("kept", "one")]).is_empty());
}

#[test]
fn a_rule_that_returns_is_no_longer_replaced() {
    let [old, new] = ["old", "new"].map(|name| configuration(&[(name, "one")]));
    let mut report = Report::default();
    report.note_replaced(&old, &new);
    report.note_replaced(&new, &old);
    assert_eq!(report.replaced, ["new"]);
}

#[test]
fn only_the_newest_replaced_names_are_reported() {
    let numbered = |number: u32| configuration(&[(&format!("key{number}"), "one")]);
    let mut report = Report::default();
    for number in 0..100 {
        report.note_replaced(&numbered(number), &numbered(number + 1));
    }
    assert_eq!(
        report.replaced,
        Vec::from_iter((36..100).map(|number| format!("key{number}")))
    );
}

#[test]
fn ffmpeg_is_checked_once_and_again_only_while_it_cannot_be_used() {
    let seconds = |count| Some(Duration::from_secs(count));
    let lacking = Report {
        lacks_ffmpeg: Some("too old".to_owned()),
        ..worker(false)
    };
    assert!(worker(false).is_ffmpeg_check_due(None));
    assert!(!worker(false).is_ffmpeg_check_due(seconds(3_600)));
    assert!(!lacking.is_ffmpeg_check_due(seconds(4)));
    assert!(lacking.is_ffmpeg_check_due(seconds(5)));
    assert!(!Report::default().is_ffmpeg_check_due(None), "no worker");
}
