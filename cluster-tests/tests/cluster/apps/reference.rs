//! What clients see of `SharedObject` and `Stream` in scripts, as Adobe's reference describes it.

use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::live::{Live, Pace, is_key};
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::object::Batch;
use selvage_cluster_tests::lab::{Process, SOON, Viewer, until};

use super::served::{Served, ask};

/// Lets the test evaluate any text in the instance.
const RUN: &str = "Client.prototype.run = function (text) { return String((0, eval)(text)); };
    Client.prototype.releaseStream = function (name) { Stream.get(name).play(false); };
    var events = [];
    application.onUnpublish = function (client, stream) { events.push(stream.name); };";

fn start() -> Served {
    Served::start(&[("a/main.asc", RUN.as_bytes())], "")
}

#[track_caller]
fn run(caller: &Caller, text: &str) -> String {
    let answer = ask(caller, "run", &[text]);
    let result = answer
        .strip_prefix("run = ")
        .unwrap_or_else(|| panic!("{text}: {answer}"));
    result.trim_matches('"').to_owned()
}

#[test]
fn a_name_has_a_persistent_and_a_temporary_object() {
    let served = start();
    let edge = served.cluster.edges[0].addr;
    let (mut early, script) = (Raw::connect(edge, "a").unwrap(), served.connect("a"));
    // `p` is stored first, as an earlier release would have left it. `t` is temporary first.
    let url = format!("rtmp://{edge}/a");
    let so = |args: &[&str]| {
        Process::selvage("so", [&["so", args[0], &url], &args[1..]].concat())
            .wait(SOON)
            .well("so")
            .stdout
    };
    so(&["set", "p", "stored=1", "--persistent"]);
    assert_eq!(so(&["get", "p"]), "stored=1\n");
    let open = "var all = [['p', false], ['p', true], ['t', false], ['t', true]].map(function (it) { return SharedObject.get(it[0], it[1]); });
        all.map(function (it) { return it.getPropertyNames().sort(); }).join(';')";
    assert_eq!(run(&script, open), ";stored;;");
    run(
        &script,
        "all.forEach(function (it, i) { it.setProperty('s' + i, i); })",
    );
    let late = Raw::connect(edge, "a").unwrap();
    for client in [&mut early, &mut { late }] {
        for (name, is_persistent, slots) in [
            ("p", false, "s0"),
            ("p", true, "s1,stored"),
            ("t", false, "s2"),
            ("t", true, "s3"),
        ] {
            let batch = Batch::new(name, 0).use_it();
            let answer = client
                .ask(&if is_persistent { batch.kept() } else { batch })
                .unwrap();
            assert_eq!(
                (answer.name.as_str(), answer.slots(4).join(",").as_str()),
                (name, slots)
            );
        }
    }
    let written = early
        .ask(&Batch::new("t", 9).kept().set("c", &Amf::text("x")))
        .unwrap();
    assert_eq!(written.slots(5), ["c"]);
    // After a restart the script finds the stored objects, whether it opens the persistent or the temporary one first.
    drop(early);
    script.call("run", ["application.shutdown()".into()]);
    until("the instance ends", SOON, || {
        script.heard().iter().any(|it| it.starts_with("closed"))
    });
    assert_eq!(so(&["get", "t", "--persistent"]), "c=\"x\"\ns3=3\n");
    assert_eq!(run(&served.connect("a"), open), ";s1,stored;;c,s3");
}

