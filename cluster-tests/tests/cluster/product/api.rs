//! The admin API, at every kind of node.

use std::io::{BufRead as _, BufReader};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::api::{READ_TOKEN, TOKEN, len};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::peer::{
    Ffmpeg, decode_file, decode_recording, program, publish, publish_fast, publish_once_fast,
};
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::raw::{Raw, dial};
use selvage_cluster_tests::lab::{Cluster, Live, PLAYER, Pace, Process, SOON, Viewer, http, until};
use selvage_cluster_tests::target::target_dir;
use serde_json::{Value, json};

#[test]
fn every_node_shows_a_stream_with_its_encoder_and_its_clients() {
    let mut site = Cluster::plan(3, 2).start();
    let key = site
        .origin_api(1)
        .must(r#"POST /keys {"name":"amy","as":"live/amy"}"#);
    site.api(0)
        .until("/keys", |it| it["keys"][0]["name"] == "amy");
    let _encoder = publish_fast(
        Fixture::LongGop,
        &site.url(0, "live", key["key"].as_str().unwrap()),
    );
    let _viewers = [0, 1].map(|edge| Viewer::play(site.public(edge), "live", "amy"));
    let is_complete = |it: &Value| {
        let _ = http::get(site.public(1), "/live/amy/index.m3u8");
        it["viewers"] == 3
            && len(&it["warnings"]) == 1
            && it["video"]["key_frame_interval_ms"] == 5_000
    };
    for api in site.origins.iter().chain(&site.edges).map(Node::api) {
        let stream = api.until("/streams/live/amy", is_complete);
        let video = &stream["video"];
        assert_eq!(
            (&video["codec"], &stream["audio"]["codec"]),
            (&json!("H.264"), &json!("AAC"))
        );
        assert!(
            video["width"].as_u64() > video["height"].as_u64()
                && stream["bitrate"].as_u64() > Some(50_000),
            "{stream}"
        );
        assert!(
            (24.0..26.0).contains(&video["frame_rate"].as_f64().unwrap()),
            "{stream}"
        );
        assert_eq!(
            stream["warnings"][0]["message"],
            "Key frames are 5 s apart; set 2 s in the encoder."
        );
        assert_eq!(stream["viewers_by_protocol"], json!({"rtmp": 2, "hls": 1}));
        assert_eq!(stream["viewers_by_edge"], json!({"edge-0": 1, "edge-1": 2}));
        assert_eq!(
            (&stream["publisher"]["key"], &stream["edge"]),
            (&json!("amy"), &json!("edge-0"))
        );
    }

    let (mut ids, mut after) = (Vec::new(), Some(String::new()));
    while let Some(from) = after {
        let page = site
            .api(1)
            .must(&format!("GET /clients?limit=1&after={from}"));
        ids.push(page["clients"][0]["id"].as_str().unwrap().to_owned());
        after = page["next"].as_str().map(str::to_owned);
    }
    let listed = site.command(&site.origin_api(2), "clients live/amy");
    assert!(
        ids.len() == 4 && ids.iter().all(|id| listed.contains(id)),
        "{ids:?}\n{listed}"
    );
    let streams = site.command(&site.api(0), "streams");
    assert!(
        streams.contains("H.264") && streams.contains("live/amy: Key frames"),
        "{streams}"
    );

    // Edges go on with another origin.
    site.origins[0].process.kill();
    let is_down = |it: &Value| it["origins"][0]["up"] == false && len(&it["edges"]) == 2;
    site.api(0).until("/nodes", is_down);
    site.api(0).until("/streams/live/amy", |it| {
        it["origin"] != "origin-0" && it["publisher"]["key"] == "amy"
    });
    let log = site.edges[0].process.stderr();
    assert!(
        log.contains("publish begins") && !log.contains(key["key"].as_str().unwrap()),
        "{log}"
    );
}

#[test]
fn each_publish_of_a_recording_is_listed_played_and_downloaded_alone() {
    let site = Cluster::plan(3, 1)
        .origin_keys("record.session_gap = '0s'")
        .start();
    let (api, url) = (&site.origin_api(2), site.url(0, "live", "rec"));
    for (fixture, count) in [(Fixture::H264, 1), (Fixture::VideoOnly, 2)] {
        publish_once_fast(fixture, &url).wait(PLAYER).well("ffmpeg");
        api.until_recorded("live/rec", count);
        api.until("/recordings/live/rec", |it| it["recording"] == false);
    }
    let base = format!("http://{}/recordings/live/rec", site.public(0));
    let seconds = |it: &Value| it["recording"]["seconds"].as_u64().unwrap();
    api.until("/broadcasts?stream=live/rec", |it| {
        seconds(&it["broadcasts"][0]).abs_diff(seconds(&it["broadcasts"][1])) <= 1
    });
    let whole = api.until_recorded("live/rec", 2);
    until("the edge lists the same", SOON, || {
        let (_, listed) = http::get(site.public(0), "/recordings/live/rec/sessions.json").unwrap();
        let listed = &serde_json::from_str::<Value>(&listed).unwrap_or_default()["sessions"];
        let is_same = |(index, broadcast): (usize, &Value)| {
            let shown = &listed[index];
            let recording = json!({"seconds": shown["seconds"], "bytes": shown["bytes"]});
            shown["id"] == broadcast["id"] && recording == broadcast["recording"]
        };
        listed[2].is_null() && whole.iter().enumerate().all(is_same)
    });
    for (session, fixture) in whole.iter().zip([Fixture::H264, Fixture::VideoOnly]) {
        let sent = decode_file(Ffmpeg::Modern, &fixture.path());
        for ending in [".mp4", ".flv", "/index.m3u8"] {
            let played = decode_recording(
                Ffmpeg::Modern,
                &format!("{base}{ending}?publish={}", session["id"]),
            );
            assert_eq!(played.video, sent.video, "{ending} of {session}");
        }
    }
    assert_eq!(
        http::get(site.public(0), "/recordings/live/rec.mp4?publish=0")
            .unwrap()
            .0,
        404
    );

    // The commands work at an origin.
    assert!(site.command(api, "record list").contains("live/rec"));
    let _encoder = publish(Fixture::H264, &site.url(0, "live", "other"));
    api.until("/streams", |it| it["streams"][0]["origin"].is_string());
    assert_eq!(
        site.command(api, "record start live/other"),
        "recording live/other\n"
    );
    api.until("/streams/live/other", |it| it["recording"] == true);
    let file = site.folder.path().join("copy.flv");
    site.command(
        api,
        &format!("record import {} vod/film", Fixture::H264.path().display()),
    );
    site.command(
        &site.origin_api(1),
        &format!("record export vod/film {}", file.display()),
    );
    assert_eq!(
        decode_file(Ffmpeg::Modern, &file).video,
        decode_file(Ffmpeg::Modern, &Fixture::H264.path()).video
    );
    site.command(api, "record delete live/rec");
    assert_eq!(site.api(0).ask("GET /recordings/live/rec").0, 404);
    assert!(site.command(api, "app list").contains("chat"));
    site.command(api, "app reload chat");
}

#[test]
fn events_tell_of_publishes_and_a_reader_changes_nothing() {
    let site = Cluster::plan(1, 1).start();
    let bearer = |token| [format!("Authorization: Bearer {token}")];
    let events = Request::new("GET", "/selvage/admin/api/v1/events").headers(&bearer(READ_TOKEN));
    let (head, socket) = events.begin(dial(site.public(0)).unwrap(), "1.0").unwrap();
    assert_eq!(head.header("content-type"), Some("text/event-stream"));
    let mut lines = BufReader::new(socket).lines().map(Result::unwrap).take(500);
    let mut data_of = |kind: &str| -> Value {
        lines
            .find(|line| *line == format!("event: {kind}"))
            .unwrap();
        serde_json::from_str(&lines.next().unwrap()["data: ".len()..]).unwrap()
    };
    assert_eq!(data_of("overview")["streams"], 0);
    let live = Live::publish(site.public(0), "live", "a", Pace::real());
    assert_eq!(data_of("stream.began")["name"], "live/a");
    live.leave();
    assert_eq!(data_of("stream.ended")["name"], "live/a");

    for (addr, prefix) in [
        (site.public(0), "/selvage/admin"),
        (site.api(0).addr, ""),
        (site.origin_api(0).addr, ""),
    ] {
        for (headers, status, code) in [
            (&bearer(READ_TOKEN)[..], 403, "forbidden"),
            (&[], 401, "unauthorized"),
        ] {
            let request =
                Request::new("POST", &format!("{prefix}/api/v1/keys")).body(br#"{"name":"a"}"#);
            let response = request.headers(headers).send(addr).unwrap();
            assert!(
                response.status == status && response.text().contains(code),
                "{}",
                response.text()
            );
        }
    }
    // The public ports have nothing else of the admin port.
    let drain = Request::new("POST", "/selvage/admin/drain").headers(&bearer(TOKEN));
    assert_eq!(drain.send(site.public(0)).unwrap().status, 405);
    assert_eq!(len(&site.api(0).must("GET /keys")["keys"]), 0);
}

#[weight(heavy)]
#[test]
fn schemathesis_finds_no_response_that_contradicts_the_document() {
    let site = Cluster::plan(1, 1).start();
    let api = &site.api(0);
    let _encoder = publish_fast(Fixture::LongGop, &site.url(0, "live", "a"));
    api.must(r#"POST /recordings/live/a {"record":true}"#);
    api.must(r#"POST /keys {"name":"amy","as":"live/amy","seconds":3600}"#);
    api.must(r#"POST /channels {"name":"main"}"#);
    api.must("POST /channels/main/links");
    api.must("POST /channels/main/fallback");
    let _visitor = Raw::connect(site.public(0), "chat").unwrap();
    let set = [
        "so",
        "set",
        "--persistent",
        &format!("rtmp://{}/game", site.public(0)),
        "score",
        "amy=1",
    ];
    Process::selvage("so", set).wait(SOON).well("so set");
    let slots = api.must("GET /objects/game/_definst_/score");
    assert_eq!(
        (&slots["slots"][0]["name"], &slots["slots"][0]["value"]),
        (&json!("amy"), &json!(1))
    );
    api.until("/recordings/live/a", |_| true);
    api.until("/apps/log", |it| it["lines"].to_string().contains("hello"));

    let mut python = program("python3", "python3");
    python
        .env("PYTHONPATH", target_dir().join("peers/schemathesis"))
        .current_dir(site.folder.path());
    let url = format!("http://{}/api/v1", api.addr);
    python.args([
        "-m",
        "schemathesis.cli",
        "run",
        &format!("{url}/openapi.json"),
        "--url",
        &url,
    ]);
    python.args(["--header", &format!("Authorization: Bearer {TOKEN}")]);
    // Events never end, and a drain ends the edge. Names have rules that no schema states, and wrong tokens are rate-limited.
    let options = "--exclude-path /events --exclude-operation-id drain --checks all --exclude-checks positive_data_acceptance,ignored_auth \
                   --phases examples,coverage,fuzzing --max-examples 5 --seed 35 --request-timeout 60 \
                   --suppress-health-check all --generation-database none --no-color";
    python.args(options.split_whitespace());
    // Schemathesis computes for more than a minute, and gets a quarter of a core beside other tests.
    let done = Process::spawn("schemathesis", &python).wait(PLAYER * 12);
    assert!(
        done.status.success() && done.stdout.contains("Tested: 88"),
        "{}{}",
        done.stdout,
        done.stderr
    );
}

mod timed {
    use std::time::{Duration, Instant};

    use selvage_cluster_tests::lab::process::allow_many_files;
    use selvage_cluster_tests::lab::tier;

    use super::*;

    /// `SELVAGE_API_STREAMS=1000` is the full size.
    #[test]
    fn the_api_answers_within_a_second_with_ten_viewers_for_each_of_many_streams() {
        allow_many_files();
        let streams: usize =
            std::env::var("SELVAGE_API_STREAMS").map_or(200, |it| it.parse().unwrap());
        let (site, viewers) = (Cluster::plan(1, 2).start(), 10 * streams);
        let bench = |words: String| {
            Process::converse(&words, selvage().arg("bench").args(words.split(' ')))
        };
        let _publishers = bench(format!(
            "publishers --addr {} --streams {streams} --bits 20000 --fps 1 --no-audio",
            site.public(0)
        ));
        site.api(0)
            .until("/overview", |it| it["streams"] == streams);
        let _players = bench(format!(
            "players --addr {} --streams {streams} --players {viewers} --closely 1 --ramp 1000",
            site.public(1)
        ));
        site.api(0)
            .until("/overview", |it| it["viewers"] == viewers);
        let name = site.api(0).must("GET /streams?limit=1")["streams"][0]["name"]
            .as_str()
            .unwrap()
            .to_owned();
        let (one, its_clients) = (
            format!("/streams/{name}"),
            format!("/clients?stream={name}"),
        );
        for target in [
            "/overview",
            "/nodes",
            "/streams?limit=1000",
            "/clients?limit=1000",
            &one,
            &its_clients,
        ] {
            let began = Instant::now();
            let answer = site.api(0).must(&format!("GET {target}"));
            tier::within(target, Duration::from_secs(1), began.elapsed());
            assert_eq!(len(&answer["silent"]), 0);
        }
    }
}
