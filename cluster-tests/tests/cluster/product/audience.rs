//! The audience of broadcasts, with FFmpeg as the players.

use std::time::Duration;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::api::{READ_TOKEN, len};
use selvage_cluster_tests::lab::bridge::from_elsewhere;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::peer::{Ffmpeg, publish};
use selvage_cluster_tests::lab::{
    Api, Cluster, Live, PLAYER, Pace, Process, Viewer, http, stays, until, until_ok,
};
use serde_json::{Value, json};

const LATEST: &str = "/audience/latest?stream=live/a";

/// A player that decodes nothing. Of an HLS stream it probes every variant, and then plays the first.
fn player(ffmpeg: Ffmpeg, options: &str, url: &str) -> Process {
    let mut command = ffmpeg.command();
    command.args(["-v", "error", "-nostdin"]);
    command.args(options.split_whitespace()).args(["-i", url]);
    command.args("-map 0:v:0 -c copy -f null -".split(' '));
    Process::spawn("player", &command)
}

/// Counts of HLS take several segments, so this waits longer than [`Api::until`].
#[track_caller]
fn eventually(api: &Api, target: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
    until_ok(PLAYER, || match api.ask(&format!("GET {target}")) {
        (200, value) if is_wanted(&value) => Ok(value),
        (_, value) => Err(format!("{target} is {value}")),
    })
}

fn until_listed(site: &Cluster, playlist: &str, segments: usize) {
    until("the playlist has its segments", PLAYER, || {
        let list = http::get(site.public(0), playlist);
        list.is_ok_and(|(_, list)| list.matches("#EXTINF").count() >= segments)
    });
}

fn peaks(shares: &Value) -> Value {
    let shares = shares.as_object().unwrap().iter();
    shares
        .map(|(name, it)| (name.clone(), it["peak"].clone()))
        .collect()
}

fn hours(broadcast: &Value) -> f64 {
    broadcast["hours_watched"].as_f64().unwrap()
}

#[test]
fn players_at_two_edges_are_counted_through_a_new_leader_and_a_crash_of_all_origins() {
    let other = Cluster::plan(1, 1).start();
    let jobs = format!(
        "[[renditions]]\nstreams = 'live/a'\ntranscode = [{{ name = 'low', height = 36, bitrate = '50k' }}]\n\
         [[push]]\nstreams = 'live/a'\nurl = 'rtmp://{}/live/copy'\n",
        other.public(0)
    );
    let mut site = Cluster::plan(3, 2).start_with(&jobs);
    let (api, [first, second]) = (site.api(1), [0, 1].map(|it| site.public(it)));
    assert_eq!(api.must("GET /audience")["broadcasts"], json!([]));
    assert_eq!(api.ask(&format!("GET {LATEST}")).0, 404);

    let encoder = publish(Fixture::H264, &site.url(0, "live", "a"));
    other.api(0).until("/streams/live/copy", |_| true);
    until_listed(&site, "/live/a/@low/live.m3u8", 3);
    let players = [
        (Ffmpeg::Legacy, format!("rtmp://{first}/live/a")),
        (
            Ffmpeg::Modern,
            format!("rtmp://{second}/live/a?rendition=low"),
        ),
        (
            Ffmpeg::Legacy,
            format!("http://{second}/live/a.flv?rendition=low"),
        ),
        (Ffmpeg::Legacy, format!("http://{first}/live/a/index.m3u8")),
        (Ffmpeg::Modern, format!("http://{first}/live/a/index.m3u8")),
        (Ffmpeg::Modern, format!("http://{second}/live/a/index.m3u8")),
    ];
    let players = players.map(|(ffmpeg, url)| player(ffmpeg, "", &url));
    let view = api.must("GET /role")["view"].as_str().unwrap().to_owned();
    let mut previews = ["a.flv", "a/live.m3u8"].map(|it| {
        player(
            Ffmpeg::Modern,
            "",
            &format!("http://{}/{view}live/{it}", api.addr),
        )
    });
    let counted = eventually(&api, LATEST, |it| it["peak"].as_u64() >= Some(6));
    assert_eq!(
        (&counted["live"], &counted["ended"]),
        (&json!(true), &Value::Null)
    );

    let leader = site.leader();
    site.origins[leader].process.kill();
    let seconds = |it: &Value| it["seconds"].as_u64().unwrap();
    let continued = eventually(&api, LATEST, |it| seconds(it) >= seconds(&counted) + 10);
    let watched = (hours(&continued) - hours(&counted)) * 3_600.0;
    let viewers = watched / (seconds(&continued) - seconds(&counted)) as f64;
    assert!((4.0..=7.0).contains(&viewers), "{counted}\n{continued}");

    assert!(previews.iter_mut().all(|it| it.ended().is_none()));
    drop((players, previews, encoder));
    let ended = eventually(&api, LATEST, |it| it["live"] == false);
    assert_eq!(
        (&ended["id"], &ended["peak"]),
        (&counted["id"], &json!(6)),
        "{counted}\n{ended}"
    );
    let protocols = json!({"rtmp": 2, "flv": 1, "hls": 3});
    assert_eq!(peaks(&ended["by_protocol"]), protocols, "{ended}");
    let qualities = json!({"source": 4, "low": 2});
    assert_eq!(peaks(&ended["by_quality"]), qualities, "{ended}");
    let history = eventually(&api, "/history", |it| {
        it["to"].as_u64() > ended["ended"].as_u64().map(|it| it + 4)
    });
    let mut samples = history["samples"].as_array().unwrap().iter();
    assert!(
        samples.any(|it| it["peak"] == 6 && it["bitrate_out"].as_f64() > it["bitrate_in"].as_f64()),
        "{history}"
    );

    for origin in &mut site.origins {
        origin.process.kill();
    }
    for origin in &mut site.origins {
        origin.start_again();
    }
    eventually(&api, LATEST, |it| *it == ended);
    assert_eq!(
        len(&api.must("GET /history")["samples"]),
        len(&history["samples"])
    );
    let listed = site.command(&api, "channel audience a --broadcast latest");
    assert!(
        listed.contains("ended") && listed.contains("\nlow "),
        "{listed}"
    );
    assert_eq!(api.must("GET /audience")["total"], 1);
}

