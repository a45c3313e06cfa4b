//! Published renditions follow their channel.

use std::fs;
use std::path::Path;

use selvage_cluster_tests::lab::numbered::Manual;
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::{Api, SOON, Server, until};

use super::{create, until_off_air};

pub(super) const RULE: &str = "[[renditions]]\nstreams = 'live/*'\nsuffixes = ['_360p']";

fn configure(folder: &Path, rule: &str) {
    fs::write(
        folder.join("selvage.toml"),
        format!("access.trust_loopback = true\n{rule}"),
    )
    .unwrap();
}

/// Recording a rendition is refused once the channel has its suffix.
pub(super) fn until_known(api: &Api) {
    until("the channel has the suffix", SOON, || {
        api.ask(r#"POST /recordings/live/choir_360p {"record":true}"#)
            .0
            == 409
    });
}

#[test]
fn a_rendition_is_not_recorded_and_stays_private_without_its_rule() {
    let folder = tempfile::tempdir().unwrap();
    configure(folder.path(), RULE);
    let server = Server::start(folder.path());
    let link = create(&server.api, true);
    until_known(&server.api);
    server.stop();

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
