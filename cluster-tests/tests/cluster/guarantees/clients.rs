//! Clients that repeat a request throughout a fault, and note each result.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use selvage_cluster_tests::judge::{Answer, Recorder};
use selvage_cluster_tests::lab::http::{self, Request};
use selvage_cluster_tests::lab::numbered::{FrameId, has_frames, recorded};
use selvage_cluster_tests::lab::objects::Member;
use selvage_cluster_tests::lab::repeating::Repeating;
use tokio::runtime::Handle;

const OFTEN: Duration = Duration::from_millis(250);
const RARELY: Duration = Duration::from_millis(700);

/// A file of a live HLS stream.
pub(super) struct Download {
    pub(super) path: String,
    /// Whether it is a whole segment, not a part or an initialization section.
    pub(super) is_segment: bool,
    pub(super) content: Vec<u8>,
}

/// Downloads every file that the playlist names. It downloads a segment again with the next playlist, and whenever
/// its duration changes, to notice an edge that changes a file.
pub(super) fn watch_hls(edge: SocketAddr, name: &str) -> Repeating<Download> {
    let folder = format!("/live/{name}");
    let mut downloads: BTreeMap<String, usize> = BTreeMap::new();
    Repeating::every(RARELY, move || {
        let playlist = http::get_bytes(edge, &format!("{folder}/low.m3u8")).unwrap_or_default();
        let playlist = String::from_utf8(playlist).unwrap();
        let lines: Vec<&str> = playlist.lines().collect();
        let mut new = Vec::new();
        for pair in lines.windows(2) {
            let (tag, is_segment) = (pair[0], pair[0].starts_with("#EXTINF"));
            let file = if is_segment {
                pair[1]
            } else if tag.starts_with("#EXT-X-PART:") || tag.starts_with("#EXT-X-MAP:") {
                tag.split('"').nth(1).unwrap()
            } else {
                continue;
            };
            let path = format!("{folder}/{file}");
            let count = downloads.entry(format!("{tag} {file}")).or_default();
            if *count <= usize::from(is_segment)
                && let Ok(content) = http::get_bytes(edge, &path)
            {
                *count += 1;
                new.push(Download {
                    path,
                    is_segment,
                    content,
                });
            }
        }
        new
    })
}

/// A request about a recording that is to be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deletion {
    /// `DELETE` had this status, which does not say that the recording is gone; 0 if there was no response.
    Refused(u16),
    /// `DELETE` says that the recording is gone.
    Done,
    /// The edge served the recording after that.
    Served,
}

/// Deletes a recording, until the edge confirms it. Then it keeps requesting the recording.
pub(super) fn delete(edge: SocketAddr, name: &'static str) -> Repeating<Deletion> {
    let mut is_done = false;
    Repeating::every(RARELY, move || {
        if is_done {
            return recorded(edge, name).is_ok().then_some(Deletion::Served);
        }
        let response = Request::new("DELETE", &format!("/recordings/live/{name}")).send(edge);
        let status = response.map_or(0, |response| response.status);
        // An earlier attempt with an unknown outcome may have deleted it.
        is_done = matches!(status, 204 | 404);
        Some(match is_done {
            true => Deletion::Done,
            false => Deletion::Refused(status),
        })
    })
}

/// Downloads a recording until it has these frames. The results say what the edge has served instead.
pub(super) fn download(
    edge: SocketAddr,
    name: &'static str,
    expected: Vec<FrameId>,
) -> Repeating<Result<(), String>> {
    let mut is_done = false;
    Repeating::every(RARELY, move || {
        (!is_done).then(|| {
            let result = has_frames(edge, name, &expected);
            is_done = result.is_ok();
            result
        })
    })
}

/// A write to a shared object.
pub(super) struct Write {
    pub(super) asked: Instant,
    /// `None` if the client has no connection.
    pub(super) answer: Option<Answer>,
}

/// Writes to an object that no other client uses, so no write waits for a lock or has a conflict.
pub(super) fn keep_writing(
    edge: SocketAddr,
    client: u32,
    recorder: Recorder,
    runtime: Handle,
) -> Repeating<Write> {
    let (mut member, mut value) = (None::<Member>, 0);
    let name = own_object(client);
    Repeating::every(OFTEN, move || {
        let asked = Instant::now();
        value += 1;
        let answer = runtime.block_on(async {
            if member.is_none() {
                let joined = Member::join_kept(edge, &name, client + value, &recorder);
                member = joined.await.ok();
            }
            // The judge needs values that no other write has.
            let unique = (client + value).to_string();
            let answer = member.as_ref()?.set("slot", &unique).await;
            let closed = member.take_if(|member| member.over().is_some());
            closed.is_none().then_some(answer)
        });
        [Write { asked, answer }]
    })
}

/// The object of [`keep_writing`].
pub(super) fn own_object(client: u32) -> String {
    format!("own-{client}")
}
