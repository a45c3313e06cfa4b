//! An HLS server that has each case once, in segments of MPEG-TS.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Write as _;
use std::net::SocketAddr;

use parking_lot::Mutex;
use selvage_cluster_tests::lab::http::read_head;

use super::serve;
use super::transport::Muxer;
use crate::timeline::cases::Case;

/// Segments in a live playlist.
const WINDOW: usize = 3;

#[derive(Default)]
struct Segment {
    bytes: Vec<u8>,
    duration_ms: i64,
    is_discontinuous: bool,
}

struct Stream {
    segments: Vec<Segment>,
    /// The media sequence number of the segment with an index, if the playlist is live.
    numbers: Option<fn(u64) -> u64>,
    /// The segments that the client has had.
    taken: usize,
    /// The client has seen the end of the playlist.
    has_ended: bool,
}

/// Serves `http://ADDRESS/NAME/index.m3u8`.
pub(super) fn start(cases: &[Case]) -> SocketAddr {
    let streams = cases.iter().map(|case| (case.name, Stream::of(case)));
    let streams = Mutex::new(streams.collect::<BTreeMap<_, _>>());
    serve(move |mut socket| {
        let head = read_head(&mut socket).unwrap_or_default();
        let path = head
            .split(' ')
            .nth(1)
            .and_then(|it| it[1..].split_once('/'));
        let body = path.and_then(|(name, file)| streams.lock().get_mut(name)?.get(file));
        let status = if body.is_some() {
            "200 OK"
        } else {
            "404 Not Found"
        };
        let body = body.unwrap_or_default();
        let len = body.len();
        let head =
            format!("HTTP/1.1 {status}\r\nContent-Length: {len}\r\nConnection: close\r\n\r\n");
        // The client may close the connection at any time.
        let _ = socket.write_all(&[head.as_bytes(), &body].concat());
    })
}

impl Stream {
    fn of(case: &Case) -> Self {
        let (mut muxer, mut segments) = (Muxer::new(&case.encoder), vec![Segment::default()]);
        let mut frames = case.encoder.all.iter().filter(|it| it.is_frame());
        let mut began = frames.next().unwrap().sent;
        for sent in &case.encoder.all {
            let passed = if sent.is_frame() {
                sent.sent - began
            } else {
                0
            };
            let open = segments.last_mut().unwrap();
            open.duration_ms = open.duration_ms.max(passed).max(1);
            if passed >= 2_500 || passed >= 1_000 && sent.body[0] == 0x17 {
                // The other jumps come without a tag.
                let is_tagged = case.name == "clock-restarts";
                segments.push(Segment {
                    is_discontinuous: is_tagged && case.encoder.steps.contains(&sent.due),
                    ..Segment::default()
                });
                muxer.repeat_tables();
                began = sent.sent;
            }
            muxer.write(sent, &mut segments.last_mut().unwrap().bytes);
        }
        Self {
            segments,
            numbers: match case.name {
                "counters-pass-32-bits" => Some(|index| index + 0xffff_ffff),
                "counters-wrap" => Some(|index| (index + 0xffff_fffe) % (1 << 32)),
                _ => None,
            },
            taken: 0,
            has_ended: false,
        }
    }

    fn get(&mut self, file: &str) -> Option<Vec<u8>> {
        if let Some(index) = file.strip_suffix(".ts") {
            let index: usize = index.parse().ok()?;
            self.taken = self.taken.max(index + 1);
            return Some(self.segments.get(index)?.bytes.clone());
        }
        let count = self.segments.len();
        if self.has_ended && self.taken == count {
            return None;
        }
        // A live playlist grows as the client takes its segments.
        let end = self.numbers.map_or(count, |_| count.min(self.taken + 1));
        let first = self.numbers.map_or(0, |_| end.saturating_sub(WINDOW));
        let number = self.numbers.map_or(0, |number| number(first as u64));
        let longest = self.segments.iter().map(|it| it.duration_ms).max()?;
        let target = (longest + 500) / 1_000;
        let mut text = format!(
            "#EXTM3U\n#EXT-X-VERSION:3\n#EXT-X-TARGETDURATION:{target}\n#EXT-X-MEDIA-SEQUENCE:{number}\n"
        );
        for (index, segment) in self.segments.iter().enumerate().take(end).skip(first) {
            if segment.is_discontinuous {
                text += "#EXT-X-DISCONTINUITY\n";
            }
            let seconds = segment.duration_ms as f64 / 1_000.0;
            writeln!(text, "#EXTINF:{seconds:.3},\n{index}.ts").unwrap();
        }
        self.has_ended = end == count;
        if self.has_ended {
            text += "#EXT-X-ENDLIST\n";
        }
        Some(text.into_bytes())
    }
}
