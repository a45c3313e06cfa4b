//! Disks that fail without vanishing, and origins that leave.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use selvage_cluster_tests::lab::field::copy;
use selvage_cluster_tests::lab::numbered::{
    SHORT, frames_below, frames_of, has_frames, has_no_copy, has_two_copies, record, recorded,
};
use selvage_cluster_tests::lab::process::{Launch, selvage};
use selvage_cluster_tests::lab::{SOON, origins, until, until_ok};

use super::operated::{Operated, files_below, unsealed_recordings};

/// Changes the number of a frame, so that the file is still valid FLV. Returns the content before.
fn flip(file: &Path) -> Vec<u8> {
    let whole = std::fs::read(file).unwrap();
    let mut damaged = whole.clone();
    let mark = whole.windows(6).rposition(|it| it == b"frame ").unwrap();
    damaged[mark + 6] ^= 1;
    std::fs::write(file, damaged).unwrap();
    whole
}

/// The copies of the first segment of `live/NAME`.
fn copies(operated: &Operated, name: &str) -> Vec<PathBuf> {
    let origins = 0..operated.folders.len();
    let firsts = origins.filter_map(|it| {
        files_below(&operated.stream(it, name), ".flv")
            .into_iter()
            .next()
    });
    firsts.collect()
}

#[test]
fn a_flipped_bit_never_reaches_a_viewer_and_is_repaired_before_the_cluster_is_ready() {
    let operated = Operated::start();
    // Edges ask the origins in an order of their own, so each copy is damaged once.
    for (name, copy) in [("a", 0), ("b", 1)] {
        operated.record(name, 1 + copy);
        let file = &copies(&operated, name)[copy as usize];
        let whole = flip(file);
        assert_eq!(
            recorded(operated.edge, name).unwrap(),
            frames_of(1 + copy, SHORT)
        );
        operated.wait(0, "35s").well("cluster wait");
        assert!(std::fs::read(file).unwrap() == whole, "{file:?} is damaged");

        let other = &copies(&operated, name)[1 - copy as usize];
        std::fs::remove_file(other).unwrap();
        operated.wait(2, "35s").well("cluster wait");
        has_two_copies(&operated.folders, &frames_of(1 + copy, SHORT)).unwrap();
    }
}

#[test]
fn a_segment_without_a_good_copy_is_not_spread_and_is_reported_with_its_time() {
    let mut operated = Operated::start();
    let holder = operated.record("a", 1);
    operated.wait(0, "35s").well("cluster wait");
    let damaged = copies(&operated, "a").remove(0);
    flip(&damaged);
    let mut others = (0..3).filter(|it| *it != holder);
    let second = others
        .find(|it| operated.stream(*it, "a").exists())
        .unwrap();
    let node = &mut operated.cluster.origins[second];
    node.process.kill();
    node.lose_data();
    node.start_again();

    let cause = operated.problem("recording_damaged");
    let name = damaged.file_name().unwrap().to_str().unwrap();
    let began =
        SystemTime::UNIX_EPOCH + std::time::Duration::from_millis(name[..13].parse().unwrap());
    let range = format!("{} to ", humantime::format_rfc3339_seconds(began));
    assert!(cause.contains(&range) && cause.contains(name), "{cause}");
    until_ok(SOON, || match operated.wait(holder, "2s") {
        said if said.status.success() => panic!("the cluster is ready"),
        said if said.stderr.contains("no good copy") => Ok(()),
        said => Err(said.stderr),
    });
    let all = operated.folders.iter().flat_map(|it| files_below(it, name));
    assert_eq!(all.collect::<Vec<_>>(), std::slice::from_ref(&damaged));

    std::fs::remove_file(damaged).unwrap();
    operated.wait(holder, "35s").well("cluster wait");
}

