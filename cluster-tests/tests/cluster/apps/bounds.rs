//! What scripts and their clients make an origin and an edge hold is limited, and streams go on meanwhile.

use std::net::TcpListener;

use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::live::{Live, Pace, Viewer};
use selvage_cluster_tests::lab::raw::amf::{self, Amf};
use selvage_cluster_tests::lab::raw::object::Batch;
use selvage_cluster_tests::lab::raw::{Raw, kind};
use selvage_cluster_tests::lab::{Cluster, SOON, ports, until};

use super::destinations::mock;
use super::served::{Served, ask};

/// The peak memory of a process in these tests.
const MEMORY_MAX: u64 = 384 << 20;

const SCRIPT: &[u8] = b"
var big = 'x'.repeat(1000000), so = SharedObject.get('o'), failed = 0, loaded = 0;
application.onConnect = function (client, name) { return name != 'eve'; };
application.onAppStop = function () { return false; };
Client.prototype.run = function (code) {
    var client = this;
    try { return String(eval(code)); } catch (error) { return String(error); }
};";

/// Runs `test` beside a publisher and a viewer, and checks them and the peak memory afterwards.
fn beside_a_stream(settings: &str, test: impl FnOnce(&Served)) {
    let served = Served::start(&[("a/main.asc", SCRIPT)], settings);
    let edge = &served.cluster.edges[0];
    let live = Live::publish(edge.addr, "live", "a", Pace::real());
    let viewer = Viewer::play(edge.addr, "live", "a");
    // The viewer must join first, or it may start after the message that the test waits for.
    until("the viewer has joined", SOON, || viewer.count() > 0);
    viewer.until_got(&live.newest());
    test(&served);
    live.go_on(2);
    viewer.until_got(&live.newest());
    viewer.judge(&live.leave());
    for node in [&served.cluster.origins[0], edge] {
        let peak = node.process.peak_resident();
        assert!(peak < MEMORY_MAX, "{}: {} MiB", node.id, peak >> 20);
    }
}

#[track_caller]
fn runs(caller: &Caller, code: &str, expected: &str) {
    let result = ask(caller, "run", &[code]);
    assert!(result.contains(expected), "{code}: {result:.200}");
}

#[test]
fn a_handler_that_sends_in_a_loop_gets_an_error() {
    beside_a_stream("", |served| {
        let caller = served.connect("a");
        for statement in [
            "client.call('f', null, big)",
            "so.setProperty('p', big)",
            "Stream.get('s').send('f', Array(1000).fill(big))",
        ] {
            let code = format!("for (var i = 0; i < 1000; i++) {statement}");
            runs(&caller, &code, "RangeError");
        }
        served.until_logged(&["has reached a limit: one event sends more than 16 MiB"]);
        served.until_logged(&["has reached a limit: a message has more than 8 MiB"]);
    });
}

#[test]
fn a_script_that_keeps_sending_waits_for_its_edge() {
    beside_a_stream("", |served| {
        let mut client = Raw::connect(served.cluster.edges[0].addr, "a").unwrap();
        // More than the queue of a link takes. The edge disconnects the client if it reads too slowly, but no other.
        let code = "for (var i = 0; i < 100; i++) setTimeout(function () { client.call('f', null, big); }, 1)";
        let call = [
            Amf::text("run"),
            Amf::Number(0.0),
            Amf::Null,
            Amf::text(code),
        ];
        client
            .send(kind::COMMAND, 0, 0, &amf::bytes(&call))
            .unwrap();
        let other = served.connect("a/other");
        let messages = std::iter::from_fn(|| client.read().ok());
        let calls = messages.filter(|message| message.body.len() > 1_000_000);
        calls.take(100).for_each(drop);
        runs(&other, "application.clients[0].isContinued", "false");
    });
}

#[test]
fn other_servers_that_do_not_read_or_send_much_are_limited() {
    // The kernel accepts its connections, and nothing reads them.
    let deaf = TcpListener::bind(ports::any()).unwrap();
    let (host, port) = (ports::host(), deaf.local_addr().unwrap().port());
    let (loud, _) = mock([&b"HTTP/1.0 200 OK\r\n\r\n"[..], &vec![b'x'; 7 << 20]].concat());
    beside_a_stream(
        &format!("connect = ['{host}']\nconnections = 4"),
        |served| {
            let caller = served.connect("a/socket");
            runs(
                &caller,
                &format!("(socket = new XMLSocket()).connect('{host}', {port})"),
                "true",
            );
            until("the socket takes no more", SOON, || {
                let result = ask(
                    &caller,
                    "run",
                    &["for (var i = 0; i < 4; i++) socket.send(big)"],
                );
                result.contains("RangeError: more than 16 MiB wait for servers")
            });

            let caller = served.connect("a/web");
            let load = format!(
                "for (var i = 0; i < 100; i++) {{
                var v = new LoadVars();
                v.onData = function (text) {{ text ? loaded++ : failed++; }};
                v.load('http://{loud}/');
            }}"
            );
            runs(&caller, &load, "true");
            until("all requests have ended", SOON, || {
                ask(&caller, "run", &["loaded + failed"]).contains("100")
            });

            let open = format!(
                "for (var i = 0; i < 100; i++) {{
                new NetConnection().connect('rtmp://{host}:{port}/a');
                Stream.get('s' + i).play('absent', -1);
            }}"
            );
            runs(&caller, &open, "true");
            served.until_logged(&["too many connections (apps.connections)"]);
            served.until_logged(&["too many streams (apps.connections)"]);
        },
    );
}

