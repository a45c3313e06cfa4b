//! A log on a disk that is full, or fails for a while.

use super::*;

fn fill(disk: &Ram) {
    disk.set_faults(Faults {
        room: Some(0),
        ..Faults::default()
    });
}

#[test]
fn a_full_disk_takes_entries_beyond_the_end_of_a_segment_and_after_a_restart() {
    let disk = Ram::new();
    let open = |disk: &Ram| Log::open_with(Box::new(disk.clone()), owner(), 7, 4096).unwrap();
    let append = |log: &mut Log| log.append(&[entries(log.last() + 1..=log.last() + 1, 1)]);
    let (mut log, _) = open(&disk);
    while log.len < 3900 {
        append(&mut log).unwrap();
    }
    fill(&disk);
    while log.len < 4300 {
        append(&mut log).unwrap();
    }
    assert_eq!(disk.names().unwrap(), [segment_name(1), STAMP.to_owned()]);

    drop(log);
    let (mut log, _) = open(&disk);
    let before = log.last();
    while append(&mut log).is_ok() {}
    let acknowledged = log.last() - 1;
    assert!(acknowledged > before, "the reserve survives a restart");

    // The segment ends with a part of a frame now.
    let (mut log, recovered) = open(&disk);
    assert_eq!(recovered.entries, entries(1..=acknowledged, 1).entries);
    disk.set_faults(Faults::default());
    append(&mut log).unwrap();
    assert_eq!(segments(&disk).len(), 2);
    let (_, recovered) = open(&disk.crash(Crash::Keeps(0)));
    assert_eq!(recovered.entries, entries(1..=acknowledged + 1, 1).entries);
}

/// Repairs the disk after some failures, and notes what a crash at each of them would leave.
struct Mending {
    disk: Ram,
    failures: usize,
    sectors: u64,
    crashes: std::sync::mpsc::Sender<Ram>,
}

impl Supervisor for Mending {
    fn failed(&mut self, _: Error) -> Result<(), Error> {
        let keeps = [0, 30, usize::MAX].map(Crash::Keeps);
        for crash in keeps.into_iter().chain([Crash::Sectors(self.sectors)]) {
            self.crashes.send(self.disk.crash(crash)).unwrap();
        }
        self.failures += 1;
        if self.failures.is_multiple_of(2) {
            self.disk.set_faults(Faults::default());
        }
        Ok(())
    }

    fn resumed(&mut self) {}
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 100,
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(12),
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_log_that_repeats_its_writes_opens_whole_after_a_crash_at_any_failure(
        steps in proptest::collection::vec(
            (step(), proptest::option::of(0usize..400), any::<bool>()),
            1..25,
        ),
        sectors in any::<u64>(),
    ) {
        let disk = Ram::new();
        let (mut log, _) = open(&disk).unwrap();
        let (crashes, crashed) = std::sync::mpsc::channel();
        log.supervisor = Some(Box::new(Mending { disk: disk.clone(), failures: 0, sectors, crashes }));
        let mut model = Model::default();
        for (step, room, failing_syncs) in steps {
            disk.set_faults(Faults { room, failing_syncs, ..Faults::default() });
            let before = model.clone();
            if model.take(&step, &mut log).is_err() {
                prop_assert!(matches!(step, Step::Save), "{step:?} is repeated");
                model = before.clone();
            }
            for disk in crashed.try_iter() {
                let found = Model::of(&open(&disk).unwrap().1);
                prop_assert!(found == before.behind_state() || found == model.behind_state());
            }
            let (_, recovered) = open(&disk.crash(Crash::Keeps(0))).unwrap();
            prop_assert_eq!(Model::of(&recovered), model.behind_state());
        }
    }
}
