//! What the model does not judge: the command, trimmed plays, and the IDs in other parts.

use std::io::Read as _;
use std::sync::atomic::{AtomicBool, Ordering};

use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::netstream::NetStream;
use selvage_cluster_tests::lab::numbered::{FrameId, Manual, frames_in, frames_of, watched};
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::dial;
use selvage_cluster_tests::lab::{Api, Cluster, PLAYER, SOON, Viewer, http, until, until_some};
use serde_json::{Value, json};

use super::{create, frames_at, segments, send, until_off_air};

fn show(site: &Cluster, session: u32) -> Value {
    let mut encoder = Manual::publish(site.public(0), "choir");
    encoder.send(session, 0..100);
    let shown = site
        .api(0)
        .until("/broadcasts/latest?stream=live/choir", |latest| {
            latest["state"] == "on_air"
        });
    encoder.finish();
    until_off_air(&site.api(0));
    shown["id"].clone()
}

#[test]
fn a_sound_check_is_hidden_and_deleted_without_the_show_that_follows() {
    let site = Cluster::plan(3, 1).start();
    let (api, edge) = (&site.api(0), site.public(0));
    create(api, false);
    let check = show(&site, 1);
    site.command(api, &format!("broadcast visibility choir {check} Hidden"));
    let concert = show(&site, 2);
    site.command(api, "broadcast name choir latest Concert");
    let listed = site.command(api, "broadcast list live/choir");
    let words = Vec::from_iter(
        listed
            .lines()
            .skip(1)
            .map(|it| Vec::from_iter(it.split_whitespace())),
    );
    let shown = |line: usize| [0, 3, 4].map(|it| words[line][it].to_owned());
    assert_eq!(
        shown(0),
        [concert.to_string().as_str(), "waiting", "public"],
        "{listed}"
    );
    assert_eq!(
        shown(1),
        [check.to_string().as_str(), "ended", "hidden"],
        "{listed}"
    );
    assert!(
        words.len() == 2 && words[0].ends_with(&["Concert"]),
        "{listed}"
    );

    site.command(api, &format!("broadcast delete choir {check}"));
    assert_eq!(frames_at(edge, ".flv"), frames_of(2, 100));
    assert_eq!(
        api.ask(&format!("GET /broadcasts/{check}?stream=live/choir"))
            .0,
        404
    );
}

#[test]
fn a_trim_holds_for_files_segments_and_plays_and_can_be_undone() {
    let site = Cluster::plan(1, 1).start();
    let (api, edge) = (&site.api(0), site.public(0));
    create(api, false);
    show(&site, 1);
    until("the edge has the recording", SOON, || {
        frames_at(edge, ".flv").len() == 100
    });
    let earlier = segments(edge, "");
    let trimmed = site.command(
        api,
        "broadcast trim choir latest --from 1.5 --to 7.3 --json",
    );
    let trimmed: Value = serde_json::from_str(&trimmed).unwrap();
    assert_eq!(trimmed["trim"], json!({"from_ms": 2_000, "to_ms": 7_300}));

    let expected = &frames_of(1, 73)[20..];
    for file in [".flv", ".mp4"] {
        assert_eq!(frames_at(edge, file), expected, "{file}");
    }
    for paths in [earlier, segments(edge, "")] {
        let frames: Vec<FrameId> = paths.iter().flat_map(|it| frames_at(edge, it)).collect();
        assert_eq!(frames, expected, "{paths:?}");
    }
    let mut player = NetStream::connect(edge);
    player.say("play", &[Amf::text("choir"), Amf::Number(0.0)]);
    let (_, media) = player.until("Play.Stop");
    assert_eq!(
        Vec::from_iter(media.iter().flat_map(|it| frames_in(&it.body))),
        expected
    );

    site.command(api, "broadcast trim choir latest");
    assert_eq!(frames_at(edge, ".flv"), frames_of(1, 100));
}

