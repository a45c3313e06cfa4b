//! Cameras that FFmpeg reads, and the checks that hold for them.

use selvage_cluster_tests::lab::fixture::Fixture;
use selvage_cluster_tests::lab::jobs::with;
use selvage_cluster_tests::lab::mediamtx::{MediaMtx, PASSWORD};
use selvage_cluster_tests::lab::peer::{Ffmpeg, encoder};
use selvage_cluster_tests::lab::process::PLANTED;
use selvage_cluster_tests::lab::rtsp::{Habit, LOGIN, RtspCamera, Script};
use selvage_cluster_tests::lab::{Cluster, PLAYER, until};

use super::pull::{plays_with_audio, pull};
use super::rtsp::shows;

/// FFmpeg takes over from our own reader, and is the first choice after a restart.
fn is_read_by_ffmpeg(habit: Habit, ffmpeg: Ffmpeg) {
    assert_eq!(read_twice(habit, ffmpeg).count("Selvage door"), 1);
}

fn is_read_without_ffmpeg(habit: Habit) {
    let camera = read_twice(habit, Ffmpeg::Legacy);
    assert_eq!(
        (camera.count("Selvage door"), camera.count("Lavf door")),
        (2, 0)
    );
}

/// Waits until one session lasts, and restarts the pull.
fn read_twice(habit: Habit, ffmpeg: Ffmpeg) -> RtspCamera {
    let camera = RtspCamera::start(move |_, _| Script {
        audio: Some("PCMA/8000"),
        habit: Some(habit),
        ..Script::default()
    });
    let url = format!("rtsp://{LOGIN}@{}/door", camera.addr);
    let site =
        Cluster::plan(1, 1).start_with(&(with(ffmpeg) + &pull("door", "live/door", &url, "")));
    until("a session lasts", PLAYER, || camera.count("kept door") > 0);
    let sessions = camera.count("PLAY door");
    assert!(shows(&site, "door", Fixture::H264, 2).audio.len() >= 60);
    assert_eq!(camera.count("PLAY door"), sessions);

    site.cli("pull restart door").well("pull restart");
    until("the pull is back", PLAYER, || {
        camera.count("PLAY door") > sessions
    });
    camera
}

#[test]
fn a_nonce_may_be_stale_at_a_keep_alive() {
    is_read_without_ffmpeg(Habit::RenewsNonceAfter("PLAY"));
}

#[test]
fn a_nonce_may_be_stale_at_setup() {
    is_read_by_ffmpeg(Habit::RenewsNonceAfter("DESCRIBE"), Ffmpeg::Modern);
}

#[test]
fn keep_alives_may_stay_unanswered() {
    is_read_by_ffmpeg(Habit::IgnoresKeepAlives, Ffmpeg::Modern);
}

#[test]
fn lines_may_end_with_a_bare_line_feed() {
    is_read_by_ffmpeg(Habit::BareLineFeeds, Ffmpeg::Legacy);
}

#[test]
fn video_may_lack_its_clock_rate() {
    is_read_without_ffmpeg(Habit::NoClockRate);
}

#[test]
fn ffmpeg_gets_its_turn_when_announced_video_never_comes() {
    let camera = RtspCamera::start(|_, played| Script {
        audio: Some("PCMA/8000"),
        lacks_video: played == 0,
        ..Script::default()
    });
    let rule = pull(
        "door",
        "live/door",
        &format!("rtsp://{}/door", camera.addr),
        "",
    );
    let site = Cluster::plan(1, 1).start_with(&(with(Ffmpeg::Legacy) + &rule));
    let why = site.until_error("door", "broken");
    assert!(
        why.ends_with("announces video that gives no frames"),
        "{why}"
    );
    until("FFmpeg reads", PLAYER, || camera.count("Lavf door") > 0);
}

#[test]
fn ffmpeg_stays_within_the_hosts_and_a_wrong_password_is_tried_once_for_each_attempt() {
    let other = RtspCamera::start(|_, _| Script::default());
    let foreign = format!("rtsp://{}/foreign?token={PLANTED}", other.addr);
    let camera = RtspCamera::start(move |path, _| Script {
        redirect: match path {
            "moved" => Some(format!("/odd/{PLANTED}")),
            "away" => Some(foreign.clone()),
            _ => None,
        },
        // Only FFmpeg gets so far.
        redirects_at: Some("SETUP"),
        habit: (path != "plain").then_some(match path {
            "moved" | "away" => Habit::NoClockRate,
            _ => Habit::BareLineFeeds,
        }),
        is_locked: true,
        ..Script::default()
    });
    let hosts = format!("{}hosts = ['{}']\n", with(Ffmpeg::Legacy), camera.addr);
    let site = Cluster::plan(1, 1).start_with(&hosts);
    let wrong = format!("amy:{PLANTED}");
    for (name, login) in [
        ("moved", LOGIN),
        ("away", LOGIN),
        ("plain", &wrong),
        ("bare", &wrong),
    ] {
        let url = format!("rtsp://{login}@{}/{name}", camera.addr);
        site.cli(&format!("pull add live/{name} {url} --name {name}"))
            .well("pull add");
    }
    let refusal = format!("{}, which is not in jobs.hosts", other.addr);
    let says = |name, text: &str| {
        site.until_job(name, |it| {
            let message = it["error"]["message"].as_str().unwrap_or_default();
            it["error"]["code"] == "refused"
                && message.ends_with(text)
                && it["failures"].as_u64() >= Some(3)
        })
    };
    says("away", &refusal);
    assert_eq!(other.count("OPTIONS foreign"), 0);
    for name in ["plain", "bare"] {
        let logins = camera.count(&format!("wrong {name}")) as u64;
        let job = says(name, "check the user and the password");
        assert!(
            logins <= job["failures"].as_u64().unwrap() + 1,
            "{logins}: {job}"
        );
    }
    assert_eq!(
        [camera.count("Lavf plain"), camera.count("Selvage bare")],
        [0, 1]
    );
    site.until_running("moved");
    shows(&site, "moved", Fixture::H264, 2);
}

#[test]
fn rtsps_needs_a_trusted_certificate_and_logs_in_with_a_digest() {
    let server = MediaMtx::start();
    let arguments = format!(
        "-re -i {} -c copy -f rtsp -rtsp_transport tcp rtsp://{}/live/locked",
        Fixture::H264.lasting(120).display(),
        server.rtsp
    );
    let _camera = encoder(Ffmpeg::Legacy, &arguments);
    until("the camera is live", PLAYER, || {
        server.publishes("live/locked") == 1
    });
    let password = PASSWORD.replace('#', "%23");
    let url = format!("rtsps://viewer:{password}@{}/live/locked", server.rtsps);
    let ca = format!("ca = {:?}", server.authority());
    let rules = pull("trusted", "live/a", &url, &ca) + &pull("unknown", "live/b", &url, "");
    let site = Cluster::plan(1, 1).start_with(&(with(Ffmpeg::Legacy) + &rules));
    let why = site.until_error("unknown", "certificate");
    assert!(why.contains("UnknownIssuer"), "{why}");
    site.until_running("trusted");
    plays_with_audio(&site, "live/a");
}
