//! Pulls and pushes over SRT, with FFmpeg (libsrt) and MediaMTX (gosrt) at the other end.

use std::io::Write as _;
use std::net::TcpListener;
use std::time::Instant;

use selvage_cluster_tests::lab::fixture::Fixture;
use selvage_cluster_tests::lab::mediamtx::{MediaMtx, PASSPHRASE};
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, encoder};
use selvage_cluster_tests::lab::process::PLANTED;
use selvage_cluster_tests::lab::raw::{Raw, kind};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, ports, until};

/// Options with which the sender changes its key several times in a few seconds.
const REFRESH: &str = "kmrefreshrate=60&kmpreannounce=25";

/// A rule for the stream `live/STREAM`.
fn rule(kind: &str, name: &str, stream: &str, url: &str) -> String {
    format!("[[{kind}]]\nname = '{name}'\nstreams = 'live/{stream}'\nurl = '{url}'\n")
}

fn pull(name: &str, url: &str) -> String {
    rule("pull", name, name, url)
}

/// FFmpeg sends the fixture, again and again.
fn send(url: &str) -> Process {
    let file = Fixture::H264.path();
    let input = format!("-re -stream_loop -1 -i {}", file.display());
    encoder(Ffmpeg::Modern, &format!("{input} -c copy -f mpegts {url}"))
}

/// Checks that each URL has the video frames of the fixture, and audio.
fn show_the_fixture(urls: &[String]) {
    let file = peer::decode_file(Ffmpeg::Modern, &Fixture::H264.path());
    std::thread::scope(|scope| {
        for url in urls {
            scope.spawn(|| {
                let decoded = peer::decode(Ffmpeg::Modern, url, 3);
                assert!(decoded.video.len() > 25 && decoded.audio.len() > 25);
                decoded.but_the_last(3).shows(&file);
            });
        }
    });
}

#[test]
fn a_listener_and_a_caller_pull_encrypted_streams_from_libsrt_without_ffmpeg() {
    let (addrs, secret) = (ports::free(3), format!("passphrase={PLANTED}-of-srt"));
    let [own, server, guarded] = [addrs[0], addrs[1], addrs[2]];
    let _servers = [server, guarded]
        .map(|addr| send(&format!("srt://{addr}?mode=listener&{secret}&{REFRESH}")));
    let rules = [
        // The encoder calls another address than the one from which the system would answer.
        pull(
            "listener",
            &format!(
                "srt://0.0.0.0:{}?mode=listener&{secret}&pbkeylen=24",
                own.port()
            ),
        ),
        pull(
            "caller",
            &format!("srt://{server}?{secret}&pbkeylen=32&latency=1000000"),
        ),
        pull("wrong", &format!("srt://{guarded}?{secret}-not")),
    ];
    let site = Cluster::plan(1, 1).start_with(&rules.concat());
    let call = format!("srt://{own}?{secret}&{REFRESH}&connect_timeout=30000");
    let mut first = send(&call);
    let why = site.until_error("wrong", "refused");
    assert!(why.contains("wrong passphrase (SRT reason 10)"), "{why}");
    site.until_running("listener");
    site.until_running("caller");
    site.until_job("listener", |it| it["srt"]["round_trip_ms"].is_u64());
    // A second encoder does not disturb the first.
    assert!(!send(&call).wait(PLAYER).status.success());
    show_the_fixture(&["listener", "caller"].map(|name| site.url(0, "live", name)));
    assert!(site.children().is_empty());
    assert!(site.jobs("listener").unwrap()[0]["error"].is_null());

    first.terminate();
    site.until_job("listener", |it| it["state"] == "idle");
    let mut second = send(&call);
    site.until_running("listener");

    // An encoder that restarts takes its own place, and the times of viewers go on although its clock begins anew.
    let mut viewer = Raw::connect(site.public(0), "live").unwrap();
    let stream = viewer.create_stream().unwrap();
    viewer.play(stream, "listener").unwrap();
    let mut next_time = || loop {
        let message = viewer.read_media().unwrap();
        if message.kind == kind::VIDEO && message.body[1] == 1 {
            break message.time;
        }
    };
    let mut times: Vec<_> = (0..50).map(|_| next_time()).collect();
    second.kill();
    let mut third = send(&call);
    times.extend((0..100).map(|_| next_time()));
    assert!(times.is_sorted_by(|a, b| a < b), "{times:?}");
    assert_eq!(third.ended(), None);
}

