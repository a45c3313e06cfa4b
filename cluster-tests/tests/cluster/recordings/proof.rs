//! Files are removed only on proof that this cluster has ended them, and wait in the trash then.

use std::path::Path;

use std::time::{Duration, SystemTime};

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::numbered::{
    SHORT, frames_below, frames_in, frames_of, has_frames, has_no_copy, record,
};
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::{SOON, http, until, until_ok};
use serde_json::Value;

use super::operated::{Operated, copy_into, files_below, unsealed_recordings};

const ONE: &[&str] = &["record.keep_free = '1MiB'"];

#[test]
fn recordings_that_are_copied_in_after_a_deletion_are_played_and_go_with_the_next_one() {
    let [old, new] = [4, 3].map(|session| {
        let server = Operated::of(&Launch::default(), ONE);
        server.record("main", session);
        server
    });
    let sources = [
        (old.folders[0].join("recordings"), &[4][..]),
        (unsealed_recordings(), &[1, 2]),
    ];
    let (recordings, trash) = (new.folders[0].join("recordings"), ".flv.removed");
    for (source, sessions) in sources {
        new.command(&["delete", "live/main"]).well("record delete");
        // The command may return before the files are removed.
        until("the deleted session is removed", SOON, || {
            frames_below(&new.folders[0]).is_empty()
        });
        copy_into(&source, &recordings);
        let frames = sessions.iter().flat_map(|it| frames_of(*it, SHORT));
        let frames: Vec<_> = frames.collect();
        until_ok(SOON, || has_frames(new.edge, "main", &frames));
        new.wait(0, "35s").well("cluster wait");
        let content = |folder: &Path| {
            let files = files_below(folder, ".flv").into_iter();
            files
                .map(|it| std::fs::read(it).unwrap())
                .collect::<Vec<_>>()
        };
        assert!(
            content(&recordings) == content(&source),
            "a file was changed"
        );
    }
    new.command(&["delete", "live/main"]).well("record delete");
    until("the folder is empty", SOON, || {
        frames_below(&recordings).is_empty()
    });

    let trashed = files_below(&recordings, trash).into_iter();
    let mut frames: Vec<_> = trashed
        .flat_map(|it| frames_in(&std::fs::read(it).unwrap()))
        .collect();
    frames.sort();
    assert_eq!(frames, [1, 2, 3, 4].map(|it| frames_of(it, SHORT)).concat());
}

#[test]
fn a_session_of_another_server_never_replaces_a_recording_and_is_reported_if_it_is_not_played() {
    let [other, own] = [(); 2].map(|()| Operated::of(&Launch::default(), ONE));
    other.record("late", 1);
    own.record("early", 2);
    own.record("late", 3);
    other.record("early", 4);
    copy_into(
        &other.folders[0].join("recordings"),
        &own.folders[0].join("recordings"),
    );
    own.wait(0, "35s").well("cluster wait");

    let both = [frames_of(2, SHORT), frames_of(4, SHORT)].concat();
    until_ok(SOON, || has_frames(own.edge, "early", &both));
    has_frames(own.edge, "late", &frames_of(3, SHORT)).unwrap();
    let cause = own.problem("segments_left_alone");
    assert!(cause.contains("may belong to another server"), "{cause}");
    assert_eq!(frames_below(&own.folders[0]).len(), 4 * SHORT as usize);
}

#[test]
fn the_trash_is_emptied_after_its_time_and_brings_a_session_back_until_then() {
    let settings = ["'1h'", "'1s'"].map(|it| format!("{}\nrecord.keep_trash = {it}", ONE[0]));
    let [patient, hasty] = settings.map(|it| Operated::of(&Launch::default(), &[&it]));
    for server in [&patient, &hasty] {
        server.record("a", 1);
        server.command(&["delete", "live/a"]).well("record delete");
        until_ok(SOON, || has_no_copy(&server.folders, 1));
    }
    until("the trash is empty", SOON, || {
        files_below(&hasty.folders[0], ".removed").is_empty()
    });

    let back = patient.stream(0, "back");
    std::fs::create_dir_all(&back).unwrap();
    for file in files_below(&patient.folders[0], ".removed") {
        std::fs::rename(&file, back.join(file.file_stem().unwrap())).unwrap();
    }
    until_ok(SOON, || {
        has_frames(patient.edge, "back", &frames_of(1, SHORT))
    });
}

#[test]
fn a_fresh_recording_from_an_edge_that_is_two_days_behind_does_not_expire() {
    let mut server = Operated::of(&Launch::default(), &["record.max_age = '1d'"]);
    let behind = Launch {
        clock_offset: -2 * 86_400,
        ..Launch::default()
    };
    let slow = Node::lasting_edge_as(&behind, 1, &[server.cluster.origins[0].addr], &[]);
    until("the second edge is ready", SOON, || slow.is_ready());
    for (name, session) in [("fresh", 1), ("old", 2)] {
        record(slow.addr, name, "record", session);
        until_ok(SOON, || {
            has_frames(server.edge, name, &frames_of(session, SHORT))
        });
    }
    server.cluster.origins[0].process.terminate();
    until("the origin has ended", SOON, || {
        server.cluster.origins[0].process.ended().is_some()
    });
    for file in files_below(&server.stream(0, "old"), ".flv") {
        let then = SystemTime::now() - Duration::from_secs(2 * 86_400);
        std::fs::File::open(file)
            .unwrap()
            .set_modified(then)
            .unwrap();
    }
    server.cluster.origins[0].start_again();
    until_ok(SOON, || has_no_copy(&server.folders, 2));
    assert!(
        frames_below(&server.folders[0])
            .into_iter()
            .eq(frames_of(1, SHORT))
    );
}

