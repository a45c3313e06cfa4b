//! WHIP publishers without a browser.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

use selvage_cluster_tests::lab::fixture::cached;
use selvage_cluster_tests::lab::mediamtx::MediaMtx;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, encoder};
use selvage_cluster_tests::lab::playlists::segments;
use selvage_cluster_tests::lab::{PLAYER, Process, http, until, until_ok};
use selvage_cluster_tests::target::target_dir;

use super::caller::until_answered;
use super::playing::delete;
use super::site;

const CLIENTS: [&str; 3] = ["ffmpeg", "aiortc", "datachannel"];

/// Every 2 s, a flash and a beep begin together.
fn flashes() -> PathBuf {
    cached("flashes.ts", |path| {
        let arguments = format!(
            "-f lavfi -i nullsrc=s=2x2:r=50,format=gray,geq=lum='255*lt(mod(N,100),10)',scale=64:48 \
             -f lavfi -i aevalsrc='sin(6283*t)*lt(mod(t,2),0.2)/2':s=48000 -t 240 \
             -pix_fmt yuv420p -c:v libx264 -profile:v baseline -g 100 -sc_threshold 0 -ac 2 -c:a libopus -f mpegts -y {}",
            path.display()
        );
        let made = encoder(Ffmpeg::Modern, &arguments).wait(2 * PLAYER);
        made.well("ffmpeg");
    })
}

/// Publishes `live/CLIENT`.
fn publish(client: &str, edge: SocketAddr) -> Process {
    let (file, url) = (flashes(), format!("http://{edge}/live/{client}/whip"));
    if client == "ffmpeg" {
        let output = format!("-c copy -f whip -handshake_timeout 60000 {url}");
        return encoder(
            Ffmpeg::Modern,
            &format!("-re -i {} {output}", file.display()),
        );
    }
    Process::spawn(client, python(client).arg(file).arg(url))
}

/// `publisher.py`, without its file and its URL.
pub(super) fn python(client: &str) -> Command {
    let mut python = Command::new(target_dir().join("peers/webrtc-python/bin/python3"));
    python.env("PYTHONPATH", target_dir().join("peers/webrtc"));
    python.args(["-c", include_str!("publisher.py"), client]);
    python
}

/// Waits for HLS with segments of about 2 s, and returns by how many milliseconds a flash follows its beep there.
#[track_caller]
pub(super) fn skew_in_hls(edge: SocketAddr, name: &str) -> f64 {
    until_ok(PLAYER, || {
        let all = segments(edge, &format!("/live/{name}/"));
        let usual = all
            .values()
            .filter(|it| (1_900..3_000).contains(&it.duration_ms));
        (usual.count() >= 5)
            .then_some(())
            .ok_or(format!("{name}: {all:#?}"))
    });
    let mut player = Ffmpeg::Modern.command();
    let arguments = format!(
        "-nostdin -nostats -t 5 -i http://{edge}/live/{name}/live.m3u8 -vf blackdetect=d=0.5 -af silencedetect=n=0.1:d=0.5 -f null -"
    );
    let played = Process::spawn("ffmpeg", player.args(arguments.split(' ')));
    let log = played.wait(PLAYER).well("ffmpeg").stderr;
    let [flash, beep] = ["black_end:", "silence_end:"].map(|label| {
        let first = log
            .split(label)
            .nth(1)
            .and_then(|it| it.split_whitespace().next());
        let seconds = first.unwrap_or_else(|| panic!("{name} lacks a track: {log}"));
        seconds.parse::<f64>().unwrap() * 1_000.0
    });
    (flash - beep + 1_000.0).rem_euclid(2_000.0) - 1_000.0
}

