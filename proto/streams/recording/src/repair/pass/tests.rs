//! Each test plays the cluster for one pass, and compares the steps and events of the pass with a transcript.

use bytes::Bytes;
use model::{Epoch, LogIndex, VhostName};

use super::*;
use crate::catalog::{Evidence, LogStart, Owner};
use crate::manifest::Condition::{Damaged, Unclaimed, Unverified, Vanished, Verified};
use crate::manifest::{Condition, Held};
use crate::repair::{Health, Member, Members, preference};

const START_MS: u64 = 1_766_000_000_000;

/// Sees each step before it is carried out. It may change the cluster, and may have the step fail.
type Interference = Box<dyn FnMut(&Step, &mut Cluster) -> Option<Fault>>;

/// The origin 1 with its folder, and the origins 2 and 3.
struct Cluster {
    setup: Setup,
    row: Row,
    /// The row that the next read barrier brings.
    committed: Option<Row>,
    own: Vec<Held>,
    others: [Option<Vec<Segment>>; 2],
    uploaded: Vec<Segment>,
    owner: Owner,
}

/// The segment with this number in the publish of the epoch 7.
fn segment(number: u64) -> Segment {
    let (wall_ms, next) = (START_MS + 1_000 * number, number + 1);
    let name = format!("{wall_ms}-7-{number}-{next}-{number}-1-0-100a.flv");
    name.parse().unwrap()
}

fn numbers(segments: &[Segment]) -> Vec<u64> {
    segments.iter().map(|it| it.first).collect()
}

impl Cluster {
    /// The row lists the segments of this origin, and both other origins have them, too.
    fn new(own: &[Condition]) -> Self {
        let segments: Vec<Segment> = (0..own.len() as u64).map(segment).collect();
        let mut catalog = Catalog {
            since: Epoch(2),
            bound: Epoch(9),
            start: LogStart::default(),
            ..Catalog::default()
        };
        catalog.adopt(segments.clone(), true);
        catalog.renumber(segments.clone(), true);
        let held = segments.iter().zip(own).map(|(segment, condition)| Held {
            segment: *segment,
            condition: *condition,
            stored_ms: 0,
        });
        Self {
            setup: Setup {
                key: StreamKey::at_path(VhostName::default_vhost(), "live/a").unwrap(),
                has_bucket: false,
                leads: false,
                max_age: Duration::ZERO,
                left_in_bucket: LeftAlone::default(),
            },
            row: Row {
                catalog,
                version: LogIndex(8),
            },
            committed: None,
            own: held.collect(),
            others: [Some(segments.clone()), Some(segments)],
            uploaded: Vec::new(),
            owner: Owner::This,
        }
    }

    fn deleted(mut self) -> Self {
        self.row.catalog.delete(None, 0, START_MS + 60_000);
        self
    }

    /// All segments have moved to an object store.
    fn with_bucket(mut self) -> Self {
        self.uploaded = self.own.drain(..).map(|it| it.segment).collect();
        (self.setup.has_bucket, self.others) = (true, [Some(vec![]), Some(vec![])]);
        self
    }

    fn pass(&self, work: Work) -> Pass {
        Pass::for_work(self.setup.clone(), work).remove(0)
    }

    fn play(&mut self, pass: Pass) -> String {
        self.play_with(pass, Box::new(|_, _| None))
    }

    /// Events are in angle brackets. A failed step has `!` after it, or `!!` if the pass fails for that reason.
    fn play_with(&mut self, mut pass: Pass, mut interfere: Interference) -> String {
        let mut all = Vec::new();
        loop {
            let step = pass.poll_step();
            all.extend(std::iter::from_fn(|| pass.poll_event()).filter_map(|it| self.observe(&it)));
            let Some(step) = step else {
                return all.join(", ");
            };
            let mut line = describe(&step);
            match interfere(&step, self) {
                Some(fault) => {
                    line += if pass.handle_failure(fault) {
                        "!!"
                    } else {
                        "!"
                    }
                }
                None => pass.handle_answer(self.answer(step)),
            }
            all.push(line);
        }
    }