#[test]
fn segments_without_a_seal_get_checksums_without_being_rewritten() {
    let mut operated = Operated::of(&Launch::default(), &[""; 3]);
    for folder in &operated.folders[..2] {
        copy(&unsealed_recordings(), &folder.join("recordings")).unwrap();
    }
    let files = copies(&operated, "main");
    assert_eq!(files.len(), 2);
    let written = |file: &PathBuf| file.metadata().unwrap().modified().unwrap();
    let before: Vec<_> = files.iter().map(written).collect();
    for origin in 0..3 {
        operated.cluster.origins[origin].process.kill();
        operated.cluster.origins[origin].start_again();
        operated.wait(origin, "35s").well("cluster wait");
    }
    assert!(files.iter().map(written).eq(before));
    for file in &files {
        let whole = flip(file);
        operated.wait(0, "35s").well("cluster wait");
        assert!(std::fs::read(file).unwrap() == whole, "{file:?} is damaged");
    }
    operated
        .command(&["delete", "live/main"])
        .well("record delete");
    until_ok(SOON, || has_no_copy(&operated.folders, 1));
}

#[test]
fn a_segment_that_vanishes_from_the_only_origin_is_reported() {
    let operated = Operated::of(&Launch::default(), &[""]);
    operated.record("a", 1);
    std::fs::remove_file(&copies(&operated, "a")[0]).unwrap();
    operated.wait(0, "35s").well("cluster wait");
    let cause = operated.problem("segments_vanished");
    assert!(
        cause.starts_with("1 of its segments have vanished"),
        "{cause}"
    );
}

#[test]
fn an_origin_at_max_size_leaves_recording_and_repair_to_the_others() {
    let mut operated = Operated::of(&Launch::default(), &["record.max_size = 100", "", ""]);
    let names = ["a", "b", "c", "d"];
    std::thread::scope(|scope| {
        for (name, session) in names.into_iter().zip(1..) {
            let edge = operated.edge;
            scope.spawn(move || record(edge, name, "record", session));
        }
    });
    let all = [1, 2, 3, 4].map(|it| frames_of(it, SHORT)).concat();
    until_ok(SOON, || has_two_copies(&operated.folders, &all));
    assert!(frames_below(&operated.folders[0]).is_empty());
    for origin in [1, 2] {
        operated.replace_disk(origin);
    }
    operated.wait(0, "35s").well("cluster wait");
    has_two_copies(&operated.folders, &all).unwrap();
}

/// The server under test, without root's right to read everything.
fn unprivileged(folder: &Path) -> Launch {
    if !rustix::process::geteuid().is_root() {
        return Launch::default();
    }
    let (command, script) = (selvage(), folder.join("selvage"));
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let words: Vec<_> = words.map(|it| format!("'{}'", it.display())).collect();
    let without = "--bounding-set=-dac_override,-dac_read_search";
    std::fs::write(
        &script,
        format!(
            "#!/bin/sh\nexec setpriv {without} {} \"$@\"\n",
            words.join(" ")
        ),
    )
    .unwrap();
    std::fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();
    Launch {
        program: Some(script),
        ..Launch::default()
    }
}

#[test]
fn an_unreadable_folder_stops_neither_lists_nor_retention_nor_repair() {
    let scripts = tempfile::tempdir().unwrap();
    // With a short keep_trash, retention runs every second.
    let settings =
        "record.keep_trash = '1s'\n[[record.rules]]\nstreams = ['live/old']\nmax_age = '1s'";
    let mut operated = Operated::of(&unprivileged(scripts.path()), &[settings; 3]);
    let folders = operated.folders.iter().map(|it| it.join("recordings"));
    let locked: Vec<_> = folders
        .flat_map(|it| [it.join("lost+found"), it.join("private")])
        .collect();
    for folder in &locked {
        std::fs::create_dir_all(folder).unwrap();
        std::fs::set_permissions(folder, Permissions::from_mode(0o000)).unwrap();
    }
    record(operated.edge, "old", "record", 1);
    operated.record("kept", 2);
    for origin in 0..3 {
        operated.cluster.origins[origin].restart();
        operated.wait(origin, "35s").well("cluster wait");
    }
    until_ok(SOON, || has_no_copy(&operated.folders, 1));
    std::fs::remove_file(&copies(&operated, "kept")[0]).unwrap();
    operated.wait(0, "35s").well("cluster wait");
    has_two_copies(&operated.folders, &frames_of(2, SHORT)).unwrap();
    let listed = operated.command(&["list"]).well("record list").stdout;
    assert!(listed.contains("live/kept"), "{listed}");
    let cause = operated.problem("repair_failed");
    assert!(cause.contains("private: Permission denied"), "{cause}");
    for folder in &locked {
        std::fs::remove_dir(folder).unwrap();
    }
}

