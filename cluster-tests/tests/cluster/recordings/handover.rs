//! An origin that cannot store recordings hands its recorded streams to another one.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::camera::Camera;
use selvage_cluster_tests::lab::feed::{tags, video_frames};
use selvage_cluster_tests::lab::jobs::index;
use selvage_cluster_tests::lab::netstream::{NetStream, is_picture};
use selvage_cluster_tests::lab::raw::Message;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::{Cluster, SOON, Viewer, http, stays, until, until_ok};

/// A stream that is published at the first edge, and watched at the second.
struct Take {
    name: &'static str,
    publisher: NetStream,
    viewer: Viewer,
    rest: std::vec::IntoIter<Message>,
    sent: Vec<Vec<u8>>,
}

impl Take {
    fn start(site: &Cluster, name: &'static str, mode: &str) -> Self {
        let viewer = Viewer::play(site.public(1), "live", name);
        let mut publisher = NetStream::connect(site.public(0));
        publisher.say("publish", &[Amf::text(name), Amf::text(mode)]);
        publisher.until(if mode == "live" {
            "Publish.Start"
        } else {
            "Record.Start"
        });
        let mut this = Self {
            name,
            publisher,
            viewer,
            rest: tags(&fs::read(Fixture::H264.path()).unwrap()).into_iter(),
            sent: Vec::new(),
        };
        this.run_to(1);
        this
    }

    /// Publishes until this second, at 25 video frames each. The viewer must get all of them.
    fn run_to(&mut self, second: usize) {
        while self.sent.len() < 25 * second {
            let (tag, to) = (self.rest.next().unwrap(), &mut self.publisher);
            to.raw
                .send(tag.kind, to.stream, tag.time, &tag.body)
                .unwrap();
            if is_picture(&tag) {
                self.sent.push(tag.body);
                if self.sent.len().is_multiple_of(25) {
                    until("the viewer has every video frame", SOON, || {
                        self.seen() == self.sent
                    });
                }
            }
        }
    }

    fn seen(&self) -> Vec<Vec<u8>> {
        self.viewer.look(|seen| {
            let frames = seen.media.iter().filter(|(_, it)| is_picture(it));
            frames.map(|(_, it)| it.body.clone()).collect()
        })
    }

    fn origin(&self, site: &Cluster) -> usize {
        origin_of(site, self.name)
    }

    fn until_left(&self, site: &Cluster, origin: usize) {
        until("the stream has moved", SOON, || self.origin(site) != origin);
    }

    /// The publisher has noticed nothing, and the recording has every frame.
    fn finish(mut self, site: &Cluster) {
        self.publisher.say("closeStream", &[]);
        assert_eq!(
            self.publisher.until("Unpublish.Success").0,
            ["Unpublish.Success"]
        );
        let path = format!("/recordings/live/{}.flv", self.name);
        until_ok(SOON, || {
            let file = http::get_bytes(site.public(1), &path).map_err(|it| it.to_string())?;
            let frames = video_frames(&file);
            let why = || format!("{path} has {} of {} frames", frames.len(), self.sent.len());
            (frames == self.sent).then_some(()).ok_or_else(why)
        });
    }
}

fn origin_of(site: &Cluster, name: &str) -> usize {
    let stream = site.api(0).until(&format!("/streams/live/{name}"), |it| {
        it["origin"].is_string()
    });
    index(&stream["origin"])
}

fn folder(site: &Cluster, origin: usize) -> PathBuf {
    site.origins[origin].data().join("recordings")
}

/// Replaces a folder by a file, so that writes fail. Permissions would not stop a server that runs as root.
fn block(folder: &Path) {
    fs::create_dir_all(folder.parent().unwrap()).unwrap();
    until("a file is in the folder's place", SOON, || {
        let _absent = fs::remove_dir_all(folder);
        fs::write(folder, "").is_ok()
    });
}

/// Names of streams that the first origin owns.
fn owned(prefix: &str) -> impl Iterator<Item = &'static str> {
    let origins = [0, 1, 2].map(|it| model::OriginId::new(&format!("origin-{it}")).unwrap());
    let names = (0..).map(move |number| format!("{prefix}{number}"));
    let is_owned = move |name: &String| {
        let vhost = model::VhostName::default_vhost();
        let key = model::StreamKey::at_path(vhost, &format!("live/{name}")).unwrap();
        relay::route::owner(&key, &origins) == Some(&origins[0])
    };
    names.filter(is_owned).map(|name| &*name.leak())
}

