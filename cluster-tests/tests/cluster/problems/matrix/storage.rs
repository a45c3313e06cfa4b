//! The rows of the recorder, the repair and the disks.

use std::fs;
use std::path::{Path, PathBuf};

use selvage_cluster_tests::lab::camera::Camera;
use selvage_cluster_tests::lab::feed::{tags, video_frames};
use selvage_cluster_tests::lab::fixture::encoded;
use selvage_cluster_tests::lab::jobs::index;
use selvage_cluster_tests::lab::minio::{Fault, Minio};
use selvage_cluster_tests::lab::netstream::NetStream;
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::raw::Message;
use selvage_cluster_tests::lab::{
    Cluster, PLAYER, SOON, http, numbered, origins, until, until_costly, until_ok,
};

use crate::problems::scene::{Scene, Timeouts};

/// A file in the place of a folder, which stops root, too. Dropping it brings the folder back.
struct Blocked(PathBuf);

impl Blocked {
    fn folder(path: &Path) -> Self {
        fs::create_dir_all(path).unwrap();
        fs::rename(path, path.with_extension("away")).unwrap();
        // The server may create the folder again in between.
        until("a file is in the folder's place", SOON, || {
            let _absent = fs::remove_dir_all(path);
            fs::write(path, "").is_ok()
        });
        Self(path.to_owned())
    }
}

impl Drop for Blocked {
    fn drop(&mut self) {
        let _removed = fs::remove_file(&self.0);
        let _was_created_again = fs::rename(self.0.with_extension("away"), &self.0);
    }
}