#[test]
fn what_other_clients_publish_plays_by_hls_and_whep_and_is_pushed_with_aac() {
    let destination = MediaMtx::start();
    let url = format!("rtmp://{}/live/{{name}}", destination.rtmp);
    let site = site(
        1,
        2,
        &format!("[[push]]\nstreams = 'live/*'\nurl = '{url}'\n"),
    );
    let _publishers = CLIENTS.map(|client| publish(client, site.public(0)));
    for client in CLIENTS {
        skew_in_hls(site.public(1), client);
        let mut viewer = until_answered(site.public(1), &format!("/live/{client}/whep")).connect();
        viewer.until_more(25, 25);
        let path = format!("live/{client}");
        until("the push arrives", PLAYER, || {
            destination.publishes(&path) > 0
        });
        let url = format!("rtmp://{}/{path}", destination.rtmp);
        let mut probe = peer::program("ffprobe", "ffmpeg");
        probe.args(["-v", "error", "-show_entries", "stream=codec_name", &url]);
        let codecs = Process::spawn("ffprobe", &probe).wait(PLAYER).stdout;
        assert!(
            codecs.contains("=aac") && codecs.contains("=h264"),
            "{client}: {codecs}"
        );
    }
    let has_converted = site.children().values().any(|it| it.contains("libopus"));
    assert!(!has_converted, "WHEP needs no conversion of these streams");
}

#[test]
fn publisher_and_viewer_keep_their_sessions_while_each_origin_is_killed() {
    let mut site = site(3, 2, "");
    let _publisher = publish("ffmpeg", site.public(0));
    let mut viewer = until_answered(site.public(1), "/live/ffmpeg/whep").connect();
    for origin in &mut site.origins {
        viewer.until_more(25, 25);
        origin.process.kill();
        viewer.until_more(150, 150);
        origin.start_again();
        viewer.until("the origin is ready", |_| origin.is_ready());
    }
}

#[test]
fn the_key_of_a_channel_as_the_bearer_token_publishes_and_is_recorded_and_a_backup_takes_over() {
    let site = site(1, 2, "");
    let channel = site
        .api(0)
        .must(r#"POST /channels {"name":"a","record":true}"#);
    let key = channel["key"].as_str().unwrap();
    let publish = |edge: usize, query: &str| {
        let output = format!("-c copy -f whip -handshake_timeout 60000 -authorization {key}");
        let url = format!("http://{}/live/whip{query}", site.public(edge));
        encoder(
            Ffmpeg::Modern,
            &format!("-re -i {} {output} {url}", flashes().display()),
        )
    };
    let mut main = publish(0, "");
    let mut viewer = until_answered(site.public(1), "/live/a/whep").connect();
    let by_query = format!("/live/whip?priority=2&key={key}");
    assert_eq!(
        delete(
            site.public(1),
            &until_answered(site.public(1), &by_query).location()
        ),
        200
    );
    let _backup = publish(1, "?priority=2");
    viewer.until_more(100, 100);
    main.kill();
    let viewer = viewer.keep();
    site.api(0)
        .until("/streams/live/a", |it| it["source"] == "backup");
    until_ok(PLAYER, || {
        let (_, list) = http::get(site.public(0), "/recordings/live/a/index.m3u8").unwrap();
        list.contains("#EXTINF").then_some(()).ok_or(list)
    });
    assert!(!viewer.is_closed());
    for edge in &site.edges {
        assert!(!edge.process.stderr().contains(key));
    }
}

#[test]
fn a_publisher_is_told_the_name_that_its_key_gives_and_a_track_that_it_only_offers_is_a_problem() {
    let site = site(1, 1, "[problems]\nstall = '2s'\n");
    let channel = site.api(0).must(r#"POST /channels {"name":"main"}"#);
    let path = format!("/live/other/whip?key={}", channel["key"].as_str().unwrap());
    let answered = until_answered(site.public(0), &path);
    assert_eq!(
        answered.response.header("selvage-stream"),
        Some("live/main")
    );
    let (mut publisher, began) = (answered.connect(), Instant::now());
    until("the missing video is a problem", PLAYER, || {
        publisher.step();
        publisher.send_audio(began.elapsed());
        let problems = site.api(0).must("GET /problems").to_string();
        problems.contains("has announced video, but sends none")
    });
}

mod timed {
    use super::*;

    #[test]
    fn hls_has_both_tracks_within_50_ms_of_each_other() {
        let site = site(1, 2, "");
        for client in CLIENTS {
            let _publisher = publish(client, site.public(0));
            let skew = skew_in_hls(site.public(1), client);
            println!("{client}: {skew:.0} ms");
            assert!(skew.abs() <= 50.0, "{client}: {skew} ms");
        }
    }
}
