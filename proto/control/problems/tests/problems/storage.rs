//! Disks, recordings, their copies, and certificates.

use selvage_problems::disk::{self, FolderId, Sample};
use selvage_problems::recording::{self, CopiesWatch, Progress};

use crate::bench::{Bench, EPOCH_MS, PROMISED};

const GIB: u64 = 1 << 30;

struct Disk {
    bench: Bench,
    watch: disk::Watch,
    sample: Sample,
}

impl Disk {
    fn with(free: u64) -> Self {
        Self {
            bench: Bench::new(),
            watch: disk::Watch::new("/data".to_owned(), GIB, false),
            sample: Sample {
                free,
                ..Sample::default()
            },
        }
    }

    fn run(&mut self, seconds: u64, change: impl Fn(&mut Sample)) -> String {
        self.bench.run(seconds, |inspection| {
            self.sample.number += 1;
            change(&mut self.sample);
            self.watch.inspect(&self.sample, inspection);
        })
    }
}

#[test]
fn a_full_disk_takes_streams_again_only_with_room_for_several_segments() {
    let mut room = disk::Room::new(100, 10);
    let samples = [
        Some(101),
        None,
        Some(101),
        Some(100),
        Some(140),
        Some(141),
        Some(101),
    ];
    let expected = [true, false, true, false, false, true, true];
    assert_eq!(samples.map(|free| room.takes_segments(free)), expected);
}

#[test]
fn each_failure_of_a_disk_begins_one_problem_which_ends_after_the_repair() {
    type Change = fn(&mut Sample);
    let failures: [(Change, _, _); 4] = [
        (|it| it.free = GIB / 2, "disk_full", "512 MiB are free"),
        (
            |it| it.free = GIB + GIB / 4,
            "disk_low",
            "only 1.2 GiB free",
        ),
        (
            |it| it.error = Some("Read-only".into()),
            "disk_unwritable",
            "Read-only",
        ),
        (|it| it.number -= 1, "disk_stalled", "does not answer"),
    ];
    for (failure, code, cause) in failures {
        let mut disk = Disk::with(100 * GIB);
        assert_eq!(disk.run(60, |_| {}), "");
        assert_eq!(disk.run(PROMISED, failure), format!("+{code}"));
        assert!(disk.bench.cause().contains(cause), "{}", disk.bench.cause());
        let repair = |it: &mut Sample| (it.free, it.error) = (100 * GIB, None);
        assert_eq!(disk.run(PROMISED, repair), format!("-{code}"));
    }
}

#[test]
fn a_disk_that_goes_from_low_to_full_is_never_healthy() {
    let mut disk = Disk::with(GIB + 1);
    assert_eq!(disk.run(PROMISED, |_| {}), "+disk_low");
    assert_eq!(disk.run(PROMISED, |it| it.free = 0), "+disk_full -disk_low");
}

#[test]
fn a_lost_disk_is_a_problem_until_it_is_back_and_a_new_folder_for_a_while() {
    let at = |device, inode| {
        move |it: &mut Sample| {
            it.folder = Some(FolderId {
                device,
                inode,
                ..FolderId::default()
            });
        }
    };
    let mut disk = Disk::with(100 * GIB);
    assert_eq!(disk.run(60, |_| {}) + &disk.run(60, at(1, 2)), "");
    assert_eq!(disk.run(3_600, at(7, 2)), "+folder_lost");
    assert_eq!(disk.run(PROMISED, at(1, 2)), "-folder_lost");
    assert_eq!(disk.run(3_600, at(1, 3)), "+folder_lost -folder_lost");
    disk.watch = disk::Watch::new("/data".to_owned(), GIB, true);
    assert_eq!(
        disk.run(60, at(1, 2)) + &disk.run(3_600, at(1, 3)),
        "+folder_lost"
    );
}

#[test]
fn a_disk_that_fills_is_reported_hours_before_it_is_full() {
    // 1 MiB per second fills 9 GiB in two and a half hours.
    let records = |it: &mut Sample| (it.free, it.kept) = (it.free - (1 << 19), it.kept + (1 << 19));
    let mut disk = Disk::with(10 * GIB);
    assert_eq!(disk.run(PROMISED, records), "+disk_low");
    assert!(
        disk.bench
            .cause()
            .ends_with("will be full in about 2 hours.")
    );
    assert_eq!(disk.run(1_800, |_| {}), "-disk_low");
    assert_eq!(Disk::with(100 * GIB).run(3_600, records), "");
}

