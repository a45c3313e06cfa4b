//! Stores that lack what the catalog knows, and removals that are no loss.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use selvage_cluster_tests::lab::api::len;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::minio::Minio;
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::{
    Cluster, PLAYER, Process, SOON, Server, numbered, until, until_costly,
};
use serde_json::{Value, json};

use super::server::{Machine, record, until_has};

const FOLDER: &str = "selvage-data/origin-0/recordings";

impl Machine {
    #[track_caller]
    fn backs_up(&self, server: &Server) -> Value {
        let report = self.json(&format!("backup backups/ --admin {}", server.api.addr));
        assert_eq!(report["complete"], true, "{report}");
        report
    }

    #[track_caller]
    fn backs_up_a_part(&self, server: &Server, words: &str) -> Value {
        let words = format!("backup {words} --json --admin {}", server.api.addr);
        let report: Value = serde_json::from_str(&self.refuses(&words, "incomplete")).unwrap();
        assert_eq!(report["complete"], false, "{report}");
        report
    }

    fn configure(&self, line: &str) {
        let text = fs::read_to_string(self.path("selvage.toml")).unwrap();
        fs::write(self.path("selvage.toml"), format!("{line}\n{text}")).unwrap();
    }
}

/// Waits until exactly these recordings have the problem `recording_missing`.
#[track_caller]
fn until_lacks(server: &Server, streams: &[&str]) {
    server.api.until("/problems", |it| {
        let all = it["problems"].as_array().into_iter().flatten();
        let missing = all.filter(|it| it["code"] == "recording_missing");
        let mut names: Vec<_> = missing
            .filter_map(|it| it["subject"]["name"].as_str())
            .collect();
        names.sort_unstable();
        names == streams
    });
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten();
    let mut files: Vec<_> = entries.map(|it| it.unwrap().path()).collect();
    files.sort();
    files
}

#[test]
fn a_disk_that_is_not_mounted_is_a_problem_and_backups_keep_what_their_base_has() {
    let machine = Machine::new(None);
    let server = machine.serve("selvage-data");
    record(&server, "a", 1);
    record(&server, "b", 2);
    machine.backs_up(&server);
    server.stop();

    fs::rename(machine.path(FOLDER), machine.path("disk")).unwrap();
    let server = machine.serve("selvage-data");
    let full = machine.backs_up_a_part(&server, "full.tar");
    assert_eq!((&full["segments"], len(&full["missing"])), (&json!(0), 2));
    until_lacks(&server, &["live/a", "live/b"]);
    server.stop();
    let server = machine.serve("selvage-data");
    until_lacks(&server, &["live/a", "live/b"]);
    server.api.must("DELETE /recordings/live/b");
    until_lacks(&server, &["live/a"]);
    let next = machine.backs_up_a_part(&server, "backups/");
    assert_eq!((len(&next["missing"]), len(&next["only_in_base"])), (0, 1));
    server.stop();

    assert_eq!(
        machine.json("restore backups/ --data restored")["segments"],
        1
    );
    let restored = machine.open("restored");
    until_has(&restored, &[("a", 1)]);
    until_lacks(&restored, &[]);

    let _may_be_absent = fs::remove_dir_all(machine.path(FOLDER));
    fs::rename(machine.path("disk"), machine.path(FOLDER)).unwrap();
    let server = machine.serve("selvage-data");
    until_has(&server, &[("a", 1)]);
    until_lacks(&server, &[]);
    assert_eq!(machine.backs_up(&server)["segments"], 1);
}

#[test]
fn a_file_that_vanishes_between_two_backups_is_missed_until_its_loss_is_accepted() {
    let machine = Machine::new(None);
    let server = machine.serve("selvage-data");
    let folder = machine.path(FOLDER).join("live/_definst_/a");
    let mut publisher = numbered::Manual::publish(server.rtmp, "a");
    publisher.send(1, 0..300);
    publisher.finish();
    server.api.until("/recordings", |it| {
        it["recordings"][0]["seconds"] == 30 && it["recordings"][0]["recording"] == false
    });
    let segments = machine.backs_up(&server)["segments"].clone();

    // The names of a fast publisher's segments can have the same date, so their order says nothing.
    let is_in_the_middle = |file: &PathBuf| {
        let name = file.file_name().unwrap().to_str().unwrap();
        let segment = name.parse::<recording::Segment>();
        segment.is_ok_and(|it| (it.time.0..it.time.0 + it.duration_ms).contains(&15_000))
    };
    fs::remove_file(files(&folder).into_iter().find(is_in_the_middle).unwrap()).unwrap();
    let export = |words: &str| format!("record export live/a {words} --admin {}", server.api.addr);
    machine.refuses(&export("at-once.flv"), "no store has 6 s of media");
    let next = machine.backs_up_a_part(&server, "backups/");
    assert!(
        next["only_in_base"][0]
            .as_str()
            .unwrap()
            .starts_with("live/a: "),
        "{next}"
    );
    assert_eq!(
        machine.json("restore backups/ --check")["segments"],
        segments
    );
    until_lacks(&server, &["live/a"]);
    machine.backs_up_a_part(&server, "full.tar");
    let id = &server.api.until_recorded("live/a", 1)[0]["id"];
    for words in [
        "all.flv",
        "across.flv --from 1 --to 23",
        &format!("session.flv --session {id}"),
    ] {
        machine.refuses(&export(words), "no store has 6 s of media");
    }
    assert!(machine.path("all.flv").exists());
    machine.json(&export("before.flv --from 1 --to 3"));

    let forget = format!("record forget live/a --admin {}", server.api.addr);
    assert_eq!(machine.json(&forget)["recordings"], 1);
    until_lacks(&server, &[]);
    machine.backs_up(&server);
    machine.json(&export("accepted.flv"));
}

