//! Rules are judged before their streams go on air.
#![allow(
    clippy::disallowed_methods,
    reason = "a test needs one instant to count from"
)]

use std::collections::BTreeSet;
use std::time::Instant;

use selvage_jobs::wire::{CHECKING_FFMPEG, Report};
use selvage_jobs::{Definition, Kind, Obstacle, Rule, Scheduler};

use crate::machines::worker;

fn obstacles(scheduler: &mut Scheduler, published: &[&str]) -> Vec<Obstacle> {
    let published: BTreeSet<_> = published.iter().map(|it| (*it).to_owned()).collect();
    scheduler.schedule(&published, Instant::now());
    scheduler.unready().iter().map(|it| it.obstacle).collect()
}

#[test]
fn a_rule_without_a_job_is_compared_with_every_worker() {
    let fallback = Definition {
        kind: Kind::Fallback,
        streams: "live/a".to_owned(),
        ..Definition::default()
    };
    let able = worker("a", fallback);
    let lacking = |why: &str| Report {
        edge: "b".to_owned(),
        lacks_ffmpeg: Some(why.to_owned()),
        ..able.clone()
    };
    let without_image = Report {
        edge: "c".to_owned(),
        unusable_fallbacks: [("r".to_owned(), "no image".to_owned())].into(),
        ..able.clone()
    };
    let no_worker = Report {
        is_worker: false,
        ..able.clone()
    };
    for (reports, expected) in [
        (vec![able.clone()], None),
        (vec![lacking(CHECKING_FFMPEG)], None),
        (vec![lacking("missing"), able.clone()], None),
        (vec![lacking("missing")], Some(Obstacle::NoWorker)),
        (vec![no_worker], Some(Obstacle::NoWorker)),
        (vec![without_image, able.clone()], Some(Obstacle::Media)),
    ] {
        let mut scheduler = Scheduler::default();
        for report in reports {
            scheduler.handle_report(report, Instant::now());
        }
        assert_eq!(obstacles(&mut scheduler, &[]).pop(), expected);
        assert_eq!(obstacles(&mut scheduler, &["live/a"]), []);
    }
}

#[test]
fn a_paused_push_is_reported_on_air_and_off_air() {
    let push = Definition {
        name: "p".to_owned(),
        kind: Kind::Push,
        streams: "live/a".to_owned(),
        urls: vec!["rtmp://a/b/c".into()],
        ..Definition::default()
    };
    let mut scheduler = Scheduler::default();
    scheduler.set_stored([Rule::new(push).unwrap()]);
    scheduler.set_paused(["p".to_owned()]);
    for published in [&[][..], &["live/a"]] {
        assert_eq!(obstacles(&mut scheduler, published), [Obstacle::Paused]);
    }
}
