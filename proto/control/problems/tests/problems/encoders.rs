//! Encoders that fail, and encoders that only look like it.

use std::time::Duration;

use bytes::Bytes;
use model::{Class, FourCc, Frame, Kind, MediaTime, Slot};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use selvage_problems::encoder::{Format, Progress, Watch};

use crate::bench::{Bench, PROMISED};

/// What an encoder sends in the half second between two inspections.
#[derive(Clone, Copy)]
struct Sends {
    video: u64,
    audio: u64,
    /// By how much its timestamps advance.
    ms: u64,
}

const HEALTHY: Sends = Sends {
    video: 15,
    audio: 22,
    ms: 500,
};
const RADIO: Sends = Sends {
    video: 0,
    ..HEALTHY
};
const MUTE: Sends = Sends {
    audio: 0,
    ..HEALTHY
};
const NOTHING: Sends = Sends { audio: 0, ..RADIO };

struct Publish {
    bench: Bench,
    watch: Watch,
    progress: Progress,
    format: Format<'static>,
    time_ms: u64,
    /// Of its video frames.
    class: Class,
}

fn frame(kind: Kind, class: Class, ms: u64) -> Frame {
    Frame {
        kind,
        class,
        slot: Slot(0),
        codec: FourCc::NONE,
        time: MediaTime(ms),
        payload: Bytes::new(),
    }
}

impl Publish {
    fn new() -> Self {
        Self {
            bench: Bench::new(),
            watch: Watch::default(),
            progress: Progress::default(),
            format: Format::default(),
            time_ms: 0,
            class: Class::Key,
        }
    }

    fn send(&mut self, seconds: u64, sends: Sends) -> String {
        self.bench.run(seconds, |inspection| {
            for (kind, class, count) in [
                (Kind::Video, self.class, sends.video),
                (Kind::Audio, Class::Audio, sends.audio),
            ] {
                for index in 0..count {
                    let ms = self.time_ms + index * sends.ms / count;
                    self.progress.note(&frame(kind, class, ms));
                }
            }
            self.time_ms += sends.ms;
            let path = || "live/a".to_owned();
            self.watch
                .inspect(&self.progress, self.format, &path, inspection);
        })
    }

    fn note(&mut self, kind: Kind, class: Class) {
        self.progress.note(&frame(kind, class, self.time_ms));
    }
}

#[test]
fn each_failure_begins_one_problem_which_ends_after_the_repair() {
    for (failure, code) in [
        (NOTHING, "no_media"),
        (RADIO, "video_stopped"),
        (MUTE, "audio_stopped"),
        (Sends { ms: 250, ..HEALTHY }, "encoder_slow"),
    ] {
        let mut publish = Publish::new();
        assert_eq!(publish.send(60, HEALTHY), "");
        assert_eq!(publish.send(PROMISED, failure), format!("+{code}"));
        assert_eq!(publish.send(600, failure), "");
        assert_eq!(publish.send(PROMISED, HEALTHY), format!("-{code}"));
    }
}

#[test]
fn frames_whose_time_stands_still_are_a_problem() {
    let mut publish = Publish::new();
    publish.send(60, HEALTHY);
    publish.send(PROMISED, Sends { ms: 0, ..HEALTHY });
    assert_eq!(
        publish.bench.cause(),
        "Frames arrive, but their timestamps do not advance."
    );
    let changes = publish.send(PROMISED, HEALTHY);
    assert!(changes.contains("-time_stopped"), "{changes}");
    assert_eq!(
        changes.matches('-').count(),
        changes.matches('+').count() + 1
    );
}

#[test]
fn a_publisher_that_never_sends_and_a_track_that_is_only_announced_are_problems() {
    assert_eq!(Publish::new().send(PROMISED, NOTHING), "+no_media");
    let mut publish = Publish::new();
    publish.note(Kind::Video, Class::Config);
    assert_eq!(publish.send(PROMISED, RADIO), "+video_stopped");
    assert_eq!(
        publish.bench.cause(),
        "The encoder has announced video, but sends none."
    );
}

#[test]
fn video_that_stutters_and_then_dies_is_a_problem() {
    let mut publish = Publish::new();
    let before = publish.send(10, HEALTHY) + &publish.send(2, RADIO) + &publish.send(3, HEALTHY);
    assert_eq!(before + &publish.send(PROMISED, RADIO), "+video_stopped");
}

#[test]
fn video_without_a_key_frame_or_a_sequence_header_or_pictures_is_a_problem() {
    let mut publish = Publish::new();
    publish.class = Class::Delta;
    assert_eq!(publish.send(PROMISED, HEALTHY), "+undecodable");
    let h264 = |publish: &mut Publish, payload: &'static [u8]| {
        publish.progress.note(&Frame {
            codec: FourCc(*b"avc1"),
            payload: Bytes::from_static(payload),
            ..frame(Kind::Video, Class::Key, publish.time_ms)
        });
        publish.send(1, RADIO)
    };
    let mut send = |payload| {
        (0..PROMISED)
            .map(|_| h264(&mut publish, payload))
            .collect::<String>()
    };
    assert_eq!(send(b"header and picture"), "");
    assert_eq!(send(b"empty"), "+video_stopped");
    publish.note(Kind::Video, Class::Config);
    assert_eq!(
        publish.send(PROMISED, HEALTHY),
        "-undecodable -video_stopped"
    );
}

