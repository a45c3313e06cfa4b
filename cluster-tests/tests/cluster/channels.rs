//! Channels, through the admin API and `selvage channel`. `access::matrix` has the share links on every route.

pub(crate) mod chat;
mod cluster;
mod moving;
mod outlets;
mod recordings;
mod server;
mod shows;
mod stages;
pub(crate) mod update;
mod urls;

use std::net::SocketAddr;

use selvage_cluster_tests::lab::Api;
use selvage_cluster_tests::lab::http::{Request, Response};
use serde_json::Value;

/// The path of an image of 48 x 32 pixels: `png`, `jpeg` or `webp`.
pub(crate) fn poster_file(kind: &str) -> String {
    format!(
        "{}/../proto/fuzz/corpus/poster/{kind}",
        env!("CARGO_MANIFEST_DIR")
    )
}

/// The JPEG file as the server stores it: without the encoder's comment.
fn stored_jpeg() -> Vec<u8> {
    let mut file = std::fs::read(poster_file("jpeg")).unwrap();
    assert!(Vec::from_iter(file.drain(20..38)).starts_with(b"\xff\xfe\0\x10Lavc"));
    file
}

/// A PNG file of this length. Decoders ignore the private chunk that fills it.
pub(crate) fn png_of(bytes: usize) -> Vec<u8> {
    let file = std::fs::read(poster_file("png")).unwrap();
    let (start, end) = file.split_at(file.len() - 12);
    let length = bytes - file.len() - 12;
    let filler = (0..=250).cycle().take(length).collect();
    let chunk = img_parts::png::PngChunk::new(*b"fiLl", filler);
    [start, &chunk.encoder().bytes(), end].concat()
}

fn upload(api: &Api, file: &[u8]) -> Response {
    let request = Request::new("PUT", "/api/v1/channels/main/poster");
    api.send(request.headers(&["Content-Type: text/html"]).body(file))
}

/// What a browser gets from an edge.
fn view(edge: SocketAddr, path: &str) -> Response {
    let request = Request::new("GET", path).headers(&["Accept: text/html"]);
    request.send(edge).unwrap()
}

/// `query` may be empty.
#[track_caller]
fn texts(edge: SocketAddr, query: &str) -> Value {
    let body = view(edge, &format!("/selvage/channel/live/main?{query}")).into_success();
    serde_json::from_slice(&body.unwrap()).unwrap()
}

/// The query of a link or a preview.
fn query_of(link: &Value) -> String {
    format!("key={}", link["key"].as_str().unwrap())
}
