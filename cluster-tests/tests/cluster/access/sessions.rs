//! Grants over the life of a session, and of an edge.

use selvage_cluster_tests::lab::access::webhook;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::http::{self, Request};
use selvage_cluster_tests::lab::netstream::NetStream;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::{Raw, until_closed};
use selvage_cluster_tests::lab::{Cluster, PLAYER, SOON, Settings, ports, until, until_costly};

use super::media_cluster::{MediaCluster, secret};

#[test]
fn a_viewer_whose_play2_was_refused_ends_with_its_key() {
    let setup = MediaCluster::start("");
    let edge = setup.edge(1, "[[access.allow]]\nmay = ['play']\nkey = 'other'");
    setup.issue(&edge, "amy");
    let mut viewer = NetStream::connect(edge.node.addr);
    viewer.say("play", &[Amf::text(&format!("a?key={}", secret("amy")))]);
    viewer.picture();
    let options = [
        ("streamName", Amf::text("b")),
        ("transition", Amf::text("switch")),
    ];
    viewer.say(
        "play2",
        &[Amf::Object(
            options
                .map(|(name, value)| (name.to_owned(), value))
                .to_vec(),
        )],
    );
    viewer.until("Play.Failed");
    viewer.picture();
    setup.tell("key revoke amy");
    until_closed(viewer.raw.socket(), SOON);
}

#[test]
fn the_webhook_is_asked_once_for_all_files_of_a_recording() {
    let (setup, (url, forms)) = (MediaCluster::start(""), webhook());
    let edge = setup.edge(
        1,
        &format!(
            "[access.ask]\nurl = '{url}'\nstyle = 'nginx-rtmp'\nabout = ['play']\ntimeout = '60s'"
        ),
    );
    let list = "/recordings/live/rec/index.m3u8";
    let paths = [list, &setup.newest(list), "/recordings/live/rec.mp4", list];
    std::thread::scope(|scope| {
        for path in paths {
            scope.spawn(move || {
                http::get_bytes(edge.node.addr, &format!("{path}?pass=right")).unwrap()
            });
        }
    });
    assert_eq!(forms.lock().len(), 1, "{forms:?}");
}

#[test]
fn a_viewer_with_unencoded_characters_in_its_query_can_follow_playlists_in_one_visit() {
    let (setup, (url, forms)) = (MediaCluster::start(""), webhook());
    let keyed = setup.edge(1, "[[access.allow]]\nmay = ['play']\nkey = '1|schlüssel'");
    let ask = format!(
        "[access.ask]\nurl = '{url}'\nstyle = 'nginx-rtmp'\nabout = ['play']\ntimeout = '60s'"
    );
    let asking = setup.edge(2, &ask);
    setup.newest("/recordings/live/rec/index.m3u8");
    for (edge, query) in [(keyed, "key=1|schlüssel"), (asking, "pass=right&a={é^}")] {
        for (folder, playlist) in [("/live/a", "live"), ("/recordings/live/rec", "index")] {
            let get =
                |file: &str| http::get_bytes(edge.node.addr, &format!("{folder}/{file}")).unwrap();
            let text = String::from_utf8(get(&format!("{playlist}.m3u8?{query}"))).unwrap();
            assert!(text.is_ascii(), "{text}");
            get(text.lines().rfind(|line| !line.starts_with('#')).unwrap());
        }
    }
    assert_eq!(forms.lock().len(), 2, "{forms:?}");
}

