//! The short form of the simulation. The long form is `cargo run --release -p selvage-sim -- --seeds 10000`.

mod long;

use selvage_sim::{Options, index, privacy, run};

#[test]
fn a_few_seeds_of_each_simulation_break_no_rule() {
    for seed in 0..8 {
        run(Options::short(seed)).unwrap();
        let played = index::run(seed, &mut index::Counts::default());
        assert_eq!(played, Ok(()), "seed {seed} of the index");
    }
    let mut counts = privacy::Counts::default();
    for seed in 0..50 {
        assert_eq!(privacy::run(seed, &mut counts), Ok(()), "seed {seed}");
    }
    assert!(counts.shown > 0 && counts.withheld > 0, "{counts:?}");
}

#[test]
fn the_same_seed_is_the_same_run() {
    for seed in [3, 5, 8] {
        let first = run(Options::short(seed)).unwrap();
        let second = run(Options::short(seed)).unwrap();
        assert_eq!(first.fingerprint, second.fingerprint, "seed {seed}");
        let other = run(Options::short(seed + 100)).unwrap();
        assert_ne!(first.fingerprint, other.fingerprint, "seed {seed}");
    }
}

#[test]
fn seeds_that_have_found_faults_of_jobs_and_recordings_pass() {
    // Two workers passed a job or an exchange between them for ever; a file was removed without proof.
    for seed in [2812, 6177, 5872, 6211] {
        let mut options = Options::of(seed);
        options.worlds = "durable".parse().unwrap();
        run(options).unwrap();
    }
}
