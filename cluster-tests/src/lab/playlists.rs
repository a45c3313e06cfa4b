//! The HLS playlists of a live stream, as an edge serves them.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::http;
use super::peer::{Ffmpeg, encoder, program};
use super::process::Process;
use super::until::{PLAYER, until_ok};

/// The multivariant playlist of a stream once it has so many variants, and their folders.
#[track_caller]
pub fn variants(edge: SocketAddr, stream: &str, count: usize) -> (String, Vec<String>) {
    until_ok(PLAYER, || {
        let (_, text) = http::get(edge, &format!("/{stream}/index.m3u8")).unwrap();
        let folders = text
            .lines()
            .filter(|it| !it.starts_with('#'))
            .filter_map(|it| it.strip_suffix("low.m3u8"));
        let folders: Vec<_> = folders.map(|it| format!("/{stream}/{it}")).collect();
        if folders.len() == count {
            Ok((text, folders))
        } else {
            Err(text)
        }
    })
}

/// A segment in a media playlist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Segment {
    /// The segment's file.
    pub name: String,
    /// The file of its initialization section.
    pub init: String,
    /// The segment's program date and time.
    pub date: String,
    /// The segment's discontinuity sequence number.
    pub discontinuity: u64,
    /// The segment's duration.
    pub duration_ms: u64,
}

/// The segments of the playlist in a folder, by number; none if there is no playlist.
pub fn segments(edge: SocketAddr, folder: &str) -> BTreeMap<u64, Segment> {
    let (status, text) = http::get(edge, &format!("{folder}live.m3u8")).unwrap();
    let (mut all, mut number, mut next) = (BTreeMap::new(), 0, Segment::default());
    for line in text.lines().filter(|_| status == 200) {
        match line.split_once(':').unwrap_or((line, "")) {
            ("#EXT-X-MEDIA-SEQUENCE", value) => number = value.parse().unwrap(),
            ("#EXT-X-DISCONTINUITY-SEQUENCE", value) => next.discontinuity = value.parse().unwrap(),
            ("#EXT-X-DISCONTINUITY", _) => next.discontinuity += 1,
            ("#EXT-X-MAP", value) => value.split('"').nth(1).unwrap().clone_into(&mut next.init),
            ("#EXT-X-PROGRAM-DATE-TIME", value) => value.clone_into(&mut next.date),
            ("#EXTINF", value) => next.duration_ms = value.replace(['.', ','], "").parse().unwrap(),
            (name, _) if !name.starts_with('#') => {
                all.insert(
                    number,
                    Segment {
                        name: name.to_owned(),
                        ..next.clone()
                    },
                );
                number += 1;
            }
            _ => {}
        }
    }
    all
}

/// Waits for a segment after `number` that all folders have at all edges. Checks that it has one date and one discontinuity
/// number everywhere, the same bytes at every edge, and video that begins with a key frame at one time. Returns its number.
#[track_caller]
pub fn until_aligned(edges: &[SocketAddr], folders: &[String], after: u64) -> u64 {
    let (number, all) = until_ok(PLAYER, || {
        let of_folder = |folder: &String| {
            edges
                .iter()
                .map(|edge| segments(*edge, folder))
                .collect::<Vec<_>>()
        };
        let all: Vec<_> = folders.iter().map(of_folder).collect();
        let is_common = |number: &&u64| {
            **number > after && all.iter().flatten().all(|it| it.contains_key(number))
        };
        let number = *all[0][0]
            .keys()
            .rfind(is_common)
            .ok_or(format!("no common segment after {after}: {all:?}"))?;
        Ok((number, all))
    });
    let (reference, mut shown) = (&all[0][0][&number], Vec::new());
    for (folder, lists) in folders.iter().zip(&all) {
        let mut files = edges.iter().zip(lists).map(|(edge, list)| {
            let it = &list[&number];
            assert_eq!(
                (&it.date, it.discontinuity),
                (&reference.date, reference.discontinuity),
                "{folder}"
            );
            [&it.init, &it.name]
                .map(|name| http::get_bytes(*edge, &format!("{folder}{name}")).unwrap())
                .concat()
        });
        let first = files.next().unwrap();
        assert!(
            files.all(|it| it == first),
            "{folder}: the edges have other bytes of segment {number}"
        );
        shown.extend(first_video_frame(&first));
    }
    assert!(
        shown
            .iter()
            .all(|it| it.ends_with(",K_") && *it == shown[0]),
        "{folders:?} begin with {shown:?}"
    );
    number
}

/// The presentation time and the flags of the first video frame, if the file has video. All frames must decode.
pub fn first_video_frame(file: &[u8]) -> Option<String> {
    let path = tempfile::NamedTempFile::with_suffix(".mp4").unwrap();
    std::fs::write(&path, file).unwrap();
    let path = path.path().display();
    let decoded = encoder(Ffmpeg::Legacy, &format!("-i {path} -f null -"))
        .wait(PLAYER)
        .well("ffmpeg");
    assert_eq!(decoded.stderr, "");
    let mut probe = program("ffprobe", "ffmpeg");
    probe.args(
        format!(
            "-v error -select_streams v -show_entries packet=pts_time,flags -of csv=p=0 {path}"
        )
        .split(' '),
    );
    Process::spawn("ffprobe", &probe)
        .wait(PLAYER)
        .well("ffprobe")
        .stdout
        .lines()
        .next()
        .map(str::to_owned)
}