#[test]
fn pushes_reach_gosrt_and_libsrt_and_a_refusal_has_its_reason() {
    let (server, player) = (MediaMtx::start(), ports::free(1)[0]);
    let mediamtx = format!("srt://{}?passphrase={PASSPHRASE}&{REFRESH}", server.srt);
    let ffmpeg = format!("srt://{player}?passphrase=phrase-of-ffmpeg");
    let rules = [
        "[jobs]\nhosts = ['*']\n".to_owned(),
        rule("push", "gosrt", "a", &mediamtx) + "key = 'publish:live/encrypted'\n",
        rule(
            "push",
            "refused",
            "a",
            &format!("{mediamtx}&streamid=publish:{PLANTED}"),
        ),
    ];
    let site = Cluster::plan(1, 1).start_with(&rules.concat());
    let _publisher = peer::publish(Fixture::H264, &site.url(0, "live", "a"));
    site.until_running("gosrt");
    let why = site.until_error("refused", "refused");
    assert!(why.contains("(SRT reason 2)"), "{why}");

    until("MediaMTX has the stream", PLAYER, || {
        server.publishes("live/encrypted") == 1
    });
    for command in [
        format!("pull add live/back {mediamtx}&streamid=read:live/encrypted --name back"),
        format!("push add live/a {ffmpeg}&{REFRESH}&connect_timeout=30000 --name libsrt"),
    ] {
        site.cli(&command).well("add");
    }
    let short = site.cli(&format!("push add live/a srt://{player}?passphrase=short"));
    assert!(short.stderr.contains("10 to 80 bytes"), "{}", short.stderr);
    site.until_running("back");
    show_the_fixture(&[
        site.url(0, "live", "back"),
        format!("{ffmpeg}&mode=listener"),
    ]);
    assert_eq!(server.publishes("live/encrypted"), 1);
}

/// Three steps forward in the file stand for a day. Its last 80 video frames cross the point at which the 33 bits of MPEG-TS
/// have gone round once.
#[test]
fn the_times_of_an_encoder_advance_after_26_hours() {
    let addr = ports::free(1)[0];
    let url = format!("srt://{addr}?passphrase=0123456789");
    let site = Cluster::plan(1, 1).start_with(&pull("a", &format!("{url}&mode=listener")));
    let mut viewer = Raw::connect(site.public(0), "live").unwrap();
    let stream = viewer.create_stream().unwrap();
    viewer.play(stream, "a").unwrap();
    // libsrt stops sending when FFmpeg ends, so FFmpeg reads from a connection that stays open.
    let input = TcpListener::bind(ports::any()).unwrap();
    let _encoder = encoder(
        Ffmpeg::Modern,
        &format!(
            "-probesize 32 -analyzeduration 1 -f data -raw_packet_size 1316 -i tcp://{} -map 0 -c copy \
             -flush_packets 1 -f data {url}&connect_timeout=30000",
            input.local_addr().unwrap()
        ),
    );
    let mut input = input.accept().unwrap().0;
    let file = include_bytes!("../../../media/ts-clock-comes-round.ts");
    let (mut times, began) = (Vec::new(), Instant::now());
    let mut receive = |frames: usize| {
        while times.len() < frames {
            let message = viewer.read().unwrap();
            assert!(began.elapsed() < SOON, "only {times:?}");
            if message.kind == kind::VIDEO && message.body[1] == 1 {
                times.push(message.time);
            }
        }
    };
    // The encoder stays about 2 s ahead of the viewer, which would skip frames if all 12 s came at once.
    let mut sent = 0;
    for packets in file.chunks(1316) {
        input.write_all(packets).unwrap();
        let is_video_start = |it: &&[u8]| *it == [0, 0, 1, 0xe0];
        sent += packets.windows(4).filter(is_video_start).count();
        receive(sent.saturating_sub(20));
    }
    site.until_running("a");
    // The last of the 120 frames ends only with the stream.
    receive(119);
    let steps: Vec<_> = times[40..].windows(2).map(|it| it[1] - it[0]).collect();
    assert_eq!(steps, [100; 78]);
}
