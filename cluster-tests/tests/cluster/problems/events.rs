//! Events, received by the npm packages `eventsource` and `standardwebhooks`.

use std::collections::BTreeSet;

use selvage_cluster_tests::lab::api::{READ_TOKEN, len};
use selvage_cluster_tests::lab::camera::Camera;
use selvage_cluster_tests::lab::numbered::{Encoder, RATE, record, recorded};
use selvage_cluster_tests::lab::peer::program;
use selvage_cluster_tests::lab::valve::{Flow, Valve};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, ports, until, until_ok};
use selvage_cluster_tests::target::target_dir;
use serde_json::Value;

use super::scene::{Scene, Timeouts};

const SECRET: &str = "whsec_YSBzZWNyZXQgb2YgdGhlIGJhY2sgb2ZmaWNl";

/// Prints each event of a URL. It connects again by itself, with `Last-Event-ID`.
const FOLLOWER: &str = r#"
    const [url, token] = process.argv.slice(1);
    const authorized = (input, init) => fetch(input, { ...init, headers: { ...init.headers, Authorization: `Bearer ${token}` } });
    const source = new (require("eventsource").EventSource)(url, { fetch: authorized });
    // Without a timer, Node.js would exit while `eventsource` waits to reconnect.
    setInterval(() => {}, 1e9);
    source.addEventListener("overview", () => console.error("overview"));
    source.onerror = () => console.error("disconnected");
    for (const type of ["stream.began", "stream.ended", "missed"]) {
        source.addEventListener(type, (event) => console.log(event.data));
    }
"#;

/// Prints each event whose signature is right, and ends at a wrong one. The handler for the type of event in a fourth argument
/// crashes.
const BACK_OFFICE: &str = r#"
    const [host, port, secret, failing] = process.argv.slice(1);
    const webhook = new (require("standardwebhooks").Webhook)(secret);
    require("http").createServer(async (request, response) => {
        const body = await require("stream/consumers").text(request).catch(() => null);
        if (body !== null) {
            if (JSON.parse(body).type === failing) return request.socket.destroy();
            console.log(JSON.stringify(webhook.verify(body, request.headers)));
        }
        response.writeHead(204).end();
    }).listen(port, host, () => console.error("listens"));
"#;

fn node(script: &str, arguments: &[&str]) -> Process {
    let mut node = program("node", "nodejs");
    node.env("NODE_PATH", target_dir().join("peers/node/node_modules"));
    Process::spawn("node", node.arg("--eval").arg(script).args(arguments))
}

fn printed(process: &Process) -> Vec<Value> {
    let text = process.stdout();
    text.lines()
        .map(|it| serde_json::from_str(it).unwrap())
        .collect()
}

