//! Enough seeds that every kind of event occurs. These tests compute for minutes, so the quick tier leaves them out.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use selvage_sim::{Options, Report, run};

const SEEDS: u64 = 200;

#[test]
fn two_hundred_seeds_break_no_rule() {
    let next = AtomicU64::new(0);
    let total = Mutex::new(Report::default());
    let workers = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        let play = || {
            loop {
                let seed = next.fetch_add(1, Ordering::Relaxed);
                if seed >= SEEDS {
                    return Ok(());
                }
                let report = run(Options::short(seed))?;
                total.lock().unwrap().add(&report);
            }
        };
        let workers: Vec<_> = (0..workers).map(|_| scope.spawn(play)).collect();
        for worker in workers {
            let played: Result<(), String> = worker.join().unwrap();
            if let Err(error) = played {
                // No further seed begins. The error has the command that plays this one again.
                next.store(SEEDS, Ordering::Relaxed);
                panic!("{error}");
            }
        }
    });
    // The rules say nothing if the runs lack what they are about.
    let total = total.into_inner().unwrap();
    let happened = [total.tally.accepted, total.kills, total.frames, total.moves];
    let it = total.durable;
    let durable = [
        it.takeovers,
        it.moves,
        it.switches,
        it.fenced,
        it.recorded,
        it.deletions,
        it.repaired,
        it.damaged,
        it.adopted,
        it.ready,
    ];
    assert!(durable.iter().all(|count| *count > 0), "{total:?}");
    let it = total.rooms;
    let rooms = [
        it.increments,
        it.repeated_votes,
        it.messages,
        it.switches,
        it.departures,
        it.batches,
    ];
    assert!(rooms.iter().all(|count| *count > 0), "{total:?}");
    assert!(total.hls_files > 0 && total.power_losses > 0, "{total:?}");
    assert!(happened.iter().all(|count| *count > 0), "{total:?}");
}

/// CI takes the first seed from the commit's hash, so each commit plays other runs.
#[test]
fn long_runs_from_a_given_seed_break_no_rule() {
    let first: u64 = std::env::var("SELVAGE_SIM_FROM").map_or(SEEDS, |it| it.parse().unwrap());
    for seed in first..first + 8 {
        run(Options::of(seed)).unwrap();
    }
}

#[test]
fn a_channel_is_entirely_old_or_entirely_new_whenever_the_leader_is_killed() {
    let counts = selvage_sim::channel_requests().unwrap();
    let outcomes = [counts.lost, counts.unanswered, counts.acknowledged];
    assert!(outcomes.iter().all(|count| *count > 0), "{counts:?}");
    println!("{counts:?}");
}

#[test]
fn in_five_thousand_sequences_everybody_gets_the_frames_that_the_model_allows() {
    let mut counts = selvage_sim::privacy::Counts::default();
    for seed in 0..5_000 {
        assert_eq!(
            selvage_sim::privacy::run(seed, &mut counts),
            Ok(()),
            "seed {seed}"
        );
    }
    let covered = [
        counts.joins,
        counts.splits,
        counts.recoveries,
        counts.shown,
        counts.withheld,
    ];
    assert!(covered.iter().all(|count| *count > 1_000), "{counts:?}");
    println!("{counts:?}");
}

#[test]
fn no_answer_of_an_index_is_silently_short_or_stale() {
    let mut counts = selvage_sim::index::Counts::default();
    for seed in 0..150 {
        assert_eq!(
            selvage_sim::index::run(seed, &mut counts),
            Ok(()),
            "seed {seed}"
        );
    }
    let covered = [
        counts.trusted,
        counts.stale,
        counts.quick_starts - 150,
        counts.compacted,
    ];
    assert!(covered.iter().all(|it| *it > 50), "{counts:?}");
}
