//! The applications in `cluster-tests/asc`, from two edges, before and after their origin is killed. The first comment of each
//! says what must happen.

mod multicast;
mod stage;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, SystemTime};

use client::{MultiConnection, MultiEvent, MultiOptions, Need, Options};
use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::{Raw, kind};
use selvage_cluster_tests::lab::{
    Cluster, Live, PLAYER, Pace, Process, SOON, Viewer, feed, http, until, until_some,
};

use self::stage::{App, Case, folder_of};
use super::served::{Served, ask};

/// Cases about calls and shared objects.
const CALLS: [Case; 10] = [
    ("components-framework", "", |app| {
        answers(app, "who", "\"amy\"");
    }),
    ("end-of-ingest", "", |app| {
        answers(app, "check", "\"stopped\"");
    }),
    ("last-match-of-regexp", "", |app| {
        answers(app, "check", "\"amy at home\"");
    }),
    // The order of numeric keys is a finding of `selvage app check`.
    ("old-language", "", |app| {
        answers(app, "check", "\"1 2 10,30 ({a:1})\"");
    }),
    ("own-class-named-map", "", |app| answers(app, "check", "3")),
    (
        "arguments-of-multiconnection",
        EVENTS,
        a_multi_connection_is_one_client,
    ),
    ("count-after-takeover", PEOPLE, everybody_is_listed_once),
    (
        "object-of-another-instance",
        "",
        an_object_stands_for_another,
    ),
    (
        "script-answers-encoder",
        "",
        the_server_answers_only_what_the_script_lacks,
    ),
    ("script-in-subfolder", "", everybody_is_rejected),
];

/// Cases about media.
const MEDIA: [Case; 4] = [
    ("access-to-streams", "", a_guest_plays_only_what_is_open),
    ("film-in-application", "", files_of_the_application_play),
    ("recordings-as-files", BEGUN, a_recording_is_renamed),
    ("sound-only-copy", TUNE, streams_of_the_script_go_on_or_end),
];

#[test]
fn calls_and_objects_work_before_and_after_a_takeover() {
    stage::run(&CALLS);
}

#[test]
fn streams_and_recordings_work_before_and_after_a_takeover() {
    stage::run(&MEDIA);
}

#[test]
fn every_case_has_a_test() {
    let folders = std::fs::read_dir(folder_of("")).unwrap();
    let folders: BTreeSet<_> = folders.map(|it| it.unwrap().file_name()).collect();
    let cases = CALLS.iter().chain(&MEDIA).map(|(case, ..)| *case);
    assert_eq!(
        folders,
        cases.chain([multicast::CASE]).map(Into::into).collect()
    );
}

#[test]
fn the_check_names_file_and_line() {
    let check = |case| {
        let mut command = selvage();
        command.args(["app", "check"]).arg(folder_of(case));
        Process::spawn("check", &command).wait(SOON)
    };
    check("own-class-named-map").well("the check");
    let done = check("old-language");
    assert!(!done.status.success());
    assert!(
        done.stdout
            .starts_with("main.asc:10: the numeric keys of queue"),
        "{}",
        done.stdout
    );
}

/// Calls until there is this result: a call that is under way at a takeover fails.
#[track_caller]
fn until_result(caller: &Caller, (method, args): (&str, &[&str]), result: &str) {
    let expected = format!("{method} = {result}");
    until(&expected, SOON, || ask(caller, method, args) == expected);
}

fn answers(app: &App, method: &str, result: &str) {
    let callers = [0, 1].map(|edge| app.connect(edge, "", "amy"));
    app.before_and_after(|| {
        callers
            .iter()
            .for_each(|it| until_result(it, (method, &[]), result));
    });
}

const EVENTS: &str = "var events = [];
    var accept = application.onConnect;
    application.onConnect = function (client, name) { events.push('+' + name); return accept(client, name); };
    application.onDisconnect = function (client) { events.push('-' + client.name); };
    Client.prototype.events = function () { return events.filter(function (it) { return /amy/.test(it); }).join(); };";

