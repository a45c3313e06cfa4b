//! A whole recording as an MP4 or FLV file, of which clients may request any range.

use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use model::StreamKey;
use quick_cache::sync::Cache;
use recording::{File, Format, Reel};

use super::responses::{missing, nothing, respond, set};
use crate::access::{Grant, Play};
use crate::egress;
use crate::http::refusal::refuse;
use crate::http::sender::Sender;
use crate::http::visits::Guest;
use crate::limits::FILES_BEGUN;

/// Serves the files of recordings.
pub(super) struct Downloads {
    store: egress::Recordings,
    /// The last file that each client has begun to download, by the bytes of its segments. A recording that grows has
    /// another file soon, and ranges of two files do not fit together.
    begun: Cache<(IpAddr, StreamKey, Format), u64>,
}

impl Downloads {
    pub(super) fn new(store: egress::Recordings) -> Self {
        Self {
            store,
            begun: Cache::new(FILES_BEGUN),
        }
    }

    /// A whole recording, or a part of the file.
    pub(super) async fn file(
        &self,
        sender: &Sender,
        guest: &Arc<Guest>,
        format: Format,
    ) -> Response {
        let (grant, range) = (&guest.grant, sender.headers.get(header::RANGE));
        let found = self.store.find_newest(grant).await;
        if found.timeline.entries().is_empty() {
            return nothing(&found);
        }
        let is_first = range.is_none_or(|range| range.as_bytes().starts_with(b"bytes=0-"));
        let client = (sender.peer.ip(), grant.stream().clone(), format);
        let begun = match is_first {
            true => None,
            false => self.begun.get(&client),
        };
        let begun = begun.and_then(|bytes| self.store.earlier_file(grant, format, bytes));
        let file = match begun {
            Some(file) => Ok(file),
            None => {
                self.begun.insert(client, found.newest.version());
                self.store.file(grant, format, &found).await
            }
        };
        let gone = "the recording cannot be read, or MP4 cannot carry its codecs: load it as .flv";
        let file = match file {
            Ok(file) => file,
            Err(why) => return missing(why, gone),
        };
        let len = file.len();
        let (status, range) = match range.map(|range| wanted(range, len)) {
            None | Some(Wanted::Whole) => (StatusCode::OK, 0..len),
            Some(Wanted::Part(range)) => (StatusCode::PARTIAL_CONTENT, range),
            Some(Wanted::Nothing) => {
                let mut response = refuse(
                    StatusCode::RANGE_NOT_SATISFIABLE,
                    "the file ends before this",
                );
                set(
                    &mut response,
                    header::CONTENT_RANGE,
                    &format!("bytes */{len}"),
                );
                return response;
            }
        };
        let kind = match format {
            Format::Flv => "video/x-flv",
            Format::Mp4 => "video/mp4",
        };
        let held = (guest.clone(), sender.request());
        // A body that is shorter than its `Content-Length` ends the connection, so the client notices.
        let parts = self
            .parts(grant.clone(), file, range.clone())
            .take_until(guest.ended());
        let body = Body::from_stream(parts.inspect(move |_| {
            let _until_the_end = &held;
        }));
        let mut response = respond((kind, "no-cache"), body);
        *response.status_mut() = status;
        set(&mut response, header::ACCEPT_RANGES, "bytes");
        set(
            &mut response,
            header::CONTENT_LENGTH,
            &(range.end - range.start).to_string(),
        );
        if status == StatusCode::PARTIAL_CONTENT {
            let last = range.end.saturating_sub(1);
            let text = format!("bytes {}-{last}/{len}", range.start);
            set(&mut response, header::CONTENT_RANGE, &text);
        }
        response
    }