/// Half of the players begin with the oldest segment of the playlist, and so load several old segments at once.
#[test]
fn hls_players_that_join_at_once_do_not_overshoot() {
    const PLAYERS: u64 = 15;
    let site = Cluster::plan(1, 2).start();
    let _encoder = publish(Fixture::H264, &site.url(0, "live", "a"));
    until_listed(&site, "/live/a/live.m3u8", 5);
    let start = |number: u64| {
        let options = ["", "-live_start_index 0"][usize::from(number >= PLAYERS / 2)];
        let edge = site.public(usize::from(number.is_multiple_of(2)));
        player(
            Ffmpeg::Modern,
            options,
            &format!("http://{edge}/live/a/live.m3u8"),
        )
    };
    let _players: Vec<_> = (0..PLAYERS).map(start).collect();
    let api = &site.origin_api(0);
    let viewers = || {
        let viewers = api.must("GET /streams/live/a")["viewers"].as_u64().unwrap();
        assert!(viewers <= PLAYERS, "{viewers} viewers");
        viewers
    };
    until("all players count", PLAYER, || viewers() == PLAYERS);
    until("the peak is stored", PLAYER, || {
        let peak = api.must(&format!("GET {LATEST}"))["peak"].as_u64().unwrap();
        viewers() > 0 && peak == PLAYERS
    });
}

