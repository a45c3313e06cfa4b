use model::VhostName;

use super::*;
use crate::manifest::Condition;

const NOW_MS: u64 = 1_766_000_000_000;
const HOUR: Duration = Duration::from_secs(3_600);

/// Plays a round on the recordings `a` and `b`. Each has segments of 100 bytes that are 3, 2 and 1 hours old, and keeps them for
/// 150 minutes. `a` uses the trash. A failed step has `!` after it, or `!!` if the round fails for that reason.
fn play(setup: Setup, fails: impl Fn(&str) -> Option<Fault>) -> String {
    let held = |hours: u64| Held {
        segment: format!("{}-7-{hours}-9-0-0-0-100a.flv", NOW_MS - hours * 3_600_000)
            .parse()
            .unwrap(),
        condition: Condition::Verified,
        stored_ms: 0,
    };
    let key = |path| StreamKey::at_path(VhostName::default_vhost(), path).unwrap();
    let mut folder = ["live/a", "live/b"].map(|it| (key(it), Vec::from([3, 2, 1].map(held))));
    let (mut round, mut all) = (Expiry::new(setup), Vec::new());
    while let Some(step) = round.poll_step() {
        let line = match &step {
            Step::Barrier | Step::ReadStreams => format!("{step:?}"),
            Step::Survey(key) => format!("Survey {}", key.name),
            Step::Redate(key, segments) => format!("Redate {} {}", key.name, segments.len()),
            Step::Remove(key, segments) => format!("Remove {} {}", key.name, segments.len()),
            Step::Discard(key, segments) => format!("Discard {} {}", key.name, segments.len()),
            Step::EmptyTrash { room, .. } => format!("EmptyTrash {room:?}"),
        };
        if let Some(fault) = fails(&line) {
            all.push(
                line + if round.handle_failure(fault) {
                    "!!"
                } else {
                    "!"
                },
            );
            continue;
        }
        all.push(line);
        let stream = |(key, own): &(StreamKey, Vec<Held>)| Stream {
            key: key.clone(),
            digest: Digest::of(own),
            max_age: HOUR * 5 / 2,
            uses_trash: key.path() == "live/a",
        };
        round.handle_answer(match step {
            Step::ReadStreams => Answer::Streams(folder.iter().map(stream).collect()),
            Step::Survey(key) => {
                Answer::Survey(folder.iter().find(|it| it.0 == key).unwrap().1.clone())
            }
            Step::Remove(key, segments) | Step::Discard(key, segments) => {
                let own = &mut folder.iter_mut().find(|it| it.0 == key).unwrap().1;
                own.retain(|it| !segments.contains(&it.segment));
                Answer::Done
            }
            Step::Barrier | Step::Redate(..) | Step::EmptyTrash { .. } => Answer::Done,
        });
    }
    all.join(", ")
}

fn with_ages() -> Setup {
    Setup {
        trusted_now: Some(NOW_MS),
        has_ages: true,
        ..Setup::default()
    }
}

#[test]
fn ages_are_read_after_a_barrier_and_a_recording_that_fails_holds_up_no_other() {
    assert_eq!(
        play(with_ages(), |it| (it == "Survey a")
            .then_some(Fault::Folder)),
        "Barrier, ReadStreams, Survey a!!, Survey b, Remove b 1, EmptyTrash None"
    );
}

#[test]
fn only_a_recording_that_uses_the_trash_expires_into_it() {
    assert_eq!(
        play(with_ages(), |_| None),
        "Barrier, ReadStreams, Survey a, Discard a 1, Survey b, Remove b 1, EmptyTrash None"
    );
}

#[test]
fn nothing_expires_without_a_majority_or_without_its_clocks() {
    let no_majority = |it: &str| (it == "Barrier").then_some(Fault::Cluster);
    assert_eq!(play(with_ages(), no_majority), "Barrier!, EmptyTrash None");
    let setup = Setup {
        trusted_now: None,
        ..with_ages()
    };
    assert_eq!(
        play(setup, |_| None),
        "Barrier, ReadStreams, EmptyTrash None"
    );
}

#[test]
fn max_size_takes_room_from_the_trash_and_removes_no_segment() {
    let limited = |max_size| Setup {
        max_size,
        ..Setup::default()
    };
    assert_eq!(
        play(limited(250), |_| None),
        "ReadStreams, EmptyTrash Some(0)"
    );
    assert_eq!(
        play(limited(1_000), |_| None),
        "ReadStreams, EmptyTrash Some(400)"
    );
}