/// An event as its type and its subject.
fn summary(event: &Value) -> String {
    let words = ["type", "code", "name", "stream", "reason"].into_iter();
    words
        .filter_map(|key| event[key].as_str())
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn a_client_that_resumes_gets_each_short_publish_once_although_an_origin_is_lost() {
    let mut site = Cluster::plan(3, 2).start();
    let valve = Valve::before(site.api(1).addr);
    let follower = node(
        FOLLOWER,
        &[&format!("http://{}/api/v1/events", valve.addr), READ_TOKEN],
    );
    until("the client follows", SOON, || {
        follower.stderr().contains("overview")
    });
    let publish = |site: &Cluster, numbers: std::ops::Range<u32>| {
        numbers.for_each(|it| {
            record(
                site.public(it as usize % 2),
                &format!("short-{it}"),
                "live",
                it,
            );
        });
    };
    publish(&site, 0..4);
    valve.set(Flow::Closed);
    until("the client is disconnected", SOON, || {
        follower.stderr().contains("disconnected")
    });
    publish(&site, 4..8);
    site.origins[0].process.kill();
    publish(&site, 8..12);
    valve.set(Flow::Open);

    let events = until_ok(PLAYER, || {
        Some(printed(&follower))
            .filter(|it| it.len() >= 24)
            .ok_or(follower.tail())
    });
    for number in 0..12 {
        let name = format!("live/short-{number}");
        let own: Vec<_> = events
            .iter()
            .filter(|it| it["name"] == name)
            .map(summary)
            .collect();
        assert_eq!(
            own,
            [
                format!("stream.began {name}"),
                format!("stream.ended {name} unpublished")
            ]
        );
    }
    assert_eq!(events.len(), 24);

    let (mut after, mut polled) = ("0".to_owned(), BTreeSet::new());
    while events
        .iter()
        .any(|it| !polled.contains(&it["id"].to_string()))
    {
        let page = site
            .origin_api(1)
            .until(&format!("/event-log?limit=5&after={after}"), |it| {
                len(&it["events"]) > 0
            });
        assert_eq!(page["missed"], false);
        assert!(
            page["events"]
                .as_array()
                .unwrap()
                .iter()
                .all(|it| polled.insert(it["id"].to_string()))
        );
        page["next"].as_str().unwrap().clone_into(&mut after);
    }
    assert_eq!(site.origin_api(1).ask("GET /events?after=nonsense").0, 400);
}

#[test]
fn the_webhook_gets_signed_events_of_all_kinds_after_its_outage_and_the_loss_of_its_origin() {
    let (addr, folder) = (ports::free(1)[0], tempfile::tempdir().unwrap());
    let office = node(
        BACK_OFFICE,
        &[&addr.ip().to_string(), &addr.port().to_string(), SECRET],
    );
    until("the back office listens", SOON, || {
        office.stderr().contains("listens")
    });
    let (valve, file) = (Valve::before(addr), folder.path().join("secret"));
    std::fs::write(&file, format!("{SECRET}\r\n")).unwrap();
    let origin_keys = format!(
        "events.url = 'http://{}/events'\nevents.secret_file = {file:?}\n",
        valve.addr
    );
    let plan = Cluster::plan(3, 1).origin_keys(&origin_keys);
    let mut scene = Scene::start(Timeouts::Quick, plan.with("[jobs]\nhosts = ['*']\n"));
    let edge = scene.site.public(0);
    let has = |wanted: &[&str]| {
        until_ok(PLAYER, || {
            let got: Vec<_> = printed(&office).iter().map(summary).collect();
            let lacking = wanted
                .iter()
                .find(|it| !got.iter().any(|event| event.starts_with(**it)));
            lacking.map_or(Ok(()), |it| Err(format!("no {it}: {got:#?}")))
        });
    };

    valve.set(Flow::Closed);
    record(edge, "rec", "record", 1);
    scene.begins("webhook_failed node origin-0", "The event webhook");
    valve.set(Flow::Open);
    scene.all_end();
    has(&[
        "origin.started",
        "stream.began live/rec",
        "stream.ended live/rec",
        "recording.began live/rec",
        "recording.ended live/rec",
    ]);

    scene.site.origins[0].process.kill();
    let (_camera, destination) = (Camera::start(edge, "a"), Valve::before(edge));
    let rule = format!(
        r#"{{"kind":"push","name":"copy","streams":"live/a","url":"rtmp://{}/copy/a"}}"#,
        destination.addr
    );
    scene.api.must(&format!("POST /jobs {rule}"));
    has(&["job.began copy live/a", "problem.began node_silent"]);
    destination.set(Flow::Closed);
    has(&[
        "job.failed",
        "job.ended copy live/a",
        "problem.began job_failed",
        "problem.ended webhook_failed",
    ]);
}

#[test]
fn an_event_that_the_webhook_rejects_holds_up_no_others() {
    let (addr, folder) = (ports::free(1)[0], tempfile::tempdir().unwrap());
    let (host, port) = (addr.ip().to_string(), addr.port().to_string());
    let office = node(BACK_OFFICE, &[&host, &port, SECRET, "origin.started"]);
    let file = folder.path().join("secret");
    std::fs::write(&file, SECRET).unwrap();
    let site = Cluster::plan(1, 1)
        .origin_keys(&format!(
            "events.url = 'http://{addr}/'\nevents.secret_file = {file:?}"
        ))
        .start();
    let has = |wanted: &dyn Fn(&Value) -> bool| printed(&office).iter().any(wanted);
    site.api(0).until("/problems", |it| {
        it.to_string().contains("(origin.started)")
    });
    record(site.public(0), "a", "record", 1);
    until("the later events have arrived", PLAYER, || {
        has(&|it| summary(it) == "recording.ended live/a")
            && has(&|it| it["code"] == "webhook_failed")
    });
}

#[test]
fn the_webhook_gets_the_events_of_its_outage_after_a_restart_and_after_a_crash() {
    let addr = ports::free(1)[0];
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("secret");
    std::fs::write(&file, SECRET).unwrap();
    let mut site = Cluster::plan(1, 1)
        .origin_keys(&format!(
            "events.url = 'http://{addr}/'\nevents.secret_file = {file:?}"
        ))
        .start();
    let spool = site.origins[0].data().join("webhook-events.json");
    let record_to_its_end = |site: &Cluster, name: &str| {
        record(site.public(0), name, "record", 1);
        let ended = format!("recording.ended live/{name}");
        site.api(0).until("/event-log?after=0", |it| {
            let mut events = it["events"].as_array().unwrap().iter();
            events.any(|it| summary(it) == ended)
        });
    };

    record_to_its_end(&site, "a");
    site.origins[0].process.terminate();
    until("the origin has stopped", SOON, || {
        site.origins[0].process.ended().is_some()
    });
    site.origins[0].start_again();
    site.api(0)
        .until("/recordings/live/a", |it| it["recording"] == false);
    record_to_its_end(&site, "b");
    until("the events are stored", SOON, || {
        let stored = std::fs::read_to_string(&spool).unwrap_or_default();
        stored.matches("recording.ended").count() == 2
    });
    site.origins[0].restart();

    let (host, port) = (addr.ip().to_string(), addr.port().to_string());
    let office = node(BACK_OFFICE, &[&host, &port, SECRET]);
    let received = || printed(&office).iter().map(summary).collect::<Vec<_>>();
    until("the webhook has everything", PLAYER, || {
        received()
            .iter()
            .filter(|it| *it == "origin.started")
            .count()
            == 3
            && !spool.exists()
    });
    let mut received = received();
    let kinds = ["recording.began", "recording.ended", "stream.began"];
    received.retain(|event| kinds.iter().any(|kind| event.starts_with(kind)));
    let of = |name| {
        ["stream.began", "recording.began", "recording.ended"].map(|it| format!("{it} live/{name}"))
    };
    // The events of the edge and of the origin may overtake each other.
    received.chunks_mut(3).for_each(<[_]>::sort);
    let expected = ["a", "b"].map(of).map(|mut it| {
        it.sort();
        it
    });
    assert_eq!(received, expected.concat());
}

#[test]
fn a_backend_learns_of_a_show_and_its_recording_once_across_a_rehearsal_two_failovers_and_a_crash()
{
    let (addr, folder) = (ports::free(1)[0], tempfile::tempdir().unwrap());
    let (host, port) = (addr.ip().to_string(), addr.port().to_string());
    let office = node(BACK_OFFICE, &[&host, &port, SECRET]);
    let (valve, file) = (Valve::before(addr), folder.path().join("secret"));
    std::fs::write(&file, SECRET).unwrap();
    let keys = format!(
        "events.url = 'http://{}/'\nevents.secret_file = {file:?}\nrecord.session_gap = '5s'",
        valve.addr
    );
    let mut site = Cluster::plan(1, 2).origin_keys(&keys).start();
    let api = &site.origin_api(0);
    let created = api.must(r#"POST /channels {"name":"main","record":true,"rehearsal":true}"#);
    let key = created["key"].as_str().unwrap();
    let until_source = |source: &str| {
        until("the encoder is on air", PLAYER, || {
            api.must("GET /channels/main")["source"] == source
        });
    };
    let main = Encoder::start(site.public(0), key, "live", 1);
    until_source("main");
    main.go_on(RATE);
    api.must(r#"POST /channels/main {"rehearsal":false}"#);
    let show = api.must("GET /broadcasts/latest?stream=live/main")["id"].take();
    let backup = Encoder::start(site.public(1), &format!("{key}?priority=2"), "live", 2);
    main.go_on(3 * RATE);
    main.stop_sending();
    until_source("backup");
    let last = Encoder::start(site.public(0), &format!("{key}?priority=3"), "live", 3);
    backup.go_on(2 * RATE);
    backup.stop_sending();
    until("the third encoder is recorded", PLAYER, || {
        recorded(site.public(0), "main")
            .is_ok_and(|frames| frames.iter().any(|frame| frame.session == last.session))
    });
    valve.set(Flow::Closed);
    (site.edges.iter_mut().chain(&mut site.origins)).for_each(|node| node.process.kill());
    site.origins[0].start_again();
    valve.set(Flow::Open);

    let is_ready = |event: &Value| event["type"] == "recording.ready" && event["broadcast"] == show;
    until("the recording is ready", 2 * PLAYER, || {
        printed(&office).iter().any(is_ready)
    });
    let (mut events, mut ids) = (printed(&office), BTreeSet::new());
    events.retain(|event| ids.insert(event["id"].to_string()));
    let of_show = events
        .iter()
        .filter(|event| event["channel"] == "main" && event["rehearsal"] == false);
    let mut kinds = Vec::from_iter(
        of_show
            .inspect(|event| assert_eq!(event["broadcast"], show))
            .map(summary),
    );
    kinds.retain(|kind| !kind.contains("paused") && !kind.contains("resumed"));
    let expected = [
        "broadcast.began live/main switched",
        "broadcast.ended live/main off_air",
        "recording.ready live/main off_air",
    ];
    assert_eq!(kinds, expected);
    let first = events
        .iter()
        .find(|event| event["type"] == "stream.began")
        .unwrap();
    assert!(
        first["rehearsal"] == true && first["broadcast"] != show,
        "{first}"
    );
}
