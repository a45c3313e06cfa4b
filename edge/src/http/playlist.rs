//! Playlists as responses. Each URL in a playlist repeats the client's query, so the response can be far larger than the
//! playlist. It is written as the client reads it.

use std::convert::Infallible;

use axum::body::Body;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse as _, Response};
use bytes::{Bytes, BytesMut};

/// Stands for the query in a template. No playlist has it otherwise.
pub(super) const QUERY: &str = "\0";

/// Bytes of a response that are made at a time.
const CHUNK: usize = 16 * 1024;

/// The response with a playlist, in which each [`QUERY`] becomes `suffix`.
pub(super) fn respond(
    template: Bytes,
    suffix: String,
    cached: &'static str,
    _request: &HeaderMap,
) -> Response {
    let marks = template.split(is_mark).count() - 1;
    let len = template.len() - marks + marks * suffix.len();
    let mut rest = template;
    let mut chunks = std::iter::from_fn(move || next_chunk(&mut rest, &suffix));
    let body = match len <= CHUNK {
        true => Body::from(chunks.next().unwrap_or_default()),
        false => Body::from_stream(futures_util::stream::iter(chunks.map(Ok::<_, Infallible>))),
    };
    let headers = [
        (header::CONTENT_TYPE, "application/vnd.apple.mpegurl"),
        (header::CACHE_CONTROL, cached),
    ];
    let mut response = (headers, body).into_response();
    response
        .headers_mut()
        .insert(header::CONTENT_LENGTH, len.into());
    response
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "slices pass references")]
const fn is_mark(byte: &u8) -> bool {
    *byte == QUERY.as_bytes()[0]
}

fn next_chunk(rest: &mut Bytes, suffix: &str) -> Option<Bytes> {
    let mut chunk = BytesMut::with_capacity(rest.len().min(CHUNK));
    while !rest.is_empty() && chunk.len() <= CHUNK {
        let mark = rest.iter().position(is_mark);
        chunk.extend_from_slice(&rest.split_to(mark.unwrap_or(rest.len())));
        if mark.is_some() {
            chunk.extend_from_slice(suffix.as_bytes());
            *rest = rest.slice(1..);
        }
    }
    (!chunk.is_empty()).then(|| chunk.freeze())
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt as _;

    use super::*;

    #[tokio::test]
    async fn a_long_query_is_repeated_chunk_by_chunk() {
        let long = format!("?token={}", "t".repeat(4000));
        for (lines, suffix) in [(3, ""), (3, "?key=k"), (5000, ""), (500, long.as_str())] {
            let template = "#EXTINF:2.0,\n7.m4s\0\n".repeat(lines);
            let response = respond(
                template.clone().into(),
                suffix.to_owned(),
                "max-age=1",
                &HeaderMap::new(),
            );
            let expected = template.replace(QUERY, suffix);
            assert_eq!(
                response.headers()[header::CONTENT_LENGTH],
                expected.len().to_string()
            );
            let chunks = response.into_body().into_data_stream().map(Result::unwrap);
            let chunks: Vec<Bytes> = chunks.collect().await;
            assert!(chunks.iter().all(|chunk| chunk.len() < 2 * CHUNK));
            assert!(chunks.concat() == expected.as_bytes(), "{lines} lines");
        }
    }
}
