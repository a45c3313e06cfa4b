//! Each part of the server in each way to fail. A row breaks several things at once, finds a problem for each, repairs them, and
//! waits until the problems have ended.
//!
//! A new protocol, output or job adds a row, and its name to `rows!`.

mod acme;
mod jobs;
mod nodes;
mod srt;
mod storage;
mod tracks;
mod wanted;
mod webrtc;

use selvage_cluster_tests::lab::Cluster;
use selvage_cluster_tests::lab::camera::{Camera, State};
use selvage_cluster_tests::lab::peer::{Ffmpeg, encoder};

use super::scene::{Scene, Timeouts};

macro_rules! rows {
    ($($test:ident: $row:path,)*) => {
        $(
            #[test]
            fn $test() {
                $row(Timeouts::Quick);
            }
        )*

        mod timed {
            use super::*;

            #[test]
            fn with_the_default_timeouts_each_problem_begins_within_15_s() {
                std::thread::scope(|scope| {
                    $(scope.spawn(|| $row(Timeouts::Default));)*
                });
            }
        }
    };
}

rows! {
    an_encoder_ends_stalls_loses_a_track_or_is_slow: encoders,
    an_srt_publisher_loses_packets_is_far_away_is_lost_or_sends_mpeg_2: srt::publishers,
    an_encoder_sends_ac_3_an_unusual_aac_layout_or_open_gops: srt::unplayable,
    a_webrtc_viewer_lacks_audio_or_a_client_does_not_reach_the_edge: webrtc::clients,
    a_backup_or_a_fallback_is_on_air_or_the_file_of_a_fallback_is_missing: sources,
    a_channel_off_air_lacks_an_image_ffmpeg_an_access_rule_or_its_current_key: wanted::off_air,
    an_application_that_needs_a_script_has_none: wanted::script,
    a_backup_leaves_or_the_default_fallback_cannot_be_encoded: wanted::on_air,
    a_draining_edge_will_soon_disconnect_its_encoder: wanted::draining,
    a_push_is_refused_stalls_or_is_slow: jobs::pushes,
    a_pull_ends_stalls_is_slow_or_loses_its_video: jobs::pulls,
    the_ffmpeg_that_converts_the_audio_of_a_pull_cannot_run: jobs::audio,
    the_ffmpeg_that_converts_audio_is_too_slow: tracks::late,
    srt_cannot_carry_a_track_to_a_destination_or_a_viewer: tracks::not_carried,
    an_srt_encoder_has_the_wrong_passphrase_or_leaves: jobs::srt,
    a_transcode_lacks_permission_ends_stalls_or_is_slow: jobs::transcodes,
    a_recorder_is_turned_off_or_cannot_write: storage::recorder,
    no_origin_can_store_the_end_of_a_recording: storage::tail,
    an_outage_outlasts_what_the_edge_keeps_for_a_recording: storage::gap,
    the_repair_finds_no_origin_that_takes_copies: storage::repair,
    the_disk_of_the_recordings_is_not_mounted: storage::missing,
    the_credentials_of_the_bucket_may_not_delete: storage::removal,
    the_clock_of_a_node_is_not_set: nodes::unset_clock,
    the_data_folder_vanishes: storage::data,
    the_only_origin_cannot_write_its_log: storage::log,
    the_only_worker_with_a_rule_shuts_down: jobs::workers,
    an_origin_ends_or_stalls_and_the_majority_is_lost: nodes::origins,
    an_edge_ends_stalls_or_has_a_wrong_clock: nodes::edges,
    a_certificate_is_invalid_expires_or_is_unreadable: nodes::certificates,
    the_authorization_webhook_ends: nodes::authorization,
    the_collector_of_traces_ends: nodes::collector,
}

/// The ways in which a camera fails: its stream, its state, and the code and cause of the problem.
const CAMERA_FAILURES: [(&str, State, &str, &str); 5] = [
    ("silent", State::Silent, "no_media", "sends nothing"),
    (
        "dark",
        State::NoVideo,
        "video_stopped",
        "The video has stopped",
    ),
    (
        "mute",
        State::NoAudio,
        "audio_stopped",
        "The audio has stopped",
    ),
    (
        "frozen",
        State::FrozenClock,
        "time_stopped",
        "timestamps do not advance",
    ),
    (
        "slow",
        State::Slow,
        "encoder_slow",
        "more slowly than real time",
    ),
];

fn encoders(timeouts: Timeouts) {
    let mut scene = Scene::start(timeouts, Cluster::plan(1, 2));
    let edge = scene.site.public(0);
    let failures = CAMERA_FAILURES;
    let cameras = failures.map(|(name, ..)| Camera::start(edge, name));
    let lost = Camera::start(edge, "lost");
    let source = "-re -f lavfi -i color=s=64x48:r=10 -c:v flv -f flv";
    let mut old = encoder(Ffmpeg::Legacy, &format!("{source} rtmp://{edge}/live/old"));
    scene.fail();
    scene.begins("not_in_hls stream live/old", "cannot play");
    for (name, ..) in failures {
        scene.api.until(&format!("/streams/live/{name}"), |it| {
            it["seconds"].as_u64() >= Some(2)
        });
    }

    scene.fail();
    for (camera, (_, state, ..)) in cameras.iter().zip(failures) {
        camera.set(state);
    }
    drop(lost);
    for (name, _, code, cause) in failures {
        scene.begins(&format!("{code} stream live/{name}"), cause);
    }
    scene.begins("publisher_lost stream live/lost", "connection has broken");
    scene
        .api
        .until("/overview", |it| it["problems"]["status"] == "critical");
    scene.api.until("/streams/live/dark", |it| {
        it["problems"][0]["code"] == "video_stopped" && it["warnings"][0]["code"] == "video_stopped"
    });

    for camera in &cameras {
        camera.set(State::Healthy);
    }
    let _returned = Camera::start(scene.site.public(1), "lost");
    old.terminate();
    scene.all_end();
    scene.api.until("/problems", |it| it["status"] == "ok");
}

fn sources(timeouts: Timeouts) {
    let rules = "[[fallback]]\nstreams = 'live/b'\nstream = 'live/a'\n";
    let mut scene = Scene::start(timeouts, Cluster::plan(1, 1).with(rules));
    let edge = scene.site.public(0);
    let cameras = ["a", "b"].map(|name| Camera::start(edge, name));
    let _backup = Camera::start(edge, "a?priority=2");
    scene.site.until_fallback_is_ready("live/b");
    scene
        .api
        .until("/streams/live/b", |it| it["seconds"].as_u64() >= Some(3));

    scene.fail();
    cameras.iter().for_each(|it| it.set(State::Silent));
    scene.api.must(r#"POST /jobs {"kind": "fallback", "name": "slate", "streams": "live/a", "file": "vod/none"}"#);
    scene.begins("on_backup stream live/a", "priority 2");
    scene.begins("standby_silent stream live/a", "priority 1");
    scene.begins("fallback_on_air stream live/b", "no encoder sends");
    scene.begins("job_failed job slate", "the file vod/none cannot be used");

    cameras.iter().for_each(|it| it.set(State::Healthy));
    scene.api.must("DELETE /jobs/slate");
    scene.all_end();
}