    /// Leaves out the events that report nothing.
    fn observe(&mut self, event: &Event) -> Option<String> {
        if let Event::Left(Place::Bucket, left) = event {
            self.setup.left_in_bucket = *left;
        }
        match event {
            Event::Missing(0) | Event::Unverified(0) => None,
            Event::Lost(lost) => (!lost.is_empty()).then(|| format!("<Lost({})>", lost.len())),
            Event::Left(_, left) => {
                (left.segments > 0).then(|| format!("<Left({})>", left.segments))
            }
            Event::CountAgain
            | Event::Missing(_)
            | Event::Unverified(_)
            | Event::Removed(_)
            | Event::Restored(_)
            | Event::Adopted(_) => Some(format!("<{event:?}>")),
        }
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the other steps have no result"
    )]
    fn answer(&mut self, step: Step) -> Answer {
        match step {
            Step::Barrier => self.row = self.committed.take().unwrap_or(self.row.clone()),
            Step::ReadRow => return Answer::Row(Some(self.row.clone())),
            Step::WriteRow { version, .. } if version != self.row.version => {
                return Answer::Conflict;
            }
            Step::WriteRow { recording, .. } => {
                self.row.catalog.recording = recording.unwrap_or_default();
                self.row.version.0 += 1;
            }
            Step::ReadMembers => return Answer::Members(self.members()),
            Step::ListFolders(_) => {
                let damaged = Vec::new;
                let inventory = |offered| Inventory {
                    offered,
                    damaged: damaged(),
                };
                let others = self.others.clone().map(|it| it.map(inventory)).into();
                let own = self.own.clone();
                return Answer::Folders { others, own };
            }
            Step::Survey => return Answer::Survey(self.own.clone()),
            Step::ClaimFiles(segments) => {
                let claimed = self
                    .own
                    .iter_mut()
                    .filter(|it| segments.contains(&it.segment));
                claimed.for_each(|it| it.condition = Unverified);
                return Answer::Survey(self.own.clone());
            }
            Step::List(Place::Folder) => {
                let present = self.own.iter().filter(|it| it.condition != Vanished);
                return Answer::Listed(present.map(|it| it.segment).collect());
            }
            Step::List(Place::Bucket) => return Answer::Listed(self.uploaded.clone()),
            Step::ReadOwner(..) => return Answer::Owner(self.owner),
            Step::ReadNeighbours => return Answer::Neighbours(Vec::new()),
            Step::ReadEvidence(_, segments) => {
                let is_claimed = |it: &Held| it.condition != Unclaimed;
                let evidence = |segment| Evidence {
                    owner: self.owner,
                    is_claimed: self
                        .own
                        .iter()
                        .any(|it| it.segment == segment && is_claimed(it)),
                    claims_since_ms: 0,
                    may_be_shared: false,
                };
                return Answer::Evidence(
                    segments.into_iter().map(|it| (it, evidence(it))).collect(),
                );
            }
            Step::Discard(_, segments) => return Answer::Removed(segments.len() as u64),
            Step::ReadFile(_) => return Answer::File(Some(Bytes::new())),
            Step::Verify(segment) => {
                let (is_whole, took) = (segment.first != 1, Duration::from_millis(3));
                return Answer::Verified { is_whole, took };
            }
            _ => {}
        }
        Answer::Done
    }

    /// The names are in the stream's order, so this origin sends, and prefers the origin 2.
    fn members(&self) -> Members {
        let mut names = ["a", "b", "c"].map(str::to_owned);
        names.sort_by_key(|it| preference(&self.setup.key, it));
        let others = self.others.iter().zip(1..).map(|(folder, index)| Member {
            node: index as u64 + 1,
            name: names[index].clone(),
            health: folder.as_ref().map(|_| Health::default()),
            unseen_for: Duration::ZERO,
        });
        Members {
            name: names[0].clone(),
            node: 1,
            copies: 2,
            repair_after: Duration::from_secs(120),
            others: others.collect(),
            ..Members::default()
        }
    }
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the name of the other steps is enough"
)]
fn describe(step: &Step) -> String {
    let whole = format!("{step:?}");
    let name = whole.split(['(', ' ']).next().unwrap();
    match step {
        Step::List(_) | Step::Pause(_) => whole.clone(),
        Step::ClaimFiles(segments)
        | Step::ClaimObjects(segments)
        | Step::Forget(segments)
        | Step::Discard(_, segments) => format!("{name}{:?}", numbers(segments)),
        Step::Verify(segment) | Step::ReadFile(segment) => format!("{name} {}", segment.first),
        Step::Fetch(held, node) | Step::Send(held, node, _) => {
            format!("{name} {} @{node}", held.segment.first)
        }
        _ => name.to_owned(),
    }
}

fn failing(fault: Fault, is_it: fn(&Step) -> bool) -> Interference {
    Box::new(move |step, _| is_it(step).then_some(fault))
}