/// The first origin's folder fails while it carries streams, which are recorded by a rule, on request, and by a later command.
fn hand_over(site: &Cluster, fail: impl FnOnce()) {
    let (mut listed, mut others) = (owned("rec"), owned("other"));
    let mut ruled = Take::start(site, listed.next().unwrap(), "live");
    let mut requested = Take::start(site, others.next().unwrap(), "record");
    let mut commanded = Take::start(site, others.next().unwrap(), "live");
    for take in [&ruled, &requested, &commanded] {
        assert_eq!(take.origin(site), 0);
    }
    fail();
    ruled.until_left(site, 0);
    requested.until_left(site, 0);
    assert_eq!(commanded.origin(site), 0, "it is not recorded");
    site.api(0)
        .until("/problems", |it| it["status"] == "critical");
    let command = format!(
        r#"POST /recordings/live/{} {{"record":true}}"#,
        commanded.name
    );
    site.api(0).must(&command);
    commanded.until_left(site, 0);
    let new = Take::start(site, listed.next().unwrap(), "live");
    assert_ne!(new.origin(site), 0);
    new.finish(site);
    for take in [&mut ruled, &mut requested, &mut commanded] {
        take.run_to(3);
    }
    for take in [ruled, requested, commanded] {
        take.finish(site);
    }
}

#[test]
fn recorded_streams_leave_an_origin_whose_folder_is_unwritable() {
    let site = Cluster::plan(3, 2).start();
    hand_over(&site, || block(&folder(&site, 0)));
}

/// The samples of the disk show nothing, so only a write reveals the failure.
#[test]
fn a_refused_segment_is_recorded_elsewhere_and_a_stream_that_all_refuse_stays() {
    let site = Cluster::plan(3, 2).start();
    let mut names = owned("rec");
    let (name, nowhere) = (names.next().unwrap(), names.next().unwrap());
    let of_stream = |origin, name| folder(&site, origin).join("live/_definst_").join(name);
    (0..3).for_each(|origin| block(&of_stream(origin, nowhere)));
    block(&of_stream(0, name));
    let _camera = Camera::start(site.public(0), nowhere);
    let mut take = Take::start(&site, name, "record");
    take.run_to(9);
    take.until_left(&site, 0);
    take.finish(&site);

    let grants = || {
        let logs = site.origins.iter().map(|it| it.process.stderr());
        let is_grant =
            |line: &&str| line.contains("granted") && line.contains(&format!("/{nowhere} "));
        logs.map(|log| log.lines().filter(is_grant).count())
            .collect::<Vec<_>>()
    };
    until("each origin has tried", SOON, || grants() == [1, 1, 1]);
    let is_reported = |it: &serde_json::Value| {
        let mut problems = it["problems"].as_array().into_iter().flatten();
        problems.any(|it| it["code"] == "not_recorded")
    };
    site.api(0)
        .until(&format!("/streams/live/{nowhere}"), is_reported);
    stays("the stream stays", Duration::from_secs(2), || {
        grants() == [1, 1, 1]
    });
    assert!(is_reported(
        &site.api(0).must(&format!("GET /streams/live/{nowhere}"))
    ));
}

mod needs_system {
    use rustix::mount::{MountFlags, mount_remount};
    use selvage_cluster_tests::lab::disk::Disk;

    use super::*;

    fn site_on(disk: &Disk) -> Cluster {
        let origin_keys = "record.keep_free = '16MiB'\n".to_owned();
        let site = Cluster::plan(3, 2).origin_keys(&origin_keys).start();
        std::os::unix::fs::symlink(disk.path(), folder(&site, 0)).unwrap();
        site
    }

    #[test]
    fn recorded_streams_leave_a_full_disk() {
        let disk = Disk::memory();
        hand_over(&site_on(&disk), || disk.fill_but(8 << 20));
    }

    #[test]
    fn recorded_streams_leave_a_read_only_disk() {
        let disk = Disk::memory();
        hand_over(&site_on(&disk), || {
            mount_remount(disk.path(), MountFlags::RDONLY, "").unwrap();
        });
    }
}
