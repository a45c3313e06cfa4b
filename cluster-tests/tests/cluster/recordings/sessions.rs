//! Operators name, hide, end, delete and export single broadcasts.

use std::net::SocketAddr;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::api::{READ_TOKEN, TOKEN, epochs, len};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::http::{Request, Response};
use selvage_cluster_tests::lab::netstream::{NetStream, is_picture};
use selvage_cluster_tests::lab::peer::{Ffmpeg, decode_file, publish_once_fast};
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::{
    Api, Cluster, Live, PLAYER, Pace, SOON, Viewer, until, until_some,
};
use serde_json::{Value, json};

const RECORDING: &str = "/recordings/live/rec";

fn get(edge: SocketAddr, rest: &str) -> Response {
    let request = Request::new("GET", &format!("{RECORDING}{rest}"));
    request.send(edge).unwrap()
}

/// Whether a segment with this name belongs to the publish.
fn is_of(name: &str, id: u64) -> bool {
    name.split('-').nth(1) == Some(&id.to_string())
}

/// The IDs of the publishes of each session.
fn ids(recording: &Value) -> Value {
    let sessions = recording["sessions"].as_array().into_iter().flatten();
    sessions.map(|it| it["publishes"].clone()).collect()
}

fn shown(edge: SocketAddr, query: &str) -> Value {
    let listed = get(edge, &format!("/sessions.json{query}")).text();
    ids(&serde_json::from_str(&listed).unwrap_or_default())
}

/// Publishes two seconds of media, and returns the publisher with its ID.
fn begin(site: &Cluster) -> (Live, u64) {
    let pace = Pace {
        on_request: true,
        ..Pace::default()
    };
    let live = Live::publish(site.public(0), "live", "rec", pace);
    live.go_on(100);
    let stream = site
        .origin_api(0)
        .until("/streams/live/rec", |it| it["recording"] == true);
    (live, stream["epoch"].as_u64().unwrap())
}

/// Breaks the connection of a publish, and waits until it is listed.
fn leave(site: &Cluster, (live, id): (Live, u64)) -> u64 {
    live.leave();
    until_listed(site, id)
}

fn until_listed(site: &Cluster, id: u64) -> u64 {
    let api = &site.origin_api(0);
    api.until("/streams", |it| len(&it["streams"]) == 0);
    api.until("/broadcasts/latest/segments?stream=live/rec", |list| {
        list["recording"] == false && epochs(list).contains(&id)
    });
    id
}

/// Records a publish that no later one joins.
fn ended_session(site: &Cluster) -> u64 {
    let (live, id) = begin(site);
    live.finish();
    until_listed(site, id);
    site.command(&site.api(0), "broadcast end live/rec latest");
    id
}

#[test]
fn an_ended_session_is_not_current_while_the_next_one_has_no_segment() {
    let site = Cluster::plan(1, 1).start();
    let ended = ended_session(&site);
    let (live, id) = begin(&site);
    let listed = || {
        let listed = get(site.public(0), "/sessions.json").text();
        let listed: Value = serde_json::from_str(&listed).unwrap_or_default();
        (listed["recording"] == true).then_some(listed)
    };
    let early = until_some("the edge lists the recording", SOON, listed);
    assert_eq!(ids(&early), json!([[ended]]));
    assert_eq!(early["current"], Value::Null);
    live.go_on(1000);
    until("the new session is current", SOON, || {
        listed().is_some_and(|it| it["current"] == id)
    });
}

