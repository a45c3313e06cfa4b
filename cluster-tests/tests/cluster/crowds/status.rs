//! The status, passes and beacons, as an edge answers them.

use selvage_cluster_tests::lab::fixture::Fixture;
use selvage_cluster_tests::lab::http::{Request, Response};
use selvage_cluster_tests::lab::peer::publish;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, until, until_ok};
use serde_json::{Value, json};

/// Two edges with `http.cdn`, and the channel `rec`. Returns the channel's key, too.
fn site(settings: &Value) -> (Cluster, String) {
    let site = Cluster::plan(1, 2).edge_keys("http.cdn = true").start();
    let created = site.api(0).must(&format!("POST /channels {settings}"));
    (site, created["key"].as_str().unwrap().to_owned())
}

fn on_air(site: &Cluster, key: &str) -> Process {
    publish(Fixture::H264, &site.url(0, "live", key))
}

fn ask(site: &Cluster, edge: usize, line: &str) -> Response {
    let (method, target) = line.split_once(' ').unwrap_or(("GET", line));
    let request = Request::new(method, target).headers(&["Accept: text/html, */*"]);
    request.send(site.public(edge)).unwrap()
}

fn json_of(response: &Response) -> Value {
    serde_json::from_slice(&response.body).unwrap_or_default()
}

#[track_caller]
fn until_state(site: &Cluster, query: &str, state: &str) -> Value {
    until_ok(PLAYER, || {
        let status = json_of(&ask(site, 1, &format!("/selvage/status/live/rec{query}")));
        (status["state"] == state)
            .then(|| status.clone())
            .ok_or(status.to_string())
    })
}

#[test]
fn a_cache_may_keep_all_that_a_waiting_or_watching_page_asks_for() {
    let (site, key) = site(&json!({"name": "rec", "title": "Choir"}));
    let check = |playlist: u16| {
        for path in [
            "/live/rec?fbclid=1",
            "/live/mistyped",
            "/selvage/channels",
            "/selvage/status/live/rec",
            "/recordings/live/rec/sessions.json",
            "/live/rec/index.m3u8",
            "/live/rec/live.m3u8",
        ] {
            let response = ask(&site, 1, path);
            assert_eq!(
                response.header("cache-control"),
                Some("max-age=1"),
                "{path}"
            );
            assert!(
                !path.ends_with("m3u8") || response.status == playlist,
                "{path}"
            );
        }
    };
    assert_eq!(until_state(&site, "", "off")["channel"]["title"], "Choir");
    check(404);
    let mut encoder = on_air(&site, &key);
    assert!(until_state(&site, "", "live")["publish"].is_u64());
    check(200);
    encoder.terminate();
    until_state(&site, "", "off");
}

#[test]
fn only_public_channels_are_listed() {
    let (site, _) = site(&json!({"name": "rec", "title": "Choir"}));
    site.api(0)
        .must(r#"POST /channels {"name": "board", "private": true}"#);
    let link = site.api(0).must("POST /channels/board/links {}");
    let listed = ask(
        &site,
        0,
        &format!("/selvage/channels?key={}", link["key"].as_str().unwrap()),
    );
    let public = json!({"channels": [{"stream": "live/rec", "title": "Choir"}]});
    assert_eq!(json_of(&listed), public);
}

#[test]
fn a_pass_opens_hls_of_its_channel_at_every_edge_and_nothing_else() {
    let (site, key) = site(&json!({"name": "rec", "private": true}));
    let api = &site.api(0);
    api.must(r#"POST /channels {"name": "board", "private": true, "allow_cdn": true}"#);
    let query = |route: &str| {
        let issued = api.must(&format!("POST /channels/rec/{route} {{}}"));
        format!("?key={}", issued["key"].as_str().unwrap())
    };
    let (link, preview, _encoder) = (query("links"), query("preview"), on_air(&site, &key));
    assert!(until_state(&site, &link, "live")["pass"].is_null());
    api.must(r#"POST /channels/rec {"allow_cdn": true}"#);
    assert!(until_state(&site, &preview, "live")["pass"].is_null());
    let own = ask(&site, 0, &format!("/selvage/status/live/rec{link}"));
    assert_eq!(own.header("cache-control"), Some("no-store"));
    let pass = format!("/{}", json_of(&own)["pass"]["path"].as_str().unwrap());

    let shared = ask(&site, 1, &format!("{pass}selvage/status/live/rec{link}"));
    assert_eq!(shared.header("cache-control"), Some("max-age=1"));
    assert!(
        json_of(&shared)["pass"].is_null(),
        "a pass must not renew itself"
    );
    let playlist = ask(&site, 1, &format!("{pass}live/rec/live.m3u8")).text();
    let name = playlist.lines().rfind(|it| !it.starts_with('#')).unwrap();
    let segment = ask(&site, 1, &format!("{pass}live/rec/{name}"));
    let age = segment
        .header("cache-control")
        .unwrap()
        .strip_prefix("max-age=");
    assert!(segment.status == 200 && age.unwrap().parse::<u32>().unwrap() <= 110);

    let forged = format!("{}0/", pass.trim_end_matches('/'));
    for (path, status) in [
        (format!("/live/rec/{name}"), 403),
        (format!("{forged}live/rec/live.m3u8"), 403),
        (format!("{pass}live/board/live.m3u8"), 403),
        (format!("{pass}selvage/status/live/board"), 403),
        (format!("{pass}live/rec.flv"), 404),
        (format!("{pass}recordings/live/rec.mp4"), 404),
    ] {
        let response = ask(&site, 1, &path);
        assert_eq!(response.status, status, "{path}");
        assert_eq!(response.header("cache-control"), Some("no-store"), "{path}");
    }
    api.must(r#"POST /channels/rec {"allow_cdn": false}"#);
    until("the pass ends", SOON, || {
        ask(&site, 1, &format!("{pass}live/rec/live.m3u8")).status == 403
    });
    let secret = pass.trim_end_matches('/').rsplit('-').next().unwrap();
    for edge in &site.edges {
        assert!(
            !edge.process.stderr().contains(secret),
            "a log has the pass"
        );
    }
}

#[test]
fn beacons_at_any_edge_add_up_to_the_audience_and_its_stalls() {
    let (site, key) = site(&json!({"name": "rec"}));
    let _encoder = on_air(&site, &key);
    until_state(&site, "", "live");
    let post = |edge, query| {
        ask(
            &site,
            edge,
            &format!("POST /selvage/status/live/rec?{query}"),
        )
        .status
    };
    assert_eq!(
        [
            post(0, "watching=1"),
            post(0, "chance=2"),
            post(0, "chance=NaN")
        ],
        [400; 3]
    );
    let watching =
        "chance=1&period=60&watching=1&watched_ms=60000&stalls=1&stalled_ms=600&startup_ms=1500";
    for number in 0..30 {
        assert_eq!(post(number % 2, watching), 200);
        assert_eq!(post(number % 2, "chance=1&period=60"), 200);
    }
    let counted = site.api(0).until("/audience/latest?stream=live/rec", |it| {
        it["peak"] == 30 && it["playback"].is_object()
    });
    let figure = |name: &str| counted["playback"][name].as_f64().unwrap();
    let figures = ["stalls_per_hour", "stalled_percent", "startup_seconds"].map(figure);
    assert_eq!(figures.map(|it| format!("{it:.1}")), ["60.0", "1.0", "1.5"]);
    let shown = site
        .cli("channel audience live/rec --broadcast latest")
        .well("audience")
        .stdout;
    assert!(shown.contains("STALLS PER HOUR"), "{shown}");
}