#[test]
fn a_script_sees_an_http_viewer_once_and_can_disconnect_it() {
    let setup = MediaCluster::start(
        "var seen = [];
         application.onConnect = function (client) {
             if (client.protocol == 'http') seen.push(client.ip + ' ' + client.uri);
             client.dismiss = function () {
                 for (var i = application.clients.length - 1; i >= 0; i--)
                     if (application.clients[i].protocol == 'http') application.disconnect(application.clients[i]);
                 return seen.join();
             };
             return true;
         };",
    );
    let edge = setup.edge(1, "").node;
    let get = |path: &str| http::get_bytes(edge.addr, &format!("{path}?user=amy")).unwrap();
    get("/live/a/live.m3u8");
    get(&setup.newest("/live/a/live.m3u8"));
    let flv = Request::new("GET", "/live/a.flv?user=bob");
    let (_, mut socket) = flv
        .begin(
            selvage_cluster_tests::lab::raw::dial(edge.addr).unwrap(),
            "1.0",
        )
        .unwrap();
    let seen = Raw::connect(edge.addr, "live")
        .unwrap()
        .call(0, "dismiss", &[])
        .unwrap();
    let expected = format!(
        "127.0.0.1 http://{0}/live/a/live.m3u8?user=amy,127.0.0.1 http://{0}/live/a.flv?user=bob",
        edge.addr
    );
    assert_eq!(seen.last().and_then(Amf::as_text), Some(expected.as_str()));
    until_closed(&mut socket, SOON);
    until("the HLS player is refused", SOON, || {
        http::get(edge.addr, "/live/a/live.m3u8?user=amy")
            .unwrap()
            .0
            == 403
    });
}

#[test]
fn an_http_viewer_is_told_to_come_back_while_the_script_is_away() {
    let mut setup = MediaCluster::start("application.onConnect = function () { return true; };");
    let edge = setup.edge(1, "").node;
    http::get_bytes(edge.addr, "/live/a/live.m3u8").unwrap();
    setup.cluster.origins[0].process.kill();
    let (status, why) = http::get(edge.addr, "/live/a.flv").unwrap();
    assert_eq!(status, 503, "{why}");
}

#[test]
fn a_player_of_a_recording_keeps_its_slot_between_requests() {
    let setup = MediaCluster::start("");
    let edge = setup.edge(
        1,
        "publish.timeout = '60s'\n[[access.allow]]\nmay = ['play']\nkey = 'k'\nat_once = 1",
    );
    let ask = |player: &str| {
        let path = format!("/recordings/live/rec/index.m3u8?key=k&player={player}");
        http::get(edge.node.addr, &path).unwrap()
    };
    assert_eq!(ask("first").0, 200);
    let (status, why) = ask("second");
    assert!(status == 403 && why.contains("already"), "{status} {why}");
    assert_eq!(ask("first").0, 200);
}

#[test]
fn the_default_instance_can_keep_its_clients_out_of_rooms() {
    let setup = MediaCluster::start(
        "application.onConnect = function (client) {
             if (/\\/_definst_$/.test(application.name) && client.uri.indexOf('guest') > 0)
                 client.readAccess = client.writeAccess = 'lobby';
             return application.name != 'live/vip';
         };",
    );
    let edge = setup.edge(1, "").node;
    assert!(Raw::connect(edge.addr, "live/vip").is_err());
    for app in ["live?guest", "live/_definst_?guest"] {
        let mut raw = Raw::connect(edge.addr, app).unwrap();
        let stream = raw.create_stream().unwrap();
        assert_eq!(raw.play(stream, "vip/a").unwrap(), "NetStream.Play.Failed");
        let said = raw.publish(stream, "vip/a").unwrap();
        assert_eq!(said, "NetStream.Publish.BadName");
        assert_eq!(raw.play(stream, "lobby/a").unwrap(), "NetStream.Play.Start");
    }
}

#[test]
fn read_access_and_write_access_apply_to_streams() {
    let setup = MediaCluster::start(
        "application.onConnect = function (client) {
             if (client.uri.indexOf('guest') > 0) { client.readAccess = 'rec;open'; client.writeAccess = 'guests'; }
             return true;
         };",
    );
    let edge = setup.edge(1, "").node;
    let ask = |is_publish: bool, name: &str| {
        let mut raw = Raw::connect(edge.addr, "live?guest").unwrap();
        let stream = raw.create_stream().unwrap();
        let status = if is_publish {
            raw.publish(stream, name)
        } else {
            raw.play(stream, name)
        };
        status.unwrap()
    };
    assert_eq!(ask(true, "b"), "NetStream.Publish.BadName");
    assert_eq!(ask(true, "guests/b"), "NetStream.Publish.Start");
    assert_eq!(ask(false, "a"), "NetStream.Play.Failed");
    assert_eq!(ask(false, "open/a"), "NetStream.Play.Start");
    let status = |path: &str| Request::new("GET", path).send(edge.addr).unwrap().status;
    assert_eq!(status("/live/a/index.m3u8?guest"), 403);
    assert_eq!(status("/recordings/live/rec/index.m3u8?guest"), 200);
}