#[test]
fn a_hidden_session_is_absent_for_viewers_and_open_to_a_ticket() {
    let mut site = Cluster::plan(1, 1).start();
    let (api, edge) = (site.api(0), site.public(0));
    let public = ended_session(&site);
    let public_file = get(edge, ".flv").into_success().unwrap();
    let secret = leave(&site, begin(&site));
    until("the edge lists both", SOON, || {
        shown(edge, "") == json!([[public], [secret]])
    });
    let playlist = get(edge, &format!("/index.m3u8?publish={secret}")).text();
    let segment = playlist.lines().find(|it| !it.starts_with('#')).unwrap();
    let segment = format!("/{}", segment.split_once('?').unwrap().0);
    let init = segment.replace(".m4s", ".mp4");
    assert_eq!(get(edge, &segment).status, 200);

    site.command(
        &api,
        &format!("broadcast visibility live/rec {secret} hidden"),
    );
    let check_absent = |edge, hidden: &[u64]| {
        assert_eq!(get(edge, &segment).status, 404);
        assert_eq!(get(edge, &init).status, 404);
        assert_eq!(shown(edge, ""), json!([[public]]));
        assert!(get(edge, ".flv").into_success().unwrap() == public_file);
        for id in hidden {
            let playlist = get(edge, "/index.m3u8").text();
            assert!(!playlist.lines().any(|it| is_of(it, *id)), "{playlist}");
            for file in [".mp4", ".flv", "/index.m3u8"] {
                assert_eq!(get(edge, &format!("{file}?publish={id}")).status, 404);
            }
        }
    };
    check_absent(edge, &[secret]);
    let again = leave(&site, begin(&site));
    let ticket = api.must("POST /tickets?stream=live/rec")["ticket"].clone();
    let ticket = ticket.as_str().unwrap();
    let query = format!("?admin_ticket={ticket}");
    until("the edge's cached list has the new publish", SOON, || {
        shown(edge, &query) == json!([[public], [secret, again]])
    });
    check_absent(edge, &[secret, again]);
    let mut player = NetStream::connect(edge);
    player.say("play", &[Amf::text("rec"), Amf::Number(0.0)]);
    let (_, media) = player.until("Play.Stop");
    let last = media.iter().rfind(|it| is_picture(it)).unwrap().time;
    let seconds = api.until_recorded("live/rec", 2)[0]["recording"]["seconds"].take();
    assert!(
        u64::from(last) / 1_000 <= seconds.as_u64().unwrap(),
        "{last}"
    );

    let opened = get(edge, &format!("{segment}{query}"));
    assert_eq!(opened.status, 200);
    assert!(opened.header("cache-control").unwrap().contains("private"));
    assert_eq!(get(edge, &format!("2.mp4{query}")).status, 403);
    assert_eq!(get(edge, &format!(".mp4{query}x")).status, 403);
    // The index of the operator's file is in the edge's memory now.
    let whole = get(edge, &format!(".flv{query}"));
    let resumed = [
        "Range: bytes=0-".to_owned(),
        format!("If-Range: {}", whole.header("etag").unwrap()),
    ];
    let resumed = Request::new("GET", &format!("{RECORDING}.flv")).headers(&resumed);
    assert!(resumed.send(edge).unwrap().into_success().unwrap() == public_file);
    let segments = api.must("GET /segments?stream=live/rec").to_string();
    assert!(segments.contains(&format!("-{secret}-")), "{segments}");
    let reader = Api::new(api.addr, READ_TOKEN);
    assert_eq!(reader.ask("POST /tickets?stream=live/rec").0, 403);
    let export = format!("GET /broadcasts/{secret}/segments?stream=live/rec");
    assert_eq!(reader.ask(&export).0, 403);
    for node in [&site.origins[0], &site.edges[0]] {
        let log = node.process.stderr();
        assert!(!log.contains(TOKEN) && !log.contains(ticket));
    }

    site.origins[0].restart();
    let late = Node::edge(1, &[site.origins[0].addr], &[]);
    until("a new edge has the recording", SOON, || {
        get(late.addr, ".flv").status == 200
    });
    check_absent(late.addr, &[secret, again]);
    api.until("/overview", |it| it["edges"] == 2);
    site.command(
        &api,
        &format!("broadcast visibility live/rec {again} public"),
    );
    assert_eq!(shown(late.addr, ""), json!([[public], [secret, again]]));
}

#[test]
fn a_ticket_opens_only_its_broadcast_until_it_expires_or_is_revoked() {
    let site = Cluster::plan(1, 1).start();
    let (api, edge) = (site.api(0), site.public(0));
    let [own, other] = [ended_session(&site), ended_session(&site)];
    for id in [own, other] {
        site.command(&api, &format!("broadcast visibility live/rec {id} hidden"));
    }
    let issue = |terms: &str| {
        let issued = api.must(&format!("POST /tickets?stream=live/rec{terms}"));
        issued["ticket"].as_str().unwrap().to_owned()
    };
    let with = |ticket: &str, rest: &str| get(edge, &format!("{rest}admin_ticket={ticket}"));
    let (whole, ticket) = (issue(""), issue(&format!("&broadcast={own}")));
    until("the edge lists both", SOON, || {
        shown(edge, &format!("?admin_ticket={whole}")) == json!([[own], [other]])
    });
    assert_eq!(
        shown(edge, &format!("?admin_ticket={ticket}")),
        json!([[own]])
    );
    for (id, status) in [(own, 200), (other, 404)] {
        let playlist = with(&whole, &format!("/index.m3u8?publish={id}&")).text();
        let segment = playlist
            .lines()
            .find(|line| !line.starts_with('#'))
            .unwrap();
        let segment = format!("/{}?", segment.split_once('?').unwrap().0);
        assert_eq!(with(&ticket, &segment).status, status);
        for file in [".mp4", ".flv", "/index.m3u8"] {
            assert_eq!(
                with(&ticket, &format!("{file}?publish={id}&")).status,
                status
            );
        }
    }
    let file = |ticket: &str, rest: &str| with(ticket, rest).into_success().unwrap();
    assert!(file(&ticket, ".flv?") == file(&whole, &format!(".flv?publish={own}&")));
    let (_, secret) = ticket.split_once('.').unwrap();
    for changed in [secret, &format!("{other}.{secret}")] {
        assert_eq!(with(changed, ".flv?").status, 403);
    }

    api.must(&format!(
        "POST /revocations {}",
        json!({"secrets": [ticket]})
    ));
    let statuses = [&ticket, &whole].map(|ticket| with(ticket, ".flv?").status);
    assert_eq!(statuses, [403, 200]);
    let short = issue("&seconds=1");
    until("the ticket expires", SOON, || {
        with(&short, ".flv?").status == 403
    });
}