#[test]
fn another_program_counts_only_if_it_writes_for_a_quarter_of_an_hour() {
    let (mut disk, writes) = (Disk::with(10 * GIB), |it: &mut Sample| it.free -= 1 << 19);
    assert_eq!(disk.run(800, writes), "");
    assert_eq!(disk.run(200, writes), "+disk_low");
}

#[test]
fn each_failure_of_a_recording_begins_one_problem_which_ends_after_the_repair() {
    type Step = fn(&mut Progress<'static>);
    let works: Step =
        |it| (it.handled, it.waiting, it.failure) = (it.handled + it.waiting + 1, 0, None);
    let failures: [(Step, _, _); 3] = [
        (
            |it| it.failure = Some("No space."),
            PROMISED,
            "not_recorded",
        ),
        (|it| it.waiting += 1, PROMISED, "recording_stalled"),
        (|_| {}, 90, "not_recorded"),
    ];
    for (failure, seconds, code) in failures {
        let (mut bench, mut watch) = (Bench::new(), recording::Watch::default());
        let mut progress = Progress::default();
        let mut run = |seconds, step: Step| {
            bench.run(seconds, |inspection| {
                progress.reads += 1;
                step(&mut progress);
                watch.inspect(&progress, &|| "live/a".to_owned(), inspection);
            })
        };
        assert_eq!(run(600, works), "");
        assert_eq!(run(seconds, failure), format!("+{code}"));
        assert_eq!(run(PROMISED, works), format!("-{code}"));
    }
}

#[test]
fn messages_after_a_long_pause_are_no_problem_before_their_segment_is_due() {
    let (mut bench, mut watch) = (Bench::new(), recording::Watch::default());
    let mut progress = Progress::default();
    for (seconds, reads) in [(600, 0), (7, 1)] {
        let changes = bench.run(seconds, |inspection| {
            progress.reads += reads;
            watch.inspect(&progress, &|| "live/a".to_owned(), inspection);
        });
        assert_eq!(changes, "");
    }
}

#[test]
fn copies_are_missing_only_when_the_repair_stands_and_no_origin_restarts() {
    let (mut bench, mut watch, mut missing) = (Bench::new(), CopiesWatch::default(), 1_000_u64);
    let mut run = |seconds, made: u64, is_away| {
        bench.run(seconds, |inspection| {
            missing = missing.saturating_sub(made);
            watch.inspect(missing, 1, is_away, inspection);
        })
    };
    assert_eq!(run(60, 1, false) + &run(60, 0, true), "");
    assert_eq!(run(30, 0, true), "+copies_missing");
    assert_eq!(run(PROMISED, 1, false), "-copies_missing");
    assert_eq!(run(PROMISED, 0, false), "+copies_missing");
}

#[test]
fn a_certificate_is_reported_two_weeks_before_its_end() {
    let (now, day) = (EPOCH_MS / 1_000, 24 * 3_600);
    for (from, to, changes) in [
        (0, now + 15 * day, ""),
        (0, now + 13 * day, "+certificate_expiring"),
        (0, now - 1, "+certificate_invalid"),
        (now + day, now + 90 * day, "+certificate_invalid"),
    ] {
        let found = Bench::new().run(PROMISED, |it| it.check_certificate("cert.pem", from, to));
        assert_eq!(found, changes);
    }
}

#[test]
fn a_disk_that_takes_a_segment_now_and_then_is_stalled_until_it_has_caught_up() {
    let (mut bench, mut watch) = (Bench::new(), recording::Watch::default());
    for (handled, waiting, expected) in [
        (0, 1, "+recording_stalled"),
        (1, 1, ""),
        (2, 0, "-recording_stalled"),
    ] {
        let progress = Progress {
            handled,
            waiting,
            ..Progress::default()
        };
        let changes = bench.run(PROMISED, |inspection| {
            watch.inspect(&progress, &|| "live/a".to_owned(), inspection);
        });
        assert_eq!(changes, expected);
    }
}