#[test]
fn a_script_has_the_stored_slots_after_it_has_exceeded_a_limit() {
    let served = start();
    let script = served.connect("a");
    let url = format!("rtmp://{}/a", served.cluster.edges[0].addr);
    let stored = |name: &str| {
        let slots = Process::selvage("so", ["so", "get", &url, name]).wait(SOON);
        let slots = slots.well("so").stdout;
        let names = slots.lines().filter_map(|it| it.split('=').next());
        names.collect::<Vec<_>>().join(",")
    };
    let open = "var so, codes, text = function (n) { return new Array(n + 1).join('x'); };
        var open = function (name) { codes = []; so = SharedObject.get(name); so.onStatus = function (it) { codes.push(it.code); }; };";
    run(&script, open);
    let refused = "SharedObject.ObjectCreationFailed";
    for (name, writes, kept, codes) in [
        (
            "value",
            "so.setProperty('a', 1); so.setProperty('big', text(70000)); so.setProperty('b', 2)",
            "a,b",
            refused,
        ),
        (
            "again",
            "so.setProperty('a', text(70000)); so.setProperty('a', 1)",
            "a",
            refused,
        ),
        (
            "batch",
            "for (var i = 0; i < 9; i++) so.setProperty(i, text(60000))",
            "0,1,2,3,4,5,6,7,8",
            "",
        ),
        (
            "name",
            "so.setProperty('a', 1); try { so.setProperty(text(1025), 1); } catch (it) { codes.push(it.name); }",
            "a",
            "RangeError",
        ),
    ] {
        run(&script, &format!("open('{name}'); {writes}"));
        until(&format!("{name}: {kept} is stored"), SOON, || {
            stored(name) == kept
        });
        until(&format!("{name}: the script has {kept}"), SOON, || {
            run(&script, "so.getPropertyNames().sort() + ' ' + codes") == format!("{kept} {codes}")
        });
    }
}

#[test]
fn clients_get_copies_and_clear() {
    let served = start();
    let (script, mut client) = (
        served.connect("a"),
        Raw::connect(served.cluster.edges[0].addr, "a").unwrap(),
    );
    client.ask(&Batch::new("o", 0).use_it()).unwrap();
    let reuse = "var so = SharedObject.get('o'), o = {}; so.lock();
        for (o.n = 1; o.n < 4; o.n++) so.setProperty(o.n, o);
        so.unlock(); so.version";
    let version = run(&script, reuse);
    let batch = client.hear().unwrap();
    assert_eq!(
        (batch.version.to_string(), batch.slots(4).len()),
        (version, 3)
    );
    let values =
        "so.lock(); so.unlock(); [1, 2, 3].map(function (it) { return so.getProperty(it).n; })";
    assert_eq!(run(&script, values), "1,2,3");
    for clear in ["so.clear()", "application.clearSharedObjects('/o')"] {
        assert_eq!(run(&script, &format!("{clear}; so.size()")), "0");
        let batch = client.hear().unwrap();
        assert!(batch.has(8) && !batch.has(9), "{clear}: {batch:?}");
        run(
            &script,
            "so.setProperty('a', 1); so.close(); so = SharedObject.get('o')",
        );
        assert_eq!(client.hear().unwrap().slots(4), ["a"]);
    }
    run(&script, "so.close(); so = SharedObject.get('o')");
    client
        .ask(&Batch::new("o", 99).set("b", &Amf::text("x")))
        .unwrap();
    until("the object that was opened again follows", SOON, || {
        run(&script, "so.getPropertyNames()") == "a,b"
    });
}

#[test]
fn proxied_objects_in_a_loop_deliver_each_message_once() {
    let served = start();
    let proxy = |to: &str| {
        format!(
            "var nc = new NetConnection(), so, heard = 0;
            nc.onStatus = function () {{ so = SharedObject.get('o', false, nc); so.note = function () {{ heard++; }}; }};
            nc.connect('rtmp://localhost/a/{to}')"
        )
    };
    for ring in [&["self"][..], &["one", "two"]] {
        let scripts: Vec<Caller> = ring
            .iter()
            .map(|it| served.connect(&format!("a/{it}")))
            .collect();
        for (script, to) in scripts.iter().zip(ring.iter().rev()) {
            run(script, &proxy(to));
            until("it is connected", SOON, || {
                run(script, "so != undefined") == "true"
            });
        }
        served.until_logged(&["leads back to itself", ring[ring.len() - 1]]);
        run(
            &scripts[0],
            "for (var i = 0; i < 40; i++) so.send('note', i); so.send('end'); so.end = function () { events.push(heard); }",
        );
        for script in &scripts {
            until("all messages are there", SOON, || {
                run(script, "heard >= 40") == "true"
            });
        }
        // A message that circles would pass this one.
        until("the last message is there", SOON, || {
            !run(&scripts[0], "events").is_empty()
        });
        assert_eq!(run(&scripts[0], "[events, heard]"), "40,40");
    }
}

