//! WHEP viewers that lack a track, and a client that cannot reach the announced address.

use selvage_cluster_tests::lab::Cluster;
use selvage_cluster_tests::lab::peer::{Ffmpeg, encoder};

use crate::problems::scene::{Scene, Timeouts};
use crate::webrtc::caller::{post, until_answered};

pub(super) fn clients(timeouts: Timeouts) {
    let plan = Cluster::plan(1, 1).with("[jobs]\nffmpeg = '/absent'\n");
    let mut scene = Scene::start(timeouts, plan);
    let edge = scene.site.public(0);
    let encode = |audio: &str| {
        let sources = "-re -f lavfi -i color=s=64x48:r=25 -re -f lavfi -i sine=r=48000";
        let output = format!("-c:v libx264 -bf 0 -g 25 -c:a {audio} -f flv rtmp://{edge}/live/a");
        encoder(Ffmpeg::Modern, &format!("{sources} {output}"))
    };
    let mut first = encode("aac");
    let mut viewer = until_answered(edge, "/live/a/whep").connect();
    scene.fail();
    viewer.until_more(25, 0);
    let _viewer = viewer.keep();
    let _never_connected = post(edge, "/live/lost/whip", &[]).unwrap();
    scene.begins("not_in_webrtc stream live/a", "Set the encoder to Opus");
    let cause = format!("announced udp://{}", edge.ip());
    scene.begins("webrtc_unreachable node edge-0", &cause);

    // The name is refused for as long as the first encoder sends.
    first.terminate();
    scene
        .site
        .api(0)
        .until("/overview", |it| it["streams"] == 0);
    let _second = encode("libopus");
    scene
        .site
        .api(0)
        .until("/overview", |it| it["streams"] == 1);
    until_answered(edge, "/live/a/whep")
        .connect()
        .until_more(25, 50);
    scene.all_end();
}