#[test]
fn a_script_neither_measures_nor_copies_a_hidden_session() {
    let site = Cluster::plan(1, 1).start();
    let api = &site.origin_api(0);
    let (_, secret) = (ended_session(&site), ended_session(&site));
    site.command(
        api,
        &format!("broadcast visibility live/rec {secret} hidden"),
    );
    let script = "application.onConnect = function () {
        var file = new File('/streams/_definst_/rec.flv'), is_copied = false;
        try { is_copied = file.copyTo('/streams/_definst_/copy.flv'); } catch (error) {}
        trace('found ' + file.length + ' ' + Math.floor(Stream.length('rec')) + ' ' + is_copied);
        return true;
    };";
    let files = json!({"files": {"main.asc": script}});
    api.must(&format!("POST /apps/live/deploy {files}"));
    let mut log = String::new();
    until("the script has run", SOON, || {
        let _client = Raw::connect(site.public(0), "live");
        log = api.must("GET /apps/log").to_string();
        log.contains("found ")
    });
    let public = &api.until_recorded("live/rec", 2)[0]["recording"];
    let expected = format!("found {} {} false", public["bytes"], public["seconds"]);
    assert!(log.contains(&expected), "{expected}: {log}");
}

#[test]
fn one_session_is_deleted_for_good_while_an_origin_is_down() {
    let mut site = Cluster::plan(3, 1).start();
    let (api, edge) = (site.api(0), site.public(0));
    let kept = ended_session(&site);
    let first = leave(&site, begin(&site));
    let publish = begin(&site);
    let delete = format!("DELETE /broadcasts/{first}?stream=live/rec");
    assert_eq!(api.ask(&delete).0, 409, "it is being recorded");
    let second = leave(&site, publish);
    let has = |node: &Node, id: u64| node.recorded().iter().any(|it| is_of(it, id));
    let origins = &mut site.origins;
    until("each publish has two copies", SOON, || {
        let copies = |id| origins.iter().filter(|it| has(it, id)).count();
        [kept, first, second].map(copies) == [2; 3]
    });
    let down = origins.iter().position(|it| has(it, second)).unwrap();
    origins[down].process.kill();
    let name = origins[down].id.clone();
    api.until("/overview", |it| {
        it["leader"].is_string() && it["leader"] != *name
    });

    site.command(&api, &format!("broadcast delete live/rec {second}"));
    assert_eq!(shown(edge, ""), json!([[kept]]));
    assert_eq!(api.ask(&delete).0, 404);
    let bytes = api.must(&format!("GET {RECORDING}"))["bytes"].clone();
    // The list comes from the catalog of one origin, which may be behind the log.
    api.until("/recordings", |it| it["recordings"][0]["bytes"] == bytes);
    site.origins[down].start_again();
    until("no origin has the session", PLAYER, || {
        let mut origins = site.origins.iter();
        origins.all(|it| !has(it, first) && !has(it, second))
    });
    assert_eq!(shown(edge, ""), json!([[kept]]));
    assert_eq!(get(edge, ".mp4").status, 200);
    assert_eq!(get(edge, ".mp4?publish=abc").status, 404);
}