#[test]
fn the_audience_and_the_events_name_the_broadcast() {
    let site = Cluster::plan(1, 1).start();
    let (api, edge) = (&site.api(0), site.public(0));
    let link = create(api, true);
    let mut encoder = Manual::publish(edge, "choir");
    send(&mut encoder, (edge, &link), 1, 0..100);
    let latest = || api.must("GET /broadcasts/latest?stream=live/choir")["id"].clone();
    let rehearsal = latest();
    api.until("/audience", |it| it["broadcasts"][0]["id"] == rehearsal);
    let events = api.must("GET /event-log?after=0");
    let began = events["events"]
        .as_array()
        .unwrap()
        .iter()
        .find(|it| it["type"] == "stream.began");
    assert_eq!(began.unwrap()["broadcast"], rehearsal);

    site.command(api, "channel set choir --public");
    let concert = latest();
    assert_ne!(concert, rehearsal);
    let audiences = api.until("/audience", |it| it["broadcasts"][0]["id"] == concert);
    assert_eq!(audiences["broadcasts"][1]["id"], rehearsal);
    let found = api.must(&format!("GET /audience/{rehearsal}?stream=live/choir"));
    assert_eq!(found["id"], rehearsal);
    let by_beginning = api.must(&format!(
        "GET /audience/{}?stream=live/choir",
        found["began"]
    ));
    assert_eq!(by_beginning["id"], rehearsal);
    let refused = api.ask(r#"POST /broadcasts/latest?stream=live/choir {"visibility":"private"}"#);
    assert_eq!(refused.0, 409, "the live stream would stay public");
}

#[test]
fn the_live_window_of_a_private_rehearsal_stays_private() {
    check_live_window(|api, _| drop(api.must(r#"POST /channels/choir {"private":false}"#)));
}

#[test]
fn the_live_window_of_a_deleted_private_channel_is_not_that_of_its_successor() {
    check_live_window(|api, encoder| {
        encoder.take().unwrap().finish();
        until_off_air(api);
        api.must("DELETE /channels/choir?delete_recording=true");
        create(api, false);
    });
}

/// `open` makes the channel public, and may end the rehearsal's publish.
fn check_live_window(open: impl FnOnce(&Api, &mut Option<Manual>)) {
    let site = Cluster::plan(1, 2).start();
    let link = create(&site.api(0), true);
    let get = |edge: usize, file: &str| {
        http::get_bytes(site.public(edge), &format!("/live/choir/{file}")).unwrap_or_default()
    };
    let listed = |edge: usize, query: &str| {
        let playlist = String::from_utf8(get(edge, &format!("live.m3u8?{query}"))).unwrap();
        let names = playlist.lines().filter(|it| !it.starts_with('#'));
        Vec::from_iter(names.map(|it| it.split('?').next().unwrap().to_owned()))
    };
    let mut encoder = Manual::publish(site.public(0), "choir");
    send(&mut encoder, (site.public(0), &link), 1, 0..100);
    // Only the first edge has made segments. The second one gets the origin's past.
    let rehearsal = listed(0, &link);
    assert!(!rehearsal.is_empty());
    let mut encoder = Some(encoder);
    open(&site.api(0), &mut encoder);
    let mut encoder = encoder.unwrap_or_else(|| Manual::publish(site.public(0), "choir"));

    let is_over = AtomicBool::new(false);
    let shown = std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut numbers = 0..;
            until("the viewers have their playlists", PLAYER, || {
                let number = numbers.next().unwrap();
                encoder.send(2, number..number + 1);
                is_over.load(Ordering::Relaxed)
            });
        });
        let frames = |edge| {
            Vec::from_iter(
                listed(edge, "")
                    .iter()
                    .flat_map(|it| frames_in(&get(edge, it))),
            )
        };
        let shown = [0, 1].map(frames);
        is_over.store(true, Ordering::Relaxed);
        shown
    });
    for (edge, frames) in shown.iter().enumerate() {
        assert!(
            !frames.is_empty() && frames.iter().all(|it| it.session == 2),
            "{frames:?}"
        );
        assert!(rehearsal.iter().all(|it| get(edge, it).is_empty()));
    }
}

#[test]
fn players_that_join_after_the_channel_has_opened_get_no_earlier_frame() {
    let site = Cluster::plan(1, 2).start();
    let link = create(&site.api(0), true);
    let mut encoder = Manual::publish(site.public(0), "choir");
    // Only the first edge has the stream.
    let _invited = Viewer::play(site.public(0), "live", &format!("choir?{link}"));
    send(&mut encoder, (site.public(0), &link), 1, 0..95);
    site.api(0)
        .must(r#"POST /channels/choir {"private":false}"#);

    let is_over = AtomicBool::new(false);
    let shown = std::thread::scope(|scope| {
        let by_rtmp = [0, 1].map(|edge| Viewer::play(site.public(edge), "live", "choir"));
        let by_flv = [0, 1].map(|edge| {
            let edge = site.public(edge);
            scope.spawn(move || {
                let request = Request::new("GET", "/live/choir.flv");
                let (_, mut body) = request.begin(dial(edge).unwrap(), "1.0").unwrap();
                let (mut all, mut part) = (Vec::new(), [0; 4096]);
                while frames_in(&all).is_empty() {
                    let len = body.read(&mut part).unwrap();
                    assert!(len > 0);
                    all.extend(&part[..len]);
                }
                frames_in(&all)[0]
            })
        });
        site.api(0).until("/streams/live/choir", |it| {
            it["viewers"].as_u64() >= Some(5)
        });
        scope.spawn(|| {
            let mut numbers = 95..;
            until("the viewers have frames", PLAYER, || {
                let number = numbers.next().unwrap();
                encoder.send(2, number..number + 1);
                is_over.load(Ordering::Relaxed)
            });
        });
        let by_flv = by_flv.map(|it| it.join().unwrap());
        let by_rtmp =
            by_rtmp.map(|it| until_some("a frame", PLAYER, || watched(&it).first().copied()));
        is_over.store(true, Ordering::Relaxed);
        [by_rtmp, by_flv].concat()
    });
    assert!(shown.iter().all(|it| it.session == 2), "{shown:?}");
}
