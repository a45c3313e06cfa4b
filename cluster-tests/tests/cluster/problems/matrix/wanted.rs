//! The rows of what should run, and does not.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use selvage_cluster_tests::lab::api::len;
use selvage_cluster_tests::lab::camera::Camera;
use selvage_cluster_tests::lab::peer::Ffmpeg;
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::{Cluster, stays};

use crate::channels::poster_file;
use crate::problems::scene::{Scene, Timeouts};

/// Writes an FFmpeg that fails while the file `broken` is in `folder`. Returns the table `jobs` that names it.
fn jobs_with_ffmpeg(folder: &Path) -> String {
    let (script, broken) = (folder.join("ffmpeg"), folder.join("broken"));
    let real = Ffmpeg::Legacy.command().get_program().to_owned();
    let text = format!("#!/bin/sh\n[ ! -e {broken:?} ] || exit 1\nexec {real:?} \"$@\"\n");
    fs::write(&script, text).unwrap();
    fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();
    format!("[jobs]\nffmpeg = {script:?}\nimages = {folder:?}\n")
}

pub(super) fn off_air(timeouts: Timeouts) {
    let folder = tempfile::tempdir().unwrap();
    let [broken, image] = ["broken", "break.png"].map(|it| folder.path().join(it));
    fs::write(&broken, "").unwrap();
    let access = "[[access.allow]]\nmay = ['play']\non = 'live/choir'\n";
    let plan = Cluster::plan(1, 1).with(&jobs_with_ffmpeg(folder.path()));
    let mut scene = Scene::start(timeouts, plan.with(access));
    let (api, edge) = (scene.api.clone(), scene.site.public(0));
    let old = api.must(r#"POST /channels {"name": "choir"}"#)["key"].clone();
    let new = api.must("POST /channels/choir/key {}")["key"].clone();

    scene.fail();
    api.must(r#"POST /channels {"name": "closed"}"#);
    api.must("POST /channels/choir/qualities {}");
    for _ in 0..2 {
        let mut encoder = Raw::connect(edge, "live").unwrap();
        let stream = encoder.create_stream().unwrap();
        let answer = encoder.publish(stream, old.as_str().unwrap());
        assert_ne!(answer.unwrap_or_default(), "NetStream.Publish.Start");
    }
    scene.begins("channel_closed stream live/closed", "no access rule");
    scene.begins("old_key stream live/choir", "channel-choir");
    scene.begins("rule_unready job choir.qualities", "edge-0");
    api.must(r#"POST /channels/closed {"private": true}"#);
    fs::remove_file(&broken).unwrap();
    let mut encoder = Raw::connect(edge, "live").unwrap();
    let stream = encoder.create_stream().unwrap();
    encoder.publish(stream, new.as_str().unwrap()).unwrap();
    api.must(r#"POST /kicks {"stream": "live/choir"}"#);
    scene.all_end();

    scene.fail();
    api.must(r#"POST /channels/choir/fallback {"image": "break.png"}"#);
    api.must(r#"POST /channels/closed/fallback {"file": "vod/none"}"#);
    scene.begins("fallback_unready job choir.fallback", "break.png");
    scene.begins("fallback_unready job closed.fallback", "vod/none");
    fs::copy(poster_file("png"), &image).unwrap();
    api.must("DELETE /channels/closed/fallback");
    scene.all_end();
    api.until("/problems", |it| len(&it["problems"]) == 0);
    stays(
        "healthy channels have no problem",
        Duration::from_secs(3),
        || len(&api.must("GET /problems")["problems"]) == 0,
    );
}

pub(super) fn on_air(timeouts: Timeouts) {
    let (folder, destination) = (tempfile::tempdir().unwrap(), Cluster::start(1, 1));
    let broken = folder.path().join("broken");
    fs::write(&broken, "").unwrap();
    let rules = format!(
        "{}default_fallback = '1m'\n[[push]]\nstreams = 'live/a'\nurl = '{}'\n",
        jobs_with_ffmpeg(folder.path()),
        destination.url(0, "live", "a")
    );
    let mut scene = Scene::start(timeouts, Cluster::plan(1, 2).with(&rules));
    let edges = [0, 1].map(|it| scene.site.public(it));

    scene.fail();
    let _main = Camera::start(edges[0], "a");
    let backup = Camera::start(edges[1], "a?priority=2");
    scene.begins("fallback_unready job default-fallback", "");
    fs::remove_file(&broken).unwrap();
    scene
        .api
        .until("/streams/live/a", |it| it["seconds"].as_u64() >= Some(4));

    scene.fail();
    drop(backup);
    scene.begins("backup_left stream live/a", "priority 2");
    let _returned = Camera::start(edges[0], "a?priority=2");
    scene.all_end();
}

pub(super) fn draining(timeouts: Timeouts) {
    let plan = Cluster::plan(1, 1).edge_keys("publish.drain_grace = '10m'");
    let mut scene = Scene::start(timeouts, plan);
    let edge = scene.site.public(0);
    let [camera, _other] = ["a", "other"].map(|name| Camera::start(edge, name));
    scene.api.until("/overview", |it| it["streams"] == 2);
    scene.fail();
    scene.site.edges[0].process.terminate();
    scene.begins("drain_deadline stream live/a", "disconnects it at");
    drop(camera);
    scene.all_end();
}

pub(super) fn script(timeouts: Timeouts) {
    let mut scene = Scene::start(timeouts, Cluster::plan(1, 1));
    scene
        .api
        .must(r#"POST /apps/notes/deploy {"files": {"main.asc": "1;"}}"#);
    scene.api.until("/problems", |it| len(&it["problems"]) == 0);

    scene.fail();
    scene.api.must("POST /apps/notes/rollback");
    scene.begins("script_missing node edge-0", "notes");
    scene.api.must("POST /apps/notes/rollback");
    scene.all_end();
}
