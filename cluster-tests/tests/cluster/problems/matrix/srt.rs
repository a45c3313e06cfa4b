//! SRT publishers at the edge's own port.

use std::time::Duration;

use netlab::Impairment;
use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::weather::Weather;

use crate::jobs::stage::encoder;
use crate::problems::scene::{Scene, Timeouts};
use crate::product::site::Plan;
use crate::srt::{FFMPEG, publish};

pub(super) fn publishers(timeouts: Timeouts) {
    let mut scene = Scene::start(timeouts, Plan::of(1, 1));
    let (edge, clear) = (scene.site.cluster.srt(0), Impairment::default());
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
