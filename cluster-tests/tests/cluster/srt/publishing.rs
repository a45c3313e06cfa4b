//! Encoders publish by SRT at one edge, and viewers at another one get the source's frames.

use std::net::SocketAddr;
use std::time::Duration;

use netlab::Impairment;
use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::peer::{Decoded, Ffmpeg, decode, decode_video};
use selvage_cluster_tests::lab::weather::Weather;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Viewer, http, until};

use super::{publish, url};

/// 5 % loss in each direction, and a round trip of 100 ms.
fn lossy() -> Impairment {
    Impairment {
        loss: 0.05,
        ..Impairment::delay(Duration::from_millis(50))
    }
}

/// Checks pictures and sound of `live/NAME` by RTMP and by HLS.
fn has_the_frames_of(fixture: Fixture, edge: SocketAddr, name: &str) {
    let (ffmpeg, playlist) = (fixture.ffmpeg(), format!("/live/{name}/live.m3u8"));
    let source = frames_of(fixture);
    until("the playlist exists", PLAYER, || {
        http::get(edge, &playlist).unwrap().0 == 200
    });
    std::thread::scope(|scope| {
        for url in [
            format!("rtmp://{edge}/live/{name}"),
            format!("http://{edge}{playlist}"),
        ] {
            let source = &source;
            scope.spawn(move || is_part_of(source, &decode_video(ffmpeg, &url, 4)));
        }
    });
}

pub(super) fn frames_of(fixture: Fixture) -> Decoded {
    let file = fixture.path().display().to_string();
    decode_video(fixture.ffmpeg(), &file, 3600)
}

#[track_caller]
pub(super) fn is_part_of(source: &Decoded, played: &Decoded) {
    played.shows(source);
    let repeated = [&source.audio[..]; 2].concat();
    let follows = |pair| repeated.windows(2).any(|it| it == pair);
    let gap = played.audio.windows(2).position(|pair| !follows(pair));
    assert_eq!(gap, None, "the packets of audio differ from the source's");
    assert!(
        played.video.len() >= 50 && played.audio.len() >= 80,
        "{played:?}"
    );
}

#[test]
fn ffmpeg_publishes_b_frames_and_hevc_with_encryption_across_the_wrap_of_the_clock() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("passphrase");
    std::fs::write(&file, "ten-or-more-characters\r\n").unwrap();
    let site = Cluster::plan(1, 2)
        .edge_keys(&format!("srt.passphrase_file = {file:?}\n"))
        .start();
    let (edge, other) = (site.srt(0), site.public(1));
    let secret = "passphrase=ten-or-more-characters&kmrefreshrate=64&kmpreannounce=24";
    // The 33 bits of MPEG-TS wrap after 3 s.
    let wrapping = ["-output_ts_offset", "95439.3"];
    let _encoders = [
        publish(
            Fixture::H264,
            &wrapping,
            &url(
                edge,
                &format!("{secret}&pbkeylen=32"),
                "#!::bmd_uuid=1,bmd_name=x,u=live/a",
            ),
        ),
        publish(
            Fixture::Hevc,
            &[],
            &url(edge, secret, "#!::r=live/b,m=publish,bmd_name=x"),
        ),
    ];
    std::thread::scope(|scope| {
        scope.spawn(|| has_the_frames_of(Fixture::H264, other, "a"));
        has_the_frames_of(Fixture::Hevc, other, "b");
    });
    let stream = site.api(1).until("/streams/live/b", |it| {
        it["publisher"]["srt"]["round_trip_ms"].is_u64()
    });
    let publisher = &stream["publisher"];
    assert_eq!(publisher["protocol"], "srt");
    assert_eq!(
        (
            &publisher["srt"]["latency_ms"],
            &publisher["srt"]["encrypted"]
        ),
        (&5000.into(), &true.into())
    );
}

#[test]
fn no_frame_is_missing_with_loss_and_delay_while_the_origin_is_killed() {
    let mut site = Cluster::plan(3, 2).start();
    let weather = Weather::before(site.srt(0), &lossy(), 1);
    let mut encoder = publish(
        Fixture::H264,
        &[],
        &url(weather.addr(), "", "publish:live/a"),
    );
    let (api, other) = (site.api(1), site.public(1));
    let before = api.until("/streams/live/a", |it| {
        it["video"].is_object() && it["origin"].is_string()
    });
    let source = frames_of(Fixture::H264);
    until("the playlist exists", PLAYER, || {
        http::get(other, "/live/a/live.m3u8").unwrap().0 == 200
    });
    std::thread::scope(|scope| {
        for url in [
            format!("rtmp://{other}/live/a"),
            format!("http://{other}/live/a/live.m3u8"),
        ] {
            let source = &source;
            scope.spawn(move || is_part_of(source, &decode_video(Ffmpeg::Legacy, &url, 12)));
        }
        api.until("/streams/live/a", |it| {
            it["viewers_by_protocol"]["rtmp"] == 1
        });
        let mut origins = site.origins.iter_mut();
        origins
            .find(|it| before["origin"] == it.id)
            .unwrap()
            .process
            .kill();
    });
    let after = api.until("/streams/live/a", |it| {
        it["origin"].is_string() && it["origin"] != before["origin"]
    });
    let srt = &after["publisher"]["srt"];
    assert_eq!(after["publisher"]["id"], before["publisher"]["id"]);
    assert!(
        srt["repaired_packets"].as_u64() > Some(0) && srt["round_trip_ms"].as_u64() >= Some(100),
        "{srt}"
    );
    assert_eq!(
        (&srt["dropped_packets"], &srt["dropped_frames"]),
        (&0.into(), &0.into())
    );
    assert_eq!(encoder.ended(), None);
}

