//! The qualities of a channel follow a withdrawal of its broadcast.

use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use selvage_cluster_tests::lab::fixture::Fixture;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::jobs::with_ffmpeg;
use selvage_cluster_tests::lab::live::is_picture;
use selvage_cluster_tests::lab::peer::publish;
use selvage_cluster_tests::lab::playlists::variants;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, Viewer, stays, until};

use super::create;

fn video_frames(viewer: &Viewer) -> usize {
    viewer.look(|seen| {
        seen.media
            .iter()
            .filter(|(_, message)| is_picture(message))
            .count()
    })
}

/// Puts the channel on air with the quality `120p`. Returns the encoder, and the folders of both variants.
fn transcode(site: &Cluster) -> (Process, Vec<String>) {
    let api = site.origins[0].api();
    create(&api, false);
    api.must(r#"POST /channels/choir/qualities {"transcode":[{"height":120,"bitrate":"100k"}]}"#);
    let encoder = publish(Fixture::H264, &site.url(0, "live", "choir"));
    (encoder, variants(site.public(0), "live/choir", 2).1)
}

#[test]
fn a_transcoder_that_is_behind_drops_the_frames_of_a_hidden_broadcast() {
    let site = Cluster::plan(1, 1).start_with(&with_ffmpeg());
    let (api, edge) = (site.origins[0].api(), site.public(0));
    let (mut encoder, _) = transcode(&site);
    let viewer = Viewer::play_live(edge, "live", "choir?rendition=120p");
    until("the quality has frames", PLAYER, || {
        video_frames(&viewer) > 0
    });
    let ffmpeg = Pid::from_raw(site.children().into_keys().next().unwrap()).unwrap();
    kill_process(ffmpeg, Signal::STOP).unwrap();
    let source = Viewer::play_live(edge, "live", "choir");
    until("FFmpeg is behind", PLAYER, || video_frames(&source) > 100);
    encoder.terminate();
    api.until("/broadcasts/latest?stream=live/choir", |broadcast| {
        broadcast["state"] != "on_air"
    });

    api.must(r#"POST /broadcasts/latest?stream=live/choir {"visibility":"hidden"}"#);
    let before = video_frames(&viewer);
    let _has_ended = kill_process(ffmpeg, Signal::CONT);
    stays(
        "the quality sends no more frames",
        Duration::from_secs(3),
        || video_frames(&viewer) == before,
    );
}

/// A playlist names the other variants while its own is locked, and each request passes the grant's withdrawals to its variant.
#[test]
fn concurrent_requests_for_playlists_with_qualities_are_all_answered() {
    let site = Cluster::plan(1, 1).start_with(&with_ffmpeg());
    let (edge, (_encoder, folders)) = (site.public(0), transcode(&site));
    std::thread::scope(|scope| {
        for folder in folders.iter().cycle().take(8) {
            let request = Request::new("GET", &format!("{folder}low.m3u8"));
            scope.spawn(move || {
                for _ in 0..200 {
                    assert_eq!(request.send(edge).unwrap().status, 200);
                }
            });
        }
    });
}
