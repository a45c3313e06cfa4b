//! The applications in `cluster-tests/asc`, from two edges. The first comment of each says what must happen.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use client::{MultiConnection, MultiEvent, MultiOptions, Need, Options};
use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::{Raw, kind};
use selvage_cluster_tests::lab::{
    Cluster, Process, SOON, Settings, Viewer, feed, peer, until, until_some,
};
use tempfile::TempDir;

use super::APPS;
use super::served::ask;

fn folder_of(case: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("asc").join(case)
}

/// A cluster that has one case as the application `app`.
struct Stage {
    cluster: Cluster,
    folder: TempDir,
    _settings: Settings,
}

impl Stage {
    /// `more` is appended to the script.
    fn start(case: &str, more: &str, origins: usize) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let script = std::fs::read_to_string(folder_of(case).join("main.asc")).unwrap();
        std::fs::create_dir(folder.path().join("app")).unwrap();
        std::fs::write(folder.path().join("app/main.asc"), script + more).unwrap();
        std::os::unix::fs::symlink("nowhere", folder.path().join("app/link")).unwrap();
        let settings = Settings::new(&format!("{APPS}folder = {:?}", folder.path()));
        Self {
            cluster: Cluster::start_configured(origins, &settings.args(), 2, &[]),
            folder,
            _settings: settings,
        }
    }

    fn edge(&self, edge: usize) -> SocketAddr {
        self.cluster.edges[edge].addr
    }

    fn url(&self, edge: usize, instance: &str) -> String {
        format!("rtmp://{}/app/{instance}", self.edge(edge))
    }

    fn connect(&self, edge: usize, instance: &str, name: &str) -> Caller {
        let caller = Caller::connect(&self.url(edge, instance), name);
        until("it is connected", SOON, || caller.has("connected"));
        caller
    }

    fn kill_home(&mut self) {
        let mut origins = self.cluster.origins.iter_mut();
        let home = origins.find(|it| it.process.stderr().contains("application started"));
        home.unwrap().process.kill();
    }

    fn so(&self, verb: &str, instance: &str, words: &[&str]) -> String {
        let mut command = selvage();
        command
            .args(["so", verb, &self.url(1, instance)])
            .args(words);
        Process::spawn("so", &command).wait(SOON).well("so").stdout
    }
}

/// Calls until there is this result: a call that is under way at a takeover fails.
#[track_caller]
fn until_result(caller: &Caller, (method, args): (&str, &[&str]), result: &str) {
    let expected = format!("{method} = {result}");
    until(&expected, SOON, || ask(caller, method, args) == expected);
}

#[test]
fn scripts_answer_at_both_edges_and_after_a_takeover() {
    let cases = [
        ("components-framework", "who", "\"amy\""),
        ("end-of-ingest", "check", "\"stopped\""),
        ("last-match-of-regexp", "check", "\"amy at home\""),
        // The order of numeric keys is a finding.
        ("old-language", "check", "\"1 2 10,30 ({a:1})\""),
        ("own-class-named-map", "check", "3"),
    ];
    for (case, method, result) in cases {
        let origins = if case == "own-class-named-map" { 3 } else { 1 };
        let mut stage = Stage::start(case, "", origins);
        let callers = [0, 1].map(|edge| stage.connect(edge, "", "amy"));
        callers
            .iter()
            .for_each(|it| until_result(it, (method, &[]), result));
        if origins > 1 {
            stage.kill_home();
            callers
                .iter()
                .for_each(|it| until_result(it, (method, &[]), result));
        }
    }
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

#[test]
fn a_multi_connection_is_one_client_also_after_its_edge_is_lost() {
    let more = "var events = [];
        var accept = application.onConnect;
        application.onConnect = function (client, name) { events.push('+' + name); return accept(client, name); };
        application.onDisconnect = function (client) { events.push('-' + client.name); };
        Client.prototype.events = function () { return events.join(); };";
    let mut stage = Stage::start("arguments-of-multiconnection", more, 1);
    let bob = stage.connect(1, "", "bob");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let connect = Options::player().with_args(["amy".into()]);
        let (multi, mut events) = MultiConnection::with(MultiOptions { connect, need: Need::One });
        multi.connect(&[stage.url(0, ""), stage.url(1, "")]).await.unwrap();
        let mut wait_for_call = async || {
            while !matches!(events.next().await.unwrap(), MultiEvent::Call { name, .. } if name == "hello") {}
        };
        for server in [0, 1] {
            let mut turns = tokio::time::interval(Duration::from_millis(50));
            let who = async {
                loop {
                    turns.tick().await;
                    if let Ok(name) = multi.call_remote("who", server, []).await {
                        return name;
                    }
                }
            };
            assert_eq!(tokio::time::timeout(SOON, who).await.unwrap(), "amy".into());
        }
        multi.call_remote("greet", 1, []).await.unwrap();
        tokio::time::timeout(SOON, wait_for_call()).await.unwrap();
        // A second call would have come before these responses.
        for server in [0, 1] {
            multi.call_remote("who", server, []).await.unwrap();
        }
        assert!(tokio::time::timeout(Duration::ZERO, wait_for_call()).await.is_err());
        stage.cluster.edges[0].process.kill();
        let greeted = async {
            loop {
                multi.call_remote("greet", 1, []).await.unwrap();
                if tokio::time::timeout(Duration::from_millis(100), wait_for_call()).await.is_ok() {
                    return;
                }
            }
        };
        tokio::time::timeout(SOON, greeted).await.unwrap();
        multi.nc_close().await.unwrap();
    });
    until_result(&bob, ("events", &[]), "\"+bob,+amy,-amy\"");
}