#[test]
fn a_second_encoder_stands_by_and_a_lost_one_frees_its_name() {
    let site = Cluster::plan(1, 2).start();
    let start = |edge, id| publish(Fixture::H264, &[], &url(edge, "", id));
    let viewer = Viewer::play(site.public(1), "live", "a");
    let mut first = start(site.srt(0), "live/a?publisher=t");
    site.api(0)
        .until("/streams/live/a", |it| it["video"].is_object());
    let mut second = start(site.srt(1), "live/a?publisher=t");
    until("the second one stands by", PLAYER, || {
        site.edges[1].process.stderr().contains("standing by")
    });
    first.kill();
    site.api(0)
        .until("/streams/live/a", |it| it["edge"] == "edge-1");
    let count = viewer.count();
    until("the viewer goes on", PLAYER, || viewer.count() > count + 50);

    site.api(1).must(r#"POST /kicks {"stream":"live/a"}"#);
    until("a kicked encoder ends", PLAYER, || second.ended().is_some());
}

mod needs_system {
    use selvage_cluster_tests::lab::obs::Obs;
    use selvage_cluster_tests::lab::peer::program;
    use selvage_cluster_tests::lab::until_costly;
    use selvage_cluster_tests::lab::{Process, ports};

    use super::*;

    #[test]
    fn gstreamer_and_srt_live_transmit_publish_through_loss() {
        let site = Cluster::plan(1, 2).start();
        let weather = Weather::before(site.srt(0), &lossy(), 2);
        let (edge, other, relay) = (weather.addr(), site.public(1), ports::free(1)[0]);
        let pipeline = format!(
            "-q filesrc location={} ! flvdemux name=d d.video ! queue ! h264parse ! m. d.audio ! queue ! aacparse ! m. \
             mpegtsmux name=m alignment=7 ! srtsink uri=srt://{edge} latency=5000 streamid=live/a",
            Fixture::H264.lasting(300).display()
        );
        let mut gstreamer = program("gst-launch-1.0", "gstreamer1.0-tools");
        let mut transmit = program("srt-live-transmit", "srt-tools");
        transmit.args([
            format!("udp://{relay}"),
            format!("srt://{edge}?latency=5000&streamid=publish:live/b"),
        ]);
        let _encoders = [
            Process::spawn("GStreamer", gstreamer.args(pipeline.split_whitespace())),
            Process::spawn("srt-live-transmit", &transmit),
            publish(Fixture::Hevc, &[], &format!("udp://{relay}?pkt_size=1316")),
        ];
        std::thread::scope(|scope| {
            scope.spawn(|| has_the_frames_of(Fixture::H264, other, "a"));
            has_the_frames_of(Fixture::Hevc, other, "b");
        });
    }

    #[weight(graphical)]
    #[test]
    fn obs_publishes_with_a_key_and_a_passphrase_and_learns_of_a_wrong_one() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("passphrase");
        std::fs::write(&file, "ten-or-more-characters").unwrap();
        let mut plan = Cluster::plan(1, 2)
            .with("[[access.allow]]\nmay = ['publish']\nkey = 'k-7Qm4vT'\nas = 'live/amy'");
        plan = plan.edge_keys(&format!("srt.passphrase_file = {file:?}\n"));
        let site = plan.start();
        let server = format!(
            "srt://{}?latency=5000000&connect_timeout=30000",
            site.srt(0)
        );
        let obs = Obs::publish_to(
            &server,
            "live/k-7Qm4vT",
            Some(("", "ten-or-more-characters")),
        );
        until_costly("OBS has started and publishes", PLAYER, || {
            let (_, stream) = site.api(0).ask("GET /streams/live/amy");
            (stream["video"]["width"] == 320).then_some(())
        });
        let played = decode(
            Ffmpeg::Legacy,
            &format!("rtmp://{}/live/amy", site.public(1)),
            3,
        );
        assert!(
            played.video.len() >= 10 && played.audio.len() >= 50,
            "{played:?}"
        );
        drop(obs);
        let refused = Obs::publish_to(&server, "live/k-7Qm4vT", Some(("", "other-characters")));
        until("OBS names the reason", PLAYER, || {
            refused.log().to_lowercase().contains("wrong password")
        });
    }
}