#[test]
fn a_reader_exports_csv_whose_names_stay_text_and_an_idle_cluster_writes_nothing() {
    let site = Cluster::plan(1, 1).start();
    let (api, edge) = (&site.api(0), site.public(0));
    let live = Live::publish(edge, "=1+1", "a,\"b", Pace::real());
    let viewer = Viewer::play(edge, "=1+1", "a,\"b");
    api.until("/audience", |it| it["broadcasts"][0]["peak"] == 1);
    drop(viewer);
    live.leave();
    let listed = api.until("/audience", |it| it["broadcasts"][0]["live"] == false);
    let (broadcast, ended) = (&listed["broadcasts"][0], &listed["broadcasts"][0]["ended"]);
    api.until("/history", |it| {
        it["to"].as_u64() > ended.as_u64().map(|it| it + 4)
    });

    let export = |target: &str| {
        let request = Request::new("GET", &format!("/api/v1{target}format=csv"));
        let response = Api::new(api.addr, READ_TOKEN).send(request);
        assert_eq!(
            response.header("content-type"),
            Some("text/csv; charset=utf-8")
        );
        response.text()
    };
    let totals = export("/audience?");
    let start = format!(
        "stream,id,began,ended,seconds,peak,peak_at,average,hours_watched,protocol_rtmp_peak,protocol_rtmp_hours_watched,\
         quality_source_peak,quality_source_hours_watched\r\n\"'=1+1/a,\"\"b\",{},",
        broadcast["id"]
    );
    assert!(
        totals.starts_with(&start) && totals.lines().count() == 2,
        "{totals}"
    );
    assert_eq!(
        site.command(&site.origin_api(0), "channel audience --csv"),
        totals
    );
    let stream = model::url::encode(broadcast["stream"].as_str().unwrap());
    let samples = export(&format!("/audience/{}?stream={stream}&", broadcast["id"]));
    let start = "stream,time,viewers,peak,protocol_rtmp,quality_source\r\n\"'=1+1/a,\"\"b\",2";
    assert!(samples.starts_with(start), "{samples}");
    assert!(!format!("{listed}{totals}{samples}").contains("127.0.0."));

    let committed = r#"selvage_raft_index{state="committed"}"#;
    let index = || http::metric(site.origins[0].http, committed).unwrap();
    let before = index();
    stays("the Raft log is quiet", Duration::from_secs(4), || {
        index() == before
    });
}

/// The claims of docs/security.md about where a viewer's address goes.
#[test]
fn a_viewers_address_is_only_listed_and_logged_until_it_is_banned() {
    let site = Cluster::plan(1, 1).start();
    let (api, origin) = (&site.api(0), &site.origins[0]);
    let _live = Live::publish(from_elsewhere(site.public(0)), "live", "a", Pace::real());
    // The nodes listen at the other address.
    let _viewer = Viewer::play(site.public(0), "live", "a");
    api.until("/audience", |it| it["broadcasts"][0]["peak"] == 1);
    let clients = api.must("GET /clients");
    let [publisher, address] = [0, 1].map(|it| clients["clients"][it]["address"].as_str().unwrap());
    assert_ne!(publisher, address);
    let is_on_disk = || {
        let mut search = std::process::Command::new("grep");
        search.args(["-rqF", address]).arg(origin.data());
        search.status().unwrap().success()
    };
    let targets = [
        LATEST,
        "/history",
        "/streams",
        "/event-log?after=0",
        "/problems",
    ];
    for target in targets {
        let answer = api.must(&format!("GET {target}")).to_string();
        assert!(!answer.contains(address), "{target}: {answer}");
    }
    for node in [origin, &site.edges[0]] {
        assert!(
            !http::get(node.http, "/metrics")
                .unwrap()
                .1
                .contains(address)
        );
    }
    assert!(site.edges[0].process.stderr().contains(address));
    assert!(!is_on_disk() && !origin.process.stderr().contains(address));

    api.must(&format!(
        r#"POST /kicks {{"address":"{address}","seconds":60}}"#
    ));
    assert!(is_on_disk());
}

#[test]
fn the_preview_of_a_channel_is_no_viewer() {
    let site = Cluster::plan(1, 1).start();
    let (api, edge) = (&site.api(0), site.public(0));
    let key = |answer: Value| answer["key"].as_str().unwrap().to_owned();
    let stream_key = key(api.must(r#"POST /channels {"name":"a"}"#));
    let preview = key(api.must("POST /channels/a/preview {}"));
    let _encoder = publish(Fixture::H264, &site.url(0, "live", &stream_key));
    let _players = [
        format!("rtmp://{edge}/live/a?key={preview}"),
        format!("http://{edge}/live/a.flv?key={preview}"),
        format!("http://{edge}/live/a/index.m3u8?key={preview}"),
        format!("rtmp://{edge}/live/a"),
    ]
    .map(|url| {
        api.until("/streams/live/a", |_| true);
        player(Ffmpeg::Modern, "", &url)
    });
    eventually(api, "/clients", |it| len(&it["clients"]) == 5);
    let stream = api.must("GET /streams/live/a");
    assert_eq!(stream["viewers_by_protocol"], json!({"rtmp": 1}));
    api.until(LATEST, |it| it["peak"] == 1);
    let listed = site.command(api, "channel audience a --json");
    let listed: Value = serde_json::from_str(&listed).unwrap();
    assert_eq!(listed["broadcasts"][0]["peak"], 1);
}
