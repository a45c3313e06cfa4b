//! Valid transport streams that Chromium does not play.

use segment::browsers::{Obstacle, Verdict};

use crate::tables::file;

#[test]
fn the_verdict_names_what_browsers_cannot_play() {
    for (name, expected) in [
        ("plain", None),
        ("ac3", Some(Obstacle::Dolby)),
        ("ac3-before-aac", Some(Obstacle::Dolby)),
        ("aac-channel-configuration-0", Some(Obstacle::AacLayout)),
        ("open-gop", Some(Obstacle::OpenGop)),
    ] {
        let mut verdict = Verdict::default();
        for frame in file(name) {
            verdict.note(&frame);
        }
        let found: Vec<_> = verdict.obstacles().collect();
        assert_eq!(found, expected.as_slice(), "{name}");
        assert_eq!(verdict.of_audio(1), None, "{name}");
    }
}
