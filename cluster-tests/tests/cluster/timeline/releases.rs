//! An edge of the previous release beside one of this release: both have the same playlists and files.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Instant;

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::{Cadence, PLAYER, SOON, http, until};

use super::cases::{self, Case, RecordingCluster, publish, regular};

/// A publish of this many milliseconds has a playlist before it ends.
const LISTED_MS: i64 = 8_500;

/// Publishes that run at the same time.
const WORKERS: usize = 4;

#[derive(Clone, Copy)]
struct Edges {
    previous: SocketAddr,
    current: SocketAddr,
}

impl Edges {
    /// Waits until both edges have the same playlist, with this tag.
    fn playlist(self, path: &str, tag: &str) -> String {
        let (mut cadence, began) = (Cadence::every(PLAYER / 300), Instant::now());
        loop {
            let [old, new] = [self.previous, self.current].map(|it| http::get(it, path).unwrap().1);
            if old == new && new.contains(tag) {
                return new;
            }
            assert!(
                began.elapsed() < PLAYER,
                "{path}, with {tag}:\n{old}\n{new}"
            );
            cadence.tick();
        }
    }

    /// Downloads the files of such a playlist at both edges, and compares them. Returns their names.
    fn compare(self, folder: &str, playlist: &str, tag: &str) -> BTreeSet<String> {
        let listed = self.playlist(&format!("{folder}/{playlist}"), tag);
        let names: BTreeSet<_> = listed
            .lines()
            .filter_map(name_in)
            .map(str::to_owned)
            .collect();
        for name in &names {
            let [old, new] = [self.previous, self.current].map(|edge| {
                let file = http::get_bytes(edge, &format!("{folder}/{name}"));
                file.unwrap_or_else(|error| panic!("{folder}/{name} at {edge}: {error}"))
            });
            assert!(old == new, "{folder}/{name} has two contents");
        }
        names
    }

    /// Publishes at one of the edges, and compares live HLS and the recording. Returns the names of the live files.
    fn publish_and_compare(self, at: SocketAddr, case: &Case) -> BTreeSet<String> {
        let folder = format!("/live/{}", case.name);
        let mut names = BTreeSet::new();
        let last = case.encoder.all.last().unwrap();
        let both = [self.previous, self.current];
        let mut subscribe = cases::subscriber(&both, case);
        publish(at, case, |sent| {
            subscribe(sent);
            if std::ptr::eq(sent, last) && last.due >= LISTED_MS {
                names = self.compare(&folder, "low.m3u8", "#EXT-X-PART:");
            } else if std::ptr::eq(sent, last) {
                // An edge unsubscribes from a stream whose first frames begin no segment, and a short publish would end unseen.
                for edge in both {
                    let (_, text) = http::get(edge, &format!("{folder}/init-0.mp4")).unwrap();
                    assert!(text.contains("no such segment"), "{folder}: {text}");
                }
            }
        });
        names.extend(self.compare(&folder, "live.m3u8", "#EXT-X-ENDLIST"));
        let recorded = self.compare(&format!("/recordings{folder}"), "index.m3u8", "#EXTINF");
        assert!(!names.is_empty() && !recorded.is_empty(), "{}", case.name);
        names
    }
}

/// The file that a line of a playlist names, unless it is only announced.
fn name_in(line: &str) -> Option<&str> {
    if line.starts_with("#EXT-X-PART:") || line.starts_with("#EXT-X-MAP:") {
        return line.split('"').nth(1);
    }
    (!line.starts_with('#')).then_some(line)
}

#[test]
fn both_releases_have_the_same_playlists_and_files_for_every_encoder() {
    let setup = RecordingCluster::start(&[], "");
    let config = setup.folder.path().join("edge.toml");
    let flags = ["--config", config.to_str().unwrap()];
    let old = Node::lasting_edge_as(&Launch::earlier(), 1, &[setup.origin], &flags);
    until("the earlier edge is ready", SOON, || old.is_ready());
    let edges = Edges {
        previous: old.addr,
        current: setup.edge,
    };
    for (name, at) in [("regular", edges.current), ("at-old-edge", edges.previous)] {
        let encoder = regular(9_000);
        let names = edges.publish_and_compare(at, &Case { name, encoder });
        assert!(
            names.iter().any(|name| name.ends_with(".0.m4s")),
            "{names:?}"
        );
    }
    let all = cases::all();
    std::thread::scope(|scope| {
        for share in all.chunks(all.len().div_ceil(WORKERS)) {
            scope.spawn(move || {
                let places = [edges.current, edges.previous].into_iter().cycle();
                for (case, at) in share.iter().zip(places) {
                    edges.publish_and_compare(at, case);
                }
            });
        }
    });
}