#[test]
fn a_camera_with_one_frame_in_five_seconds_is_missed_after_three_of_them() {
    let mut publish = Publish::new();
    for _ in 0..10 {
        publish.note(Kind::Video, Class::Key);
        assert_eq!(publish.send(5, NOTHING), "");
    }
    assert_eq!(publish.send(PROMISED, NOTHING), "+no_media");
}

#[test]
fn radio_silent_films_voices_ended_tracks_and_data_are_healthy() {
    for sends in [
        RADIO,
        MUTE,
        Sends {
            ms: 5_000,
            ..HEALTHY
        },
    ] {
        assert_eq!(Publish::new().send(3_600, sends), "");
    }
    let mut voice = Publish::new();
    voice.format.audio = "Speex";
    assert_eq!(voice.send(10, RADIO) + &voice.send(3_600, NOTHING), "");

    let mut ended = Publish::new();
    ended.send(10, HEALTHY);
    ended.note(Kind::Video, Class::Clear);
    assert_eq!(ended.send(3_600, RADIO), "");

    let mut data = Publish::new();
    data.note(Kind::Data, Class::Data);
    assert_eq!(data.send(3_600, NOTHING), "");
}

#[test]
fn an_edge_that_was_paused_does_not_blame_the_encoder() {
    let mut publish = Publish::new();
    publish.send(60, HEALTHY);
    publish.bench.pause(Duration::from_secs(30));
    publish.time_ms += 29_000;
    assert_eq!(publish.send(1, NOTHING) + &publish.send(60, HEALTHY), "");
}

#[test]
fn each_wrong_setting_has_one_message() {
    let messages = |format: Format<'_>| -> Vec<String> {
        let faults = format.faults().into_iter();
        faults
            .map(|(code, _, cause)| format!("{}: {cause}", code.name()))
            .collect()
    };
    let good = Format {
        video: "H.264",
        key_frame_interval_ms: 2_000,
        ..Format::default()
    };
    assert!(messages(good).is_empty());
    assert_eq!(
        messages(Format {
            key_frame_interval_ms: 7_960,
            ..good
        }),
        ["key_frames: Key frames are 8 s apart; set 2 s in the encoder."]
    );
    assert_eq!(
        messages(Format {
            video: "HEVC",
            ..good
        }),
        ["video_codec: Some browsers cannot play HEVC; all play H.264."]
    );
    assert_eq!(
        messages(Format {
            video: "VP6",
            uncarried: &["VP6".to_owned()],
            ..good
        }),
        ["not_in_hls: HLS and browsers cannot play VP6; send H.264 and AAC."]
    );
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(49), cases: 64, ..ProptestConfig::default() })]

    /// Each slide comes with a transition of up to two seconds.
    #[test]
    fn slides_beside_speech_raise_no_alarm(slides in prop::collection::vec((0..3_u64, 2..300_u64), 1..20)) {
        let mut publish = Publish::new();
        let mut last_pause = 0;
        for (index, (transition, pause)) in slides.into_iter().enumerate() {
            // Equal pauses promise the next frame, and so does video that has never paused.
            let pause = if pause.abs_diff(last_pause) <= pause / 4 + 2 { 2 * pause + 4 } else { pause };
            last_pause = pause;
            publish.note(Kind::Video, Class::Key);
            publish.format.key_frame_interval_ms = pause * 1_000;
            let transition = if index == 0 { 0 } else { transition };
            prop_assert_eq!(publish.send(transition, HEALTHY) + &publish.send(pause, RADIO), "");
        }
    }

    #[test]
    fn a_network_that_delivers_in_bursts_raises_no_alarm(gaps in prop::collection::vec(0..4_u64, 1..60)) {
        let mut publish = Publish::new();
        publish.send(10, HEALTHY);
        for gap in gaps {
            let waiting = publish.send(gap, Sends { ms: 0, ..NOTHING });
            let burst = Sends { video: 15 * (gap + 1), audio: 22 * (gap + 1), ms: 500 * (gap + 1) };
            prop_assert_eq!(waiting + &publish.send(1, burst), "");
        }
    }
}

#[test]
fn tracks_whose_clocks_differ_in_speed_are_out_of_sync() {
    let run = |audio_step_ms: u64| {
        let (mut publish, mut count) = (Publish::new(), 0);
        let Publish {
            bench,
            watch,
            progress,
            format,
            ..
        } = &mut publish;
        bench.run(40, |inspection| {
            for _ in 0..10 {
                count += 1;
                progress.note(&frame(Kind::Video, Class::Key, count * 50));
                progress.note(&frame(Kind::Audio, Class::Audio, count * audio_step_ms));
            }
            watch.inspect(progress, *format, &|| "live/a".to_owned(), inspection);
        })
    };
    assert_eq!(run(51), "");
    assert!(run(100).contains("out_of_sync"));
}
