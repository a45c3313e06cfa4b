//! Channels in a cluster.

use std::cell::Cell;
use std::net::SocketAddr;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::api::{READ_TOKEN, len};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::peer::{Ffmpeg, decode, decode_recording, publish};
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::{
    Api, Cluster, Live, PLAYER, Pace, SOON, Viewer, numbered, ports, until,
};
use serde_json::{Value, json};

use super::{png_of, poster_file, query_of, texts, upload, view};

const TITLE: &str = "Spring concert";

/// Starts one more edge with the site's configuration.
fn new_edge(site: &Cluster, number: usize) -> (Node, Api) {
    let origins: Vec<_> = site.origins.iter().map(|it| it.addr).collect();
    let config = site.folder.path().join("edge.toml");
    let node = Node::edge(number, &origins, &["--config", config.to_str().unwrap()]);
    let api = node.api();
    (node, api)
}

/// Checks that a visitor with this query gets neither media nor the title, and one of the `statuses`.
#[track_caller]
fn shows_nothing(edge: SocketAddr, query: &str, statuses: &[u16]) {
    let protected = [
        "/selvage/channel/live/main",
        "/selvage/poster/live/main",
        "/live/main/index.m3u8",
        "/live/main.flv",
        "/recordings/live/main/sessions.json",
        "/recordings/live/main/index.m3u8",
        "/recordings/live/main.mp4",
    ];
    let pages = ["/live/main", "/recordings/live/main", "/"];
    // At the same time, because an edge without a majority lets each request wait.
    std::thread::scope(|scope| {
        for path in protected.into_iter().chain(pages) {
            scope.spawn(move || {
                let response = view(edge, &format!("{path}?{query}"));
                let is_refused = statuses.contains(&response.status);
                assert!(
                    is_refused || pages.contains(&path),
                    "{path}: {}",
                    response.status
                );
                assert!(!response.text().contains(TITLE), "{path} has the title");
            });
        }
    });
}

fn until_dismissed(viewer: &Viewer) {
    until("the viewer is dismissed", SOON, || {
        viewer.ended().is_some() || viewer.was_told("NetStream.Play.Failed")
    });
}

