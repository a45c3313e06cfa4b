//! Playlists as responses. Each URL in a playlist repeats the client's query, so the response can be far larger than the
//! playlist. It is written, and compressed, as the client reads it.

mod gzip;
mod repeats;
mod splice;

use std::io;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use bytes::{Buf as _, Bytes};
use futures_util::{StreamExt as _, stream};
use segment::QUERY;

use self::gzip::Gzip;

const MARK: u8 = QUERY.as_bytes()[0];

/// Bytes of a playlist that are made at a time.
const CHUNK: usize = 16 * 1024;

/// The response with a playlist, in which each [`QUERY`] becomes `suffix`. It has gzip if the headers of the request ask for
/// that.
pub(super) fn respond(
    template: Bytes,
    suffix: String,
    cached: &'static str,
    request: &HeaderMap,
) -> Response {
    let accepted = request.get_all(header::ACCEPT_ENCODING).iter();
    let is_gzip = access::coding::accepts_gzip(accepted.filter_map(|line| line.to_str().ok()));
    let spliced = is_gzip.then(|| splice::response(&template, suffix.as_bytes()));
    let (body, len) = match spliced.flatten() {
        Some(whole) => (Body::from(whole), None),
        None => chunked(template, suffix, is_gzip),
    };
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    // Later steps add headers too, and growing the map would copy it.
    headers.reserve(8);
    let kind = const { HeaderValue::from_static("application/vnd.apple.mpegurl") };
    headers.insert(header::CONTENT_TYPE, kind);
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static(cached));
    headers.insert(
        header::VARY,
        const { HeaderValue::from_static("Accept-Encoding") },
    );
    if is_gzip {
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    if let Some(len) = len {
        headers.insert(header::CONTENT_LENGTH, len.into());
    }
    response
}

/// The body, and its length if that is known and the body does not tell it.
fn chunked(template: Bytes, suffix: String, is_gzip: bool) -> (Body, Option<usize>) {
    let plain_len = plain_len(&template, suffix.len());
    let mut chunks = Chunks {
        rest: template,
        suffix,
        gzip: is_gzip.then(Gzip::default),
        room: plain_len.min(CHUNK),
    };
    match chunks.next() {
        Some(Ok(whole)) if chunks.rest.is_empty() => (Body::from(whole), None),
        first => {
            let rest = stream::iter(chunks).then(move |chunk| async move {
                if is_gzip {
                    // A socket takes much compressed text before it blocks, and the thread has other clients.
                    tokio::task::yield_now().await;
                }
                chunk
            });
            let body = Body::from_stream(stream::iter(first).chain(rest));
            (body, (!is_gzip).then_some(plain_len))
        }
    }
}

/// The length of a playlist before compression.
fn plain_len(template: &[u8], suffix_len: usize) -> usize {
    let marks = memchr::memchr_iter(MARK, template).count();
    template.len() - marks + marks * suffix_len
}

/// Appends the beginning of `rest` with `suffix` for each mark, until `text` is longer than `len`. Returns how much it took.
fn fill(text: &mut Vec<u8>, rest: &[u8], suffix: &[u8], len: usize) -> usize {
    let mut from = 0;
    for mark in memchr::memchr_iter(MARK, rest) {
        text.extend_from_slice(&rest[from..mark]);
        text.extend_from_slice(suffix);
        from = mark + 1;
        if text.len() > len {
            return from;
        }
    }
    text.extend_from_slice(&rest[from..]);
    rest.len()
}

/// The body of a response.
struct Chunks {
    /// Of the template.
    rest: Bytes,
    suffix: String,
    gzip: Option<Gzip>,
    /// The usual length of a chunk.
    room: usize,
}

impl Iterator for Chunks {
    type Item = io::Result<Bytes>;