const LIST: &str = "ReadRow, ReadMembers, ListFolders";
const LOOK: &str = "List(Folder), ReadRow";
const PROVE: &str = "Barrier, ReadRow, ReadEvidence, Barrier, ReadRow";

#[test]
fn a_recording_that_is_in_order_costs_no_barrier() {
    let mut cluster = Cluster::new(&[Verified, Verified]);
    assert_eq!(
        cluster.play(cluster.pass(Work::Copy)),
        format!("{LIST}, {LOOK}")
    );
}

#[test]
fn a_cluster_without_a_catalog_is_left_alone() {
    let mut pass = Cluster::new(&[Verified]).pass(Work::Copy);
    assert_eq!(pass.poll_step(), Some(Step::ReadRow));
    pass.handle_answer(Answer::Row(None));
    assert_eq!(pass.poll_step(), None);
}

#[test]
fn a_file_is_removed_after_its_evidence_and_then_a_barrier_and_the_row() {
    let mut cluster = Cluster::new(&[Verified, Verified]).deleted();
    assert_eq!(
        cluster.play(cluster.pass(Work::Tidy)),
        format!("{LOOK}, {PROVE}, Discard[0, 1], <Removed(2)>")
    );
}

#[test]
fn nothing_is_removed_without_a_majority() {
    for failed in 1..=2 {
        let (mut cluster, mut barriers) = (Cluster::new(&[Verified]).deleted(), 0);
        let interfere = move |step: &Step, _: &mut Cluster| {
            barriers += u32::from(*step == Step::Barrier);
            (barriers == failed).then_some(Fault::Cluster)
        };
        let transcript = cluster.play_with(cluster.pass(Work::Tidy), Box::new(interfere));
        assert!(transcript.ends_with("Barrier!!"), "{transcript}");
    }
}

#[test]
fn a_file_stays_that_is_adopted_and_claimed_while_its_evidence_is_read() {
    let mut cluster = Cluster::new(&[Unclaimed]).deleted();
    cluster.owner = Owner::Other;
    let adopt = |step: &Step, cluster: &mut Cluster| {
        if matches!(step, Step::ReadEvidence(..)) {
            let mut row = cluster.row.clone();
            row.catalog.revive([segment(0)]);
            (cluster.committed, cluster.own[0].condition) = (Some(row), Unverified);
        }
        None
    };
    let transcript = cluster.play_with(cluster.pass(Work::Tidy), Box::new(adopt));
    assert_eq!(transcript, format!("{LOOK}, {PROVE}"));
}

#[test]
fn an_origin_that_is_told_of_a_deletion_does_not_trust_its_own_row() {
    let mut cluster = Cluster::new(&[Verified]);
    cluster.committed = Some(Cluster::new(&[Verified]).deleted().row);
    assert_eq!(cluster.play(cluster.pass(Work::Tidy)), LOOK);
    assert_eq!(
        cluster.play(Pass::inventory(cluster.setup.clone(), Before::Tidy)),
        format!("{LOOK}, {PROVE}, Discard[0], <Removed(1)>, Survey")
    );
}

#[test]
fn files_of_another_server_are_adopted_once_all_origins_have_removed_the_deleted_ones() {
    let mut cluster = Cluster::new(&[Unclaimed]).deleted();
    (cluster.owner, cluster.others) = (Owner::Other, [Some(vec![]), None]);
    let judged = format!("{LOOK}, {PROVE}, <Left(1)>");
    assert_eq!(
        cluster.play(cluster.pass(Work::Tidy)),
        format!("{judged}, <CountAgain>")
    );

    let judged = format!("{LIST}, Barrier, ReadRow, {judged}, ReadMembers");
    assert_eq!(cluster.play(cluster.pass(Work::Count)), judged);
    cluster.others[1] = Some(vec![]);
    let untidy = failing(Fault::Folder, |it| *it == Step::TidyOthers);
    let transcript = cluster.play_with(cluster.pass(Work::Count), untidy);
    assert_eq!(transcript, format!("{judged}, TidyOthers!"));
    assert_eq!(
        cluster.play(cluster.pass(Work::Count)),
        format!("{judged}, TidyOthers, ReadRow, WriteRow, <Adopted(1)>, <CountAgain>")
    );
}