/// Connects "amy" to both edges. `lose` is called in the middle; afterwards the edges of `left` are there.
async fn greet_twice(urls: [String; 2], lose: impl FnOnce(), left: &[usize]) {
    let connect = Options::player().with_args(["amy".into()]);
    let (multi, mut events) = MultiConnection::with(MultiOptions {
        connect,
        need: Need::One,
    });
    multi.connect(&urls).await.unwrap();
    let mut hello = async || {
        while !matches!(events.next().await.unwrap(), MultiEvent::Call { name, .. } if name == "hello")
        {
        }
    };
    let until_known = async |servers: &[usize]| {
        for server in servers {
            let mut turns = tokio::time::interval(Duration::from_millis(50));
            let who = async {
                loop {
                    turns.tick().await;
                    if let Ok(name) = multi.call_remote("who", *server, []).await {
                        return name;
                    }
                }
            };
            assert_eq!(tokio::time::timeout(SOON, who).await.unwrap(), "amy".into());
        }
    };
    until_known(&[0, 1]).await;
    multi.call_remote("greet", 1, []).await.unwrap();
    tokio::time::timeout(SOON, hello()).await.unwrap();
    // A second call would have come before these responses.
    until_known(&[0, 1]).await;
    assert!(tokio::time::timeout(Duration::ZERO, hello()).await.is_err());
    lose();
    until_known(left).await;
    // A call of the script is lost until the origin has noticed the loss of its edge.
    let greeted = async {
        loop {
            multi.call_remote("greet", 1, []).await.unwrap();
            if tokio::time::timeout(Duration::from_millis(100), hello())
                .await
                .is_ok()
            {
                return;
            }
        }
    };
    tokio::time::timeout(SOON, greeted).await.unwrap();
    multi.nc_close().await.unwrap();
}

fn a_multi_connection_is_one_client(app: &App) {
    let bob = app.connect(1, "", "bob");
    let greeting = greet_twice(
        [0, 1].map(|edge| app.url(edge, "")),
        || app.lose_origin(),
        &[0, 1],
    );
    tokio::runtime::Runtime::new().unwrap().block_on(greeting);
    until_result(&bob, ("events", &[]), "\"+amy,-amy\"");
}

#[test]
fn a_multi_connection_is_one_client_also_after_its_edge_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    stage::install(
        "arguments-of-multiconnection",
        EVENTS,
        &folder.path().join("app"),
    );
    let settings = format!("{}folder = {:?}", super::APPS, folder.path());
    let mut cluster = Cluster::with_config(1, &settings, 2, "");
    let urls = [0, 1].map(|edge| cluster.url(edge, "app", ""));
    let bob = Caller::connect(&urls[1], "bob");
    until("it is connected", SOON, || bob.has("connected"));
    let greeting = greet_twice(urls, || cluster.edges[0].process.kill(), &[1]);
    tokio::runtime::Runtime::new().unwrap().block_on(greeting);
    until_result(&bob, ("events", &[]), "\"+amy,-amy\"");
}

const PEOPLE: &str = "Client.prototype.all = function (format) {
    var people = application.people;
    return people.getPropertyNames().map(function (it) { return (format ? it : '') + people.getProperty(it); }).sort().join();
}";

/// "zoe" comes and goes; returns "amy", "bob" and "cy", and a client that keeps the object while the instance is away.
fn gather(app: &App) -> ([Caller; 3], Process) {
    let zoe = app.connect(0, "", "zoe");
    let callers =
        [(1, "amy"), (0, "bob"), (1, "cy")].map(|(edge, name)| app.connect(edge, "", name));
    let mut watch = selvage();
    watch.args(["so", "watch", &app.url(0, ""), "people"]);
    let watch = Process::spawn("watch", &watch);
    until("the object is watched", SOON, || {
        watch.stdout().contains("cy")
    });
    app.so("set", "", &["people", "own=1"]);
    drop(zoe);
    until_result(
        &callers[0],
        ("all", &["slots"]),
        "\"own1,p1amy,p2bob,p3cy\"",
    );
    (callers, watch)
}

fn everybody_is_listed_once(app: &App) {
    let (callers, _watch) = gather(app);
    app.lose_origin();
    for caller in &callers {
        until_result(caller, ("all", &[]), "\"1,amy,bob,cy\"");
    }
}

