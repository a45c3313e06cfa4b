//! Pulls of RTSP cameras, and the conversion of their audio.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use rustix::process::{Pid, Signal, kill_process};
use selvage_cluster_tests::lab::fixture::Fixture;
use selvage_cluster_tests::lab::jobs::with;
use selvage_cluster_tests::lab::mediamtx::{MediaMtx, PASSWORD};
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, encoder};
use selvage_cluster_tests::lab::playlists::variants;
use selvage_cluster_tests::lab::process::PLANTED;
use selvage_cluster_tests::lab::raw::{Message, Raw, kind};
use selvage_cluster_tests::lab::rtsp::{LOGIN, RtspCamera, Script};
use selvage_cluster_tests::lab::{Cluster, PLAYER, SOON, until, until_some};

use super::pull::{play, plays_with_audio, pull, until_video};

const NO_FFMPEG: &str = "[jobs]\nffmpeg = '/none/ffmpeg'\n";

/// The stream has the video frames of the fixture, without a gap.
#[track_caller]
pub(super) fn shows(site: &Cluster, name: &str, fixture: Fixture, seconds: u32) -> peer::Decoded {
    let file = peer::decode_file(fixture.ffmpeg(), &fixture.path());
    let url = site.url(0, "live", name);
    let decoded = peer::decode(fixture.ffmpeg(), &url, seconds).but_the_last(4);
    decoded.shows(&file);
    decoded
}

/// The next AAC frame, and the time of the video frame before it.
fn until_aac(viewer: &mut Raw) -> (Message, u32) {
    let mut video = 0;
    for _ in 0..1_000 {
        let message = viewer.read().unwrap();
        match message.kind {
            kind::VIDEO => video = message.time,
            kind::AUDIO if video > 0 && message.body[..2] == *b"\xaf\x01" => {
                return (message, video);
            }
            _ => {}
        }
    }
    panic!("the stream has no AAC");
}

#[test]
fn h264_and_hevc_with_b_frames_and_aac_need_no_ffmpeg() {
    let server = MediaMtx::start();
    let cameras = [("locked", Fixture::H264), ("locked-hevc", Fixture::Hevc)];
    let _encoders = cameras.map(|(name, fixture)| {
        let (file, url) = (
            fixture.lasting(120),
            format!("rtsp://{}/live/{name}", server.rtsp),
        );
        let arguments = format!(
            "-re -i {} -c copy -f rtsp -rtsp_transport tcp {url}",
            file.display()
        );
        encoder(Ffmpeg::Modern, &arguments)
    });
    until("the cameras are live", PLAYER, || {
        cameras
            .iter()
            .all(|(name, _)| server.publishes(&format!("live/{name}")) == 1)
    });
    let rule = |name: &str, password: &str, path: &str| {
        let url = format!("rtsp://viewer:{password}@{}/live/{path}", server.rtsp);
        pull(name, &format!("live/{name}"), &url, "")
    };
    let rules = cameras.map(|(name, _)| rule(name, &PASSWORD.replace('#', "%23"), name));
    let wrong = rule("wrong", &format!("{PLANTED}'s"), "locked");
    let site = Cluster::plan(1, 1).start_with(&format!("{NO_FFMPEG}{}{wrong}", rules.concat()));
    for (name, fixture) in cameras {
        site.until_running(name);
        let decoded = shows(&site, name, fixture, 2);
        assert!(decoded.audio.len() >= 60, "{name}: {decoded:?}");
    }
    plays_with_audio(&site, "live/locked");
    let why = site.until_error("wrong", "refused");
    assert!(
        why.contains("401") && why.contains("check the user and the password"),
        "{why}"
    );
    assert!(site.children().is_empty());
}

#[test]
fn audio_that_ffmpeg_does_not_know_either_is_reported_and_the_video_plays() {
    let camera = RtspCamera::start(|_, _| Script {
        audio: Some("X-FOO/8000"),
        ..Script::default()
    });
    let site = Cluster::plan(1, 1).start_with(&(with(Ffmpeg::Legacy) + "hosts = ['*']\n"));
    let line = format!("pull add live/a rtsp://{LOGIN}@{}/a --name a", camera.addr);
    site.cli(&line).well("pull add");
    let why = site.until_error("a", "audio");
    assert!(
        why.contains("x-foo/8000: FFmpeg has delivered no audio"),
        "{why}"
    );
    assert!(shows(&site, "a", Fixture::H264, 5).audio.is_empty());
    site.api(0)
        .until("/problems", |it| it.to_string().contains("x-foo"));
}