#[test]
fn events_for_a_busy_script_are_limited_and_it_catches_up_with_its_objects() {
    beside_a_stream("", |served| {
        let caller = served.connect("a");
        let mut flooder = Raw::connect(served.cluster.edges[0].addr, "a").unwrap();
        flooder.set_chunk_size(1 << 16).unwrap();
        flooder.ask(&Batch::new("o", 0).use_it()).unwrap();
        let busy = "new File('busy').open('text', 'create'); while (new File('busy').exists);";
        caller.call("run", [busy.into()]);
        until("the script is busy", SOON, || {
            served.path("a/busy").exists()
        });

        let text = Amf::text(&"x".repeat(60_000));
        let call = amf::bytes(&[Amf::text("f"), Amf::Number(0.0), Amf::Null, text.clone()]);
        for _ in 0..400 {
            flooder.send(kind::COMMAND, 0, 0, &call).unwrap();
        }
        served.until_logged(&["events are refused: the script does not keep up"]);
        for slot in ["first", "second"] {
            flooder.ask(&Batch::new("o", 0).set(slot, &text)).unwrap();
        }
        runs(&served.connect("a/other"), "1 + 1", "2");

        std::fs::remove_file(served.path("a/busy")).unwrap();
        until("the script has both slots", SOON, || {
            ask(&caller, "run", &["so.getPropertyNames().sort()"]).contains("first,second")
        });
    });
}

#[test]
fn scripts_share_a_disk_quota() {
    let served = Served::start(&[("a/main.asc", SCRIPT)], "disk = '3MB'\nfiles = 10");
    let write = "var f = new File('log'); f.open('text', 'append'); for (var i = 0; i < 9 && f.write(big); i++); i";
    runs(&served.connect("a/1"), write, "\"2\"");
    runs(&served.connect("a/2"), write, "\"0\"");
    served.until_logged(&["has reached a limit", "apps.disk"]);
    let create = "for (var i = 0; i < 99 && new File('/').mkdir(i); i++); i";
    runs(&served.connect("a/3"), create, "\"8\"");
    served.until_logged(&["has reached a limit", "apps.files"]);
}

#[test]
fn a_script_writes_no_file_that_another_origin_would_lack() {
    let site = Cluster::plan(3, 1).start();
    let folder = site.folder.path().join("apps/chat");
    std::fs::write(folder.join("main.asc"), SCRIPT).unwrap();
    std::fs::write(folder.join("given"), "kept").unwrap();
    let caller = Caller::connect(&format!("rtmp://{}/chat", site.public(0)), "amy");
    until("the client is accepted", SOON, || {
        !caller.heard().is_empty()
    });
    let changes = "[new File('new').open('text', 'create'), new File('given').open('text', 'write'), new File('/').mkdir('x'), \
                   new File('given').renameTo('y'), new File('given').copyTo('z'), new File('given').remove()].indexOf(true)";
    runs(&caller, changes, "\"-1\"");
    runs(
        &caller,
        "var f = new File('given'); f.open('text', 'read'); f.readln()",
        "kept",
    );
    until("the log names the setting", SOON, || {
        site.origins
            .iter()
            .any(|origin| origin.process.stderr().contains("apps.local_files"))
    });
}

#[test]
fn rejected_clients_leave_few_instances_and_push_out_no_others() {
    let served = Served::start(
        &[("a/main.asc", SCRIPT)],
        "idle_instances = 3\ninstances = 20",
    );
    runs(&served.connect("a/room"), "kept = 7", "7");
    for number in 0..30 {
        let (_, answer) = served.try_connect(&format!("a/{number}"), "eve");
        assert!(answer.starts_with("not connected"), "{answer}");
    }
    until("few instances are left", SOON, || {
        let log = served.cluster.origins[0].process.stderr();
        log.matches("application ended without clients").count() == 28
    });
    runs(&served.connect("a/room"), "kept", "7");
}

mod timed {
    use std::time::{Duration, Instant};

    use selvage_cluster_tests::lab::tier;

    use super::*;

    #[test]
    fn a_handler_that_sends_in_a_loop_is_stopped_within_a_second() {
        beside_a_stream("", |served| {
            let (caller, began) = (served.connect("a"), Instant::now());
            runs(
                &caller,
                "for (;;) client.call('f', null, big)",
                "RangeError",
            );
            tier::within("the error", Duration::from_secs(1), began.elapsed());
        });
    }
}
