//! HLS, destinations and players across changes of source.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::api::len;
use selvage_cluster_tests::lab::browser::{browse, until_said};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::jobs::with_ffmpeg;
use selvage_cluster_tests::lab::mediamtx::MediaMtx;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, Nginx};
use selvage_cluster_tests::lab::players::{Kind, Player};
use selvage_cluster_tests::lab::playlists::{Segment, segments};
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::{Cluster, PLAYER, SOON, Viewer, http, tier, until, until_ok};

use super::fallbacks::with_file;
use super::{longest_pause, publish, show, until_more, until_on_air, until_stream};

/// The segments of a playlist, as far as it was read.
#[derive(Default)]
struct Listing(BTreeMap<u64, Segment>);

impl Listing {
    /// Reads the playlist until it has a segment that `is_last`. Its numbers must have no gap.
    fn follow(&mut self, edge: SocketAddr, folder: &str, is_last: impl Fn(&Segment) -> bool) {
        until_ok(PLAYER, || {
            self.0.extend(segments(edge, folder));
            self.0
                .values()
                .any(&is_last)
                .then_some(())
                .ok_or(format!("{:?}", self.0))
        });
        let numbers: Vec<_> = self.0.keys().collect();
        assert!(
            numbers.windows(2).all(|it| *it[1] == it[0] + 1),
            "{folder}: {numbers:?}"
        );
    }
}

fn is_of(epoch: &serde_json::Value) -> impl Fn(&Segment) -> bool {
    move |segment| segment.name.starts_with(&format!("{epoch}-"))
}

#[test]
fn hls_continues_its_times_after_a_reconnect_and_the_previous_release_serves_the_same_files() {
    let site = Cluster::plan(1, 2).start();
    let previous = Node::lasting_edge_as(&Launch::earlier(), 2, &[site.origins[0].addr], &[]);
    until("the previous release is ready", SOON, || {
        previous.is_ready()
    });
    let (edges, mut listing) = (
        [site.public(0), site.public(1), previous.addr],
        Listing::default(),
    );
    let mut files = Vec::new();
    for (edge, is_same_format) in [(0, true), (1, true), (0, false)] {
        let url = site.url(edge, "live", "a");
        let mut encoder = if is_same_format {
            publish(&url)
        } else {
            peer::publish(Fixture::H264, &url)
        };
        let epoch =
            until_stream(&site.api(0), "live/a", |it| it["source"] == "main")["epoch"].clone();
        edges
            .iter()
            .for_each(|edge| Listing::default().follow(*edge, "/live/a/", is_of(&epoch)));
        listing.follow(edges[0], "/live/a/", is_of(&epoch));
        for segment in listing.0.values().skip(files.len()) {
            let [first, second, third] = edges.map(|edge| {
                http::get_bytes(edge, &format!("/live/a/{}", segment.name))
                    .unwrap_or_else(|error| panic!("{segment:?} at {edge}: {error}"))
            });
            assert!(
                first == second && first == third,
                "{} has two contents",
                segment.name
            );
            files.push(first);
        }
        encoder.kill();
        site.api(0).until("/overview", |it| it["streams"] == 0);
    }
    let all: Vec<_> = listing.0.values().collect();
    // The first `tfdt` of a segment is that of its video, in milliseconds.
    let time = |file: &[u8]| {
        let at = file.windows(4).position(|it| it == b"tfdt").unwrap() + 8;
        u64::from_be_bytes(*file[at..].first_chunk().unwrap())
    };
    for (pair, files) in all.windows(2).zip(files.windows(2)) {
        let is_changed = pair[0].init != pair[1].init;
        assert_eq!(
            pair[1].discontinuity,
            pair[0].discontinuity + u64::from(is_changed),
            "{pair:?}"
        );
        let (due, begins) = (time(&files[0]) + pair[0].duration_ms, time(&files[1]));
        assert!(
            due.abs_diff(begins) < 200,
            "{pair:?}: due at {due}, begins at {begins}"
        );
    }
    assert_eq!(all.last().unwrap().discontinuity, all[0].discontinuity + 1);
}

/// Prints the seconds that hls.js has played, for each line of its input.
const HLS_JS: &str = r#"
    const page = await browser.newPage();
    await page.goto(`http://${edge}/selvage/hls.js`);
    await page.addScriptTag({ url: "/selvage/hls.js" });
    console.log("opened");
    await told();
    await page.evaluate((url) => {
        window.video = document.body.appendChild(document.createElement("video"));
        const hls = new Hls({ lowLatencyMode: true });
        hls.on(Hls.Events.ERROR, (_, it) => it.fatal && (window.fatal = it.details));
        video.muted = true;
        video.oncanplay = () => video.play();
        hls.loadSource(url);
        hls.attachMedia(video);
    }, url);
    for (let step; (step = await told()); ) {
        const from = await page.evaluate(() => video.currentTime);
        await page.waitForFunction((from) => window.fatal || video.currentTime > from + 8, from, { polling: 500 });
        console.log(step, await page.evaluate(() => window.fatal ?? "plays"));
    }
"#;

