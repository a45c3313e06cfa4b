//! Pulls from MediaMTX, FFmpeg and Selvage.

use std::time::Duration;

use selvage_cluster_tests::lab::fixture::Fixture;
use selvage_cluster_tests::lab::jobs::{with, worker};
use selvage_cluster_tests::lab::mediamtx::{MediaMtx, PASSWORD};
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, encoder};
use selvage_cluster_tests::lab::playlists::variants;
use selvage_cluster_tests::lab::process::PLANTED;
use selvage_cluster_tests::lab::raw::{Raw, kind};
use selvage_cluster_tests::lab::{Cluster, PLAYER, SOON, http, ports, stays, until};

pub(super) fn pull(name: &str, streams: &str, url: &str, more: &str) -> String {
    format!("[[pull]]\nname = '{name}'\nstreams = '{streams}'\nurl = \"{url}\"\n{more}\n")
}

pub(super) fn play(site: &Cluster, edge: usize, name: &str) -> Raw {
    let mut raw = Raw::connect(site.public(edge), "live").unwrap();
    let stream = raw.create_stream().unwrap();
    raw.play(stream, name).unwrap();
    raw
}

pub(super) fn until_video(viewer: &mut Raw) {
    while viewer.read().unwrap().kind != kind::VIDEO {}
}

/// HLS has video and audio.
pub(super) fn plays_with_audio(site: &Cluster, stream: &str) {
    let (playlist, _) = variants(site.public(0), stream, 1);
    assert!(
        playlist.contains("avc1") && playlist.contains("mp4a.40.2"),
        "{playlist}"
    );
    let decoded = peer::decode(
        Ffmpeg::Legacy,
        &format!("http://{}/{stream}/live.m3u8", site.public(0)),
        3,
    );
    // Audio may begin a second before the first key frame.
    assert!(
        decoded.video.len() >= 40 && decoded.audio.len() >= 60,
        "{stream}: {decoded:?}"
    );
}

#[test]
fn fifty_viewers_at_two_edges_start_one_pull_which_ends_after_the_last() {
    let (server, down) = (MediaMtx::start(), ports::free(1)[0]);
    let _camera = peer::publish(Fixture::H264, &format!("rtmp://{}/live/a", server.rtmp));
    until("the source is live", SOON, || {
        server.publishes("live/a") == 1
    });
    let more = format!(
        "on_demand = true\nfallback = ['rtmps://{}/{{stream}}']\nca = {:?}",
        server.rtmps,
        server.authority()
    );
    let access = "[[access.allow]]\nmay = ['play']\nkey = 'k'\n";
    let site = Cluster::plan(1, 2).start_with(
        &(pull(
            "main",
            "live/*",
            &format!("rtmp://{down}/{{stream}}"),
            &more,
        ) + access),
    );
    site.until_no_job("main");
    assert_eq!(http::get(site.public(0), "/live/a.flv").unwrap().0, 403);
    stays(
        "a refused viewer starts no pull",
        Duration::from_secs(1),
        || site.jobs("main").unwrap().is_empty(),
    );

    let mut viewers: Vec<_> = (0..50)
        .map(|number| play(&site, number % 2, "a?key=k"))
        .collect();
    viewers.iter_mut().for_each(until_video);
    let file = peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path());
    peer::decode(Ffmpeg::Legacy, &site.url(1, "live", "a?key=k"), 2)
        .but_the_last(3)
        .shows(&file);
    assert_eq!(
        site.api(0).must("GET /streams/live/a")["publisher"]["protocol"],
        "pull"
    );
    let last = viewers.pop();
    drop(viewers);
    stays(
        "the last viewer keeps the pull",
        Duration::from_secs(12),
        || site.jobs("main").unwrap().len() == 1,
    );
    drop(last);
    site.until_no_job("main");
    until("the source has lost its reader", SOON, || {
        server.count("[RTMPS]") > 0 && server.count("closed") == 1
    });
    assert_eq!(server.reads("live/a"), 1);
}

