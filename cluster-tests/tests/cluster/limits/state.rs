//! The Raft log and its state, with little memory or a full disk.

use std::net::SocketAddr;

use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::object::Batch;
use selvage_cluster_tests::lab::{Cluster, SOON, until};

use super::until_problem;
use crate::channels::png_of;

/// Writes slots of 60 kB to persistent objects, at most 30 MB.
struct Writer {
    raw: Raw,
    written: u32,
}

impl Writer {
    fn connect(edge: SocketAddr) -> Self {
        let raw = Raw::connect(edge, "board").unwrap();
        Self { raw, written: 0 }
    }

    fn object(&self) -> Batch {
        Batch::new(&format!("page-{}", self.written / 10), 0).kept()
    }

    /// Returns whether the write was made.
    fn write(&mut self) -> bool {
        assert!(self.written < 500, "no write is refused");
        let slot = format!("slot-{}", self.written % 10);
        // Each subscription is answered with the whole object, so only the first slot asks for one.
        let object = if self.written.is_multiple_of(10) {
            self.object().use_it()
        } else {
            self.object()
        };
        let write = object.set(&slot, &Amf::text(&"x".repeat(60_000)));
        self.raw.say(&write).unwrap();
        loop {
            let answer = self.raw.hear().unwrap();
            if answer.status().is_some() {
                return false;
            }
            if answer.slots(SUCCESS).contains(&slot) {
                self.written += 1;
                return true;
            }
        }
    }
}

/// The type of the event that confirms a write.
const SUCCESS: u8 = 5;

#[test]
fn the_origin_with_the_least_memory_limits_posters_and_shared_objects() {
    let mut site = Cluster::plan(3, 1)
        .origin_keys("problems.stall = '2s'")
        .start();
    let small = Launch {
        variables: vec![("SELVAGE_LIMITS__MEMORY", "192MiB".to_owned())],
        ..Launch::default()
    };
    site.origins[2].process.kill();
    site.origins[2].start_again_as(&small);
    until("the small origin is ready", SOON, || {
        site.origins[2].is_ready()
    });
    let (api, poster) = (site.origin_api(0), png_of(1_000_000));
    let upload = |number: usize| {
        let request = Request::new("PUT", &format!("/api/v1/channels/c{number}/poster"));
        api.send(request.body(&poster))
    };
    for number in 0..9 {
        api.must(&format!(r#"POST /channels {{"name":"c{number}"}}"#));
        assert_eq!(upload(number).status, if number < 8 { 200 } else { 409 });
    }
    assert!(upload(8).text().contains("192 MiB of memory"));
    api.must("DELETE /channels/c0");
    assert_eq!(upload(8).status, 200);

    let mut writer = Writer::connect(site.public(0));
    while writer.write() {}
    assert!((130..150).contains(&writer.written), "{}", writer.written);
    until_problem(&api, "memory_short", "shared objects");
    let removal = Batch::new("page-0", 0)
        .kept()
        .remove("slot-0")
        .remove("slot-1");
    writer.raw.say(&removal).unwrap();
    until("there is room again", SOON, || writer.write());
}

mod needs_system {
    use std::path::Path;

    use selvage_cluster_tests::lab::disk::Disk;
    use selvage_cluster_tests::lab::field::copy;
    use selvage_cluster_tests::lab::numbered::{Encoder, record};
    use serde_json::json;

    use super::*;

    /// The bytes of the Raft log in a data folder.
    fn log_bytes(folder: &Path) -> u64 {
        let files = std::fs::read_dir(folder).unwrap().flatten();
        let logs = files.filter(|file| file.path().extension() == Some("log".as_ref()));
        logs.map(|file| file.metadata().unwrap().len()).sum()
    }

    /// Origins from `first_full` on have their data on the disk.
    fn start(origins: usize, first_full: usize, disk: &Disk) -> Cluster {
        let plan = Cluster::plan(origins, 1)
            .origin_keys("problems.stall = '2s'\nrecord.keep_free = '1MiB'");
        let mut site = plan.edge_keys("limits.connections_per_second = 0").start();
        for (number, origin) in site.origins.iter_mut().enumerate().skip(first_full) {
            let moved = disk.path().join(number.to_string());
            origin.process.kill();
            copy(&origin.data(), &moved).unwrap();
            // A copied folder would close a cluster of one origin.
            std::fs::remove_file(moved.join("folder-identity")).unwrap();
            origin.lose_data();
            std::os::unix::fs::symlink(moved, origin.data()).unwrap();
            origin.start_again();
            until("the origin is ready", SOON, || origin.is_ready());
        }
        site
    }

    fn clients_leave_the_reserve(origins: usize, first_full: usize) {
        let disk = Disk::memory();
        let site = start(origins, first_full, &disk);
        let (api, edge) = (site.api(0), site.public(0));
        let channel = |name| {
            let request =
                format!(r#"POST /channels {{"name":"{name}","chat":true,"record":true}}"#);
            api.must(&request)["key"].as_str().unwrap().to_owned()
        };
        let key = channel("main");
        record(edge, &channel("old"), "live", 1);
        api.until_recorded("live/old", 1);
        let link = api.must(r#"POST /channels/main/links {"moderator":true}"#);
        let path = format!(
            "/selvage/chat/live/main?key={}",
            link["key"].as_str().unwrap()
        );
        let say = |number: u32| {
            let line = json!({"do": "say", "name": "A", "text": "Hello", "browser": format!("{number:016}")});
            let request = Request::new("POST", &path).body(line.to_string().as_bytes());
            request.send(edge).unwrap()
        };
        let encoder = Encoder::start(edge, &key, "live", 2);
        until("the chat takes a line", SOON, || say(0).status == 200);

        disk.fill();
        let mut writer = Writer::connect(edge);
        while writer.write() {}
        assert!(writer.written < 100, "{}", writer.written);
        let log = disk.path().join(first_full.to_string());
        let before = log_bytes(&log);
        for number in 1..200 {
            assert_ne!(say(number).status, 200);
            assert!(!writer.write());
        }
        assert!(log_bytes(&log) < before + 10_000);
        let poster = Request::new("PUT", "/api/v1/channels/main/poster").body(&png_of(100_000));
        assert!(
            api.send(poster)
                .text()
                .contains("the disk of the Raft log is full")
        );
        until_problem(&api, "log_unwritable", "the disk is full");

        encoder.finish();
        Encoder::start(edge, &key, "live", 3).go_on(1);
        api.must("DELETE /recordings/live/old");
        disk.empty();
        until("clients can write again", SOON, || writer.write());
    }

    #[test]
    fn clients_leave_the_reserve_of_a_single_origin() {
        clients_leave_the_reserve(1, 0);
    }

    #[test]
    fn clients_leave_the_reserves_of_a_majority() {
        clients_leave_the_reserve(3, 1);
    }
}

#[test]
fn every_origin_names_the_disks_that_keep_a_majority_from_writing() {
    let site = Cluster::plan(3, 1).start();
    site.origin_api(0).must(r#"POST /keys {"name":"before"}"#);
    site.origins[1..]
        .iter()
        .for_each(|origin| origin.process.fail_writes(true));
    for (number, origin) in [0, 0, 1].into_iter().enumerate() {
        let request = format!(r#"POST /keys {{"name":"key-{number}"}}"#);
        let (status, refusal) = site.origin_api(origin).ask(&request);
        let text = refusal.to_string();
        assert_eq!(status, 503, "{text}");
        assert!(
            text.contains("cannot be written") && !text.contains("majority"),
            "{text}"
        );
    }
}
