//! Files, images and other streams as fallbacks.

use std::path::Path;
use std::time::{Duration, Instant};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::api::len;
use selvage_cluster_tests::lab::feed::video_frames;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::jobs::with_ffmpeg;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, encoder};
use selvage_cluster_tests::lab::{
    Cluster, PLAYER, Plan, Process, Server, Viewer, tier, until, until_ok,
};
use serde_json::json;

use super::{longest_pause, publish, until_more, until_on_air, until_stream};

/// A cluster whose VOD file `vod/break` is this file.
pub(super) fn with_file(folder: &Path, file: &Path, plan: Plan) -> Cluster {
    std::fs::copy(file, folder.join("break.flv")).unwrap();
    plan.origin_keys(&format!("vod.folder = {folder:?}"))
        .start()
}

/// Waits until the edge tells viewers this about `live/a`.
#[track_caller]
fn until_viewers_are_told(site: &Cluster, edge: usize, on_fallback: bool) {
    until("viewers are told what is on air", PLAYER, || {
        let answer = Request::new("GET", "/selvage/status/live/a").send(site.public(edge));
        let status: serde_json::Value =
            serde_json::from_slice(&answer.unwrap().body).unwrap_or_default();
        status["has_fallback"] == true && (status["state"] == "fallback") == on_fallback
    });
}

fn until_ended(viewer: &Viewer) {
    until("the broadcast ends", PLAYER, || {
        viewer.was_told("NetStream.Play.UnpublishNotify")
    });
}

#[test]
fn a_file_and_a_stream_need_no_ffmpeg_and_end_after_their_time_or_a_kick() {
    let folder = tempfile::tempdir().unwrap();
    let site = with_file(
        folder.path(),
        &Fixture::H264.path(),
        Cluster::plan(1, 1).with("[jobs]\nffmpeg = '/missing/ffmpeg'\n"),
    );
    for rule in [
        "live/file --file vod/break --duration 8s",
        "live/relay --stream live/other --always",
        "live/ended --file vod/break",
        "live/after --file vod/break --after-end",
    ] {
        site.cli(&format!("fallback add {rule}")).well(rule);
    }
    let _other = peer::publish(Fixture::H264, &site.url(0, "live", "other"));
    let names = ["file", "relay", "ended", "after"];
    let mut encoders = names.map(|name| publish(&site.url(0, "live", name)));
    let viewers = names.map(|name| Viewer::play(site.public(0), "live", name));
    for name in names {
        site.until_fallback_is_ready(&format!("live/{name}"));
        until_on_air(&site.api(0), &format!("live/{name}"), "main");
    }
    encoders[..2].iter_mut().for_each(Process::kill);
    encoders[2..].iter_mut().for_each(Process::terminate);

    let [file, relay, ended, after] = &viewers;
    let last = video_frames(&std::fs::read(Fixture::H264.path()).unwrap()).swap_remove(60);
    let has_fallback =
        |viewer: &Viewer| viewer.look(|seen| seen.media.iter().any(|(_, it)| it.body == last));
    until_ended(file);
    until_ended(ended);
    assert_eq!([file, ended].map(has_fallback), [true, false]);
    site.api(0).until("/problems", |it| {
        let mut all = it["problems"].as_array().unwrap().iter();
        all.any(|it| it["code"] == "publisher_lost" && it["subject"]["name"] == "live/file")
    });
    for (name, viewer) in [("relay", relay), ("after", after)] {
        until("the fallback arrives", PLAYER, || has_fallback(viewer));
        let stream = until_on_air(&site.api(0), &format!("live/{name}"), "fallback");
        let ban = json!({"client": stream["publisher"]["id"], "seconds": 60});
        assert_eq!(site.api(0).ask(&format!("POST /kicks {ban}")).0, 409);
        site.cli(&format!("kick live/{name}")).well("kick");
        until_ended(viewer);
    }
}

