//! SRT publishers at the edge's own port.

use std::time::Duration;

use netlab::Impairment;
use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::Cluster;
use selvage_cluster_tests::lab::peer::encoder;
use selvage_cluster_tests::lab::weather::Weather;

use crate::problems::scene::{Scene, Timeouts};
use crate::srt::{FFMPEG, publish};

pub(super) fn publishers(timeouts: Timeouts) {
    let mut scene = Scene::start(
        timeouts,
        Cluster::plan(1, 1).with("[jobs]\nffmpeg = '/absent'\n"),
    );
    let (edge, clear) = (scene.site.srt(0), Impairment::default());
    let url = |edge, name| {
        format!("srt://{edge}?latency=600000&connect_timeout=30000&streamid=live/{name}")
    };
    let weather = Weather::before(edge, &clear, 1);
    let _far = publish(Fixture::H264, &[], &url(weather.addr(), "far"));
    let mut lost = publish(Fixture::H264, &[], &url(edge, "lost"));
    for name in ["far", "lost"] {
        scene.api.until(&format!("/streams/live/{name}"), |it| {
            it["video"].is_object()
        });
    }

    scene.fail();
    weather.turns(&Impairment {
        loss: 0.2,
        ..Impairment::delay(Duration::from_millis(400))
    });
    lost.kill();
    let encode = |codecs: &str, name| {
        let sources = "-re -f lavfi -i color=s=64x48:r=25 -re -f lavfi -i sine=r=16000";
        let output = url(edge, name);
        encoder(FFMPEG, &format!("{sources} {codecs} -f mpegts {output}"))
    };
    let mut old = encode("-c:v mpeg2video -c:a mp2", "old");
    // With a copied stream, FFmpeg's muxer would put the parameter sets back.
    let without_sets = "-c:v libx264 -g 25 -bsf:v filter_units=remove_types=7|8 -c:a aac";
    let mut blind = encode(without_sets, "blind");
    scene.begins("track_skipped stream live/old", "MPEG-2 video");
    scene.begins("frames_dropped stream live/far", "frames are dropped");
    scene.begins("not_in_hls stream live/old", "MP2");
    scene.begins(
        "track_skipped stream live/blind",
        "parameter sets are missing",
    );
    scene.begins("packets_lost stream live/far", "lost for good");
    scene.begins("srt_latency stream live/far", "less than three round trips");
    scene.begins("publisher_lost stream live/lost", "connection has broken");

    weather.turns(&clear);
    old.terminate();
    blind.terminate();
    let _returned = publish(Fixture::H264, &[], &url(edge, "lost"));
    scene.all_end();
}

pub(super) fn unplayable(timeouts: Timeouts) {
    let mut scene = Scene::start(
        timeouts,
        Cluster::plan(1, 1).with("[jobs]\nffmpeg = '/absent'\n"),
    );
    let edge = scene.site.srt(0);
    let streams = [
        ("dolby", "-c:a ac3", "first audio track to AAC"),
        (
            "layout",
            "-c:a aac -ac 2 -aac_pce 1",
            "stereo or standard 5.1",
        ),
        ("open", "-x264-params open-gop=1 -c:a aac", "closed GOPs"),
    ];
    scene.fail();
    let mut encoders = streams.map(|(name, settings, _)| {
        let sources = "-re -f lavfi -i testsrc=s=64x48:r=25 -re -f lavfi -i sine=r=48000";
        let video = "-c:v libx264 -preset veryfast -pix_fmt yuv420p -g 25";
        let url = format!("srt://{edge}?latency=600000&connect_timeout=30000&streamid=live/{name}");
        encoder(
            FFMPEG,
            &format!("{sources} {video} {settings} -f mpegts {url}"),
        )
    });
    for (name, _, setting) in streams {
        scene.begins(&format!("not_in_browsers stream live/{name}"), setting);
    }

    for encoder in &mut encoders {
        encoder.terminate();
    }
    scene.all_end();
}