#[test]
fn an_edge_that_has_not_reached_an_origin_lets_nobody_past_a_script() {
    let mut setup = MediaCluster::start(
        "application.onConnect = function (client) { return client.uri.indexOf('ok=1') > 0; };",
    );
    let origin = &mut setup.cluster.origins[0];
    origin.process.kill();
    let settings = Settings::new("publish.wait = '200ms'");
    let edge = Node::edge(1, &[origin.addr], &settings.args());
    assert!(Raw::connect(edge.addr, "live").is_err());
    let (status, why) = http::get(edge.addr, "/live/a.flv").unwrap();
    assert!(
        status == 503 && why.contains("has not reached an origin"),
        "{status} {why}"
    );
    origin.start_again();
    until_costly("the script decides", PLAYER, || {
        Raw::connect(edge.addr, "live?ok=1").ok()
    });
    assert!(Raw::connect(edge.addr, "live").is_err());
}

#[test]
fn an_edge_that_reaches_only_a_cut_off_origin_accepts_no_revoked_key() {
    let settings =
        Settings::new("publish.wait = '1s'\n[[access.allow]]\nmay = ['play']\nkey = 'in-the-file'");
    let any = ports::any();
    let mut cluster =
        Cluster::start_with(3, 1, &[&settings.args()[..], &["--admin", &any]].concat());
    let admin = cluster.edges[0].listener("admin");
    let operate = |method, path: &str, body: &str| {
        let request = Request::new(method, path)
            .authorized()
            .body(body.as_bytes());
        until_costly(path, PLAYER, || {
            request
                .send(admin)
                .and_then(http::Response::into_success)
                .ok()
        });
    };
    let status = |edge: &Node, key: &str| {
        http::get(edge.addr, &format!("/recordings/live/none.flv?key={key}"))
            .unwrap()
            .0
    };
    let key = serde_json::json!({"name": "amy", "may": ["play"], "key": secret("amy")});
    operate("POST", "/api/v1/keys", &key.to_string());
    let stale = cluster.origins[2].addr;
    let first = Node::edge(1, &[stale], &settings.args());
    until("the third origin has the key", SOON, || {
        status(&first, &secret("amy")) == 404
    });
    drop(first);
    cluster.origins[2].process.kill();
    operate("DELETE", "/api/v1/keys/amy", "");
    for origin in &mut cluster.origins[..2] {
        origin.process.kill();
    }
    cluster.origins[2].start_again();

    let edge = Node::edge(2, &[stale], &settings.args());
    until("keys in the configuration work", PLAYER, || {
        status(&edge, "in-the-file") == 404
    });
    assert_ne!(status(&edge, &secret("amy")), 404);
    cluster.origins[0].start_again();
    until("the revocation has arrived", PLAYER, || {
        status(&edge, &secret("amy")) == 403
    });
}

#[test]
fn a_viewer_keeps_its_slot_when_it_switches_streams() {
    let setup = MediaCluster::start("");
    let edge = setup.edge(
        1,
        "publish.timeout = '60s'\n[[access.allow]]\nmay = ['play']\nkey = 'k'\nat_once = 1",
    );
    let mut viewer = NetStream::connect(edge.node.addr);
    viewer.say("play", &[Amf::text("a?key=k")]);
    viewer.picture();
    let options = [
        ("streamName", Amf::text("a?key=k")),
        ("transition", Amf::text("switch")),
    ];
    viewer.say(
        "play2",
        &[Amf::Object(
            options
                .map(|(name, value)| (name.to_owned(), value))
                .to_vec(),
        )],
    );
    let (before, _) = viewer.until("Play.Transition");
    assert!(
        !before.iter().any(|code| code.contains("Failed")),
        "{before:?}"
    );
    drop(viewer);
    until("the slot is free again", PLAYER, || {
        let mut raw = Raw::connect(edge.node.addr, "live").unwrap();
        let stream = raw.create_stream().unwrap();
        raw.play(stream, "a?key=k").unwrap() == "NetStream.Play.Start"
    });
}