pub(super) fn recorder(timeouts: Timeouts) {
    let folder = tempfile::tempdir().unwrap();
    let files = folder.path().join("files");
    let origin_keys = format!("record.files.folder = {files:?}\n");
    let mut scene = Scene::start(timeouts, Cluster::plan(1, 1).origin_keys(&origin_keys));
    let _cameras = ["rec", "rec-off"].map(|name| Camera::start(scene.site.public(0), name));
    for name in ["rec", "rec-off"] {
        scene
            .api
            .until(&format!("/recordings/live/{name}"), |_| true);
    }

    scene.fail();
    let blocked = Blocked::folder(&files);
    scene
        .api
        .must(r#"POST /recordings/live/rec-off {"record":false}"#);
    scene.begins(
        "recording_off recording live/rec-off",
        "turned off for this name",
    );
    scene.begins("folder_unusable node origin-0", "record.files.folder");
    scene.begins("file_failed node origin-0", "could not be written");
    drop(blocked);
    // The next file ends the problem.
    for record in [true, false, true] {
        let length = |it: &serde_json::Value| it["bytes"].as_u64();
        let before = length(&scene.api.must("GET /recordings/live/rec-off"));
        scene.api.must(&format!(
            r#"POST /recordings/live/rec-off {{"record":{record}}}"#
        ));
        scene.api.until("/recordings/live/rec-off", |it| {
            !record || length(it) > before
        });
    }
    scene.all_end();

    scene.fail();
    let origin = &scene.site.origins[0];
    let blocked = Blocked::folder(&origin.data().join("recordings"));
    scene.begins("disk_unwritable node origin-0", "is no folder");
    scene.begins(
        "not_recorded recording live/rec",
        "Segments cannot be written",
    );
    assert_eq!(scene.api.must("GET /streams/live/rec")["recording"], false);
    assert!(
        origin
            .readiness()
            .unwrap_err()
            .contains("folder for recordings")
    );
    let waited = origins::command(origin.addr, &["wait", "--timeout", "1s"]);
    assert!(!waited.status.success(), "{waited:?}");
    let (status, refusal) = scene
        .api
        .ask(r#"POST /recordings/live/rec {"record":true}"#);
    assert_eq!(status, 409, "{refusal}");
    drop(blocked);
    scene.all_end();
    until_ok(SOON, || origin.readiness());
    scene
        .api
        .until("/streams/live/rec", |it| it["recording"] == true);
}

pub(super) fn tail(timeouts: Timeouts) {
    let mut scene = Scene::start(timeouts, Cluster::plan(1, 1));
    let camera = Camera::start(scene.site.public(0), "rec");
    scene.api.until("/recordings/live/rec", |_| true);
    // The origin is down while the publish ends, so it cannot report a running publish as `not_recorded`.
    let origin = &mut scene.site.origins[0];
    origin.process.kill();
    drop(camera);
    let blocked = Blocked::folder(&origin.data().join("recordings"));
    let edge = &scene.site.edges[0].process;
    until("the publish ends", SOON, || {
        edge.stderr().contains("publish ended")
    });
    origin.start_again();
    scene.fail();
    scene.begins(
        "recording_truncated recording live/rec",
        "The edge keeps them",
    );
    drop(blocked);
    scene.all_end();
}

/// Two publishers send two minutes at once, most of it while the origin is down. Only one has more frames than the edge keeps.
pub(super) fn gap(timeouts: Timeouts) {
    let plan = Cluster::plan(1, 1).origin_keys("problems.remember = '16s'");
    let mut scene = Scene::start(timeouts, plan);
    let edge = scene.site.public(0);
    let send = |NetStream { raw, stream }: &mut NetStream, tags: &[Message]| {
        for tag in tags {
            raw.send(tag.kind, *stream, tag.time, &tag.body).unwrap();
        }
    };
    let publishers = [("rec-whole", 5), ("rec-gap", 100)].map(|(name, rate)| {
        let input = format!("-f lavfi -i color=gray:s=32x32:r={rate}:d=120");
        let x264 = format!("-c:v libx264 -preset ultrafast -g {}", 2 * rate);
        let file = encoded(&format!("gray-{rate}-fps"), &format!("{input} {x264}"));
        let mut early = tags(&fs::read(file).unwrap());
        let mut late = early.split_off(8 * rate);
        // A publisher that is 15 s ahead of real time would wait for the origin, and lose nothing.
        for tag in &mut late {
            tag.time = 8_000 + tag.time.saturating_sub(8_000) / 20;
        }
        let mut publisher = NetStream::connect(edge);
        publisher.raw.publish(publisher.stream, name).unwrap();
        send(&mut publisher, &early);
        // The eight seconds in `early` may complete only one segment, which may be as short as 2 s.
        scene.api.until(&format!("/recordings/live/{name}"), |it| {
            it["seconds"].as_u64() >= Some(2)
        });
        (publisher, late)
    });
    let origin = &mut scene.site.origins[0];
    origin.process.kill();
    for (mut publisher, late) in publishers {
        send(&mut publisher, &late);
        publisher.say("closeStream", &[]);
        publisher.until("Unpublish.Success");
    }
    origin.start_again();
    scene.fail();
    scene.begins("recording_gap recording live/rec-gap", "lacks");
    until("the other recording has all frames", SOON, || {
        let file = http::get_bytes(edge, "/recordings/live/rec-whole.flv");
        file.is_ok_and(|it| video_frames(&it).len() == 600)
    });
    scene.all_end();
    let log = scene.site.origins[0].process.stderr();
    assert!(!log.contains("subject=\"recording live/rec-whole"), "{log}");
}

pub(super) fn missing(timeouts: Timeouts) {
    let mut scene = Scene::start(timeouts, Cluster::plan(1, 1));
    numbered::record(scene.site.public(0), "rec", "append", 1);
    scene.api.until("/recordings", |it| {
        it["recordings"][0]["recording"] == false
    });
    let origin = &mut scene.site.origins[0];
    origin.process.kill();
    let folder = origin.data().join("recordings");
    fs::rename(&folder, folder.with_extension("away")).unwrap();
    origin.start_again();
    scene.fail();
    scene.begins("recording_missing recording live/rec", "3 s of media");
    fs::create_dir_all(&folder).unwrap();
    fs::rename(
        folder.with_extension("away").join("live"),
        folder.join("live"),
    )
    .unwrap();
    origins::command(scene.site.origins[0].addr, &["wait"]).well("cluster wait");
    scene.all_end();
}

pub(super) fn removal(timeouts: Timeouts) {
    let (store, mut scene) = (Minio::start(), Scene::start(timeouts, Cluster::plan(1, 1)));
    let config = scene.site.folder.path().join("origin.toml");
    let text = fs::read_to_string(&config).unwrap();
    fs::write(
        config,
        format!("record.store = 's3://recordings/media'\n{text}"),
    )
    .unwrap();
    let origin = &mut scene.site.origins[0];
    origin.process.kill();
    origin.start_again_as(&Launch {
        variables: store.variables().into(),
        ..Launch::default()
    });
    scene.api.until("/problems", |it| it["status"] == "ok");
    numbered::record(scene.site.public(0), "rec", "append", 1);
    until_costly("it is uploaded", PLAYER, || store.keys("media/live/").pop());

    store.set(Fault::DenyDeletions);
    scene.fail();
    scene.api.must("DELETE /recordings/live/rec");
    scene.begins("removal_failed node origin-0", "privileges");
    drop(store.take_requests());
    let mut attempts = 0;
    until("the origin has tried twice more", PLAYER, || {
        attempts += store
            .take_requests()
            .iter()
            .filter(|it| it.contains("?delete"))
            .count();
        attempts >= 2
    });
    store.set(Fault::None);
    scene.all_end();
    assert_eq!(store.keys("media/live/"), [""; 0]);
    assert_eq!(store.keys("media/selvage-trash/").len(), 1);
}

pub(super) fn data(timeouts: Timeouts) {
    let mut scene = Scene::start(timeouts, Cluster::plan(1, 1));
    let data = scene.site.origins[0].data();
    scene.api.until("/problems", |it| it["status"] == "ok");
    scene.fail();
    fs::rename(&data, data.with_extension("away")).unwrap();
    scene.begins("folder_lost node origin-0", "gone after its restart");
    fs::rename(data.with_extension("away"), &data).unwrap();
    scene.all_end();
}

pub(super) fn repair(timeouts: Timeouts) {
    let mut scene = Scene::start(timeouts, Cluster::plan(3, 1));
    let _camera = Camera::start(scene.site.public(0), "rec");
    let owner = index(
        &scene
            .api
            .until("/streams/live/rec", |it| it["origin"].is_string())["origin"],
    );
    scene.api.until("/recordings/live/rec", |_| true);

    let origins = scene.site.origins.iter().enumerate();
    let others = origins.filter(|(index, _)| *index != owner);
    let blocked: Vec<_> = others
        .map(|(_, it)| Blocked::folder(&it.data().join("recordings")))
        .collect();
    // No copy is missing before the next segment is complete.
    until("a copy is missing", SOON, || {
        let http = scene.site.origins[owner].http;
        selvage_cluster_tests::lab::http::metric(http, "selvage_recording_copies_missing") > Some(0)
    });
    scene.fail();
    scene.begins(
        &format!("copies_missing node origin-{owner}"),
        "no other origin stores them",
    );
    drop(blocked);
    scene.all_end();
}

pub(super) fn log(timeouts: Timeouts) {
    let mut scene = Scene::start(timeouts, Cluster::plan(1, 1));
    scene.fail();
    let origin = &scene.site.origins[0];
    origin.process.fail_writes(true);
    let (status, refusal) = scene.api.ask(r#"POST /keys {"name":"late"}"#);
    assert_eq!(status, 503, "{refusal}");
    scene.begins("log_unwritable node origin-0", "File too large");
    assert!(origin.readiness().is_ok());
    origin.process.fail_writes(false);
    scene.all_end();
}

mod needs_system {
    use rustix::mount::{MountFlags, mount_remount};
    use selvage_cluster_tests::lab::disk::Disk;

    use super::*;

    fn record_to(disk: &Disk, bits: u32) -> (Scene, Camera) {
        let origin_keys = format!(
            "record.folder = {:?}\nrecord.keep_free = '16MiB'\n",
            disk.path().join("recordings")
        );
        let scene = Scene::start(
            Timeouts::Quick,
            Cluster::plan(1, 1).origin_keys(&origin_keys),
        );
        let camera = Camera::with_bitrate(scene.site.public(0), "rec", bits);
        scene.api.until("/recordings/live/rec", |_| true);
        (scene, camera)
    }

    #[test]
    fn a_disk_fills_is_full_or_is_read_only() {
        let disk = Disk::memory();
        let (scene, _camera) = record_to(&disk, 0);
        disk.fill_but(20 << 20);
        scene.begins("disk_low node origin-0", "MiB free");
        disk.empty();
        scene.all_end();

        disk.fill_but(8 << 20);
        scene.begins("disk_full node origin-0", "is full");
        scene.begins("not_recorded recording live/rec", "its disk is full");
        disk.empty();
        scene.all_end();

        // The kernel refuses while a file is open for writing.
        until("the disk is read-only", SOON, || {
            mount_remount(disk.path(), MountFlags::RDONLY, "").is_ok()
        });
        scene.begins("disk_unwritable node origin-0", "Read-only file system");
        scene.begins("not_recorded recording live/rec", "Read-only file system");
        mount_remount(disk.path(), MountFlags::empty(), "").unwrap();
        scene.all_end();
    }

    #[test]
    fn a_disk_is_slower_than_its_stream() {
        let disk = Disk::image(200);
        let (scene, _camera) = record_to(&disk, 2_000_000);
        scene.begins(
            "disk_low node origin-0",
            "will be full in less than an hour",
        );
        scene.forget();
        disk.serve(scene.site.origins[0].process.id());
        disk.slow_to(50_000);
        scene.begins("recording_stalled recording live/rec", "wait for the disk");
        disk.slow_to(0);
        scene.all_end();
    }
}