#[test]
fn odd_cameras_play_and_no_redirect_leaves_the_hosts() {
    let other = RtspCamera::start(|_, _| Script::default());
    let foreign = format!("rtsp://{}/foreign?token={PLANTED}", other.addr);
    let camera = RtspCamera::start(move |path, _| Script {
        redirect: match path {
            "moved" => Some(format!("/odd/{PLANTED}")),
            "away" => Some(foreign.clone()),
            _ => None,
        },
        is_locked: path == "odd",
        audio: Some(if path == "g726" {
            "G726-32/8000"
        } else {
            "PCMA/8000"
        }),
        audio_ends: (path == "odd").then_some(0),
        steps_back: (path == "back").then_some(2_400),
        ..Script::default()
    });
    let plan = Cluster::plan(1, 1).edge_keys("log.filter = 'info,retina=trace'");
    let site = plan.start_with(&format!("{NO_FFMPEG}hosts = ['{}']\n", camera.addr));
    for (name, more) in [
        ("moved", ""),
        ("away", ""),
        ("g726", ""),
        ("back", " --drop-audio"),
        ("kept", " --copy-audio"),
    ] {
        let url = format!("rtsp://{LOGIN}@{}/{name}", camera.addr);
        site.cli(&format!("pull add live/{name} {url} --name {name}{more}"))
            .well("pull add");
    }

    let why = site.until_error("away", "refused");
    assert!(
        why.ends_with(&format!("{}, which is not in jobs.hosts", other.addr)),
        "{why}"
    );
    assert!(
        site.until_error("g726", "audio")
            .contains("only FFmpeg reads g726-32")
    );
    site.until_running("moved");
    assert!(shows(&site, "moved", Fixture::H264, 5).audio.is_empty());
    assert!(!variants(site.public(0), "live/back", 1).0.contains("mp4a"));
    let hls = format!("http://{}/live/back/live.m3u8", site.public(0));
    assert!(peer::decode(Ffmpeg::Legacy, &hls, 4).video.len() >= 90);
    let mut viewer = play(&site, 0, "kept");
    while viewer.read().unwrap().body.first() != Some(&0x72) {}
    for name in ["moved", "g726", "back", "kept"] {
        let job = site.until_job(name, |it| it["state"] == "running");
        assert_eq!(job["failures"], 0, "{job}");
    }

    site.cli("pull remove moved").well("pull remove");
    until("the session ends", SOON, || {
        camera.count("TEARDOWN odd") == 1
    });
    assert!(camera.count("OPTIONS odd") >= 2 && camera.count("PLAY odd") == 1);
    assert_eq!(other.count("DESCRIBE foreign"), 0);
    assert!(!site.edges[0].process.stderr().contains("retina::"));
}

#[test]
fn viewers_stay_while_a_pull_leaves_a_frozen_camera_returns_and_repairs_dead_audio() {
    let camera =
        RtspCamera::start(|path, played| Script {
            audio: (path != "spare").then_some("PCMA/8000"),
            freezes: (path == "frozen" && played == 0).then_some(3_000),
            audio_ends: (path == "mute" && played == 0 || path == "quiet")
                .then_some(if played == 0 { 3_000 } else { 0 }),
            ..Script::default()
        });
    let url = |path: &str| format!("rtsp://{}/{path}", camera.addr);
    let more = format!("copy_audio = true\nfallback = ['{}']", url("spare"));
    let rules = ["frozen", "mute", "quiet"]
        .map(|name| pull(name, &format!("live/{name}"), &url(name), &more));
    let site = Cluster::plan(1, 1).start_with(&rules.concat());
    let mut viewers = ["frozen", "mute"].map(|name| {
        site.until_running(name);
        play(&site, 0, name)
    });
    viewers.iter_mut().for_each(until_video);

    assert!(
        site.until_error("frozen", "stalled")
            .contains("have not advanced for 10 s")
    );
    assert!(
        site.until_error("mute", "stalled")
            .starts_with("the audio of rtsp://")
    );
    until("the pull has left its fallback", PLAYER, || {
        camera.count("TEARDOWN spare") == 1
    });
    let sessions = ["frozen", "spare", "mute"].map(|it| camera.count(&format!("PLAY {it}")));
    assert_eq!(sessions, [2, 1, 2]);
    for viewer in &mut viewers {
        // Audio comes back after a pause of at least 8 s.
        let mut pictures = 0;
        for _ in 0..5_000 {
            match viewer.read().unwrap().kind {
                kind::VIDEO => pictures += 1,
                kind::AUDIO if pictures >= 200 => break,
                kind::AUDIO => pictures = 0,
                _ => {}
            }
        }
        assert!((200..1_000).contains(&pictures), "{pictures}");
    }
    // Another connection had no audio either, so the first one has stayed.
    let quiet = &site.jobs("quiet").unwrap()[0];
    assert!(
        camera.count("PLAY quiet") >= 2 && quiet["error"].is_null(),
        "{quiet}"
    );
}

