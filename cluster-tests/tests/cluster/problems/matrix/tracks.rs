//! Tracks that arrive, and leave late or not at all.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use selvage_cluster_tests::lab::Cluster;
use selvage_cluster_tests::lab::peer::{Ffmpeg, encoder};
use selvage_cluster_tests::lab::rtsp::{RtspCamera, Script};

use crate::problems::scene::{Scene, Timeouts};
use crate::srt::{FFMPEG, url};

pub(super) fn not_carried(timeouts: Timeouts) {
    let mut scene = Scene::start(
        timeouts,
        Cluster::plan(1, 1).with("[jobs]\nhosts = ['*']\n"),
    );
    let (edge, srt) = (scene.site.public(0), scene.site.srt(0));
    let add = format!("push add live/a srt://{srt}?streamid=publish:live/b --name out");
    scene.site.cli(&add).well("push add");
    scene.fail();
    let sources = "-re -f lavfi -i color=s=64x48:r=25 -re -f lavfi -i sine=r=8000";
    let output = format!("-c:v libx264 -g 25 -c:a pcm_mulaw -f flv rtmp://{edge}/live/a");
    let _encoder = encoder(Ffmpeg::Legacy, &format!("{sources} {output}"));
    scene.begins("not_in_hls stream live/a", "G.711");
    scene.begins("track_not_sent job out", "gets no audio");
    scene.fail();
    let _viewer = encoder(
        FFMPEG,
        &format!("-i {} -f null -", url(srt, "", "read:live/a")),
    );
    scene.begins("track_not_sent stream live/a", "SRT viewers get no G.711");
    // The viewer's problem lasts for another minute.
    scene.forget();
}

pub(super) fn late(timeouts: Timeouts) {
    let camera = RtspCamera::start(|_, _| Script {
        audio: Some("PCMA/8000"),
        ..Script::default()
    });
    let folder = tempfile::tempdir().unwrap();
    let (script, real) = (folder.path().join("ffmpeg"), Ffmpeg::Legacy.command());
    let write = |rate: &str| {
        let slowed = format!("case \"$*\" in *matroska*) set -- {rate} \"$@\" ;; esac");
        fs::write(
            &script,
            format!(
                "#!/bin/sh\n{slowed}\nexec {:?} \"$@\"\n",
                real.get_program()
            ),
        )
        .unwrap();
    };
    write("-readrate 0.3");
    fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();
    let rules = format!("[jobs]\nffmpeg = {script:?}\nhosts = ['{}']\n", camera.addr);
    let mut scene = Scene::start(timeouts, Cluster::plan(1, 1).with(&rules));
    let add = format!("pull add live/door rtsp://{}/door --name door", camera.addr);
    scene.site.cli(&add).well("pull add");
    scene.fail();
    scene.begins("audio_late job door", "falls behind the video");
    write("");
    scene.site.cli("pull restart door").well("pull restart");
    scene.all_end();
}
