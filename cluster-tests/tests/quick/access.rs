//! Keys, signed tokens and the authorization webhook.

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::access::{SIGNING_SECRET, token, webhook};
use selvage_cluster_tests::lab::peer::publish;
use selvage_cluster_tests::lab::playback::until_on_air;
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::{PLAYER, SOON, Server, until};

/// The status with which the server answers a request to play `live/NAME`.
fn play(server: &Server, name: &str) -> String {
    let mut viewer = Raw::connect(server.rtmp, "live").unwrap();
    let stream = viewer.create_stream().unwrap();
    viewer.play(stream, name).unwrap()
}

#[test]
fn a_stream_key_publishes_under_the_public_name_until_it_is_revoked() {
    let server = Server::plan().start();
    let refused = publish(Fixture::H264, &server.url("amy")).wait(PLAYER);
    assert!(
        refused.stderr.contains("this stream key is none"),
        "{refused:?}"
    );
    let issued = server
        .api
        .must(r#"POST /keys {"name":"amy","as":"live/amy"}"#);
    let mut encoder = publish(Fixture::H264, &server.url(issued["key"].as_str().unwrap()));
    until_on_air(server.rtmp, "amy");
    server.api.must("DELETE /keys/amy");
    until("the encoder is disconnected", SOON, || {
        encoder.ended().is_some()
    });
}

#[test]
fn a_signed_token_opens_only_its_stream() {
    let plan =
        Server::plan().config("[access.tokens]\nabout = ['play']\nkey_file = './tokens.key'");
    plan.write("tokens.key", SIGNING_SECRET);
    let (server, token) = (plan.start(), token(r#"{"on":"live/a"}"#));
    assert_eq!(
        play(&server, &format!("a?token={token}")),
        "NetStream.Play.Start"
    );
    for refused in ["a".to_owned(), format!("b?token={token}")] {
        assert_eq!(
            play(&server, &refused),
            "NetStream.Play.Failed",
            "{refused}"
        );
    }
}

#[test]
fn the_authorization_webhook_decides_about_viewers() {
    let (url, forms) = webhook();
    let server = Server::with_config(&format!(
        "[access.ask]\nurl = '{url}'\nstyle = 'nginx-rtmp'\nabout = ['play']\ntimeout = '60s'"
    ));
    assert_eq!(play(&server, "a?pass=right"), "NetStream.Play.Start");
    assert_eq!(play(&server, "a?pass=wrong"), "NetStream.Play.Failed");
    assert!(forms.lock()[0].contains("name=a"), "{forms:?}");
}