#[test]
fn a_camera_with_g711_an_srt_encoder_an_srt_server_and_hls_play_with_audio() {
    let (server, srt) = (MediaMtx::start(), ports::free(2));
    let file = format!(
        "-re -stream_loop -1 -i {} -c:v copy",
        Fixture::H264.path().display()
    );
    let camera = "-re -f lavfi -i testsrc=s=160x120:r=25 -f lavfi -i sine=r=8000 -c:v libx264 -preset ultrafast -g 25 -pix_fmt yuv420p";
    let _camera = encoder(
        Ffmpeg::Legacy,
        &format!(
            "{camera} -c:a pcm_mulaw -f rtsp -rtsp_transport tcp rtsp://{}/live/locked",
            server.rtsp
        ),
    );
    let _origin = peer::publish(Fixture::H264, &format!("rtmp://{}/live/hls", server.rtmp));
    let passphrase = format!("passphrase={PLANTED}-of-the-encoder");
    let _server = encoder(
        Ffmpeg::Modern,
        &format!(
            "{file} -c:a mp2 -f mpegts srt://{}?mode=listener&{passphrase}",
            srt[1]
        ),
    );
    until("the sources are live", SOON, || {
        server.publishes("live/locked") + server.publishes("live/hls") == 2
    });
    let password = PASSWORD.replace('#', "%23");
    let rules = [
        (
            "camera",
            format!("rtsp://viewer:{password}@{}/live/locked", server.rtsp),
        ),
        (
            "wrong",
            format!("rtsp://viewer:{PLANTED}'s@{}/live/locked", server.rtsp),
        ),
        (
            "listener",
            format!("srt://{}?mode=listener&{passphrase}", srt[0]),
        ),
        ("caller", format!("srt://{}?{passphrase}", srt[1])),
        ("hls", format!("http://{}/live/hls/index.m3u8", server.hls)),
    ];
    let rules = rules
        .map(|(name, url)| pull(name, &format!("live/{name}"), &url, ""))
        .concat();
    let site = Cluster::plan(1, 1).start_with(&(with(Ffmpeg::Modern) + &rules));
    let call = || {
        encoder(
            Ffmpeg::Modern,
            &format!(
                "{file} -c:a ac3 -ac 6 -f mpegts srt://{}?{passphrase}&connect_timeout=30000",
                srt[0]
            ),
        )
    };
    let mut caller = call();
    assert!(site.until_error("wrong", "refused").contains("401"));
    for name in ["camera", "listener", "caller", "hls"] {
        site.until_running(name);
    }
    std::thread::scope(|scope| {
        for name in ["camera", "listener", "caller", "hls"] {
            let site = &site;
            scope.spawn(move || plays_with_audio(site, &format!("live/{name}")));
        }
    });
    let children = site.children();
    let converters = children.values().filter(|it| it.contains("matroska"));
    assert_eq!(converters.count(), 3, "{children:?}");
    let mut viewer = play(&site, 0, "listener");
    let config =
        std::iter::repeat_with(|| viewer.read().unwrap()).find(|it| it.kind == kind::AUDIO);
    assert_eq!(
        config.unwrap().body[..4],
        *b"\xaf\0\x11\x90",
        "5.1 becomes stereo"
    );
    caller.terminate();
    site.until_job("listener", |it| it["state"] == "idle");
    let _caller = call();
    site.until_running("listener");
}