#[test]
fn a_file_is_claimed_after_a_barrier_and_a_folder_that_refuses_still_sends_its_copies() {
    let mut cluster = Cluster::new(&[Verified, Unclaimed]);
    cluster.others = [Some(vec![segment(0)]), Some(vec![])];
    let read_only = failing(Fault::Folder, |it| matches!(it, Step::ClaimFiles(_)));
    assert_eq!(
        cluster.play_with(cluster.pass(Work::Copy), read_only),
        format!(
            "{LIST}, Barrier, ReadRow, ClaimFiles[1]!!, ReadFile 1, Send 1 @2, <Restored(1)>, {LOOK}"
        )
    );
    assert_eq!(
        cluster.play(Pass::inventory(cluster.setup.clone(), Before::Claim)),
        "Survey, Barrier, ReadRow, ClaimFiles[1]"
    );
}

#[test]
fn a_listing_removes_nothing_from_a_row_that_has_changed_since() {
    let mut cluster = Cluster::new(&[Verified, Verified]);
    cluster.own.pop();
    cluster.others = [Some(vec![segment(0)]), Some(vec![segment(0)])];
    let (bytes, mut is_first) = (cluster.row.catalog.recording.summary().unwrap().bytes, true);
    let overtake = move |step: &Step, cluster: &mut Cluster| {
        if matches!(step, Step::WriteRow { .. }) && std::mem::take(&mut is_first) {
            cluster.row.version.0 += 1;
        }
        None
    };
    let transcript = cluster.play_with(cluster.pass(Work::Count), Box::new(overtake));
    assert!(transcript.starts_with(&format!("{LIST}, Barrier, ReadRow, WriteRow, ReadRow, ")));
    assert_eq!(
        cluster.row.catalog.recording.summary().unwrap().bytes,
        bytes
    );
    cluster.play(cluster.pass(Work::Count));
    assert_eq!(
        cluster.row.catalog.recording.summary().unwrap().bytes,
        bytes / 2
    );
}

#[test]
fn a_publish_that_no_origin_has_noted_replaces_the_recording_only_with_this_logs_seal() {
    for (owner, is_replaced) in [(Owner::This, true), (Owner::Other, false)] {
        let mut cluster = Cluster::new(&[Verified]);
        let segment = format!("{}-9-5-6-5-1-0-100r.flv", START_MS + 9_000)
            .parse()
            .unwrap();
        cluster.own.push(Held {
            segment,
            ..cluster.own[0]
        });
        cluster.owner = owner;
        let transcript = cluster.play(cluster.pass(Work::Count));
        let settled = format!("{LIST}, Barrier, ReadRow, WriteRow, ReadOwner, ReadRow, WriteRow");
        assert!(transcript.starts_with(&settled), "{transcript}");
        assert_eq!(
            transcript.contains("Discard[0]"),
            is_replaced,
            "{transcript}"
        );
    }
}

#[test]
fn copies_are_counted_first_and_an_origin_that_refuses_one_gets_no_other() {
    let mut cluster = Cluster::new(&[Verified, Verified]);
    cluster.others = [Some(vec![]), Some(vec![])];
    assert_eq!(
        cluster.play(cluster.pass(Work::Count)),
        format!("{LIST}, <Missing(2)>, {LOOK}")
    );
    let full = failing(Fault::Cluster, |it| matches!(it, Step::Send(_, 2, _)));
    assert_eq!(
        cluster.play_with(cluster.pass(Work::Copy), full),
        format!(
            "{LIST}, ReadFile 0, Send 0 @2!, Send 0 @3, ReadFile 1, Send 1 @3, <Restored(2)>, {LOOK}"
        )
    );
}

#[test]
fn no_copy_is_sent_while_an_origin_may_only_be_restarting() {
    let mut cluster = Cluster::new(&[Verified]);
    cluster.others = [None, Some(vec![])];
    assert_eq!(
        cluster.play(cluster.pass(Work::Copy)),
        format!("{LIST}, <Missing(1)>, {LOOK}")
    );
}

#[test]
fn a_damaged_file_is_fetched_from_the_first_origin_that_has_a_good_copy() {
    let mut cluster = Cluster::new(&[Damaged]);
    let rotten = failing(Fault::Cluster, |it| matches!(it, Step::Fetch(_, 2)));
    assert_eq!(
        cluster.play_with(cluster.pass(Work::Count), rotten),
        format!("{LIST}, Fetch 0 @2!, Fetch 0 @3, <Restored(1)>, {LOOK}")
    );
}

