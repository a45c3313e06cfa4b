#![allow(
    clippy::disallowed_methods,
    clippy::wildcard_enum_match_arm,
    reason = "a test needs one instant to count from, and shows most steps by their names"
)]

use ledger::tables::Versioned;
use model::{LogIndex, VhostName};

use super::sweep::{Answer, Step};
use super::*;
use crate::catalog::{Catalog, Recording};
use crate::manifest::Held;
use crate::repair::{Digest, Member, Members};

const SECOND: Duration = Duration::from_secs(1);

/// An origin with one recording of one segment, and one other origin.
struct Origin {
    schedule: Schedule,
    now: Instant,
    members: Members,
    row: Recording,
    digest: Digest,
    /// The other origin's digest; 0 if it lacks the recording.
    offered: u64,
    /// What a pass with [`Work::Copy`] leaves missing.
    stays_missing: u64,
    /// The step that begins with this text fails.
    failing: Option<(&'static str, Fault)>,
}

fn key() -> StreamKey {
    StreamKey::at_path(VhostName::default_vhost(), "live/a").unwrap()
}

impl Origin {
    fn new() -> Self {
        let (now, mut catalog) = (Instant::now(), Catalog::default());
        let segment = "1766000000000-7-0-1-0-1-0-100a.flv".parse().unwrap();
        catalog.adopt([segment], true);
        let digest = Digest::of(&[Held {
            segment,
            condition: Condition::Verified,
            stored_ms: 0,
        }]);
        let other = Member {
            node: 2,
            health: Some(Health::default()),
            ..Member::default()
        };
        Self {
            schedule: Schedule::new(Settings::default(), now),
            now,
            members: Members {
                node: 1,
                copies: 2,
                repair_after: 120 * SECOND,
                others: vec![other],
                ..Members::default()
            },
            row: catalog.recording,
            digest,
            offered: digest.hash,
            stays_missing: 0,
            failing: None,
        }
    }

    /// An origin after its first sweep.
    fn settled() -> Self {
        let mut origin = Self::new();
        origin.sweep_after(0);
        origin
    }

    /// The steps that are due after so many seconds, the notices about copies, and the time until the next sweep.
    fn sweep_after(&mut self, seconds: u32) -> String {
        self.now += seconds * SECOND;
        let mut all = Vec::new();
        loop {
            let step = match self.schedule.poll_sweep(self.now) {
                Due::Now(step) => step,
                Due::At(at) => return format!("{}; {:?}", all.join(", "), at - self.now),
                Due::Idle => panic!("the sweep is never idle"),
            };
            let line = match &step {
                Step::Repair(keys, work) => format!("{work:?} {}", keys.len()),
                _ => format!("{step:?}"),
            };
            let fault = self
                .failing
                .filter(|it| line.starts_with(it.0))
                .map(|it| it.1);
            if fault == Some(Fault::Folder) {
                self.schedule.handle_folder_error("full".to_owned());
            }
            all.push(line + if fault.is_some() { "!" } else { "" });
            let result = fault.map_or_else(|| Ok(self.answer(step)), Err);
            self.schedule.handle_swept(result, self.now);
            let notices = std::iter::from_fn(|| self.schedule.poll_notice());
            let notices = notices.filter(|it| *it != sweep::Notice::Compared(None));
            all.extend(notices.map(|it| format!("<{it:?}>")));
        }
    }

    fn answer(&mut self, step: Step) -> Answer {
        match step {
            Step::Prepare | Step::ReadMembers => return Answer::Members(self.members.clone()),
            Step::AskDigests => {
                let offer = |_| [(stream_hash(&key()), self.offered)].into();
                return Answer::Offers(vec![self.members.others[0].health.map(offer)]);
            }
            Step::Select => {
                let (version, row) = (LogIndex(5), Some(self.row.clone()));
                let read = |_: &StreamKey| Versioned {
                    version,
                    row: row.clone(),
                };
                let digests = [(key(), self.digest)].into();
                self.schedule.select(&digests, read, std::iter::empty());
            }
            Step::Repair(_, Work::Copy) => {
                self.schedule
                    .handle_event(&key(), &Event::Missing(self.stays_missing));
            }
            Step::Repair(..) | Step::ReadFolder(_) | Step::VerifySample => {}
            Step::MarkClaimed | Step::MarkScanned => {}
        }
        Answer::Done
    }