/// The names and files of the segments of an import of this session.
fn imported(server: &Operated, session: u32) -> Vec<(String, Vec<u8>)> {
    let (name, folder) = (format!("source{session}"), tempfile::tempdir().unwrap());
    for _ in 0..3 {
        record(server.edge, &name, "append", session);
    }
    until_ok(SOON, || {
        has_frames(server.edge, &name, &frames_of(session, SHORT).repeat(3))
    });
    let file = folder.path().join("source.flv");
    let path = file.to_str().unwrap();
    server
        .command(&["export", &format!("live/{name}"), path])
        .well("record export");
    server
        .command(&["import", path, &format!("live/{name}-copy")])
        .well("record import");
    let files = files_below(&server.stream(0, &format!("{name}-copy")), ".flv").into_iter();
    let named = files.map(|it| {
        (
            it.file_name().unwrap().to_str().unwrap().to_owned(),
            std::fs::read(it).unwrap(),
        )
    });
    named.collect()
}

#[test]
fn of_two_imports_one_fails_and_an_interrupted_one_does_not_block_the_next() {
    let server = Operated::of(&Launch::default(), ONE);
    // Imports of the same size that begin in the same millisecond would get the same names.
    let [one, other] = [1, 2].map(|it| imported(&server, it));
    assert!(one.len() >= 2 && other.len() >= 2);
    let put = |(name, file): &(String, Vec<u8>), position: &str| {
        let target = format!("/api/v1/segments/{name}?stream=live/film{position}");
        Request::new("PUT", &target)
            .body(file)
            .authorized()
            .send(server.admin)
            .unwrap()
            .status
    };
    assert_eq!(put(&one[0], "&position=first"), 200);
    assert_eq!(put(&other[0], "&position=first"), 200);
    assert_eq!(put(&one[1], "&position=last"), 409);
    let listed = server.command(&["list"]).well("record list").stdout;
    assert!(
        listed.contains("live/film (import not finished)"),
        "{listed}"
    );

    // The second import is never finished, as if it was killed.
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("film.flv");
    let source = http::get_bytes(server.edge, "/recordings/live/source1.flv").unwrap();
    std::fs::write(&file, source).unwrap();
    server
        .command(&["import", file.to_str().unwrap(), "live/film"])
        .well("record import");
    for position in ["", "&position=first", "&position=last"] {
        assert_eq!(put(&other[1], position), 409, "{position}");
    }
    until_ok(SOON, || {
        has_frames(server.edge, "film", &frames_of(1, SHORT).repeat(3))
    });
    let listed: Value = serde_json::from_str(&server.command(&["list", "--json"]).stdout).unwrap();
    assert!(
        listed["recordings"]
            .as_array()
            .unwrap()
            .iter()
            .all(|it| it["importing"].is_null())
    );
}

#[test]
fn imports_name_their_log_and_stream_and_avoid_an_origin_that_has_no_room() {
    let full = "record.keep_free = '1000000GiB'";
    let server = Operated::of(&Launch::default(), &[full, ONE[0], ONE[0]]);
    let (folder, frames) = (tempfile::tempdir().unwrap(), frames_of(1, SHORT));
    let (file, saved) = (folder.path().join("film.flv"), folder.path().join("saved"));
    server.record("source", 1);
    until_ok(SOON, || has_frames(server.edge, "source", &frames));
    let source = http::get_bytes(server.edge, "/recordings/live/source.flv").unwrap();
    std::fs::write(&file, source).unwrap();
    // The edge asks any origin.
    for name in ["a", "b", "c", "d"] {
        let words = ["import", file.to_str().unwrap(), &format!("live/{name}")];
        server.command(&words).well("record import");
    }
    copy_into(&server.stream(1, "a"), &saved);
    for name in ["a", "b"] {
        server
            .command(&["delete", &format!("live/{name}")])
            .well("record delete");
        until("it is removed", SOON, || !server.stream(1, name).exists());
        copy_into(&saved, &server.stream(1, name));
    }
    // The deletion of b has not meant the files of a.
    server.wait(1, "35s").well("cluster wait");
    until_ok(SOON, || has_frames(server.edge, "b", &frames));
    assert!(!server.stream(1, "a").exists());
}

#[test]
fn a_segment_that_a_client_stores_replaces_no_recording() {
    let server = Operated::of(&Launch::default(), ONE);
    server.record("a", 1);
    server.record("b", 2);
    until("both are in the catalog", SOON, || {
        let listed = server.command(&["list"]).stdout;
        listed.contains("live/a") && listed.contains("live/b")
    });
    let file = &files_below(&server.stream(0, "b"), "r.flv")[0];
    let (name, file) = (
        file.file_name().unwrap().display(),
        std::fs::read(file).unwrap(),
    );
    for (stream, status) in [("a", 409), ("b", 200), ("c", 200)] {
        let put = Request::new(
            "PUT",
            &format!("/api/v1/segments/{name}?stream=live/{stream}"),
        );
        assert_eq!(
            put.body(&file)
                .authorized()
                .send(server.admin)
                .unwrap()
                .status,
            status,
            "{stream}"
        );
    }
    has_frames(server.edge, "a", &frames_of(1, SHORT)).unwrap();
}
