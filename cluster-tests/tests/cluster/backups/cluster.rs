//! A cluster is backed up under load, destroyed, and restored.

use std::fs;
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use selvage_cluster_tests::lab::api::{READ_TOKEN, len};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::numbered::{self, Encoder, SHORT, frames_of};
use selvage_cluster_tests::lab::origins::{command, until_voters};
use selvage_cluster_tests::lab::{
    Api, Cluster, PLAYER, Process, SOON, Viewer, ports, stays, until, until_ok,
};
use serde_json::{Value, json};

const SCRIPT: &str = "application.onConnect = function () { return true; };
Client.prototype.save = function (text) {
    var file = new File('note.txt'); file.open('text', 'create'); file.write(text); return file.close();
};
Client.prototype.greet = function () { return 'hello'; };";

#[track_caller]
fn run(words: &str) -> String {
    let done = Process::selvage(words, words.split(' ')).wait(PLAYER);
    done.well(words).stdout
}

/// Sets a flag when the test ends or fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn a_cluster_under_load_is_restored_with_its_state_and_every_frame_and_with_paused_pushes() {
    let mut site = Cluster::plan(3, 1)
        .origin_keys("apps.local_files = true")
        .start_with("[jobs]\nhosts = ['*']\n");
    let (folder, edge) = (site.folder.path().display().to_string(), site.public(0));
    let api = site.api(0);
    let destination = TcpListener::bind((ports::host(), 0)).unwrap();
    destination.set_nonblocking(true).unwrap();
    let url = format!("rtmp://{}/live/x", destination.local_addr().unwrap());
    let key = api.must(r#"POST /keys {"name":"amy","as":"live/amy"}"#)["key"].clone();
    let push = json!({"kind": "push", "name": "out", "streams": "live/amy", "url": url});
    api.must(&format!("POST /jobs {push}"));
    api.must(
        r#"POST /jobs {"kind":"renditions","name":"small","streams":"live/x","transcode":true}"#,
    );
    api.must(&format!(
        "POST /apps/notes/deploy {}",
        json!({"files": {"main.asc": SCRIPT}})
    ));
    run(&format!("call rtmp://{edge}/notes save \"remember\""));
    for (name, session) in [("rec-old", 1), ("rec-old", 2), ("rec-deleted", 3)] {
        numbered::record(edge, name, "append", session);
    }
    api.until_publishes("live/rec-old", 2);
    api.until("/recordings/live/rec-deleted", |it| {
        it["recording"] == false
    });
    let back_up = |at: &Api| -> Value {
        let words = format!(
            "backup {folder}/backups/ --json --admin {} --token-file {folder}/token",
            at.addr
        );
        serde_json::from_str(&run(&words)).unwrap()
    };

    let encoders =
        [4, 5].map(|session| Encoder::start(edge, &format!("rec-{session}"), "live", session));
    let (written, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    let (acknowledged, seen) = std::thread::scope(|scope| {
        let _stop = Stop(&is_over);
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                let next = written.load(Ordering::Relaxed) + 1;
                run(&format!(
                    "so set --persistent rtmp://{edge}/game score amy={next}"
                ));
                written.store(next, Ordering::Relaxed);
            }
        });
        let viewers = encoders.each_ref().map(|it| {
            it.go_on(1);
            Viewer::play(edge, "live", &it.name)
        });
        let first = back_up(&site.origin_api(1));
        assert_eq!(
            (&first["reused_segments"], &first["files"]),
            (&json!(0), &json!(1)),
            "{first}"
        );
        api.must("DELETE /recordings/live/rec-deleted");
        // Then the live recordings have a stored segment and an open one.
        until("the viewers have 7 s, and a slot is written", SOON, || {
            let has_enough = |it| {
                numbered::watched(it)
                    .last()
                    .is_some_and(|it| it.number >= 70)
            };
            viewers.iter().all(has_enough) && written.load(Ordering::Relaxed) > 0
        });
        let seen = viewers
            .each_ref()
            .map(|it| numbered::watched(it).pop().unwrap());
        let acknowledged = written.load(Ordering::Relaxed);
        let second = back_up(&api);
        assert!(second["reused_segments"].as_u64() >= Some(2), "{second}");
        assert_eq!(
            (&second["recordings"], &second["warnings"]),
            (&json!(3), &json!([])),
            "{second}"
        );
        (acknowledged, seen)
    });
    let reader = Api::new(api.addr, READ_TOKEN);
    for request in [
        "POST /backup/state",
        "GET /backup/state?origin=origin-0&id=1&part=0",
        "GET /backup/streams",
    ] {
        assert_eq!(reader.ask(request).0, 403, "{request}");
    }

    site.edges.clear();
    let origins = &mut site.origins;
    origins.iter_mut().for_each(|it| it.process.kill());
    origins.iter().for_each(Node::lose_data);
    // As in Kubernetes: a job fills a new volume, and the origins start in any order with their usual configuration.
    let data = origins[0].data();
    fs::create_dir_all(data.join("lost+found")).unwrap();
    run(&format!(
        "restore {folder}/backups --origin-data {} --token-file {folder}/token",
        data.display()
    ));
    origins.iter_mut().rev().for_each(Node::start_again);
    until_voters(origins, 3, SOON);
    let addrs: Vec<_> = origins.iter().map(|it| it.addr).collect();
    let edge = Node::edge(0, &addrs, &["--config", &format!("{folder}/edge.toml")]);
    until("the edge is ready", SOON, || edge.is_ready());
    let api = edge.api();
    let own = format!("--admin {} --token-file {folder}/token", api.addr);
    assert!(numbered::recorded(edge.addr, "rec-old").is_err());
    run(&format!("open --yes {own}"));

    let old = [frames_of(1, SHORT), frames_of(2, SHORT)].concat();
    until_ok(SOON, || numbered::has_frames(edge.addr, "rec-old", &old));
    for (encoder, seen) in encoders.iter().zip(seen) {
        let frames = numbered::recorded(edge.addr, &encoder.name).unwrap();
        let is_whole = frames.contains(&seen) && encoder.frames().starts_with(&frames);
        assert!(is_whole, "{} lacks {seen:?}", numbered::describe(&frames));
    }
    api.until("/recordings", |it| len(&it["recordings"]) == 3);
    let score = api.must("GET /objects/game/_definst_/score")["slots"][0]["value"].as_u64();
    assert!(
        score >= Some(acknowledged),
        "{score:?} is before {acknowledged}"
    );
    assert!(run(&format!("call rtmp://{}/notes greet", edge.addr)).contains("hello"));
    assert_eq!(
        fs::read_to_string(data.join("apps/notes/note.txt")).unwrap(),
        "remember"
    );

    let _publisher = Encoder::start(edge.addr, key.as_str().unwrap(), "live", 6);
    api.until("/streams/live/amy", |it| it["publisher"]["key"] == "amy");
    let rules = &api.must("GET /jobs")["rules"];
    assert_eq!(
        [&rules[0]["paused"], &rules[1]["paused"]],
        [true, false],
        "{rules}"
    );
    assert!(run(&format!("jobs {own}")).contains("out: paused since a restore"));
    stays("the push is paused", Duration::from_secs(1), || {
        destination.accept().is_err()
    });
    assert_eq!(run(&format!("push start out {own}")), "started out\n");
    until("the push connects", SOON, || destination.accept().is_ok());
    assert_eq!(run(&format!("push start --all {own}")), "");

    command(addrs[0], &["wait"]).well("cluster wait");
    let folders: Vec<_> = origins.iter().map(Node::data).collect();
    numbered::has_two_copies(&folders, &[old, seen.into()].concat()).unwrap();
    numbered::has_no_copy(&folders, 3).unwrap();
}