    fn is_current(&mut self, audit: u64) -> bool {
        self.schedule.health(audit, 0).checked == self.members.view()
    }
}

/// The steps of a sweep that selects so many recordings.
fn steps(depth: &str, selected: usize) -> String {
    format!(
        "Prepare, ReadFolder({depth}), AskDigests, Select, Count {selected}, MarkClaimed, MarkScanned, ReadMembers"
    )
}

#[test]
fn an_origin_sweeps_at_its_start_then_once_a_minute_and_when_the_members_change() {
    let mut origin = Origin::new();
    assert!(!origin.is_current(0));
    assert_eq!(
        origin.sweep_after(0),
        format!("{}; 60s", steps("Rescan", 0))
    );
    assert!(origin.is_current(0));
    assert_eq!(origin.sweep_after(10), "; 50s");
    origin.schedule.handle_view(7);
    assert_eq!(
        origin.sweep_after(0),
        format!("{}; 50s", steps("Changed", 0))
    );
    origin.schedule.handle_view(7);
    assert_eq!(origin.sweep_after(49), "; 1s");
    assert_eq!(
        origin.sweep_after(1),
        format!("{}; 60s", steps("Rescan", 0))
    );
}

#[test]
fn a_recording_whose_digests_differ_is_listed_once() {
    let mut origin = Origin::new();
    origin.offered += 1;
    assert_eq!(
        origin.sweep_after(0),
        format!("{}; 60s", steps("Rescan", 1))
    );
    assert_eq!(
        origin.sweep_after(60),
        format!("{}; 60s", steps("Rescan", 0))
    );
    origin.offered += 1;
    assert_eq!(
        origin.sweep_after(60),
        format!("{}; 60s", steps("Rescan", 1))
    );
}

#[test]
fn a_failed_sweep_marks_nothing_and_is_repeated_after_2_s() {
    let mut origin = Origin::new();
    origin.failing = Some(("Count", Fault::Cluster));
    let failed = "Prepare, ReadFolder(Rescan), AskDigests, Select, Count 0!, ReadMembers; 2s";
    assert_eq!(origin.sweep_after(0), failed);
    assert!(!origin.is_current(0));
    origin.failing = None;
    assert_eq!(
        origin.sweep_after(2),
        format!("{}; 60s", steps("Rescan", 0))
    );
}

#[test]
fn a_sweep_of_an_unreadable_folder_is_complete_and_failing() {
    let mut origin = Origin::new();
    origin.failing = Some(("ReadFolder", Fault::Folder));
    assert_eq!(
        origin.sweep_after(0),
        r#"Prepare, ReadFolder(Rescan)!, <Compared(Some("full"))>, MarkScanned, ReadMembers; 60s"#
    );
    assert!(origin.is_current(0) && origin.schedule.health(0, 0).is_failing);
    origin.failing = None;
    origin.sweep_after(60);
    assert!(!origin.schedule.health(0, 0).is_failing);
}

#[test]
fn missing_copies_are_tried_every_2_s_until_they_are_made() {
    let mut origin = Origin::new();
    (origin.offered, origin.stays_missing) = (0, 1);
    let counted = steps("Rescan", 0);
    assert_eq!(
        origin.sweep_after(0),
        format!("{counted}, Copy 1, <CopiesMissing(1)>; 2s")
    );
    assert_eq!(origin.sweep_after(2), "ReadMembers, Copy 1; 2s");
    origin.stays_missing = 0;
    assert_eq!(
        origin.sweep_after(2),
        "ReadMembers, Copy 1, <CopiesRestored>; 56s"
    );
}

#[test]
fn the_copies_of_a_silent_origin_are_made_again_only_after_repair_after() {
    let mut origin = Origin::new();
    origin.members.others[0].health = None;
    assert!(
        origin
            .sweep_after(0)
            .ends_with("ReadMembers, <CopiesMissing(1)>; 2s")
    );
    origin.members.others[0].unseen_for = 120 * SECOND;
    assert!(origin.sweep_after(2).starts_with("ReadMembers, Copy 1"));
}

#[test]
fn an_audit_counts_only_a_sweep_that_began_after_it() {
    let mut origin = Origin::new();
    assert_eq!(
        origin.schedule.poll_sweep(origin.now),
        Due::Now(Step::Prepare)
    );
    assert!(!origin.is_current(9));
    let transcript = origin.sweep_after(0);
    let audit = "ReadMembers, Prepare, ReadFolder(Audit), VerifySample, AskDigests";
    assert!(transcript.contains(audit), "{transcript}");
    assert!(origin.is_current(9) && !origin.is_current(10));
}

#[test]
fn an_origin_is_not_current_while_a_recording_waits_to_be_counted() {
    let mut origin = Origin::settled();
    origin.schedule.handle_row(&key(), 1);
    assert!(origin.is_current(0));
    origin.schedule.handle_event(&key(), &Event::CountAgain);
    assert!(!origin.is_current(0));
    let ticket = origin.schedule.begin(&key(), Work::Tidy);
    assert!(ticket.work == Work::Count && !origin.is_current(0));
    assert!(!origin.schedule.end(&key(), ticket, None) && origin.is_current(0));
    origin.schedule.handle_row(&key(), 1);
    assert_eq!(origin.schedule.poll_queue(origin.now), Due::Idle);
}

#[test]
fn queued_work_is_repeated_after_a_fault_of_the_cluster_but_not_of_the_folder() {
    let Origin {
        mut schedule, now, ..
    } = Origin::settled();
    schedule.queue(&key(), Work::Count);
    let ticket = schedule.begin(&key(), Work::Tidy);
    schedule.queue(&key(), Work::Tidy);
    assert!(schedule.end(&key(), ticket, Some(Fault::Cluster)));
    schedule.handle_queue_failure(now);
    assert_eq!(schedule.poll_queue(now), Due::At(now + 2 * SECOND));
    assert_eq!(schedule.poll_queue(now + 2 * SECOND), Due::Now(vec![key()]));
    let ticket = schedule.begin(&key(), Work::Tidy);
    assert_eq!(ticket.work, Work::Count);
    assert!(!schedule.end(&key(), ticket, Some(Fault::Folder)));
    assert_eq!(schedule.poll_queue(now + 2 * SECOND), Due::Idle);
}

#[test]
fn verification_that_makes_no_progress_rests_until_another_recording_needs_it() {
    let Origin {
        mut schedule, now, ..
    } = Origin::settled();
    assert_eq!(schedule.poll_unverified(now), Due::Idle);
    schedule.handle_event(&key(), &Event::Unverified(3));
    assert_eq!(schedule.poll_unverified(now), Due::Now(vec![key()]));
    schedule.handle_event(&key(), &Event::Unverified(3));
    schedule.handle_verified(now);
    assert_eq!(schedule.poll_unverified(now), Due::At(now + 30 * SECOND));
    let other = StreamKey::at_path(VhostName::default_vhost(), "live/b").unwrap();
    schedule.handle_event(&other, &Event::Unverified(1));
    assert_eq!(schedule.poll_unverified(now), Due::Now(vec![key(), other]));
}

#[test]
fn retention_follows_the_first_sweep_and_rests_after_a_long_round() {
    let mut origin = Origin::new();
    let now = origin.now;
    assert_eq!(
        origin.schedule.poll_retention(now),
        Due::At(now + 60 * SECOND)
    );
    origin.sweep_after(0);
    assert_eq!(origin.schedule.poll_retention(now), Due::Now(()));
    origin.schedule.handle_retained(10 * SECOND, now);
    assert_eq!(
        origin.schedule.poll_retention(now),
        Due::At(now + 200 * SECOND)
    );
}
