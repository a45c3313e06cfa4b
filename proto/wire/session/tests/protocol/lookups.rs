//! Whether a play gets the live stream, the recording, or a refusal.

use std::time::Duration;

use selvage_session::lookup::{Activity, Fallback, Lookup, Resolution};
use selvage_session::{PlayStart, Refusal};

fn nothing() -> Lookup {
    Lookup::default()
}

fn recorded() -> Lookup {
    Lookup {
        has_segments: true,
        ..nothing()
    }
}

fn unplayable() -> Lookup {
    Lookup {
        unplayable: Some("no codec".into()),
        ..nothing()
    }
}

fn published(lookup: Lookup) -> Lookup {
    Lookup {
        is_live: true,
        ..lookup
    }
}

fn unavailable(lookup: Lookup) -> Lookup {
    Lookup {
        is_unavailable: true,
        ..lookup
    }
}

#[test]
fn a_play_begins_live_unless_it_names_a_position_or_follows_a_recording() {
    for start in [PlayStart::Live, PlayStart::LiveOrRecorded] {
        assert!(start.begins_live(Activity::Idle));
        assert!(start.begins_live(Activity::Live));
        assert!(!start.begins_live(Activity::Recording));
    }
    assert!(!PlayStart::Recorded(0.0).begins_live(Activity::Idle));
}

#[test]
fn a_request_for_a_recording_gets_it_even_while_the_stream_is_published() {
    for activity in [Activity::Idle, Activity::Recording] {
        for start_ms in [0, 5_000] {
            assert_eq!(
                published(recorded()).resolve(activity, start_ms),
                Resolution::Recording
            );
        }
    }
}

#[test]
fn a_recording_does_not_replace_a_live_stream_that_has_begun_during_the_lookup() {
    assert_eq!(recorded().resolve(Activity::Live, 0), Resolution::Refused);
}

#[test]
fn only_a_first_request_for_the_beginning_gets_the_live_stream_instead() {
    assert_eq!(nothing().resolve(Activity::Idle, 0), Resolution::Live);
    assert_eq!(
        unavailable(nothing()).resolve(Activity::Idle, 0),
        Resolution::Live
    );
    assert_eq!(
        published(nothing()).resolve(Activity::Idle, 1),
        Resolution::Refused
    );
    assert_eq!(
        published(nothing()).resolve(Activity::Recording, 0),
        Resolution::Refused
    );
}

#[test]
fn an_unplayable_file_is_refused_unless_a_live_stream_has_its_name() {
    assert_eq!(unplayable().resolve(Activity::Idle, 0), Resolution::Refused);
    assert_eq!(
        published(unplayable()).resolve(Activity::Idle, 0),
        Resolution::Live
    );
}

#[test]
fn a_stream_is_not_found_only_if_an_origin_has_said_so() {
    let failed = |why: &str| Refusal::Failed {
        description: why.to_owned(),
    };
    assert_eq!(nothing().refusal(false, "cut off"), Refusal::StreamNotFound);
    assert_eq!(nothing().refusal(true, "cut off"), failed("cut off"));
    assert_eq!(
        unavailable(nothing()).refusal(false, "cut off"),
        failed("cut off")
    );
    assert_eq!(
        unavailable(unplayable()).refusal(true, "cut off"),
        failed("no codec")
    );
}

#[test]
fn a_waiting_player_gets_the_recording_only_after_the_publisher_has_left() {
    assert_eq!(
        published(recorded()).fall_back(),
        Fallback::Again(Duration::from_millis(500))
    );
    assert_eq!(recorded().fall_back(), Fallback::Recording);
}

#[test]
fn a_waiting_player_outlasts_a_lookup_that_fails() {
    for lookup in [nothing(), unplayable(), published(nothing())] {
        assert_eq!(
            unavailable(lookup).fall_back(),
            Fallback::Again(Duration::from_secs(1))
        );
    }
}

#[test]
fn a_player_without_a_recording_waits_unless_its_name_is_an_unplayable_file() {
    assert_eq!(nothing().fall_back(), Fallback::Wait);
    assert_eq!(published(unplayable()).fall_back(), Fallback::Wait);
    assert_eq!(unplayable().fall_back(), Fallback::Fail("no codec".into()));
}