#[test]
fn a_lost_file_that_has_vanished_is_reported_once_and_forgotten() {
    let mut cluster = Cluster::new(&[Verified, Vanished]);
    cluster.others = [Some(vec![segment(0)]), Some(vec![segment(0)])];
    assert_eq!(
        cluster.play(cluster.pass(Work::Count)),
        format!("{LIST}, Barrier, ReadRow, WriteRow, <Lost(1)>, Forget[1], <CountAgain>, {LOOK}")
    );
}

#[test]
fn a_leaving_origin_sends_what_only_leaving_origins_have() {
    let mut cluster = Cluster::new(&[Verified, Verified]);
    cluster.others[1] = Some(vec![segment(0)]);
    assert_eq!(
        cluster.play(Pass::evacuate(cluster.setup.clone(), vec![1, 2])),
        format!("{LIST}, Survey, ReadFile 1, Send 1 @3")
    );
}

#[test]
fn the_leader_removes_objects_on_the_same_proof_and_then_their_claims() {
    let mut cluster = Cluster::new(&[Verified]).deleted().with_bucket();
    let pass = |cluster: &Cluster| Pass::for_work(cluster.setup.clone(), Work::Tidy).remove(1);
    assert_eq!(cluster.play(pass(&cluster)), "ReadRow");
    cluster.setup.leads = true;
    assert_eq!(
        cluster.play(pass(&cluster)),
        "ReadRow, LockBucket, List(Bucket), Barrier, ReadRow, ReadNeighbours, ReadEvidence, Barrier, ReadRow, \
         Discard[0], ReleaseClaims, ReadRow, WriteRow, UnlockBucket"
    );
    assert!(!cluster.row.catalog.recording.has_garbage);
}

#[test]
fn objects_that_are_left_alone_are_judged_once() {
    let mut cluster = Cluster::new(&[Verified]).deleted().with_bucket();
    cluster.owner = Owner::Neighbour;
    let pass = |cluster: &Cluster| Pass::after_deletion(cluster.setup.clone(), Place::Bucket);
    assert!(
        cluster
            .play(pass(&cluster))
            .contains("ReadEvidence, Barrier, ReadRow, ReleaseClaims, <Left(1)>")
    );
    assert!(
        cluster
            .play(pass(&cluster))
            .ends_with("ReadNeighbours, UnlockBucket")
    );
}

#[test]
fn a_bad_file_is_discarded_only_if_the_object_store_is_known_to_have_the_segment() {
    let mut cluster = Cluster::new(&[Damaged]);
    let own = cluster.own.clone();
    cluster = Cluster {
        own,
        ..cluster.with_bucket()
    };
    let silent = failing(Fault::Cluster, |it| *it == Step::List(Place::Bucket));
    assert_eq!(
        cluster.play_with(cluster.pass(Work::Count), silent),
        format!("{LIST}, List(Bucket)!, ReadRow, {LOOK}")
    );
    assert_eq!(
        cluster.play(cluster.pass(Work::Count)),
        format!("{LIST}, List(Bucket), Discard[0], ReadRow, {LOOK}")
    );
}

#[test]
fn objects_from_before_the_catalog_are_listed_claimed_and_indexed() {
    let mut cluster = Cluster::new(&[]).with_bucket();
    assert_eq!(
        cluster.play(Pass::take_over(cluster.setup.clone(), vec![segment(0)])),
        "Barrier, ReadRow, WriteRow, ClaimObjects[0], Index"
    );
}

#[test]
fn a_folder_that_cannot_be_read_has_an_empty_inventory() {
    let mut cluster = Cluster::new(&[Verified]);
    for (fault, expected) in [(Fault::Folder, "Survey!"), (Fault::Cluster, "Survey!!")] {
        let pass = Pass::inventory(cluster.setup.clone(), Before::Claim);
        assert_eq!(cluster.play_with(pass, failing(fault, |_| true)), expected);
    }
}

#[test]
fn verification_reads_claimed_files_at_its_pace_and_reports_a_change() {
    let mut cluster = Cluster::new(&[Unverified, Verified, Unclaimed]);
    let mut verify = |scope, seed| cluster.play(Pass::verify(cluster.setup.clone(), scope, seed));
    assert_eq!(
        verify(Scope::New, 0),
        "Survey, Verify 0, Pause(3ms), Survey, <Unverified(1)>"
    );
    assert_eq!(
        verify(Scope::All((SAMPLE_BYTES / 1_000).try_into().unwrap()), 1),
        "Survey, Verify 1, <CountAgain>, Pause(1s), Verify 0, Pause(1s)"
    );
    assert_eq!(verify(Scope::Sample(1), 0), "Survey, Verify 0");
}