#[test]
fn the_script_answers_commands_and_the_server_only_those_that_it_lacks() {
    let stage = Stage::start("script-answers-encoder", "", 1);
    let amy = stage.connect(1, "", "amy");
    for command in ["FCPublish", "FCSubscribe"] {
        ask(&amy, command, &["a"]);
    }
    assert_eq!(ask(&amy, "getStreamLength", &["a"]), "getStreamLength = 42");
    let calls: Vec<String> = amy
        .heard()
        .into_iter()
        .filter(|it| it.starts_with("on"))
        .collect();
    let [bandwidth, publish, subscribe] = &calls[..] else {
        panic!("{calls:?}");
    };
    assert_eq!(bandwidth, "onBWDone 512");
    assert!(
        publish.contains("NetStream.Publish.BadName") && subscribe.contains("NetStream.Play.Start")
    );
}

#[test]
fn an_object_stands_for_that_of_another_instance() {
    let stage = Stage::start("object-of-another-instance", "", 1);
    let _lobby = stage.connect(0, "lobby", "amy");
    let room = stage.connect(0, "room", "bob");
    until("the script has the object", SOON, || {
        ask(&room, "peek", &["a"]).starts_with("peek =")
    });
    stage.so("set", "room", &["board", "b={\"c\":2}"]);
    until("the lobby has what the room wrote", SOON, || {
        stage.so("get", "lobby", &["board"]).contains("b={\"c\":2}")
    });
    stage.so("set", "lobby", &["board", "a=1", "b=null"]);
    until_result(&room, ("peek", &["a"]), "1");
    until("the room has what the lobby wrote", SOON, || {
        stage.so("get", "room", &["board"]) == "a=1\n"
    });
}

/// The video frames that FFmpeg gets of a recording or a file.
fn frames_of(stage: &Stage, name: &str) -> usize {
    let url = format!("http://{}/recordings/app/{name}.flv", stage.edge(1));
    peer::decode_file(peer::Ffmpeg::Legacy, Path::new(&url))
        .video
        .len()
}

fn frames_of_fixture() -> usize {
    peer::decode_file(peer::Ffmpeg::Legacy, &Fixture::H264.path())
        .video
        .len()
}