    /// The bytes of a file in this range.
    fn parts(
        &self,
        grant: Grant<Play>,
        file: Arc<File>,
        range: Range<u64>,
    ) -> impl Stream<Item = Result<Bytes, std::io::Error>> + Send + use<> {
        let head_len = file.head.len() as u64;
        let head = cut(vec![file.head.clone()], 0, &range);
        let reels: Vec<Reel> = file
            .reels
            .iter()
            .filter(|reel| {
                let begins = head_len + reel.at;
                begins < range.end && begins + reel.len > range.start
            })
            .cloned()
            .collect();
        let store = self.store.clone();
        let bodies = stream::iter(reels).then(move |reel| {
            let (store, grant, file, range) =
                (store.clone(), grant.clone(), file.clone(), range.clone());
            async move {
                let piece = &reel.entry.piece;
                let Ok(content) = store.load_part(&grant, piece).await else {
                    // The client must not take the rest for the file.
                    return vec![Err(std::io::Error::other("a piece was lost"))];
                };
                let body = file.body(&reel, &content);
                let parts = cut(body, head_len + reel.at, &range);
                parts.into_iter().map(Ok).collect()
            }
        });
        let head = stream::iter(head.into_iter().map(Ok));
        head.chain(bodies.flat_map(stream::iter))
    }
}

/// The parts that are in a range of the file. The first begins at `at`.
fn cut(parts: Vec<Bytes>, mut at: u64, range: &Range<u64>) -> Vec<Bytes> {
    let mut inside = Vec::with_capacity(parts.len());
    for part in parts {
        let len = part.len() as u64;
        let begin = range.start.clamp(at, at + len) - at;
        let end = range.end.clamp(at, at + len) - at;
        at += len;
        if let (Ok(begin), Ok(end)) = (usize::try_from(begin), usize::try_from(end))
            && begin < end
        {
            inside.push(part.slice(begin..end));
        }
    }
    inside
}

/// What a client wants of a file.
#[derive(Debug, PartialEq, Eq)]
enum Wanted {
    Whole,
    Part(Range<u64>),
    /// A part that is not there.
    Nothing,
}

/// Reads `Range` (RFC 9110, 14.2). A list of ranges, or something else, is answered with the whole file.
fn wanted(range: &HeaderValue, len: u64) -> Wanted {
    let parse = || {
        let (first, last) = range
            .to_str()
            .ok()?
            .strip_prefix("bytes=")?
            .split_once('-')?;
        let number = |text: &str| text.trim().parse::<u64>().ok();
        Some(match (number(first), number(last)) {
            (Some(first), Some(last)) if first <= last => first..last.saturating_add(1).min(len),
            (Some(first), None) if last.trim().is_empty() => first..len,
            (None, Some(last)) if first.trim().is_empty() => len.saturating_sub(last)..len,
            _ => return None,
        })
    };
    match parse() {
        None => Wanted::Whole,
        Some(range) if range.start >= range.end => Wanted::Nothing,
        Some(range) => Wanted::Part(range),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_a_part_of_the_file() {
        for (range, expected) in [
            ("bytes=0-", Wanted::Part(0..100)),
            ("bytes=10-19", Wanted::Part(10..20)),
            ("bytes=90-200", Wanted::Part(90..100)),
            ("bytes=-30", Wanted::Part(70..100)),
            ("bytes=-300", Wanted::Part(0..100)),
            ("bytes=100-", Wanted::Nothing),
            ("bytes=-0", Wanted::Nothing),
            ("bytes=20-10", Wanted::Whole),
            ("bytes=0-1,5-6", Wanted::Whole),
            ("lines=0-1", Wanted::Whole),
            ("bytes=a-b", Wanted::Whole),
        ] {
            let header = HeaderValue::from_static(range);
            assert_eq!(wanted(&header, 100), expected, "{range}");
        }
        let parts = || {
            ["abc", "", "defg", "h"]
                .map(|it| Bytes::from_static(it.as_bytes()))
                .to_vec()
        };
        for begin in 0..8_u64 {
            for end in begin..=8 {
                let inside = cut(parts(), 5, &(5 + begin..5 + end)).concat();
                let all = b"abcdefgh";
                let expected = &all[usize::try_from(begin).unwrap()..usize::try_from(end).unwrap()];
                assert_eq!(inside, expected);
            }
        }
    }
}