#[test]
fn an_image_gets_the_format_of_the_encoder_and_outlasts_the_edge_of_both() {
    let folder = tempfile::tempdir().unwrap();
    let image = folder.path().join("brb.png");
    encoder(
        Ffmpeg::Legacy,
        &format!(
            "-f lavfi -i testsrc=size=301x333 -frames:v 1 {}",
            image.display()
        ),
    )
    .wait(PLAYER)
    .well("ffmpeg");
    let mut site =
        Cluster::plan(1, 2).start_with(&format!("{}images = {:?}\n", with_ffmpeg(), folder.path()));
    site.cli("fallback add live/a --image brb.png --name slate")
        .well("fallback add");
    let mut first = publish(&site.url(0, "live", "a"));
    until_on_air(&site.api(0), "live/a", "main");
    let worker =
        usize::from(site.until_job("slate", |it| it["state"] == "idle")["edge"] == "edge-1");
    let other = 1 - worker;
    until_viewers_are_told(&site, other, false);
    first.kill();
    until_on_air(&site.api(other), "live/a", "fallback");
    until_viewers_are_told(&site, other, true);
    let (viewer, began) = (
        Viewer::play(site.public(other), "live", "a"),
        Instant::now(),
    );
    let _encoder = publish(&site.url(worker, "live", "a"));
    until_on_air(&site.api(other), "live/a", "main");
    until_viewers_are_told(&site, other, false);

    site.edges[worker].process.kill();
    until_on_air(&site.api(other), "live/a", "fallback");
    until_viewers_are_told(&site, other, true);
    // The interval is known only after the second key frame, which is later than the frame rate.
    let video = json!({"codec": "H.264", "width": 160, "height": 96, "frame_rate": 25.0, "key_frame_interval_ms": 2_000});
    until_stream(&site.api(other), "live/a", |it| {
        it["source"] == "fallback" && it["video"] == video
    });
    until("no FFmpeg runs", PLAYER, || site.children().is_empty());
    assert_eq!(
        site.until_job("slate", |it| it["state"] == "running")["error"],
        json!(null)
    );
    let audio = viewer.look(|seen| {
        seen.media
            .iter()
            .rfind(|(_, it)| it.body.starts_with(b"\xaf\0"))
            .unwrap()
            .1
            .body
            .clone()
    });
    assert_eq!(audio[2..4], [0x12, 0x10], "AAC LC with 44.1 kHz in stereo");
    let shown = peer::decode(Ffmpeg::Legacy, &site.url(other, "live", "a"), 3);
    assert!(shown.video.len() >= 70 && shown.audio.len() >= 120);

    let _returned = publish(&site.url(other, "live", "a"));
    until_stream(&site.api(other), "live/a", |it| {
        it["source"] == "main" && len(&it["standby"]) == 0
    });
    until_more(&viewer);
    longest_pause(&viewer, began);
}

#[test]
fn the_clips_of_phones_are_on_air_as_ffmpeg_shows_them() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| {
        folder
            .path()
            .join(format!("{name}.mp4"))
            .display()
            .to_string()
    };
    for name in ["upright", "hevc"] {
        let file = format!("{}/media/phone-{name}.mp4", env!("CARGO_MANIFEST_DIR"));
        std::fs::copy(file, at(name)).unwrap();
    }
    let run = |ffmpeg, words: String| encoder(ffmpeg, &words).wait(PLAYER).well(&words).stdout;
    // One corner is white. The frames have the encoder's format, so only the rotation requires encoding.
    let corner = "-f lavfi -i color=gray:size=160x96:rate=25,drawbox=0:0:80:48:white:fill -f lavfi -i sine -ac 2 -t 3";
    let plain = at("plain");
    run(
        Ffmpeg::Legacy,
        format!("{corner} -c:v libx264 -g 25 {plain}"),
    );
    for (name, option) in [
        ("left", "rotation 90"),
        ("right", "rotation 270"),
        ("over", "rotation 180"),
    ] {
        run(
            Ffmpeg::Modern,
            format!("-display_{option} -i {plain} -c copy {}", at(name)),
        );
    }
    let hevc = "-c:v libx265 -x265-params log-level=error -pix_fmt yuv420p10le";
    run(Ffmpeg::Legacy, format!("{corner} {hevc} {}", at("deep")));
    run(
        Ffmpeg::Modern,
        format!(
            "-display_rotation 270 -i {} -c copy {}",
            at("deep"),
            at("both")
        ),
    );

    let rule = "[[fallback]]\nstreams = 'live/NAME'\nfile = 'vod/NAME'\n";
    let names = ["upright", "hevc", "left", "right", "over", "both"];
    let rules = names.map(|name| rule.replace("NAME", name)).concat();
    let site = Cluster::plan(1, 1)
        .with(&format!("{}{rules}", with_ffmpeg()))
        .origin_keys(&format!("vod.folder = {:?}\n", folder.path()))
        .start();
    // The brightness of 8 × 4 areas of the first frame.
    let areas = |input: &str| -> Vec<u8> {
        let fit = "scale=160:96:force_original_aspect_ratio=decrease,pad=160:96:-1:-1,scale=8:4:flags=area";
        let file = at("areas");
        run(
            Ffmpeg::Legacy,
            format!("-i {input} -vf {fit} -frames:v 1 -pix_fmt gray -f rawvideo -y {file}"),
        );
        std::fs::read(file).unwrap()
    };
    let mut encoders = names.map(|name| publish(&site.url(0, "live", name)));
    for (name, encoder) in names.iter().zip(&mut encoders) {
        site.until_fallback_is_ready(&format!("live/{name}"));
        until_on_air(&site.api(0), &format!("live/{name}"), "main");
        encoder.kill();
    }
    for name in names {
        let stream = until_on_air(&site.api(0), &format!("live/{name}"), "fallback");
        assert_eq!(stream["video"]["codec"], "H.264");
        let (wanted, url) = (areas(&at(name)), site.url(0, "live", name));
        until_ok(PLAYER, || {
            let shown = areas(&format!("{url} -an"));
            let is_same =
                shown.len() == 32 && shown.iter().zip(&wanted).all(|(a, b)| a.abs_diff(*b) < 40);
            is_same
                .then_some(())
                .ok_or(format!("{name}: {shown:?} instead of {wanted:?}"))
        });
    }
}