#[test]
fn what_retention_has_removed_is_not_missed_even_without_the_setting() {
    let machine = Machine::new(None);
    let server = machine.serve("selvage-data");
    record(&server, "a", 1);
    machine.backs_up(&server);
    server.stop();
    let settings = fs::read(machine.path("selvage.toml")).unwrap();
    machine.configure("record.max_age = '1s'\nrecord.keep_trash = '1s'");
    let server = machine.serve("selvage-data");
    until("the segment is removed", SOON, || {
        !machine.path(FOLDER).join("live").exists()
    });
    drop(server);

    fs::write(machine.path("selvage.toml"), settings).unwrap();
    let server = machine.serve("selvage-data");
    until_has(&server, &[]);
    assert_eq!(machine.backs_up(&server)["segments"], 0);
}

#[test]
fn a_segment_from_an_unset_clock_gets_its_age_from_the_correction() {
    let machine = Machine::new(None);
    let server = machine.serve("selvage-data");
    record(&server, "a", 1);
    server.stop();
    // Such a clock has made the name and the time of the file.
    let file = files(&machine.path(FOLDER).join("live/_definst_/a")).remove(0);
    let name = file.file_name().unwrap().to_str().unwrap();
    let undated = file.with_file_name(format!("0000000090000{}", &name[13..]));
    fs::copy(&file, &undated).unwrap();
    let opened = File::open(&undated).unwrap();
    let early = UNIX_EPOCH + Duration::from_secs(90);
    opened.set_modified(early).unwrap();

    machine.configure("record.max_age = '1d'\nrecord.keep_trash = '1s'");
    let _server = machine.serve("selvage-data");
    until("the file has a date", SOON, || {
        fs::metadata(&undated).unwrap().modified().unwrap() > early
    });
}

#[test]
fn an_emptied_bucket_is_a_problem_although_a_lifecycle_rule_is_none() {
    let store = Minio::start();
    let machine = Machine::new(Some(&store));
    machine.configure("record.keep_trash = '1s'");
    let server = machine.serve("selvage-data");
    // An import ends at the time of its command.
    let two_days_ago = Launch {
        clock_offset: -2 * 86_400,
        ..Launch::default()
    };
    fs::write(machine.path("a.flv"), numbered::flv(1, numbered::SHORT)).unwrap();
    for name in ["vod/expired", "vod/kept"] {
        let mut import = two_days_ago.command();
        import.args([
            "record",
            "import",
            "a.flv",
            name,
            "--admin",
            &server.api.addr.to_string(),
        ]);
        import.args(["--token-file", "selvage-data/admin.token"]);
        Process::spawn("import", import.current_dir(machine.path(".")))
            .wait(PLAYER)
            .well("import");
    }
    until_costly("all is uploaded", PLAYER, || {
        let is_there =
            store.keys("media/vod/").len() == 2 && !machine.path(FOLDER).join("vod").exists();
        store
            .keys("media/selvage-sentinel/")
            .pop()
            .filter(|_| is_there)
    });
    assert_eq!(machine.backs_up(&server)["segments"], 2);
    store.remove("media/vod/_definst_/expired/");
    server.stop();
    let server = machine.serve("selvage-data");
    assert_eq!(machine.backs_up(&server)["segments"], 1);
    server
        .api
        .until("/recordings", |it| len(&it["recordings"]) == 1);
    server.stop();

    store.remove("media/");
    let server = machine.serve("selvage-data");
    until_lacks(&server, &["vod/kept"]);
    assert_eq!(machine.backs_up_a_part(&server, "backups/")["segments"], 1);
}

#[test]
fn an_origin_that_is_away_makes_a_backup_incomplete_and_loses_nothing() {
    let mut site = Cluster::plan(3, 1).origin_keys("record.copies = 1").start();
    numbered::record(site.public(0), "rec", "append", 1);
    let has_it = |it: &Node| !numbered::frames_below(&it.data()).is_empty();
    site.api(0)
        .until("/recordings", |it| len(&it["recordings"]) == 1);
    let holder = site.origins.iter().position(has_it).unwrap();
    site.origins[holder].process.kill();

    let (api, folder) = (
        &site.origin_api((holder + 1) % 3),
        site.folder.path().display(),
    );
    api.until("/backup/streams", |it| len(&it["silent"]) == 1);
    // This request compares the recording first.
    assert_eq!(api.must("DELETE /losses?stream=live/rec")["recordings"], 0);
    let words = format!(
        "backup {folder}/a.tar --no-media --json --admin {} --token-file {folder}/token",
        api.addr
    );
    let done = Process::selvage("backup", words.split(' ')).wait(PLAYER);
    let report: Value = serde_json::from_str(&done.stdout).unwrap();
    assert!(
        done.status.code() == Some(1) && report["complete"] == false,
        "{done:?}"
    );
    let words = format!("restore {folder}/a.tar --check --token-file {folder}/token");
    let checked = Process::selvage("restore", words.split(' ')).wait(PLAYER);
    assert!(checked.well("restore").stdout.contains("did not answer"));
}