    fn next(&mut self) -> Option<Self::Item> {
        let rest = &mut self.rest;
        if rest.is_empty() {
            return None;
        }
        let mut chunk = Vec::with_capacity(self.room);
        rest.advance(fill(&mut chunk, rest, self.suffix.as_bytes(), CHUNK));
        Some(match &mut self.gzip {
            Some(gzip) => gzip.encode(&chunk, rest.is_empty()),
            None => Ok(chunk.into()),
        })
    }
}

#[cfg(test)]
mod tests {
    use zlib_rs::{InflateConfig, ReturnCode};

    use super::*;

    /// Templates, and the suffix of each.
    fn cases() -> Vec<(String, String)> {
        let long = format!("?token={}", "t".repeat(4000));
        let line = |number| format!("#EXTINF:2.0,\n{number}.m4s\0\n");
        let token = |len: usize, seed| {
            (0..len)
                .map(|at| char::from(b'!' + u8::try_from(at * at * seed % 89).unwrap()))
                .collect()
        };
        // Every code of a length, and distances from the shortest to the longest.
        let tokens = (1..530).chain([4000]).flat_map(|len| {
            let odd = format!("\0\0a\0{}\0", "#".repeat(len * len % 9000));
            [7, 11].map(|seed| (odd.clone() + &line(len), token(len, seed)))
        });
        [
            (3, ""),
            (3, "?key=k"),
            (3, "?key=l"),
            (5000, ""),
            (500, &long),
        ]
        .map(|(lines, suffix)| ((0..lines).map(line).collect(), suffix.to_owned()))
        .into_iter()
        .chain(tokens)
        .collect()
    }

    async fn get(template: &str, suffix: &str, accepted: &'static str) -> (HeaderMap, Vec<u8>) {
        let accepted = HeaderValue::from_static(accepted);
        let request = HeaderMap::from_iter([(header::ACCEPT_ENCODING, accepted)]);
        let template = Bytes::from(template.to_owned());
        let (mut head, body) = respond(template, suffix.into(), "max-age=1", &request).into_parts();
        // Hyper does this.
        if let Some(len) = axum::body::HttpBody::size_hint(&body).exact() {
            head.headers.insert(header::CONTENT_LENGTH, len.into());
        }
        let chunks: Vec<Bytes> = body.into_data_stream().map(Result::unwrap).collect().await;
        assert!(chunks.iter().all(|chunk| chunk.len() < 2 * CHUNK));
        assert_eq!(head.headers[header::VARY], "Accept-Encoding");
        (head.headers, chunks.concat())
    }

    #[tokio::test]
    async fn a_long_query_is_repeated_chunk_by_chunk() {
        for (template, suffix) in cases() {
            let expected = template.replace(QUERY, &suffix);
            let (headers, body) = get(&template, &suffix, "gzip;q=0").await;
            assert_eq!(headers[header::CONTENT_LENGTH], expected.len().to_string());
            assert!(!headers.contains_key(header::CONTENT_ENCODING));
            assert!(body == expected.as_bytes(), "{} bytes", expected.len());
        }
    }

    #[tokio::test]
    async fn compressed_chunks_are_one_gzip_file_also_when_they_are_shared() {
        for (template, suffix) in [cases(), cases()].concat() {
            let expected = template.replace(QUERY, &suffix);
            let (headers, body) = get(&template, &suffix, "br, gzip").await;
            assert_eq!(headers[header::CONTENT_ENCODING], "gzip");
            match expected.len() <= CHUNK {
                true => assert_eq!(headers[header::CONTENT_LENGTH], body.len().to_string()),
                false => assert!(body.len() < expected.len() / 4, "{}", body.len()),
            }
            let mut room = vec![0; expected.len() + 1];
            // 16 demands the header and the checksum of gzip.
            let config = InflateConfig {
                window_bits: 16 + 15,
            };
            let (plain, code) = zlib_rs::decompress_slice(&mut room, &body, config);
            assert_eq!(code, ReturnCode::Ok);
            assert!(plain == expected.as_bytes(), "{} bytes", expected.len());
        }
    }
}