#[test]
fn an_ended_session_resumes_only_on_a_command() {
    let mut site = Cluster::plan(1, 1).start();
    let (api, stop) = (
        &site.api(0),
        "POST /broadcasts/latest/stop-recording?stream=live/rec",
    );
    assert_eq!(api.ask(stop).0, 409);
    // A command from before the stop does not overrule it.
    site.command(api, "record start live/rec");
    let publish = begin(&site);
    assert_eq!(api.must(stop)["id"], publish.1);
    let stopped = api.must(&format!("GET {RECORDING}"));
    assert_eq!(stopped["recording"], false);
    // The publish outlives its origin.
    site.origins[0].restart();
    api.until("/streams/live/rec", |it| it["origin"].is_string());
    let viewer = Viewer::play(site.public(0), "live", "rec");
    until("the origin has the publish again", SOON, || {
        publish.0.go_on(50);
        viewer.count() > 0
    });
    assert_eq!(api.must(&format!("GET {RECORDING}")), stopped);
    // The origin may have been killed before the catalog had the last segment.
    let listed = api.until("/recordings", |it| it["recordings"][0].is_object());
    assert_eq!(listed["recordings"][0]["recording"], false);
    assert_eq!(
        site.command(api, "record start live/rec"),
        "recording live/rec\n"
    );
}

#[test]
fn a_joined_session_is_named_and_exported_from_one_time_to_another() {
    let site = Cluster::plan(1, 1).start();
    let (api, edge) = (&site.origin_api(0), site.public(0));
    ended_session(&site);
    let mut id = 0;
    for count in 1..=2 {
        let encoder = publish_once_fast(Fixture::H264, &site.url(0, "live", "rec"));
        encoder.wait(PLAYER).well("ffmpeg");
        api.until_recorded("live/rec", 2);
        id = api.until_publishes("live/rec", count)[count - 1];
    }
    site.command(api, &format!("broadcast name live/rec {id} Пасха/1"));
    let listed = site.command(api, "broadcast list live/rec");
    assert!(
        listed.lines().nth(1).unwrap().ends_with("  Пасха/1"),
        "{listed}"
    );

    let export = |name: &str, flags: &str| {
        let path = site.folder.path().join(name);
        let words = format!("record export live/rec {} --session {id}", path.display());
        site.command(api, &(words + flags));
        path
    };
    let source = decode_file(Ffmpeg::Modern, &Fixture::H264.path()).video;
    let both = [source.clone(), source.clone()].concat();
    assert_eq!(
        decode_file(Ffmpeg::Modern, &export("all.flv", "")).video,
        both
    );
    // The fixture has 10 s, and a key frame each second. The part crosses the reconnect.
    let per_second = source.len() / 10;
    for ending in ["mp4", "flv"] {
        let path = export(&format!("part.{ending}"), " --from 0:08.5 --to 13");
        let part = decode_file(Ffmpeg::Modern, &path).video;
        assert!(part.len().abs_diff(5 * per_second) <= 4, "{}", part.len());
        // B-frames that are decoded after the end are missing between the last frames.
        let whole = part.len() - 3;
        assert_eq!(part[..whole], both[8 * per_second..][..whole], "{ending}");

        let query = format!("publish={id}&from=8.5&to=0%3A13&download");
        let download = get(edge, &format!(".{ending}?{query}"));
        let name = download.header("content-disposition").unwrap();
        let title = "filename*=UTF-8''%D0%9F%D0%B0%D1%81%D1%85%D0%B0-1%2020";
        assert!(
            name.starts_with("attachment; ") && name.contains(title),
            "{name}"
        );
        assert!(download.into_success().unwrap() == std::fs::read(path).unwrap());
    }
    assert_eq!(get(edge, &format!(".mp4?publish={id}&from=60")).status, 400);
}

#[test]
fn an_edge_of_the_previous_release_does_not_show_a_hidden_session() {
    let site = Cluster::plan(1, 1).start();
    let (api, id) = (&site.origin_api(0), ended_session(&site));
    let earlier = Node::lasting_edge_as(&Launch::earlier(), 1, &[site.origins[0].addr], &[]);
    let status = || get(earlier.addr, &format!(".flv?publish={id}")).status;
    until("the session is served", SOON, || status() == 200);
    api.must(&format!(
        r#"POST /broadcasts/{id}?stream=live/rec {{"visibility":"hidden"}}"#
    ));
    until("the session is hidden", SOON, || status() == 404);
}

#[test]
fn the_benchmark_plays_its_recording() {
    let words = "bench recordings --minutes 2 --bitrate 200k --seeks 2 --file";
    let done = selvage_cluster_tests::lab::Process::selvage("bench", words.split(' ')).wait(PLAYER);
    let report = done.well("bench").stdout;
    assert!(
        report
            .lines()
            .any(|line| line.trim_start().starts_with("2 ")),
        "{report}"
    );
}