#[test]
fn files_of_an_application_play_and_its_settings_start_it() {
    let stage = Stage::start("film-in-application", "trace('loaded');", 1);
    let (app, elsewhere) = (
        stage.folder.path().join("app"),
        tempfile::tempdir().unwrap(),
    );
    std::fs::create_dir_all(app.join("streams/_definst_")).unwrap();
    for file in [
        app.join("streams/_definst_/intro.flv"),
        elsewhere.path().join("far.flv"),
    ] {
        std::fs::write(&file, std::fs::read(Fixture::H264.path()).unwrap()).unwrap();
        let file = std::fs::File::options().write(true).open(file).unwrap();
        file.set_modified(SystemTime::now() - Duration::from_secs(60))
            .unwrap();
    }
    let settings = format!(
        "<Application><LoadOnStartup>true</LoadOnStartup><StreamManager><VirtualDirectory>
         <Streams>old;{}</Streams></VirtualDirectory></StreamManager></Application>",
        elsewhere.path().display()
    );
    std::fs::write(app.join("Application.xml"), settings).unwrap();
    until("it starts without a client", SOON, || {
        stage.cluster.origins[0]
            .process
            .stderr()
            .contains("application started")
    });
    let amy = stage.connect(0, "", "amy");
    for name in ["intro", "old/far"] {
        until_some("it has a length", SOON, || {
            let seconds = ask(&amy, "seconds", &[name])
                .strip_prefix("seconds = ")?
                .parse::<f64>();
            seconds.ok().filter(|it| *it > 1.0)
        });
        assert_eq!(frames_of(&stage, name), frames_of_fixture(), "{name}");
    }
}

#[test]
fn a_copy_can_leave_out_video() {
    let stage = Stage::start("sound-only-copy", "", 1);
    let viewer = Viewer::play(stage.edge(1), "app", "radio");
    let _encoder = peer::publish(Fixture::H264, &stage.cluster.url(0, "app", "cam"));
    until("there is audio", SOON, || {
        viewer.look(|seen| {
            seen.media
                .iter()
                .filter(|(_, it)| it.kind == kind::AUDIO)
                .count()
                > 50
        })
    });
    assert!(viewer.look(|seen| seen.media.iter().all(|(_, it)| it.kind != kind::VIDEO)));
}

/// An instance waits only a short time for returning clients, and for the end of a recording.
mod timed {
    use super::*;

    #[test]
    fn a_takeover_clears_the_slots_of_the_script_and_keeps_the_order_of_clients() {
        let more = "Client.prototype.all = function () {
        var people = application.people;
        return people.getPropertyNames().sort().map(function (it) { return it + people.getProperty(it); }).join();
    }";
        let mut stage = Stage::start("count-after-takeover", more, 3);
        let zoe = stage.connect(0, "", "zoe");
        let callers =
            [(1, "amy"), (0, "bob"), (1, "cy")].map(|(edge, name)| stage.connect(edge, "", name));
        // It keeps the object while the instance is away, and has no name.
        let mut watch = selvage();
        watch.args(["so", "watch", &stage.url(0, ""), "people"]);
        let watch = Process::spawn("watch", &watch);
        until("the object is watched", SOON, || {
            watch.stdout().contains("cy")
        });
        stage.so("set", "", &["people", "own=1"]);
        drop(zoe);
        until_result(&callers[0], ("all", &[]), "\"own1,p1amy,p2bob,p3cy\"");
        stage.kill_home();
        until_result(&callers[0], ("all", &[]), "\"own1,p0amy,p1bob,p2cy\"");
    }

    #[test]
    fn a_recording_is_a_file_as_soon_as_its_publish_ends() {
        let more = "application.onUnpublish = function (client) { kept = client.keep('take', 'kept') > 0; };
        Client.prototype.state = function () { return kept + ' ' + new File('/streams/_definst_').list(); };";
        let stage = Stage::start("recordings-as-files", more, 3);
        let amy = stage.connect(1, "", "amy");
        let mut raw = Raw::connect(stage.edge(0), "app").unwrap();
        let stream = raw.create_stream().unwrap();
        let args = [Amf::Null, Amf::text("take"), Amf::text("record")];
        raw.command(stream, "publish", 0.0, &args).unwrap();
        assert_eq!(raw.next_status().unwrap(), "NetStream.Publish.Start");
        for tag in feed::tags(&std::fs::read(Fixture::H264.path()).unwrap()) {
            raw.send(tag.kind, stream, tag.time, &tag.body).unwrap();
        }
        raw.command(
            0,
            "deleteStream",
            0.0,
            &[Amf::Null, Amf::Number(stream.into())],
        )
        .unwrap();
        until_result(&amy, ("state", &[]), "\"true /streams/_definst_/kept.flv\"");
        assert_eq!(frames_of(&stage, "kept"), frames_of_fixture());
    }
}
