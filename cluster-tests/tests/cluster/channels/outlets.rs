//! No outlet of a channel gets what is closed to its audience.

use std::net::SocketAddr;

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::numbered::{self, Encoder, FrameId, Manual, RATE, watched};
use selvage_cluster_tests::lab::{Cluster, PLAYER, SOON, Server, Viewer, until, until_costly};
use serde_json::json;

use super::query_of;
use super::stages::{listed_frames, site};

/// Checks that strangers at this edge get the show, and none of the first `closed` frames.
#[track_caller]
fn gets_only_the_show(edge: SocketAddr, viewer: &Viewer, closed: u32) {
    let outputs: [(&str, &dyn Fn() -> Vec<FrameId>); 2] = [
        ("RTMP", &|| watched(viewer)),
        ("HLS", &|| listed_frames(edge, "/live/main", "live.m3u8")),
    ];
    for (output, frames) in outputs {
        let first = until_costly(output, PLAYER, || frames().into_iter().min()).number;
        assert!(first >= closed, "{output} has frame {first} of {closed}");
    }
}

/// Freezes the stream's origin, and goes live. The origin either stays frozen, or wakes with rehearsed frames in its socket.
fn go_live_while_the_origin_hangs(wakes: bool) {
    let mut site = Cluster::plan(3, 2).start();
    let created =
        (site.api(0)).must(r#"POST /channels {"name":"main","rehearsal":true,"record":true}"#);
    let encoder = Encoder::start(site.public(0), created["key"].as_str().unwrap(), "live", 1);
    let stream = (site.api(0)).until("/streams/live/main", |stream| stream["recording"] == true);
    let carrier = stream["origin"].as_str().unwrap();
    let hung: usize = carrier.strip_prefix("origin-").unwrap().parse().unwrap();
    let (api, edge) = (site.origin_api((hung + 1) % 3), site.public(1));
    api.until("/broadcasts/latest?stream=live/main", |row| {
        row["state"] == "on_air"
    });
    site.origins[hung].process.freeze();
    encoder.go_on(2 * RATE);
    let closed = encoder.count();
    std::thread::scope(|scope| {
        // The response waits for the frozen origin.
        scope.spawn(|| {
            until("the channel goes live", PLAYER, || {
                api.ask(r#"POST /channels/main {"rehearsal":false}"#).0 == 200
            });
        });
        if wakes {
            let has_switched = || {
                site.origins[(hung + 1) % 3]
                    .process
                    .stderr()
                    .contains("the stage of a channel is set")
            };
            until("the change is committed", PLAYER, has_switched);
            site.origins[hung].process.thaw();
        }
    });
    gets_only_the_show(edge, &Viewer::play_live(edge, "live", "main"), closed);
    let recorded = || listed_frames(edge, "/recordings/live/main", "index.m3u8");
    if wakes {
        let first = until_costly("the recording", PLAYER, || recorded().into_iter().min());
        assert!(first.number >= closed, "{first:?} is recorded in public");
    }
}

#[test]
fn a_rehearsal_stays_closed_when_another_origin_gets_it_again() {
    go_live_while_the_origin_hangs(false);
}

#[test]
fn a_rehearsal_stays_closed_when_its_origin_reads_it_late() {
    go_live_while_the_origin_hangs(true);
}

#[test]
fn an_edge_that_starts_after_a_channel_has_become_public_shows_no_private_frame() {
    let site = Cluster::plan(1, 1).start();
    let api = site.api(0);
    let created = api.must(r#"POST /channels {"name":"main","private":true}"#);
    let link = query_of(&api.must("POST /channels/main/links {}"));
    let invited = Viewer::play_live(site.public(0), "live", &format!("main?{link}"));
    let encoder = Encoder::start(site.public(0), created["key"].as_str().unwrap(), "live", 1);
    until("the private show runs", SOON, || {
        watched(&invited).len() > 40
    });
    let closed = encoder.count();
    api.must(r#"POST /channels/main {"private":false}"#);
    let new = Node::edge(1, &[site.origins[0].addr], &[]);
    gets_only_the_show(
        new.addr,
        &Viewer::play_live(new.addr, "live", "main"),
        closed,
    );
}

#[test]
fn going_private_stops_destinations_and_rules_until_a_destination_is_turned_on() {
    let (site, key) = site(&json!({}));
    let (api, edge) = (&site.api(0), site.public(1));
    let rule = json!({"kind": "push", "name": "pattern", "streams": "live/ma*", "url": site.url(1, "live", "other")});
    api.must(&format!("POST /jobs {rule}"));
    let copies @ [copy, other] =
        &["copy", "other"].map(|name| Viewer::play_live(edge, "live", name));
    let encoder = Encoder::start(site.public(0), &key, "live", 1);
    until("both destinations get the stream", SOON, || {
        copies.iter().all(|copy| !watched(copy).is_empty())
    });
    let shown = api.must(r#"POST /channels/main {"private":true}"#);
    assert_eq!(shown["destinations"][0]["off"], true);
    let public = encoder.count();
    let has_private = |viewer| watched(viewer).iter().any(|frame| frame.number > public);
    encoder.go_on(2 * RATE);
    assert!(!has_private(copy));
    until("the encoder is between two key frames", SOON, || {
        encoder.count() % RATE == 2
    });
    let off = public + 1..encoder.confirm().unwrap();
    api.must(r#"POST /channels/main/destinations/copy {"on":true}"#);
    until("the destination is on", SOON, || has_private(copy));
    let frames = watched(copy);
    assert!(
        !frames.iter().any(|frame| off.contains(&frame.number)),
        "{frames:?}"
    );
    assert!(!has_private(other));
}

#[test]
fn fallbacks_and_scripts_pass_on_a_channel_only_while_it_is_public_and_live() {
    let apps = tempfile::tempdir().unwrap();
    let script = "application.onPublish = function (client, stream) {
        if (stream.name == 'main') Stream.get('stage').play(stream.name);
    };";
    std::fs::create_dir(apps.path().join("live")).unwrap();
    std::fs::write(apps.path().join("live/main.asc"), script).unwrap();
    let server = Server::with_config(&format!(
        "access.trust_loopback = true\njobs.ffmpeg = '/missing/ffmpeg'\napps.folder = {:?}",
        apps.path()
    ));
    let (api, edge) = (&server.api, server.rtmp);
    api.must(r#"POST /channels/main {"rehearsal":true}"#);
    api.must(r#"POST /channels {"name":"hall"}"#);
    api.must(r#"POST /channels/hall/fallback {"stream":"live/main"}"#);
    let viewers = ["hall", "stage"].map(|name| Viewer::play_live(edge, "live", name));
    let [main, hall] = [("main", 1), ("hall", 2)]
        .map(|(name, session)| Encoder::start(edge, name, "live", session));
    api.until("/channels/hall", |hall| {
        hall["fallback"]["jobs"][0]["state"] == "idle"
    });
    hall.stop_sending();
    main.go_on(2 * RATE);
    let borrowed = |viewer| {
        let frames = watched(viewer).into_iter();
        Vec::from_iter(
            frames
                .filter(|frame| frame.session == 1)
                .map(|frame| frame.number),
        )
    };

    let rehearsed = main.count();
    api.must(r#"POST /channels/main {"rehearsal":false}"#);
    until("both pass on the show", PLAYER, || {
        viewers.iter().all(|viewer| !borrowed(viewer).is_empty())
    });
    api.must(r#"POST /channels/main {"private":true}"#);
    let open = rehearsed..=main.count();
    main.go_on(2 * RATE);
    for frames in viewers.iter().map(borrowed) {
        assert!(
            frames.iter().all(|number| open.contains(number)),
            "{frames:?} beyond {open:?}"
        );
    }
}

#[test]
fn the_recordings_of_a_deleted_channel_are_closed_also_to_its_successor() {
    let server = Server::with_config("access.trust_loopback = true");
    let (api, edge) = (&server.api, server.rtmp);
    for (session, is_private) in [(1, true), (2, false)] {
        api.must(&format!(
            r#"POST /channels/main {{"private":{is_private}}}"#
        ));
        numbered::record(edge, "main", "append", session);
        api.until_recorded("live/main", session as usize);
    }
    let recorded = |query: &str| {
        listed_frames(
            edge,
            "/recordings/live/main",
            &format!("index.m3u8?{query}"),
        )
    };
    until("the second broadcast is public", SOON, || {
        !recorded("").is_empty()
    });
    api.must("DELETE /channels/main");
    assert_eq!(recorded(""), []);
    api.must(r#"POST /channels {"name":"main","open_broadcasts":true}"#);
    assert_eq!(
        recorded(&query_of(&api.must("POST /channels/main/links {}"))),
        []
    );
    api.must(r#"POST /broadcasts/latest?stream=live/main {"visibility":"public"}"#);
    assert_eq!(recorded(""), numbered::frames_of(2, numbered::SHORT));
}

#[test]
fn a_recording_that_is_stopped_during_a_fallback_stays_stopped_for_the_show() {
    let server = Server::with_config("access.trust_loopback = true");
    let (api, edge) = (&server.api, server.rtmp);
    api.must(r#"POST /channels/main {"record":true}"#);
    api.must(r#"POST /channels/main/fallback {"stream":"live/studio"}"#);
    let _studio = Encoder::start(edge, "studio", "live", 9);
    let viewer = Viewer::play_live(edge, "live", "main");
    let until_shown = |session, number| {
        until("the frames are on air", SOON, || {
            watched(&viewer).contains(&FrameId { session, number })
        });
    };
    let until_state = |state: &str| {
        api.until("/broadcasts/latest?stream=live/main", |row| {
            row["state"] == state
        })
    };
    let mut lost = Manual::publish(edge, "main");
    lost.send(1, 0..30);
    until_shown(1, 29);
    let id = until_state("fallback")["id"].clone();
    drop(lost);
    api.must("POST /broadcasts/latest/stop-recording?stream=live/main");
    let returned = Encoder::start(edge, "main", "live", 2);
    assert_eq!(until_state("on_air")["id"], id);
    returned.go_on(2 * RATE);
    returned.finish();
    api.until("/recordings/live/main", |recording| {
        recording["recording"] == false
    });
    assert_eq!(
        numbered::recorded(edge, "main").unwrap(),
        numbered::frames_of(1, 30)
    );
}

#[test]
fn deleting_a_recording_on_air_leaves_no_frame_that_was_sent_before() {
    let server = Server::with_config("access.trust_loopback = true");
    let encoder = Encoder::start(server.rtmp, "main", "live", 1);
    // The first deletion finds no stored segment.
    for frames in [RATE + 3, 8 * RATE] {
        encoder.go_on(frames);
        let sent = encoder.confirm().unwrap();
        server.api.must("DELETE /recordings/live/main");
        let resumed = encoder.count();
        let first = until_costly("the new recording", PLAYER, || {
            numbered::recorded(server.rtmp, "main")
                .ok()?
                .into_iter()
                .min()
        });
        // The new recording begins with a segment of HLS. The first such boundary comes 4 s into a publish without audio.
        let expected = sent..=resumed + 3 * RATE;
        assert!(expected.contains(&first.number), "{first:?} {expected:?}");
    }
}

#[test]
fn an_origin_that_has_missed_a_stop_records_nothing_when_the_stream_returns() {
    let mut site = Cluster::plan(3, 1).start();
    let created = (site.api(0)).must(r#"POST /channels {"name":"main","record":true}"#);
    let encoder = Encoder::start(site.public(0), created["key"].as_str().unwrap(), "live", 1);
    let stream = (site.api(0)).until("/streams/live/main", |stream| stream["recording"] == true);
    let carrier = stream["origin"].as_str().unwrap();
    let hung: usize = carrier.strip_prefix("origin-").unwrap().parse().unwrap();
    let api = site.origin_api((hung + 1) % 3);
    site.origins[hung].process.freeze();
    until("the recording is stopped", PLAYER, || {
        api.ask("POST /broadcasts/latest/stop-recording?stream=live/main")
            .0
            == 200
    });
    let stopped = encoder.count();
    site.origins[hung].process.thaw();
    let stream = api.until("/streams/live/main", |stream| stream["origin"].is_string());
    if stream["origin"] != carrier {
        let other = stream["origin"]
            .as_str()
            .unwrap()
            .strip_prefix("origin-")
            .unwrap();
        until("the origin is back", PLAYER, || {
            site.origins[hung].is_ready()
        });
        site.origins[other.parse::<usize>().unwrap()].process.kill();
    }
    encoder.go_on(8 * RATE);
    encoder.finish();
    for origin in &site.origins {
        let last = numbered::frames_below(&origin.data().join("recordings")).pop_last();
        assert!(
            last.is_none_or(|frame| frame.number <= stopped),
            "{last:?} after {stopped}"
        );
    }
}