#[test]
fn a_private_broadcast_is_run_with_each_request_at_another_edge_and_survives_kills() {
    let host = ports::free(1)[0].ip();
    let mut site = Cluster::plan(3, 2)
        .edge_keys(&format!("jobs.hosts = ['{host}', '*.youtube.com']"))
        .start();
    let turn = Cell::new(0);
    let next = || turn.replace(turn.get() + 1) % 2;
    let (api, edge) = (|| site.api(next()), || site.public(next()));

    let created = api().must(r#"POST /channels {"name":"main","record":true}"#);
    assert_eq!(texts(edge(), "")["title"], "");
    assert_eq!(api().ask(r#"POST /channels {"name":"main"}"#).0, 409);
    let settings = json!({"title": TITLE, "off_air_text": "Back\nsoon", "private": true, "keep_seconds": 86_400});
    api().must(&format!("POST /channels/main {settings}"));
    let poster = png_of(200_000);
    upload(&api(), &poster).into_success().unwrap();
    shows_nothing(edge(), "", &[403]);
    let [kept, revoked] = ["Class 4b", "Passed on"].map(|label| {
        api().must(&format!(
            r#"POST /channels/main/links {{"label":"{label}","seconds":3600}}"#
        ))
    });
    assert_eq!(texts(edge(), &query_of(&kept))["title"], TITLE);

    let (status, refusal) = api()
        .ask(r#"POST /channels/main/camera {"url":"rtsp://camera.invalid/a","confirm_host":true}"#);
    let refusal = &refusal["error"];
    assert!(
        status == 409 && refusal["confirm_host"].is_null(),
        "{refusal}"
    );
    assert!(refusal["message"].as_str().unwrap().contains("jobs.hosts"));
    // This destination is removed before the broadcast, so nothing connects to it.
    let preset = api().must(r#"POST /channels/main/destinations {"preset":"youtube","key":"k"}"#);
    assert_eq!(preset["name"], "main.youtube");
    assert_eq!(
        api().must("GET /channels/main")["destinations"][0]["preset"],
        "youtube"
    );
    api().must("DELETE /channels/main/destinations/main.youtube");
    let destination = json!({"url": site.url(1, "live", "copy")});
    api().must(&format!("POST /channels/main/destinations {destination}"));

    let key = created["key"].as_str().unwrap();
    let encoder = publish(Fixture::H264, &site.url(next(), "live", key));
    api().until("/streams/live/copy", |_| true);
    api().until("/channels/main", |it| {
        it["on_air"]["recording"] == true && it["destinations"][0]["jobs"][0]["state"] == "running"
    });
    let url = format!("http://{}/live/main/index.m3u8?{}", edge(), query_of(&kept));
    assert!(!decode(Ffmpeg::Modern, &url, 1).video.is_empty());
    let rewind = format!("/recordings/live/main/index.m3u8?{}", query_of(&revoked));
    until("a viewer can rewind", PLAYER, || {
        view(edge(), &rewind).text().contains(".m4s")
    });

    let preview = api().must("POST /channels/main/preview");
    // The link must outlast its own commit and the connection of its viewer on a busy machine.
    let brief = api().must(r#"POST /channels/main/links {"seconds":10}"#);
    let play = |link: &Value| Viewer::play(edge(), "live", &format!("main?{}", query_of(link)));
    let [expires, goes, operator] = [&brief, &revoked, &preview].map(play);
    until("the viewer plays", SOON, || goes.count() > 0);
    api().must(&format!(
        "DELETE /channels/main/links/{}",
        revoked["id"].as_str().unwrap()
    ));
    shows_nothing(edge(), &query_of(&revoked), &[403]);
    until_dismissed(&goes);
    until_dismissed(&expires);
    let seen = operator.count();
    until("the operator still watches", SOON, || {
        operator.count() > seen + 10
    });
    assert_eq!(
        api().ask("DELETE /channels/main?delete_recording=true").0,
        409
    );

    // A new key ends the encoder that has the old one.
    let key = api().must("POST /channels/main/key")["key"].take();
    encoder.wait(PLAYER);
    api().until("/recordings/live/main", |it| it["recording"] == false);
    let id = api().until_recorded("live/main", 1)[0]["id"].take();
    api().must(&format!(
        r#"POST /broadcasts/{id}?stream=live/main {{"title":"Act one"}}"#
    ));
    let stored = |channel: &Value| {
        let fields = [
            "title",
            "off_air_text",
            "private",
            "poster",
            "record",
            "keep_seconds",
            "links",
            "key_name",
        ];
        (
            fields.map(|it| channel[it].clone()),
            channel["destinations"][0]["name"].clone(),
        )
    };
    let before = api().until("/channels/main", |it| it["live"] == false);
    assert_eq!(len(&before["links"]), 2);

    let cluster = &mut site;
    for node in cluster.edges.iter_mut().chain(&mut cluster.origins) {
        node.process.kill();
    }
    // One origin is no majority, and might have missed that the channel became private.
    cluster.origins[0].start_again();
    let (node, api) = new_edge(&site, 2);
    for query in [String::new(), query_of(&kept)] {
        shows_nothing(node.addr, &query, &[503]);
    }
    site.origins[1..].iter_mut().for_each(Node::start_again);
    let path = format!("/selvage/poster/live/main?{}", query_of(&kept));
    until("the link works again", SOON, || {
        view(node.addr, &path).body == poster
    });
    shows_nothing(node.addr, &query_of(&revoked), &[403]);
    api.until("/channels/main", |it| stored(it) == stored(&before));
    api.until(&format!("/broadcasts/{id}?stream=live/main"), |it| {
        it["title"] == "Act one"
    });
    let url = format!(
        "http://{}/recordings/live/main.mp4?{}",
        node.addr,
        query_of(&kept)
    );
    assert!(!decode_recording(Ffmpeg::Modern, &url).video.is_empty());

    let live = Live::publish(node.addr, "live", key.as_str().unwrap(), Pace::real());
    api.until("/channels/main", |it| it["live"] == true);
    live.leave();
    api.until("/channels/main", |it| it["live"] == false);
    api.must("DELETE /channels/main?delete_recording=true");
    assert_eq!(view(node.addr, "/selvage/channel/live/main").status, 404);
    assert_eq!(api.ask("GET /recordings/live/main").0, 404);
    for (target, list) in [
        ("keys", "keys"),
        ("jobs", "rules"),
        ("channels", "channels"),
    ] {
        api.until(&format!("/{target}"), |it| it[list] == json!([]));
    }
    let again = api.must(r#"POST /channels {"name":"main"}"#);
    assert_eq!(
        (&again["links"], &again["private"]),
        (&json!([]), &json!(false))
    );
}

#[test]
fn texts_and_posters_have_limits_and_cannot_run_script() {
    let site = Cluster::plan(1, 1).start();
    let (api, edge) = (&site.api(0), site.public(0));
    let script = "\"></title><script>alert(1)</script>";
    let settings =
        json!({"name": "main", "title": script, "description": script, "off_air_text": script});
    api.must(&format!("POST /channels {settings}"));
    assert_eq!(texts(edge, "")["title"], script);
    let json = view(edge, "/selvage/channel/live/main");
    assert_eq!(json.header("content-type"), Some("application/json"));
    assert_eq!(json.header("x-content-type-options"), Some("nosniff"));
    assert!(!view(edge, "/live/main").text().contains("<script>alert"));
    for (field, most) in [
        ("title", 200),
        ("description", 2_000),
        ("off_air_text", 500),
    ] {
        for (length, status) in [(most, 200), (most + 1, 400)] {
            let body = json!({field: "é".repeat(length)});
            assert_eq!(
                api.ask(&format!("POST /channels/main {body}")).0,
                status,
                "{field}"
            );
        }
        assert_eq!(texts(edge, "")[field], "é".repeat(most));
    }

    let read = |kind| std::fs::read(poster_file(kind)).unwrap();
    let disguised = [&read("png"), script.as_bytes()].concat();
    for (file, stored, kind) in [
        (read("jpeg"), super::stored_jpeg(), "image/jpeg"),
        (read("webp"), read("webp"), "image/webp"),
        (png_of(1 << 20), png_of(1 << 20), "image/png"),
        (disguised, read("png"), "image/png"),
    ] {
        upload(api, &file).into_success().unwrap();
        let served = view(edge, "/selvage/poster/live/main");
        assert!(served.body == stored, "{kind}: status {}", served.status);
        assert_eq!(served.header("content-type"), Some(kind));
        assert_eq!(served.header("x-content-type-options"), Some("nosniff"));
        assert!(
            served
                .header("content-security-policy")
                .unwrap()
                .contains("sandbox")
        );
    }
    let svg = b"<svg xmlns='http://www.w3.org/2000/svg' onload='alert(1)'/>";
    for file in [&svg[..], script.as_bytes(), b"", &png_of((1 << 20) + 1)] {
        assert_eq!(upload(api, file).status, 400);
    }
    let reader = Api::new(api.addr, READ_TOKEN);
    assert_eq!(reader.ask("POST /channels/main/preview").0, 403);
    assert_eq!(
        reader.must("GET /channels/main/poster")["bytes"],
        read("png").len()
    );
    api.must("DELETE /channels/main/poster");
    assert_eq!(view(edge, "/selvage/poster/live/main").status, 404);
}

#[test]
fn an_edge_of_the_previous_release_keeps_a_private_channel_closed() {
    let site = Cluster::plan(1, 1).start();
    let (api, edge) = (&site.api(0), site.public(0));
    api.must(r#"POST /channels {"name":"main","private":true}"#);
    let link = query_of(&api.must("POST /channels/main/links {}"));
    numbered::record(edge, "main", "append", 1);
    api.until("/recordings/live/main", |it| it["recording"] == false);
    let _live = Live::publish(edge, "live", "main", Pace::real());

    let old = Node::lasting_edge_as(&Launch::earlier(), 1, &[site.origins[0].addr], &[]);
    let recording = |query: &str| view(old.addr, &format!("/recordings/live/main.flv?{query}"));
    until("the link opens the recording", SOON, || {
        recording(&link).status == 200
    });
    assert_eq!(recording("").status, 403);
    let guest = Viewer::play(old.addr, "live", &format!("main?{link}"));
    until("the link opens the stream", SOON, || guest.count() > 0);
    assert_eq!(view(old.addr, "/live/main.flv").status, 403);
}