#[test]
fn the_neutral_image_stands_in_while_the_other_stream_is_absent() {
    let rule = "[[fallback]]\nstreams = 'live/a'\nstream = 'live/other'\n";
    let site = Cluster::plan(1, 1).start_with(&format!("{}{rule}", with_ffmpeg()));
    let (viewer, began) = (Viewer::play(site.public(0), "live", "a"), Instant::now());
    let mut encoder = publish(&site.url(0, "live", "a"));
    site.until_fallback_is_ready("live/a");
    until_on_air(&site.api(0), "live/a", "main");
    let until_fallback = |is_neutral: bool| {
        until_stream(&site.api(0), "live/a", |it| {
            let width = it["video"]["width"].as_u64();
            it["source"] == "fallback" && width.is_some_and(|it| (it == 160) == is_neutral)
        });
        until_more(&viewer);
    };
    encoder.kill();
    until_fallback(true);
    let mut other = peer::publish(Fixture::H264, &site.url(0, "live", "other"));
    until_fallback(false);
    other.freeze();
    until_fallback(true);
    longest_pause(&viewer, began);
}

#[test]
fn the_fallback_stays_on_air_without_a_majority() {
    let mut site = Cluster::plan(3, 1).start_with(&format!(
        "{}[[fallback]]\nstreams = 'live/*'\n",
        with_ffmpeg()
    ));
    let viewer = Viewer::play(site.public(0), "live", "a");
    let mut encoder = publish(&site.url(0, "live", "a"));
    site.until_fallback_is_ready("live/a");
    until_on_air(&site.api(0), "live/a", "main");
    encoder.kill();
    let carrier = until_on_air(&site.api(0), "live/a", "fallback")["origin"].clone();
    for origin in site.origins.iter_mut().filter(|it| carrier != it.id) {
        origin.process.kill();
    }
    (0..8).for_each(|_| until_more(&viewer));
}

/// Returns the longest pause of a viewer when the encoder stalls, and when it is killed.
fn one_server_covers_a_stream_with_a_push() -> [Duration; 2] {
    let (folder, destination) = (tempfile::tempdir().unwrap(), Cluster::plan(1, 1).start());
    let push = format!(
        "[[push]]\nstreams = 'live/pushed'\nurl = '{}'\n",
        destination.url(0, "live", "b")
    );
    std::fs::write(
        folder.path().join("selvage.toml"),
        format!("access.trust_loopback = true\n{}{push}", with_ffmpeg()),
    )
    .unwrap();
    let server = Server::start(folder.path());
    let [mut pushed, mut other] =
        ["pushed", "other"].map(|name| publish(&format!("rtmp://{}/live/{name}", server.rtmp)));
    let viewer = Viewer::play(destination.public(0), "live", "b");
    until_stream(&server.api, "live/pushed", |it| {
        it["seconds"].as_u64() >= Some(6)
    });
    // The default fallback is listed while it covers a pause of the encoder.
    server.api.until("/jobs", |it| len(&it["rules"]) == 1);

    other.kill();
    let pauses = [Process::freeze, Process::kill].map(|fail| {
        pushed.thaw();
        until_on_air(&server.api, "live/pushed", "main");
        let failed = Instant::now();
        fail(&mut pushed);
        assert_eq!(
            until_on_air(&server.api, "live/pushed", "fallback")["recording"],
            false
        );
        until_more(&viewer);
        longest_pause(&viewer, failed)
    });
    assert_eq!(server.api.ask("GET /streams/live/other").0, 404);
    pauses
}

#[test]
fn one_server_has_a_neutral_image_for_streams_with_a_push() {
    one_server_covers_a_stream_with_a_push();
}

mod timed {
    use super::*;

    #[test]
    fn the_fallback_is_on_air_within_2_s() {
        let [stall, loss] = one_server_covers_a_stream_with_a_push();
        tier::within("the pause after a stall", Duration::from_secs(2), stall);
        tier::within("the pause after a loss", Duration::from_secs(2), loss);
    }
}