fn the_server_answers_only_what_the_script_lacks(app: &App) {
    app.before_and_after(|| {
        for edge in [0, 1] {
            let amy = app.connect(edge, "", "amy");
            for command in ["FCPublish", "FCSubscribe"] {
                ask(&amy, command, &["a"]);
            }
            assert_eq!(ask(&amy, "getStreamLength", &["a"]), "getStreamLength = 42");
            let mut calls = amy.heard();
            calls.retain(|it| it.starts_with("on"));
            let [bandwidth, publish, subscribe] = &calls[..] else {
                panic!("{calls:?}");
            };
            assert_eq!(bandwidth, "onBWDone 512");
            assert!(
                publish.contains("NetStream.Publish.BadName")
                    && subscribe.contains("NetStream.Play.Start")
            );
        }
    });
}

fn everybody_is_rejected(app: &App) {
    let check = || {
        for edge in [0, 1] {
            // A client may give up before a takeover is complete.
            until("a client is rejected", SOON, || {
                let caller = Caller::connect(&app.url(edge, ""), "amy");
                let answer = until_some("an answer", SOON, || caller.heard().into_iter().next());
                assert_ne!(answer, "connected");
                answer.contains("Rejected")
            });
        }
    };
    check();
    app.lose_origin();
    check();
}

fn an_object_stands_for_another(app: &App) {
    let _lobby = app.connect(0, "lobby", "amy");
    let room = app.connect(0, "room", "bob");
    let check = |number: u32| {
        until("the script has the object", SOON, || {
            ask(&room, "peek", &["a"]).starts_with("peek =")
        });
        app.so("set", "lobby", &["board", &format!("a={number}")]);
        until_result(&room, ("peek", &["a"]), &number.to_string());
        app.so("set", "room", &["board", "b={\"c\":2}"]);
        until("the lobby has what the room wrote", SOON, || {
            app.so("get", "lobby", &["board"]).contains("b={\"c\":2}")
        });
        app.so("set", "lobby", &["board", "b=null"]);
        until("the room has what the lobby wrote", SOON, || {
            app.so("get", "room", &["board"]) == format!("a={number}\n")
        });
    };
    check(1);
    app.lose_origin();
    check(2);
}

/// A connection with one argument, and a message stream.
fn enter(app: &App, edge: usize, role: &str) -> (Raw, u32) {
    let mut raw = Raw::open(app.edges[edge]).unwrap();
    let about = Amf::Object(vec![("app".to_owned(), Amf::text(&app.name))]);
    let answer = raw.call(0, "connect", &[about, Amf::text(role)]).unwrap();
    assert_eq!(answer[0].as_text(), Some("_result"), "{answer:?}");
    let stream = raw.create_stream().unwrap();
    (raw, stream)
}

fn a_guest_plays_only_what_is_open(app: &App) {
    let _lives = ["open/a", "closed/a"].map(|name| {
        let mut command = selvage();
        command
            .args(["publish", "--loop"])
            .arg(Fixture::H264.path());
        Process::spawn(name, command.arg(app.url(0, &format!("_definst_/{name}"))))
    });
    let check = |(raw, stream): &mut (Raw, u32)| {
        assert_eq!(
            raw.publish(*stream, "open/b").unwrap(),
            "NetStream.Publish.BadName"
        );
        assert_eq!(
            raw.play(*stream, "closed/a").unwrap(),
            "NetStream.Play.Failed"
        );
    };
    // These stay connected while the script starts again.
    let early = std::cell::RefCell::new([0, 1].map(|edge| enter(app, edge, "guest")));
    app.before_and_after(|| {
        early.borrow_mut().iter_mut().for_each(check);
        for edge in [0, 1] {
            let mut guest = enter(app, edge, "guest");
            check(&mut guest);
            let (mut raw, stream) = guest;
            assert_eq!(raw.play(stream, "open/a").unwrap(), "NetStream.Play.Start");
            while raw.read_media().unwrap().kind != kind::VIDEO {}
        }
    });
}

/// Waits until a recording or a file has the video frames of the fixture, at both edges.
#[track_caller]
fn until_whole(app: &App, name: &str) {
    let whole = feed::video_frames(&std::fs::read(Fixture::H264.path()).unwrap());
    for edge in app.edges {
        until(&format!("{name} is whole"), SOON, || {
            let file = http::get_bytes(edge, &format!("/recordings/{}/{name}.flv", app.name));
            file.is_ok_and(|file| file.starts_with(b"FLV") && feed::video_frames(&file) == whole)
        });
    }
}

