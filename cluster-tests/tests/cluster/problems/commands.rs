//! Commands and refusals say what has come of a request.

use std::fs;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::access::{SIGNING_SECRET, token};
use selvage_cluster_tests::lab::api::{TOKEN, len};
use selvage_cluster_tests::lab::camera::{Camera, State};
use selvage_cluster_tests::lab::http::{self, Request};
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::{Cluster, SOON, until, until_ok};
use serde_json::Value;

use super::scene::{Scene, Timeouts};

#[test]
fn doctor_has_an_exit_code_for_each_verdict() {
    let mut scene = Scene::start(Timeouts::Quick, Cluster::plan(1, 1));
    let says = |scene: &Scene, line: &str, code: i32, text: &str| {
        until_ok(SOON, || match scene.site.cli(line) {
            it if it.status.code() == Some(code) && it.stdout.contains(text) => Ok(()),
            other => Err(format!("{line}: {other:?}")),
        });
    };
    let camera = Camera::start(scene.site.public(0), "rec");
    says(&scene, "doctor", 0, "OK: all is well\n");
    scene.site.cli("record stop live/rec").well("record stop");
    says(
        &scene,
        "doctor",
        1,
        "warning recording_off: recording live/rec, for ",
    );
    scene
        .api
        .until("/streams/live/rec", |it| it["bitrate"].is_u64());
    camera.set(State::Silent);
    scene
        .api
        .until("/streams/live/rec", |it| it["bitrate"].is_null());
    says(
        &scene,
        "doctor",
        2,
        "\n  The encoder is connected, but sends nothing",
    );
    says(&scene, "doctor --json", 2, r#""status":"critical""#);
    says(&scene, "doctor live/other", 3, "");
    let _other = Camera::start(scene.site.public(0), "other");
    says(&scene, "doctor live/other", 0, "OK");
    scene.site.edges[0].process.kill();
    says(&scene, "doctor", 3, "");
}

#[test]
fn a_kick_of_a_pull_ends_its_publish_and_a_ban_is_refused() {
    let source = Cluster::start(1, 1);
    let _camera = Camera::start(source.edges[0].addr, "a");
    let rule = format!(
        "[[pull]]\nname = 'camera'\nstreams = 'live/a'\nurl = '{}'\n",
        source.url(0, "live", "a")
    );
    let site = Cluster::plan(1, 2).start_with(&rule);
    for api in [&site.origin_api(0), &site.api(0), &site.api(1)] {
        for by in ["client", "stream"] {
            let stream = api.until("/streams/live/a", |it| {
                it["publisher"]["protocol"] == "pull"
            });
            let whom = if by == "client" {
                &stream["publisher"]["id"]
            } else {
                &stream["name"]
            };
            let (status, refusal) =
                api.ask(&format!(r#"POST /kicks {{"{by}":{whom},"seconds":60}}"#));
            assert!(
                status == 409 && refusal.to_string().contains("selvage pull remove"),
                "{by}: {refusal}"
            );
            api.must(&format!(r#"POST /kicks {{"{by}":{whom}}}"#));
            let clients = api.must("GET /clients");
            assert!(
                !clients
                    .to_string()
                    .contains(&stream["publisher"]["id"].to_string()),
                "{by}: {clients}"
            );
        }
        assert_eq!(len(&api.must("GET /bans")["bans"]), 0);
    }
    assert!(
        site.cli("push restart camera")
            .stderr
            .contains("is a rule of the kind pull")
    );
}

#[test]
fn a_ban_and_a_revocation_succeed_only_when_they_are_in_force_at_every_edge() {
    let mut site = Cluster::plan(1, 2).start_with("[access]\ntrust_loopback = false\n");
    let api = site.origin_api(0);
    let key = api.must(r#"POST /keys {"name":"amy","as":"live/amy"}"#);
    let _camera = Camera::start(site.public(1), key["key"].as_str().unwrap());
    api.must("DELETE /keys/amy");
    let mut raw = Raw::connect(site.public(1), "live").unwrap();
    let stream = raw.create_stream().unwrap();
    assert_ne!(
        raw.publish(stream, &format!("amy?key={}", key["key"].as_str().unwrap()))
            .unwrap(),
        "NetStream.Publish.Start"
    );

    site.edges[1].process.freeze();
    for _ in 0..2 {
        let (status, refusal) = api.ask(r#"POST /kicks {"address":"192.0.2.7","seconds":60}"#);
        assert!(
            status == 503 && refusal.to_string().contains("not in force yet at edge-1"),
            "{refusal}"
        );
    }
    site.edges[1].process.thaw();
    until("the edge confirms again", SOON, || {
        api.ask("DELETE /bans/192.0.2.7").0 != 503
    });
    assert_eq!(api.ask(r#"POST /recordings/live/* {"record":true}"#).0, 409);
}

#[test]
fn the_export_of_a_damaged_recording_writes_the_rest_and_fails() {
    let site = Cluster::plan(1, 1).start();
    site.cli(&format!(
        "record import {} vod/film",
        Fixture::H264.path().display()
    ))
    .well("import");
    let folder = site.origins[0].data().join("recordings/vod/_definst_/film");
    let segment = fs::read_dir(folder)
        .unwrap()
        .map(|it| it.unwrap().path())
        .max()
        .unwrap();
    let length = fs::read(&segment).unwrap().len();
    fs::write(&segment, vec![0; length]).unwrap();
    let file = site.folder.path().join("film.flv");
    let exported = site.cli(&format!("record export vod/film {}", file.display()));
    assert!(
        !exported.status.success() && exported.stderr.contains("damaged") && file.exists(),
        "{exported:?}"
    );
}

#[test]
fn a_refused_token_is_explained_and_an_accepted_one_names_its_user() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("secret");
    fs::write(&file, SIGNING_SECRET).unwrap();
    let site = Cluster::plan(1, 1).start_with(&format!(
        "[access.tokens]\nabout = ['play']\nkey_file = {file:?}\n"
    ));
    let (good, other) = (
        token(r#"{"on":"live/a","sub":"amy\n@example.com"}"#),
        token(r#"{"on":"live/b"}"#),
    );
    let forged = format!(
        "{}.{}",
        good.rsplit_once('.').unwrap().0,
        other.rsplit_once('.').unwrap().1
    );
    for (query, why) in [
        (String::new(), "add ?token=TOKEN"),
        (format!("?token={}", &good[..10]), "no JSON Web Token"),
        (format!("?token={forged}"), "wrong signature"),
        (format!("?token={other}"), "another stream"),
        (
            format!("?token={}", token(r#"{"on":"live/a","exp":1000}"#)),
            "has expired",
        ),
        (
            format!("?token={}", token(r#"{"on":"live/a","nbf":9999999999}"#)),
            "not valid yet",
        ),
        (
            format!("?token={}", token(r#"{"on":"live/a","may":"publish"}"#)),
            "another action",
        ),
    ] {
        // Wrong tokens are rate-limited.
        until_ok(SOON, || {
            match http::get(site.public(0), &format!("/live/a.flv{query}")).unwrap() {
                (403, text) if text.contains(why) => Ok(()),
                other => Err(format!("expected {why}: {other:?}")),
            }
        });
    }
    // The log has only the first refusals of an address.
    until("the log has a reason", SOON, || {
        site.edges[0].process.stderr().contains("no JSON Web Token")
    });
    let _camera = Camera::start(site.public(0), "a");
    let _viewer = selvage_cluster_tests::lab::Viewer::play(
        site.public(0),
        "live",
        &format!("a?token={good}"),
    );
    let is_amy = |it: &Value| it["sub"] == "amy@example.com";
    site.origin_api(0).until("/clients", |it| {
        it["clients"].as_array().unwrap().iter().any(is_amy)
    });
    assert!(site.cli("clients").stdout.contains("amy@example.com"));
    until("the log has the user", SOON, || {
        site.edges[0]
            .process
            .stderr()
            .contains("sub=\"amy@example.com\"")
    });
}

#[test]
fn an_admin_token_over_plain_http_is_a_problem_unless_it_is_refused() {
    let ask = |site: &Cluster| {
        let request = Request::new("GET", "/selvage/admin/api/v1/role");
        request
            .headers(&[format!("Authorization: Bearer {TOKEN}")])
            .send(site.public(0))
            .unwrap()
            .status
    };
    let (exposed, strict) = (
        Cluster::plan(1, 1).start(),
        Cluster::plan(1, 1).start_with("require_tls = true"),
    );
    exposed.origin_api(0).until("/problems", |it| {
        it["problems"].to_string().contains("admin_without_tls")
    });
    assert_eq!([ask(&exposed), ask(&strict)], [200, 403]);
}
