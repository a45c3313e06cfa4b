//! Stored broadcasts, through the admin API and `selvage broadcast`.

mod cases;
mod edges;
mod fallbacks;
mod ids;
mod model;
mod qualities;
mod renditions;
mod stranger;
mod update;

use std::net::SocketAddr;

use selvage_cluster_tests::lab::api::len;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::numbered::{FrameId, Manual, frames_in, watched};
use selvage_cluster_tests::lab::{Api, SOON, Viewer, until};

const RECORDING: &str = "/recordings/live/choir";

/// The body of a successful response for a file of the recording.
fn fetch(edge: SocketAddr, rest: &str) -> Option<Vec<u8>> {
    let response = Request::new("GET", &format!("{RECORDING}{rest}")).send(edge);
    response.unwrap().into_success().ok()
}

fn frames_at(edge: SocketAddr, rest: &str) -> Vec<FrameId> {
    frames_in(&fetch(edge, rest).unwrap_or_default())
}

/// The paths of the segments in the recording's playlist, without their query.
fn segments(edge: SocketAddr, query: &str) -> Vec<String> {
    let playlist = fetch(edge, &format!("/index.m3u8?{query}")).unwrap_or_default();
    let playlist = String::from_utf8(playlist).unwrap();
    let names = playlist.lines().filter(|it| !it.starts_with('#'));
    names
        .map(|it| format!("/{}", it.split('?').next().unwrap()))
        .collect()
}

/// The frames in these files of live HLS. The requests run at the same time, because an edge waits before it refuses one.
fn live_frames(edge: SocketAddr, paths: &[String]) -> Vec<FrameId> {
    let get = |path| frames_in(&Request::new("GET", path).send(edge).unwrap().body);
    std::thread::scope(|scope| {
        let asked = Vec::from_iter(paths.iter().map(|path| scope.spawn(move || get(path))));
        Vec::from_iter(asked.into_iter().flat_map(|body| body.join().unwrap()))
    })
}

/// The paths of the segments in a channel's live playlist that have frames of this session. `channel` may have a query.
fn live_segments(edge: SocketAddr, channel: &str, session: u32) -> Vec<String> {
    let (name, query) = channel.split_once('?').unwrap_or((channel, ""));
    let playlist = Request::new("GET", &format!("/live/{name}/live.m3u8?{query}"));
    let playlist = playlist.send(edge).unwrap().text();
    let files = playlist
        .lines()
        .filter(|line| !line.starts_with('#') && line.contains(".m4s"));
    let has_session = |path: &String| {
        live_frames(edge, std::slice::from_ref(path))
            .iter()
            .any(|frame| frame.session == session)
    };
    files
        .map(|file| format!("/live/{name}/{file}"))
        .filter(has_session)
        .collect()
}

/// Creates the channel, which is recorded. Returns the query of a link.
fn create(api: &Api, is_private: bool) -> String {
    api.must(&format!(
        r#"POST /channels {{"name":"choir","record":true,"private":{is_private}}}"#
    ));
    let link = api.must("POST /channels/choir/links {}");
    format!("key={}", link["key"].as_str().unwrap())
}

/// Sends frames, and waits until they have passed the origin.
fn send(
    encoder: &mut Manual,
    (edge, link): (SocketAddr, &str),
    session: u32,
    numbers: std::ops::Range<u32>,
) {
    let viewer = Viewer::play(edge, "live", &format!("choir?{link}"));
    send_to(&viewer, encoder, session, numbers);
}

/// Connects a viewer, and then an encoder. So the viewer gets the publish from its first frame.
fn publish_to_viewer(edge: SocketAddr, link: &str) -> (Manual, Viewer) {
    let viewer = Viewer::play_live(edge, "live", &format!("choir?{link}"));
    (Manual::publish(edge, "choir"), viewer)
}

/// Sends frames, and waits until the viewer has them.
fn send_to(viewer: &Viewer, encoder: &mut Manual, session: u32, numbers: std::ops::Range<u32>) {
    let number = numbers.end - 1;
    encoder.send(session, numbers);
    until("the frames have passed the origin", SOON, || {
        watched(viewer).contains(&FrameId { session, number })
    });
}

/// Waits until the publish is over, and its last segment is stored.
fn until_off_air(api: &Api) {
    api.until("/streams", |it| len(&it["streams"]) == 0);
    until("the recording is complete", SOON, || {
        let (status, recording) = api.ask(&format!("GET {RECORDING}"));
        status == 404 || recording["recording"] == false
    });
}