/// Copies the fixture, as a file that nobody writes any more.
pub(super) fn put_film(path: &Path) {
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, std::fs::read(Fixture::H264.path()).unwrap()).unwrap();
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.set_modified(SystemTime::now() - Duration::from_secs(60))
        .unwrap();
}

fn files_of_the_application_play(app: &App) {
    let elsewhere = tempfile::tempdir().unwrap();
    put_film(&app.folder.join("streams/_definst_/intro.flv"));
    put_film(&elsewhere.path().join("far.flv"));
    let settings = format!(
        "<Application><StreamManager><VirtualDirectory><Streams>old;{}</Streams></VirtualDirectory></StreamManager></Application>",
        elsewhere.path().display()
    );
    std::fs::write(app.folder.join("Application.xml"), settings).unwrap();
    let amy = app.connect(0, "", "amy");
    app.before_and_after(|| {
        for name in ["intro", "old/far"] {
            until("it has a length", SOON, || {
                ask(&amy, "seconds", &[name]).starts_with("seconds = 10.")
            });
            until_whole(app, name);
        }
    });
}

#[test]
fn the_settings_start_an_application_without_a_client_and_close_its_objects() {
    let settings = b"<Application><LoadOnStartup>true</LoadOnStartup>
        <SharedObjManager><ClientAccess>false</ClientAccess></SharedObjManager></Application>";
    let served = Served::start(
        &[
            ("a/main.asc", b"SharedObject.get('o').setProperty('a', 1);"),
            (
                "open/main.asc",
                b"SharedObject.get('o').setProperty('a', 1);",
            ),
            ("a/Application.xml", settings),
        ],
        "",
    );
    served.until_logged(&["application started", "a/_definst_"]);
    let get = |app: &str| {
        let mut command = selvage();
        command.args(["so", "get", &served.cluster.url(0, app, ""), "o"]);
        Process::spawn("so", &command).wait(SOON)
    };
    get("open").well("so get");
    let refused = get("a");
    assert!(
        refused.stderr.contains("NoReadAccess"),
        "{}",
        refused.stderr
    );
}

/// Publishes the fixture as `take` in this mode, as fast as possible. `pause` is a time in ms, and what happens before the frames
/// from then on are sent. Returns the connection, and its message stream.
fn send_take(app: &App, mode: &str, pause: (u32, impl FnOnce())) -> (Raw, u32) {
    let (mut raw, stream) = enter(app, 0, "encoder");
    let args = [Amf::Null, Amf::text("take"), Amf::text(mode)];
    raw.command(stream, "publish", 0.0, &args).unwrap();
    assert_eq!(raw.next_status().unwrap(), "NetStream.Publish.Start");
    let mut pause = Some(pause);
    for tag in feed::tags(&std::fs::read(Fixture::H264.path()).unwrap()) {
        if let Some((_, act)) = pause.take_if(|(at, _)| tag.time >= *at) {
            act();
        }
        raw.send(tag.kind, stream, tag.time, &tag.body).unwrap();
    }
    (raw, stream)
}

fn end_take((raw, stream): &mut (Raw, u32)) {
    let args = [Amf::Null, Amf::Number((*stream).into())];
    raw.command(0, "deleteStream", 0.0, &args).unwrap();
}

const BEGUN: &str = "Client.prototype.begun = function () {
    return String(new File('/streams/_definst_/take.flv').length > 0 && Stream.length('take') > 1);
};";

/// No segment of `take` is complete yet.
fn a_young_recording_can_be_measured_and_played(app: &App, caller: &Caller) {
    until_result(caller, ("begun", &[]), "\"true\"");
    until("a player can seek", SOON, || {
        let (mut raw, stream) = enter(app, 1, "player");
        let from_start = [Amf::Null, Amf::text("take"), Amf::Number(0.0)];
        raw.command(stream, "play", 0.0, &from_start).unwrap();
        raw.command(stream, "seek", 0.0, &[Amf::Null, Amf::Number(0.0)])
            .unwrap();
        let mut codes = std::iter::repeat_with(|| raw.next_status().unwrap());
        codes.find(|it| it.contains(".Seek.")).unwrap() == "NetStream.Seek.Notify"
    });
}

