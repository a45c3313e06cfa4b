//! Published renditions follow their channel.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::numbered::{self, Manual, frames_in};
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::{SOON, until};

use super::update::start_earlier;
use super::{create, until_off_air};
use crate::product::serve::Server;
use crate::product::site::Api;

pub(super) const RULE: &str = "[[renditions]]\nstreams = 'live/*'\nsuffixes = ['_360p']";

fn configure(folder: &Path, rule: &str) {
    fs::write(
        folder.join("selvage.toml"),
        format!("access.trust_loopback = true\n{rule}"),
    )
    .unwrap();
}

fn stop(mut server: Server) {
    server.process.terminate();
    server.process.wait(SOON).well("serve");
}

/// Recording a rendition is refused once the channel has its suffix.
pub(super) fn until_known(api: &Api) {
    until("the channel has the suffix", SOON, || {
        api.ask(r#"POST /recordings/live/choir_360p {"record":true}"#)
            .0
            == 409
    });
}

fn recorded_frames(edge: SocketAddr, query: &str) -> usize {
    let response =
        Request::new("GET", &format!("/recordings/live/choir_360p.flv?{query}")).send(edge);
    frames_in(&response.unwrap().into_success().unwrap_or_default()).len()
}

#[test]
fn a_rendition_is_not_recorded_and_stays_private_without_its_rule() {
    let folder = tempfile::tempdir().unwrap();
    configure(folder.path(), RULE);
    let server = Server::start(folder.path());
    let link = create(&server.api, true);
    until_known(&server.api);
    stop(server);

    configure(folder.path(), "");
    let server = Server::start(folder.path());
    server.api.must(r#"POST /channels/choir {"private":true}"#);
    let mut encoder = Manual::publish(server.rtmp, "choir_360p");
    encoder.send(1, 0..100);
    let plays = |name: &str| {
        let mut raw = Raw::connect(server.rtmp, "live").unwrap();
        let stream = raw.create_stream().unwrap();
        raw.play(stream, name).unwrap()
    };
    assert_eq!(plays("choir_360p"), "NetStream.Play.Failed");
    assert_ne!(
        plays(&format!("choir_360p?{link}")),
        "NetStream.Play.Failed"
    );
    assert_eq!(
        server.api.must("GET /streams/live/choir_360p")["recording"],
        false
    );
    encoder.finish();
    until_off_air(&server.api);
    assert_eq!(server.api.ask("GET /recordings/live/choir_360p").0, 404);
}

#[test]
fn what_the_previous_release_has_recorded_of_a_rendition_follows_the_channel() {
    let folder = tempfile::tempdir().unwrap();
    configure(folder.path(), RULE);
    let earlier = start_earlier(folder.path());
    let link = create(&earlier.api, true);
    for name in ["choir", "choir_360p"] {
        numbered::record(earlier.rtmp, name, "append", 1);
        earlier
            .api
            .until(&format!("/recordings/live/{name}"), |it| {
                it["recording"] == false
            });
    }
    stop(earlier);

    let server = Server::start(folder.path());
    let (api, edge) = (&server.api, server.rtmp);
    until_known(&server.api);
    api.must(r#"POST /channels/choir {"private":false}"#);
    let all = recorded_frames(edge, &link);
    assert!(all > 0);
    assert_eq!(recorded_frames(edge, ""), 0);
    api.must(r#"POST /channels/choir {"open_broadcasts":true}"#);
    until("the rendition is public", SOON, || {
        recorded_frames(edge, "") == all
    });
    api.must(r#"POST /broadcasts/latest?stream=live/choir {"visibility":"hidden"}"#);
    assert_eq!(recorded_frames(edge, &link), 0);
    api.must("DELETE /channels/choir?delete_recording=true");
    assert_eq!(api.ask("GET /recordings/live/choir_360p").0, 200);
    assert_eq!(recorded_frames(edge, ""), 0);
}
