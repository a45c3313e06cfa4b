//! Playlists as responses. Each URL in a playlist repeats the client's query, so the response can be far larger than the
//! playlist. It is written, and compressed, as the client reads it.

mod gzip;

use std::io;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::{IntoResponse as _, Response};
use bytes::{Buf as _, Bytes, BytesMut};
use futures_util::{StreamExt as _, stream};

use self::gzip::Gzip;

/// Stands for the query in a template. No playlist has it otherwise.
pub(super) const QUERY: &str = "\0";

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
    let marks = memchr::memchr_iter(MARK, &template).count();
    let plain_len = template.len() - marks + marks * suffix.len();
    let accepted = request.get_all(header::ACCEPT_ENCODING).iter();
    let is_gzip = access::coding::accepts_gzip(accepted.filter_map(|line| line.to_str().ok()));
    let mut chunks = Chunks {
        rest: template,
        suffix,
        gzip: is_gzip.then(Gzip::default),
    };
    let (body, len) = match chunks.next() {
        Some(Ok(whole)) if chunks.rest.is_empty() => {
            let len = whole.len();
            (Body::from(whole), Some(len))
        }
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
    };
    let headers = [
        (header::CONTENT_TYPE, "application/vnd.apple.mpegurl"),
        (header::CACHE_CONTROL, cached),
        (header::VARY, "Accept-Encoding"),
    ];
    let mut response = (headers, body).into_response();
    let headers = response.headers_mut();
    if is_gzip {
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    if let Some(len) = len {
        headers.insert(header::CONTENT_LENGTH, len.into());
    }
    response
}

/// The body of a response.
struct Chunks {
    /// Of the template.
    rest: Bytes,
    suffix: String,
    gzip: Option<Gzip>,
}

impl Iterator for Chunks {
    type Item = io::Result<Bytes>;

    fn next(&mut self) -> Option<Self::Item> {
        let rest = &mut self.rest;
        if rest.is_empty() {
            return None;
        }
        let mut chunk = BytesMut::with_capacity(rest.len().min(CHUNK));
        while !rest.is_empty() && chunk.len() <= CHUNK {
            let mark = memchr::memchr(MARK, rest);
            chunk.extend_from_slice(&rest[..mark.unwrap_or(rest.len())]);
            rest.advance(mark.map_or(rest.len(), |mark| mark + 1));
            if mark.is_some() {
                chunk.extend_from_slice(self.suffix.as_bytes());
            }
        }
        Some(match &mut self.gzip {
            Some(gzip) => gzip.encode(&chunk, rest.is_empty()),
            None => Ok(chunk.freeze()),
        })
    }
}

#[cfg(test)]
mod tests {
    use zlib_rs::{InflateConfig, ReturnCode};

    use super::*;

    /// Templates, and the suffix of each.
    fn cases() -> [(String, String); 5] {
        let long = format!("?token={}", "t".repeat(4000));
        let line = |number| format!("#EXTINF:2.0,\n{number}.m4s\0\n");
        [
            (3, ""),
            (3, "?key=k"),
            (3, "?key=l"),
            (5000, ""),
            (500, &long),
        ]
        .map(|(lines, suffix)| ((0..lines).map(line).collect(), suffix.to_owned()))
    }

    async fn get(template: &str, suffix: &str, accepted: &'static str) -> (HeaderMap, Vec<u8>) {
        let accepted = HeaderValue::from_static(accepted);
        let request = HeaderMap::from_iter([(header::ACCEPT_ENCODING, accepted)]);
        let template = Bytes::from(template.to_owned());
        let (head, body) = respond(template, suffix.into(), "max-age=1", &request).into_parts();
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
