//! An edge of the earlier release beside one of this release: no name has two contents.
//!
//! Without `SELVAGE_EARLIER_PROGRAM` both edges run this release, and a checksum stands for the earlier one.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::{PLAYER, SOON, http, until, until_some};

use super::cases::{self, Case, Stage, publish, regular};

/// The checksum of the segments from second 2 to second 8 of the regular case, as release e8653ef3 serves them.
const REGULAR: u32 = 3_420_431_241;

fn checksum(bytes: &[u8]) -> u32 {
    let add = |sum: u32, byte: &u8| sum.wrapping_mul(31).wrapping_add((*byte).into());
    bytes.iter().fold(0, add)
}

/// The playlist, once it has this many segments.
fn playlist(edge: SocketAddr, path: &str, segments: usize) -> String {
    until_some(&format!("{path} has its segments"), PLAYER, || {
        let (_, text) = http::get(edge, path).unwrap();
        (text.matches("#EXTINF").count() >= segments).then_some(text)
    })
}

/// Downloads every file of these playlists at both edges. Returns the segments that both have.
fn common(edges: [SocketAddr; 2], folder: &str, lists: &[String]) -> Vec<Vec<u8>> {
    let lines = lists.iter().flat_map(|list| list.lines());
    let lines = lines.filter(|line| !line.contains("PRELOAD-HINT"));
    let names = lines.filter_map(|it| {
        it.split('"')
            .nth(1)
            .or((!it.starts_with('#')).then_some(it))
    });
    let names: BTreeSet<&str> = names.collect();
    let get =
        |name: &str| edges.map(|edge| http::get_bytes(edge, &format!("{folder}/{name}")).ok());
    // An edge lets a request wait for a file that it expects, so they are sent together.
    let files: Vec<_> = std::thread::scope(|scope| {
        let requests: Vec<_> = names.iter().map(|name| scope.spawn(|| get(name))).collect();
        requests.into_iter().map(|it| it.join().unwrap()).collect()
    });
    let both = names.iter().zip(files).filter_map(|(name, [old, new])| {
        let (old, new) = (old?, new?);
        assert!(old == new, "{folder}/{name} has two contents");
        let is_segment = lists
            .iter()
            .any(|list| list.lines().any(|line| line == *name));
        is_segment.then_some(new)
    });
    both.collect()
}

/// Publishes at one of the edges, and compares live HLS and the recording. Returns their common segments.
fn compare(edges: [SocketAddr; 2], at: usize, case: &Case) -> [Vec<Vec<u8>>; 2] {
    let folder = format!("/live/{}", case.name);
    let mut live = Vec::new();
    let last = case.encoder.all.last().unwrap();
    let mut wait = cases::in_real_time();
    let mut subscribe = cases::subscriber(&edges, case);
    publish(edges[at], case, |sent| {
        subscribe(sent);
        if at == 0 {
            // The earlier release begins at most one segment a second.
            wait(sent);
        }
        if std::ptr::eq(sent, last) {
            let segments = match case.name {
                "regular" => 4,
                "regular-at-old-edge" => 3,
                _ => 1,
            };
            let lists = edges.map(|edge| playlist(edge, &format!("{folder}/low.m3u8"), segments));
            live = common(edges, &folder, &lists);
        }
    });
    let folder = format!("/recordings{folder}");
    let lists = edges.map(|edge| playlist(edge, &format!("{folder}/index.m3u8"), 1));
    [live, common(edges, &folder, &lists)]
}

#[test]
fn regular_streams_have_the_same_segments_and_others_share_no_name() {
    let stage = Stage::start(&[], "");
    let old = Node::lasting_edge_as(&Launch::earlier(), 1, &[stage.origin], &[]);
    until("the earlier edge is ready", SOON, || old.is_ready());
    let edges = [old.addr, stage.edge];
    let encoder = regular(9_000);
    let [live, recorded] = compare(
        edges,
        1,
        &Case {
            name: "regular",
            encoder,
        },
    );
    assert_eq!((live.len(), checksum(&live[1..].concat())), (4, REGULAR));
    assert!(!recorded.is_empty());
    let encoder = regular(9_000);
    let [live, _] = compare(
        edges,
        0,
        &Case {
            name: "regular-at-old-edge",
            encoder,
        },
    );
    assert!(live.len() >= 3);
    let irregular = [
        "annex-b",
        "mp3-audio",
        "jump-forwards",
        "steps-back",
        "audio-pauses",
        "video-pauses-1s",
    ];
    std::thread::scope(|scope| {
        for case in cases::all()
            .into_iter()
            .filter(|case| irregular.contains(&case.name))
        {
            scope.spawn(move || compare(edges, 1, &case));
        }
    });
}