#[test]
fn origins_move_their_recordings_before_they_are_removed_or_refuse() {
    let mut operated = Operated::of(&Launch::default(), &["record.copies = 1"; 3]);
    let names: Vec<_> = (1..=12)
        .map(|session| (format!("r{session}"), session))
        .collect();
    std::thread::scope(|scope| {
        for (name, session) in &names {
            let edge = operated.edge;
            scope.spawn(move || {
                record(edge, name, "record", *session);
                until_ok(SOON, || has_frames(edge, name, &frames_of(*session, SHORT)));
            });
        }
    });
    operated.wait(0, "35s").well("cluster wait");
    let mut by_count = [0, 1, 2];
    by_count.sort_by_key(|it| frames_below(&operated.folders[*it]).len());
    let [stays, leaving @ ..] = by_count;
    let (at, ids) = (
        operated.cluster.origins[stays].addr,
        leaving.map(|it| format!("origin-{it}")),
    );

    operated.cluster.origins[leaving[1]].process.kill();
    let refused = origins::command(at, &["remove", &ids[1]]);
    assert_eq!(refused.status.code(), Some(1), "{refused:?}");
    assert!(
        refused.stderr.contains("lack parts of the recording"),
        "{refused:?}"
    );

    operated.cluster.origins[leaving[1]].start_again();
    operated.wait(stays, "35s").well("cluster wait");
    origins::command(at, &["remove", &ids[0], &ids[1]]).well("cluster remove");
    let all = names.iter().flat_map(|it| frames_of(it.1, SHORT));
    assert!(frames_below(&operated.folders[stays]).into_iter().eq(all));
}

#[test]
fn the_restart_of_an_origin_makes_the_others_compare_digests_and_list_nothing() {
    let mut operated = Operated::start();
    let holder = operated.record("a", 1);
    let files = files_below(&operated.stream(holder, "a"), ".flv");
    let streams = std::env::var("SELVAGE_STORED_RECORDINGS").map_or(50, |it| it.parse().unwrap());
    for number in 0..streams {
        for origin in [number % 3, (number + 1) % 3] {
            let folder = operated.stream(origin, &format!("s{number}"));
            std::fs::create_dir_all(&folder).unwrap();
            for file in &files {
                std::fs::copy(file, folder.join(file.file_name().unwrap())).unwrap();
            }
        }
    }
    let settle = |operated: &Operated| {
        until(
            "the cluster is ready",
            SOON * u32::try_from(1 + streams / 1_000).unwrap(),
            || operated.wait(0, "30s").status.success(),
        );
    };
    // The first look finds the files, and the second one is after all rows are written.
    settle(&operated);
    settle(&operated);
    let before = [0, 1].map(|it| comparisons(&operated, it));
    assert!(before.iter().all(|count| *count > 0));
    operated.cluster.origins[2].restart();
    settle(&operated);
    assert_eq!([0, 1].map(|it| comparisons(&operated, it)), before);
}

fn comparisons(operated: &Operated, origin: usize) -> u64 {
    let metrics = operated.cluster.origins[origin].http;
    selvage_cluster_tests::lab::http::metric(metrics, "selvage_recording_comparisons_total")
        .unwrap()
}