/// The main encoder is killed, the backup stalls, the fallback plays, and the main encoder returns at another edge.
/// Returns the longest pause at a destination. `SELVAGE_FALLBACK_SECONDS` sets the time of the fallback.
fn the_broadcast_stays_on_air() -> Duration {
    let (nginx, mediamtx) = (
        Nginx::start("application live { live on; }"),
        MediaMtx::start(),
    );
    let pushes = [nginx.addr, mediamtx.rtmp]
        .map(|to| format!("[[push]]\nstreams = 'live/rec'\nurl = 'rtmp://{to}/live/b'\n"));
    let rules = "[[renditions]]\nstreams = 'live/rec'\ntranscode = [{ height = 48, bitrate = '60k' }]\n\
                 [[fallback]]\nstreams = 'live/rec'\nfile = 'vod/break'\n";
    let folder = tempfile::tempdir().unwrap();
    let plan = Cluster::plan(1, 2).with(&format!("{}{}{rules}", with_ffmpeg(), pushes.concat()));
    let site = with_file(folder.path(), &Fixture::H264.path(), plan);
    let (api, edge) = (&site.origin_api(0), site.public(1));
    let url = format!("http://{edge}/live/rec/index.m3u8");
    let mut browser = browse(&format!("const [edge, url] = ['{edge}', '{url}'];{HLS_JS}"));
    until_said(&mut browser, "opened");

    let mut main = publish(&site.url(0, "live", "rec?priority=1"));
    until_on_air(api, "live/rec", "main");
    let mut backup = publish(&site.url(1, "live", "rec?priority=2"));
    until_stream(api, "live/rec", |it| len(&it["standby"]) == 1);
    let folders = ["/live/rec/", "/live/rec/@48p/"];
    let mut listings = folders.map(|folder| {
        let mut listing = Listing::default();
        listing.follow(edge, folder, |_| true);
        listing
    });
    until("both destinations have the stream", PLAYER, || {
        mediamtx.publishes("live/b") == 1 && nginx.count("publish: name='b'") == 1
    });
    let viewers = [
        Viewer::play(nginx.addr, "live", "b"),
        Viewer::play(edge, "live", "rec"),
    ];
    let mut players = [Kind::Vlc, Kind::GStreamerHls].map(|kind| Player::play(kind, &url));
    browser.say("play");
    let mut play_on = |step: &str, source: &str| {
        until_stream(api, "live/rec", |it| it["source"] == source);
        let before = players.each_ref().map(Player::pictures);
        browser.say(step);
        // Players are up to 8 s behind, so only later frames are those of the new source.
        until_ok(PLAYER, || {
            listings
                .iter_mut()
                .zip(folders)
                .for_each(|(it, folder)| it.follow(edge, folder, |_| true));
            let shown: Vec<_> = players
                .iter()
                .zip(before)
                .map(|(it, before)| it.pictures() - before)
                .collect();
            assert!(
                players.iter_mut().all(|it| it.ended().is_none()),
                "{step}: a player has ended"
            );
            shown
                .iter()
                .all(|it| *it >= 250)
                .then_some(())
                .ok_or(format!("{step}: VLC and GStreamer have shown {shown:?}"))
        });
        until_said(&mut browser, &format!("{step} plays"));
        viewers.iter().for_each(until_more);
    };
    play_on("start", "main");

    let began = Instant::now();
    main.kill();
    play_on("backup", "backup");
    backup.freeze();
    let seconds = std::env::var("SELVAGE_FALLBACK_SECONDS").map_or(0, |it| it.parse().unwrap());
    let until = Instant::now() + Duration::from_secs(seconds);
    for round in (0..).take_while(|round| *round == 0 || Instant::now() < until) {
        play_on(&format!("fallback {round}"), "fallback");
    }
    let stream = until_on_air(api, "live/rec", "fallback");
    assert_eq!(
        (&stream["video"]["width"], &stream["video"]["height"]),
        (&160.into(), &96.into())
    );
    let mut main = publish(&site.url(1, "live", "rec?priority=1"));
    play_on("returned", "main");
    let pause = viewers
        .iter()
        .map(|it| longest_pause(it, began))
        .max()
        .unwrap();
    for listing in &listings {
        let mut numbers = listing.0.values().map(|it| it.discontinuity);
        assert!(numbers.all(|it| it == 0), "{:?}", listing.0);
    }
    let source = peer::decode_file(Ffmpeg::Legacy, &show());
    let at_mediamtx = peer::decode(
        Ffmpeg::Legacy,
        &format!("rtmp://{}/live/b", mediamtx.rtmp),
        2,
    );
    at_mediamtx.but_the_last(3).shows(&source);
    assert_eq!(
        [
            mediamtx.publishes("live/b"),
            nginx.count("publish: name='b'")
        ],
        [1, 1]
    );

    main.terminate();
    api.until("/recordings/live/rec", |it| it["recording"] == false);
    let recorded = peer::decode_recording(
        Ffmpeg::Legacy,
        &format!("http://{edge}/recordings/live/rec.flv"),
    );
    assert!(
        recorded.video.len() > 750
            && recorded
                .video
                .iter()
                .filter(|it| !source.video.contains(it))
                .count()
                < 10
    );
    pause
}

mod timed {
    use super::*;

    #[test]
    fn destinations_and_players_survive_every_change_of_source() {
        tier::within(
            "the longest pause at a destination",
            Duration::from_secs(3),
            the_broadcast_stays_on_air(),
        );
    }
}