/// The processes whose command line has this text.
fn processes_with(text: &str) -> Vec<Pid> {
    let all = fs::read_dir("/proc").unwrap().flatten();
    let own = all.filter(|it| {
        fs::read(it.path().join("cmdline"))
            .is_ok_and(|it| String::from_utf8_lossy(&it).contains(text))
    });
    own.filter_map(|it| Pid::from_raw(it.file_name().to_str()?.parse().ok()?))
        .collect()
}

#[test]
fn g711_becomes_aac_in_step_with_the_video_and_ffmpeg_ends_with_its_whole_group() {
    let camera = RtspCamera::start(|_, _| Script {
        audio: Some("PCMA/8000"),
        ..Script::default()
    });
    let folder = tempfile::tempdir().unwrap();
    let (script, marker) = (folder.path().join("ffmpeg"), folder.path().join("followed"));
    let real = Ffmpeg::Legacy.command().get_program().to_owned();
    // A wrapper with a child that no closed pipe would end, and that keeps FFmpeg's output open.
    let text = format!(
        "#!/bin/sh\ntail -f {marker:?} >/dev/null 2>&1 </dev/null &\nexec {real:?} \"$@\"\n"
    );
    fs::write(&marker, "").unwrap();
    fs::write(&script, text).unwrap();
    fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();
    let rule = pull(
        "door",
        "live/door",
        &format!("rtsp://{}/door", camera.addr),
        "",
    );
    let mut site = Cluster::plan(1, 1).start_with(&format!("[jobs]\nffmpeg = {script:?}\n{rule}"));
    site.until_running("door");
    plays_with_audio(&site, "live/door");
    let (url, samples) = (site.url(0, "live", "door"), folder.path().join("samples"));
    let arguments = format!("-i {url} -ss 1 -t 1 -ar 8000 -f s8 {}", samples.display());
    encoder(Ffmpeg::Legacy, &arguments)
        .wait(PLAYER)
        .well("ffmpeg");
    let samples = fs::read(samples).unwrap();
    let periods = samples
        .windows(2)
        .filter(|it| it[0] >= 0x80 && it[1] < 0x80)
        .count();
    assert!((495..=505).contains(&periods), "the tone has {periods} Hz");

    let followers = || processes_with(marker.to_str().unwrap());
    let first = followers();
    let [ffmpeg] = site.children().into_keys().collect::<Vec<_>>()[..] else {
        panic!("{:?}", site.children());
    };
    kill_process(Pid::from_raw(ffmpeg).unwrap(), Signal::KILL).unwrap();
    assert!(
        site.until_error("door", "ffmpeg")
            .contains("cannot be converted to AAC")
    );
    until_some("another FFmpeg has replaced the group", PLAYER, || {
        Some(followers()).filter(|it| it.len() == 1 && *it != first)
    });
    let mut viewer = play(&site, 0, "door");
    let is_in_step = (0..500).any(|_| {
        let (audio, video) = until_aac(&mut viewer);
        audio.time.abs_diff(video) < 150 && video > 4_000
    });
    assert!(is_in_step);
    assert_eq!(
        (
            camera.count("PLAY door"),
            &site.jobs("door").unwrap()[0]["failures"]
        ),
        (1, &0.into())
    );

    site.edges[0].process.kill();
    until("the group has ended with its edge", SOON, || {
        followers().is_empty()
    });
}

#[test]
fn ffmpeg_reads_a_camera_whose_audio_the_library_cannot() {
    let server = MediaMtx::start();
    let (file, url) = (
        Fixture::H264.lasting(120),
        format!("rtsp://{}/live/mp2", server.rtsp),
    );
    let arguments = format!(
        "-re -i {} -c:v copy -c:a mp2 -f rtsp -rtsp_transport tcp {url}",
        file.display()
    );
    let _camera = encoder(Ffmpeg::Legacy, &arguments);
    until("the camera is live", PLAYER, || {
        server.publishes("live/mp2") == 1
    });
    let site = Cluster::plan(1, 1)
        .start_with(&(with(Ffmpeg::Legacy) + &pull("mp2", "live/mp2", &url, "")));
    site.until_running("mp2");
    plays_with_audio(&site, "live/mp2");
    assert!(site.children().values().any(|it| it.contains("concat")));
}