fn a_recording_is_renamed(app: &App) {
    let amy = app.connect(1, "", "amy");
    let kept = std::cell::RefCell::new(Vec::new());
    app.before_and_after(|| {
        let young = || a_young_recording_can_be_measured_and_played(app, &amy);
        let mut take = send_take(app, "record", (3_000, young));
        end_take(&mut take);
        until_whole(app, "take");
        let name = format!("kept{}", kept.borrow().len());
        let size = ask(&amy, "keep", &["take", &name]);
        assert!(size.starts_with("keep = ") && size != "keep = 0", "{size}");
        assert_eq!(ask(&amy, "keep", &["take", "again"]), "keep = 0");
        kept.borrow_mut().push(name);
        kept.borrow().iter().for_each(|name| until_whole(app, name));
    });
}

/// The script plays `channel` only when a client asks for it, so a new instance knows nothing of it.
const TUNE: &str =
    "Client.prototype.tune = function () { return Stream.get('channel').play('cam', -1, -1); };";

fn streams_of_the_script_go_on_or_end(app: &App) {
    let radios = app.edges.map(|edge| Viewer::play(edge, &app.name, "radio"));
    let channel = Viewer::play(app.edges[1], &app.name, "channel");
    let _encoder = Live::publish(app.edges[0], &app.name, "cam", Pace::real());
    let amy = app.connect(1, "", "amy");
    let count = |viewer: &Viewer, kind| {
        viewer.look(|seen| seen.media.iter().filter(|(_, it)| it.kind == kind).count())
    };
    let goes_on = |viewer: &Viewer, kind| {
        let before = count(viewer, kind);
        until("the stream goes on", SOON, || {
            count(viewer, kind) > before + 20
        });
    };
    let check = || {
        radios.iter().for_each(|radio| goes_on(radio, kind::AUDIO));
        assert!(radios.iter().all(|radio| count(radio, kind::VIDEO) == 0));
        until("the script is asked", SOON, || {
            ask(&amy, "tune", &[]).starts_with("tune =")
        });
        goes_on(&channel, kind::VIDEO);
    };
    check();
    app.lose_origin();
    // The viewer first waits 30 s for the lost publisher.
    until("the end is reported", PLAYER, || {
        channel.was_told("NetStream.Play.UnpublishNotify")
    });
    check();
}

/// An instance waits only a short time for returning clients, and for the end of a recording.
mod timed {
    use super::*;

    /// Records what is published, and keeps it within the handler that stops the recording.
    const RECORDER: &str = "var codes = [];
        application.onPublish = function (client, stream) {
            stream.onStatus = function (info) { codes.push(info.code.slice(10) + ' ' + info.details); };
            stream.record();
        };
        application.onUnpublish = function (client, stream) {
            stream.record(false);
            if (new File('/streams/_definst_/take.flv').copyTo('/streams/_definst_/kept.flv')) codes.push('kept');
        };
        Client.prototype.state = function () { return codes.slice(-2).join(); };";

    #[weight(light)]
    #[test]
    fn clients_keep_their_order_and_a_recording_is_a_file_as_soon_as_it_ends() {
        let order = |app: &App| {
            let (callers, _watch) = gather(app);
            app.lose_origin();
            until_result(
                &callers[0],
                ("all", &["slots"]),
                "\"own1,p0amy,p1bob,p2cy\"",
            );
        };
        // The second recording replaces the first one.
        let record = |app: &App| {
            let amy = app.connect(1, "", "amy");
            app.before_and_after(|| {
                let started = || {
                    until("it records", SOON, || {
                        ask(&amy, "state", &[]).ends_with("Record.Start take\"")
                    });
                };
                let mut take = send_take(app, "live", (0, started));
                end_take(&mut take);
                until_result(&amy, ("state", &[]), "\"kept,Record.Stop take\"");
                until_whole(app, "kept");
            });
        };
        stage::run(&[
            ("count-after-takeover", PEOPLE, order),
            ("recordings-as-files", RECORDER, record),
        ]);
    }
}