#[test]
fn a_script_forces_a_publisher_off_and_frees_the_name() {
    let served = start();
    let (edge, script) = (served.cluster.edges[0].addr, served.connect("a"));
    let _source = Live::publish(edge, "a", "source", Pace::real());
    let mut first = Raw::connect(edge, "a").unwrap();
    let stream = first.create_stream().unwrap();
    assert_eq!(
        first.publish(stream, "cam").unwrap(),
        "NetStream.Publish.Start"
    );
    let viewer = Viewer::play(edge, "a", "cam");
    run(&script, "Stream.get('cam').play('source', -1)");
    assert_eq!(first.next_status().unwrap(), "NetStream.Unpublish.Success");
    until("the viewer has the script's stream", SOON, || {
        viewer.look(|seen| seen.media.iter().any(|(_, it)| is_key(it)))
    });
    assert_eq!(run(&script, "events"), "cam");

    run(&script, "Stream.get('cam').play(false)");
    until("the client has the name again", SOON, || {
        first.publish(stream, "cam").unwrap() == "NetStream.Publish.Start"
    });

    // An encoder that returns does not wait for the answer to `releaseStream`.
    let mut second = Raw::connect(edge, "a").unwrap();
    second
        .command(
            0,
            "releaseStream",
            0.0,
            &[Amf::Null, Amf::text("source?key=1")],
        )
        .unwrap();
    let stream = second.create_stream().unwrap();
    assert_eq!(
        second.publish(stream, "source").unwrap(),
        "NetStream.Publish.Start"
    );
    assert_eq!(run(&script, "events"), "cam,source");
}

#[test]
fn presence_neither_passes_a_proxy_nor_disturbs_a_script() {
    let served = start();
    let [master, proxy] = ["a/master", "a/proxy"].map(|it| served.connect(it));
    let _present = ["a/master", "a/proxy"].map(|instance| {
        let mut client = Raw::connect(served.cluster.edges[0].addr, instance).unwrap();
        client.ask(&Batch::new("o", 0).use_it()).unwrap();
        let one = || Amf::Number(1.0);
        let args = [Amf::Null, Amf::text("o"), Amf::text("here"), one(), one()];
        client.call(0, "selvage.presence", &args).unwrap();
        client
    });
    // The other slots, and the number of presence slots.
    let slots = "var names = so.getPropertyNames(), own = names.filter(function (it) { return it.length < 9; });
        own.sort().map(function (it) { return it + so.getProperty(it); }) + ' ' + (names.length - own.length)";
    let until_slots = |script: &Caller, expected: &str| {
        until(expected, SOON, || run(script, slots) == expected);
    };
    run(
        &master,
        "var so = SharedObject.get('o'); so.setProperty('n', 1)",
    );
    until_slots(&master, "n1 1");
    let link = "var nc = new NetConnection(), so = SharedObject.get('o');
        nc.onStatus = function () { SharedObject.get('o', false, nc); };
        nc.connect('rtmp://localhost/a/master')";
    run(&proxy, link);
    until_slots(&proxy, "n1 1");
    run(&proxy, "so.setProperty('p', 2)");
    until_slots(&master, "n1,p2 1");

    let remove = "so.getPropertyNames().forEach(function (it) { if (it.length > 8) so.setProperty(it, null); })";
    run(&master, remove);
    until_slots(&master, "n1,p2 1");
    run(&master, "so.setProperty('n', 3)");
    until_slots(&proxy, "n3,p2 1");
    let locked = "so.lock(); var n = so.getProperty('n'); so.unlock(); n";
    assert_eq!(run(&master, locked), "3");
}