#[test]
fn viewers_stay_when_the_pulling_edge_is_killed_and_its_ffmpeg_ends_with_it() {
    let main = Cluster::plan(1, 1).start();
    let _publisher = peer::publish(Fixture::H264, &main.url(0, "live", "a"));
    // Only FFmpeg can do without dropping late packets.
    let listener = format!(
        "srt://{}?mode=listener&tlpktdrop=0&passphrase=0123456789",
        ports::free(1)[0]
    );
    let rules = pull("a", "live/a", &main.url(0, "live", "a"), "")
        + &pull("waits", "live/b", &listener, "");
    let mut site = Cluster::plan(1, 3).start_with(&(with(Ffmpeg::Modern) + &rules));
    let lost = [
        site.until_running("a"),
        worker(&site.until_job("waits", |it| it["edge"].is_string())),
    ];
    // Which edge gets a job depends on the order in which they have started.
    let spared = (0..3).find(|it| !lost.contains(it)).unwrap();
    let mut viewer = play(&site, spared, "a");
    until_video(&mut viewer);
    until("FFmpeg listens", SOON, || {
        site.children()
            .values()
            .any(|it| it.starts_with('/') && !it.contains("--exec-child") && it.contains("srt"))
    });
    let children = site.children();
    for edge in lost {
        site.edges[edge].process.kill();
    }
    for child in children.keys() {
        let status = || std::fs::read_to_string(format!("/proc/{child}/status"));
        until("FFmpeg has ended with its edge", SOON, || {
            status().map_or(true, |it| it.contains("zombie"))
        });
    }
    site.until_job("a", |it| {
        it["state"] == "running" && !lost.contains(&worker(it))
    });
    // Twelve seconds of video, more than there was before.
    for _ in 0..300 {
        until_video(&mut viewer);
    }
    assert_eq!(main.api(0).must("GET /streams/live/a")["viewers"], 1);
}

#[test]
fn clusters_that_pull_from_each_other_find_the_loop() {
    let sites = [(); 2].map(|()| Cluster::plan(1, 1).start_with("[jobs]\nhosts = ['*']\n"));
    for (site, other) in [(&sites[0], &sites[1]), (&sites[1], &sites[0])] {
        site.cli(&format!(
            "pull add live/* rtmp://{}/{{stream}} --on-demand --name other",
            other.public(0)
        ))
        .well("pull add");
    }
    for site in &sites {
        site.until_no_job("other");
    }
    let mistyped = play(&sites[0], 0, "typo");
    sites[1].until_job("other", |it| it["stream"] == "live/typo");
    drop(mistyped);
    let viewer = encoder(
        Ffmpeg::Legacy,
        &format!("-i {} -frames:v 5 -f null -", sites[0].url(0, "live", "a")),
    );
    until("a pull is refused", PLAYER, || {
        sites
            .iter()
            .any(|it| it.edges[0].process.stderr().contains("This is a loop"))
    });
    // A real publisher in either cluster serves both.
    let _publisher = peer::publish(Fixture::H264, &sites[1].url(0, "live", "a"));
    viewer.wait(PLAYER).well("the viewer");
    let are_over = || sites.iter().all(|it| it.jobs("other").unwrap().is_empty());
    until("all pulls have ended", PLAYER, are_over);
    stays(
        "no pull starts the other one again",
        Duration::from_secs(5),
        are_over,
    );
}

#[test]
fn without_ffmpeg_an_edge_says_so_and_everything_else_works() {
    let rules = pull(
        "camera",
        "live/b",
        &format!("rtsps://{}/x", ports::free(1)[0]),
        "",
    ) + "[[renditions]]\nname = 'all'\nstreams = 'live/*'\ntranscode = [{ height = 90, bitrate = '50k' }]\n";
    let site = Cluster::plan(1, 1).start_with(&format!("[jobs]\nffmpeg = '/none/ffmpeg'\n{rules}"));
    let _publisher = peer::publish(Fixture::H264, &site.url(0, "live", "a"));
    let why = "/none/ffmpeg cannot be used (/none/ffmpeg: No such file or directory (os error 2)); install FFmpeg 5.1 or later, or set jobs.ffmpeg";
    until("the log says so", PLAYER, || {
        site.edges[0].process.stderr().contains(why)
    });
    for rule in ["camera", "all"] {
        assert!(site.until_error(rule, "no_worker").ends_with(why));
    }
    let origin = site.origins[0].http;
    assert_eq!(
        selvage_cluster_tests::lab::http::metric(origin, "selvage_jobs_without_worker"),
        Some(2)
    );
    plays_with_audio(&site, "live/a");
}
