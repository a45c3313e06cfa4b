//! An edge of the previous release beside one of this release: both have the same playlists but for the spelling of names,
//! and each serves the same files under the other's names.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Instant;

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::{Cadence, PLAYER, SOON, http, until};

use super::cases::{self, Case, Stage, publish, regular};

/// A publish of this many milliseconds has a playlist before it ends.
const LISTED_MS: i64 = 8_500;

/// Publishes that run at the same time.
const WORKERS: usize = 4;

#[derive(Clone, Copy)]
struct Edges {
    previous: SocketAddr,
    current: SocketAddr,
}

/// The names of one file in the playlists of the previous release and of this one.
type Names = [String; 2];

impl Edges {
    /// Waits until both edges have the same playlist, with this tag. Returns that of the previous release first.
    fn playlists(self, path: &str, tag: &str) -> [String; 2] {
        let (mut cadence, began) = (Cadence::every(PLAYER / 300), Instant::now());
        loop {
            let [old, new] = [self.previous, self.current].map(|it| http::get(it, path).unwrap().1);
            if without_spelling(&old) == without_spelling(&new) && new.contains(tag) {
                return [old, new];
            }
            assert!(
                began.elapsed() < PLAYER,
                "{path}, with {tag}:\n{old}\n{new}"
            );
            cadence.tick();
        }
    }

    /// Downloads the files of such a playlist at both edges under both names, and compares them. Returns their names.
    fn compare(self, folder: &str, playlist: &str, tag: &str) -> BTreeSet<Names> {
        let [old, new] = self.playlists(&format!("{folder}/{playlist}"), tag);
        let listed = old.lines().zip(new.lines());
        let names: BTreeSet<Names> = listed
            .filter_map(|(old, new)| Some([name_in(old)?, name_in(new)?].map(str::to_owned)))
            .collect();
        let get = |edge: SocketAddr, name: &str| {
            let file = http::get_bytes(edge, &format!("{folder}/{name}"));
            file.unwrap_or_else(|error| panic!("{folder}/{name} at {edge}: {error}"))
        };
        for [old, new] in &names {
            assert!(!new.starts_with('r'), "{folder}/{new} is marked");
            let file = get(self.previous, old);
            assert!(
                file == get(self.current, old),
                "{folder}/{old} has two contents"
            );
            if new != old {
                for edge in [self.previous, self.current] {
                    assert!(
                        file == get(edge, new),
                        "{folder}/{new} at {edge} differs from {old}"
                    );
                }
            }
        }
        names
    }

    /// Publishes at one of the edges, and compares live HLS and the recording. Returns the names of the live files.
    fn publish_and_compare(self, at: SocketAddr, case: &Case) -> BTreeSet<Names> {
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

/// The lines and quoted texts of a playlist, without the differences between the spellings of live names: the previous release puts
/// `r` before some, and may end `EPOCH-NUMBER-LAST` with a frame that was not packed.
/// Last needed for release 0.4.0.
fn without_spelling(playlist: &str) -> Vec<String> {
    let plain = |text: &str| {
        let Some((stem, ending @ ("m4s" | "ts"))) = text.rsplit_once('.') else {
            return text.to_owned();
        };
        let stem = stem.strip_prefix('r').unwrap_or(stem);
        let fields: Vec<&str> = stem.split('-').collect();
        match fields[..] {
            [epoch, number, _] => format!("{epoch}-{number}-LAST.{ending}"),
            _ => format!("{stem}.{ending}"),
        }
    };
    playlist.split(['\n', '"']).map(plain).collect()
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
    let stage = Stage::start(&[], "");
    let config = stage.folder.path().join("edge.toml");
    let flags = ["--config", config.to_str().unwrap()];
    let old = Node::lasting_edge_as(&Launch::earlier(), 1, &[stage.origin], &flags);
    until("the earlier edge is ready", SOON, || old.is_ready());
    let edges = Edges {
        previous: old.addr,
        current: stage.edge,
    };
    for (name, at) in [("regular", edges.current), ("at-old-edge", edges.previous)] {
        let encoder = regular(9_000);
        let names = edges.publish_and_compare(at, &Case { name, encoder });
        assert!(
            names.iter().any(|[_, new]| new.ends_with(".0.m4s")),
            "{names:?}"
        );
    }
    let all = cases::all();
    let names: Vec<Names> = std::thread::scope(|scope| {
        let compare = |cases: &[Case]| -> Vec<Names> {
            let each = cases
                .iter()
                .zip([edges.current, edges.previous].into_iter().cycle());
            each.flat_map(|(case, at)| edges.publish_and_compare(at, case))
                .collect()
        };
        let shares = all.chunks(all.len().div_ceil(WORKERS));
        let workers: Vec<_> = shares.map(|it| scope.spawn(move || compare(it))).collect();
        workers
            .into_iter()
            .flat_map(|it| it.join().unwrap())
            .collect()
    });
    assert!(
        names.iter().any(|[old, _]| old.starts_with('r')),
        "the previous release has marked no name"
    );
}
