//! Tools that were written for Flash Media Server administer a cluster.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use client::{Connection, Item, Options, PlayRequest, PlayStart, Target, Value};
use parking_lot::Mutex;
use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::peer::program;
use selvage_cluster_tests::lab::{
    Cluster, Live, Pace, Process, SOON, Viewer, http, ports, until, until_costly, until_some,
};
use selvage_cluster_tests::target::target_dir;
use tempfile::TempDir;

use super::APPS;

const CHAT: &str = "
application.onAppStart = function() {
    this.room = SharedObject.get('rooms/a', true);
    this.room.setProperty('topic', 'x');
}
application.onConnect = function(client, name) {
    this.acceptConnection(client);
}
Client.prototype.version = function() { trace('version 1'); return 1; }
";

/// `ann` may do everything, `bob` what is about `chat`. The passwords are `s3cret` and `pa&ss word`, as `openssl passwd -6`
/// hashes them.
pub(crate) const USERS: &str = "ann:$6$liZfuOYgBIUt3d2c$jG9BPSNwFWYDNZsynTX.wBwb8WGraC0.bU2EtfOvfqX4R1JktpH5aqkKE8ZEPYAJAN2s4wAYOOU0AXbVdXncL/:server\nbob:$6$Lg5k6Edy9CRQ1oMy$0t2dwXQVo3VV.4KhQ8Oqyt4Hrf06y5Xfe7zIMTQbDYSQ5XxP4GKILv0n4GpLxxmRFBE4dz4d7hmp70ldjMgLA/:chat\n";

/// Runs a script for each line of its input, a JSON list of arguments: starting Python takes longer than a call.
const AGAIN_AND_AGAIN: &str = "import json, runpy, sys
script = sys.argv[1]
for line in sys.stdin:
    sys.argv[1:] = json.loads(line)
    runpy.run_path(script)
    print('END', flush=True)";

struct Administered {
    cluster: Cluster,
    /// The administration port of each origin.
    ports: Vec<SocketAddr>,
    folder: TempDir,
    collector: RefCell<Process>,
}

impl Administered {
    fn start(origins: usize, edges: usize) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (apps, users) = (folder.path().join("apps"), folder.path().join("users"));
        std::fs::create_dir_all(apps.join("chat")).unwrap();
        std::fs::write(apps.join("chat/main.asc"), CHAT).unwrap();
        std::fs::write(&users, USERS).unwrap();
        let listen = ports::any();
        let text = format!(
            "{APPS}folder = {apps:?}\n[fms_admin]\nlisten = {listen:?}\nusers_file = {users:?}\n"
        );
        let mut cluster = Cluster::with_config(origins, &text, edges, "");
        let ports = cluster.origins.iter_mut();
        let ports = ports.map(|origin| origin.listener("fms_admin"));
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("peers/collector.py");
        let mut python = program("python3", "python3");
        python.args(["-c", AGAIN_AND_AGAIN]).arg(script);
        Self {
            collector: Process::converse("collector", &python).into(),
            ports: ports.collect(),
            cluster,
            folder,
        }
    }

    /// What a collector that is not ours makes of an answer: the text of each element, by its path.
    #[track_caller]
    fn ask_as(&self, origin: usize, user: [&str; 2], call: &[&str]) -> BTreeMap<String, String> {
        let mut collector = self.collector.borrow_mut();
        let (before, port) = (collector.stdout().len(), self.ports[origin].to_string());
        collector.say(&serde_json::json!([&[port.as_str()], &user[..], call].concat()).to_string());
        let said = until_some("the collector has an answer", SOON, || {
            assert_eq!(collector.ended(), None, "{call:?}: {}", collector.stderr());
            Some(collector.stdout().split_off(before)).filter(|said| said.ends_with("END\n"))
        });
        let pairs = said.lines().filter_map(|line| line.split_once('='));
        pairs
            .map(|(path, text)| (path.to_owned(), text.to_owned()))
            .collect()
    }

    #[track_caller]
    fn ask(&self, origin: usize, call: &[&str]) -> BTreeMap<String, String> {
        let answer = self.ask_as(origin, ["ann", "s3cret"], call);
        assert_eq!(answer["code"], "NetConnection.Call.Success", "{answer:?}");
        assert_eq!(answer["level"], "status");
        // `Mon Jan  2 15:04:05 2012`
        assert_eq!(answer["timestamp"].len(), 24);
        // Every server has answered.
        assert_eq!(answer.get("description"), None, "{call:?}");
        answer
    }

    fn connect(&self, edge: usize, app: &str) -> Caller {
        let caller = Caller::connect(
            &format!("rtmp://{}/{app}", self.cluster.edges[edge].addr),
            "x",
        );
        until("the client is connected", SOON, || caller.has("connected"));
        caller
    }
}

fn number(answer: &BTreeMap<String, String>, path: &str) -> f64 {
    let text = answer.get(path);
    let text = text.unwrap_or_else(|| panic!("no {path} in {answer:?}"));
    text.parse().expect("a number")
}

/// The texts of an array.
fn list(answer: &BTreeMap<String, String>, path: &str) -> Vec<String> {
    let begin = format!("{path}._");
    let items = answer.iter().filter(|(path, _)| path.starts_with(&begin));
    items.map(|(_, text)| text.clone()).collect()
}

/// The fields that Adobe's reference lists. Three viewers play `live/a`, and two clients are in `chat/room1`.
fn has_every_field(administered: &Administered) {
    const COUNTERS: &str = "msg_in msg_out msg_dropped bytes_in bytes_out bw_in bw_out total_connects total_disconnects connected
        normal_connects virtual_connects group_connects service_connects service_requests admin_connects debug_connects
        swf_verification_attempts swf_verification_exceptions swf_verification_failures swf_verification_unsupported_rejects
        swf_verification_matches swf_verification_remote_misses server_bytes_in server_bytes_out rtmfp_lookups
        rtmfp_remote_lookups rtmfp_remote_lookup_requests rtmfp_redirects rtmfp_remote_redirects rtmfp_remote_redirect_requests
        rtmfp_forwards rtmfp_remote_forwards rtmfp_remote_forward_requests rtmfp_lookups_denied";
    let has = |call: &[&str], fields: &[&str]| {
        let answer = administered.ask(0, call);
        for field in fields.iter().flat_map(|it| it.split_whitespace()) {
            assert!(
                answer.contains_key(&format!("data.{field}")),
                "{call:?} lacks {field}"
            );
        }
        answer
    };
    let more = "reads writes rtmp_connects rtmfp_connects total_threads working_threads tunnel_bytes_in tunnel_idle_responses";
    let io = has(&["getIOStats"], &[COUNTERS, more]);
    for field in ["data.reads", "data.writes", "data.total_threads"] {
        assert!(number(&io, field) > 0.0, "{field}");
    }
    let server = "launchTime uptime up_time cpus cpu_Usage num_cores memory_Usage physical_Mem io.msg_out msg_cache.allocated
        msg_cache.reused msg_cache.thread_count msg_cache.units.bulk_released msg_cache.bytes.global_size server_bytes_in";
    has(&["getServerStats"], &[server]);
    let instance = "accepted rejected launch_time up_time cores._0.pid cores._1.core_id";
    let loaded = "total_instances_loaded total_instances_unloaded";
    has(&["getVHostStats"], &[COUNTERS, instance, loaded]);
    has(&["getAppStats", "app=chat"], &[COUNTERS, instance, loaded]);
    let live = has(&["getInstanceStats", "appInst=live"], &[COUNTERS, instance]);
    assert!(number(&live, "data.msg_out") > number(&live, "data.msg_in"));
    has(
        &["getLiveStreamStats", "appInst=live", "stream=a"],
        &["publisher.client_type publisher.publish_time"],
    );
    let room = "appInst=chat/room1";
    let object = "version num_properties msg_in msg_out connected total_connects total_disconnects resync_depth";
    has(
        &["getSharedObjectStats", room, "sharedObject=rooms/a"],
        &[object],
    );
    let user = list(&administered.ask(0, &["getUsers", room]), "data").remove(0);
    let fields = "connect_time msg_in msg_out msg_dropped bytes_in bytes_out protocol msg_queue.total_queues msg_queue.other
        msg_queue.audio msg_queue.video agent read_access write_access";
    has(
        &["getUserStats", room, &format!("clientId={user}")],
        &[fields],
    );
    // The collector leaves out empty elements.
    let path = format!("/admin/getUserStats?auser=ann&apswd=s3cret&{room}&clientId={user}");
    let (_, xml) = http::get(administered.ports[0], &path).unwrap();
    assert!(
        xml.contains("<referrer") && xml.contains("<virtual_key"),
        "{xml}"
    );
    let edge = has(&["getEdgeConnectionStats", room, "groupid=edge-1"], &[]);
    assert_eq!(number(&edge, "data.members_count"), 1.0);
    let recording = ["getRecordedStreamStats", room, "stream=?flv:intro"];
    let film = administered
        .folder
        .path()
        .join("apps/chat/streams/room1/intro.flv");
    super::cases::put_film(&film);
    let film = has(
        &recording,
        &["size modified_time cache_bytes cache_segments cache_hits cache_misses"],
    );
    assert_eq!(number(&film, "data.length"), 10.0);
    let _viewer = Viewer::play(administered.cluster.edges[0].addr, "chat/room1", "intro");
    until_costly("the file is played", SOON, || {
        (list(&administered.ask(0, &["getRecordedStreams", room]), "data") == ["intro"])
            .then_some(())
    });
}

#[test]
fn collectors_get_the_figures_of_the_whole_cluster_from_every_origin() {
    let started = Instant::now();
    // No time that a server reports can be longer than the test. The start of a process is the sum of two
    // times in whole seconds, so it may be up to 2 s early.
    let seconds = || started.elapsed().as_secs_f64() + 2.5;
    let administered = Administered::start(3, 2);
    let edges = &administered.cluster.edges;
    let live = Live::publish(edges[0].addr, "live", "a", Pace::real());
    live.go_on(50);
    let viewers = [0, 1, 1].map(|edge| Viewer::play(edges[edge].addr, "live", "a"));
    // Viewers begin at the newest key frame, so at first the bytes played may be fewer than the bytes published.
    until("each viewer has half of the stream", SOON, || {
        viewers.iter().all(|it| 2 * it.count() > live.count())
    });
    let last = live.sent().pop().expect("something was sent");
    for viewer in &viewers {
        viewer.until_got(&last);
    }
    let callers = [0, 1].map(|edge| administered.connect(edge, "chat/room1"));
    for origin in 0..3 {
        let ask = |call: &[&str]| administered.ask(origin, call);
        ask(&["ping"]);
        let server = ask(&["getServerStats"]);
        assert_eq!(number(&server, "data.io.connected"), 6.0);
        assert_eq!(number(&server, "data.io.total_connects"), 6.0);
        assert_eq!(number(&server, "data.io.group_connects"), 2.0);
        let (bytes_in, bytes_out) = (
            number(&server, "data.io.bytes_in"),
            number(&server, "data.io.bytes_out"),
        );
        assert!(bytes_in > 0.0 && bytes_out > bytes_in, "{server:?}");
        assert!(number(&server, "data.physical_Mem") > 1e6);
        assert!(number(&server, "data.cpus") >= 1.0);
        assert!(number(&server, "data.uptime") < seconds());
        assert_eq!(list(&ask(&["getApps"]), "data"), ["chat", "live"]);
        let active = ["chat/room1", "live/_definst_"];
        assert_eq!(list(&ask(&["getActiveInstances"]), "data"), active);
        let instance = ask(&["getInstanceStats", "appInst=live/_definst_"]);
        assert_eq!(number(&instance, "data.connected"), 4.0);
        assert!(number(&instance, "data.bytes_out") > number(&instance, "data.bytes_in"));
        let app = ask(&["getAppStats", "app=chat"]);
        assert_eq!(number(&app, "data.accepted"), 2.0);
        assert_eq!(
            list(&ask(&["getLiveStreams", "appInst=live"]), "data"),
            ["a"]
        );
        let stream = ask(&["getLiveStreamStats", "appInst=live", "stream=a"]);
        assert_eq!(stream["data.publisher.type"], "publishing");
        let subscribers = stream
            .keys()
            .filter(|path| path.ends_with("subscribe_time"));
        assert_eq!(subscribers.count(), 3);
        let users = list(&ask(&["getUsers", "appInst=chat/room1"]), "data");
        assert_eq!(users.len(), 2);
        let objects = ask(&["getSharedObjects", "appInst=chat/room1"]);
        assert_eq!(list(&objects, "data.persistent"), ["rooms/a"]);
        let object = [
            "getSharedObjectStats",
            "appInst=chat/room1",
            "sharedObject=rooms/a",
        ];
        assert_eq!(number(&ask(&object), "data.num_properties"), 1.0);
        let script = ask(&["getScriptStats", "appInst=chat/room1"]);
        // Two clients have connected.
        assert!(number(&script, "data.total_processed") >= 2.0, "{script:?}");
        let longest = number(&script, "data.time_high_water_mark");
        let all = number(&script, "data.total_process_time");
        assert!(
            0.0 < longest && longest <= all && all < seconds(),
            "{script:?}"
        );
        let instance = ask(&["getInstanceStats", "appInst=chat/room1"]);
        assert!(number(&instance, "data.script.queue_high_water_mark") >= 1.0);
        let kept = number(&ask(&["getMsgCacheStats"]), "data.size");
        assert!(kept > 10_000.0, "{kept}");
        let serving = ask(&["getEdgeConnections", "appInst=chat/room1"]);
        assert_eq!(list(&serving, "data"), ["edge-0", "edge-1"]);
        let id = format!("clientId={}", users[1]);
        let user = ask(&["getUserStats", "appInst=chat/room1", &id]);
        assert_eq!(user["data.protocol"], "rtmp");
        let streams = ask(&["getNetStreamStats", "appInst=live", "streamids=-1"]);
        let kinds = streams.values().filter(|text| *text == "playing live");
        assert_eq!(kinds.count(), 3);
    }
    has_every_field(&administered);
    // A client that leaves is not forgotten.
    drop(callers);
    until_costly("they have left", SOON, || {
        let app = administered.ask(1, &["getAppStats", "app=chat"]);
        let counts = ["data.total_disconnects", "data.connected"].map(|path| number(&app, path));
        (counts == [3.0, 0.0]).then_some(())
    });
    live.leave();
}

#[test]
fn users_administer_their_applications_only_and_passwords_stay_secret() {
    let administered = Administered::start(2, 2);
    let rooms = [0, 1].map(|edge| administered.connect(edge, "chat/room1"));
    let other = administered.connect(1, "live");
    let bob = ["bob", "pa&ss word"];
    let code = |user, call: &[&str]| administered.ask_as(0, user, call)["code"].clone();
    for user in [["bob", "s3cret"], ["eve", ""], ["", ""]] {
        assert_eq!(
            code(user, &["ping"]),
            "NetConnection.Connect.Rejected",
            "{user:?}"
        );
    }
    for call in [
        &["getServerStats"][..],
        &["getUsers", "appInst=live"],
        &["unloadApp", "appInst=live"],
        &["broadcastMsg", "scope=*", "method=hear"],
    ] {
        assert_eq!(
            code(bob, call),
            "NetConnection.Call.AccessDenied",
            "{call:?}"
        );
    }
    let apps = administered.ask_as(1, bob, &["getApps"]);
    assert_eq!(list(&apps, "data"), ["chat"]);
    let said = administered.ask_as(
        1,
        bob,
        &[
            "broadcastMsg",
            "scope=chat/room1",
            "method=hear",
            "text=<all>",
        ],
    );
    assert_eq!(said["data.clients"], "2");
    for room in &rooms {
        until("everybody in the room is called", SOON, || {
            room.has("hear \"<all>\"")
        });
    }
    assert!(!other.heard().iter().any(|line| line.starts_with("hear")));
    // One client is disconnected, and then all of the application.
    let ids = administered.ask_as(0, bob, &["getUsers", "appInst=chat/room1"]);
    let id = format!("clientId={}", list(&ids, "data")[0]);
    let call = ["disconnectUser", "appInst=chat/room1", &id];
    assert_eq!(code(bob, &call), "NetConnection.Call.Success");
    assert_eq!(code(bob, &call), "NetConnection.Call.Failed");
    let closed = || {
        let closed = |room: &&Caller| room.heard().iter().any(|line| line.starts_with("closed"));
        rooms.iter().filter(closed).count()
    };
    until("one is disconnected", SOON, || closed() == 1);
    let unloaded = administered.ask_as(0, bob, &["unloadApp", "appInst=chat"]);
    assert_eq!(unloaded["data.clients"], "1", "{unloaded:?}");
    assert_eq!(unloaded["data.instances"], "1", "{unloaded:?}");
    until("the other one is, too", SOON, || closed() == 2);
    assert!(!other.heard().iter().any(|line| line.starts_with("closed")));
    // What there is not says so.
    for (method, why) in [("getNothing", "getNothing"), ("getFileCacheStats", "disks")] {
        let missing = administered.ask_as(0, ["ann", "s3cret"], &[method]);
        assert_eq!(missing["code"], "NetConnection.Call.Failed");
        assert!(missing["description"].contains(why), "{missing:?}");
    }
    for origin in &administered.cluster.origins {
        let log = origin.process.stderr();
        assert!(!log.contains("s3cret") && !log.contains("pa&ss"), "{log}");
    }
}

/// Calls methods with a client that is not ours. Returns what it prints.
#[track_caller]
fn call_over_rtmp(port: SocketAddr, user: [&str; 2], calls: &[&str]) -> Vec<serde_json::Value> {
    let modules = target_dir().join("peers/node/node_modules");
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("peers/node/admin.js");
    let mut console = program("node", "nodejs");
    console.env("NODE_PATH", modules).arg(script);
    console
        .arg(format!("rtmp://{port}/admin"))
        .args(user)
        .args(calls);
    let said = Process::spawn("rtmp-client", &console).wait(SOON);
    let lines = said.stdout.lines().map(serde_json::from_str);
    lines.collect::<Result<_, _>>().expect("lines of JSON")
}

#[test]
fn consoles_call_over_rtmp() {
    let administered = Administered::start(2, 1);
    let caller = administered.connect(0, "chat/room1");
    let port = administered.ports[1];
    let refused = call_over_rtmp(port, ["ann", "wrong"], &["ping"]);
    assert_eq!(refused[0]["net"], "NetConnection.Connect.Rejected");
    let calls = [
        "ping",
        "getActiveInstances",
        "getInstanceStats chat/room1",
        "broadcastMsg chat hear you",
        "getNothing",
        "reloadApp chat",
    ];
    let answers = call_over_rtmp(port, ["ann", "s3cret"], &calls);
    assert_eq!(answers[0]["net"], "NetConnection.Connect.Success");
    assert_eq!(answers[1]["level"], "status");
    assert_eq!(answers[2]["data"], serde_json::json!(["chat/room1"]));
    assert_eq!(answers[3]["data"]["connected"], 1);
    assert_eq!(answers[4]["data"]["clients"], 1);
    until("the client is called", SOON, || caller.has("hear \"you\""));
    assert_eq!(answers[5]["code"], "NetConnection.Call.Failed");
    assert_eq!(answers[6]["data"]["instances"], 1);
    // A reload leaves clients connected. A call fails while the instance starts again.
    until("the script answers", SOON, || {
        super::served::ask(&caller, "version", &[]) == "version = 1"
    });
    // An invalid script is named, and changes nothing.
    let script = administered.folder.path().join("apps/chat/main.asc");
    std::fs::write(script, "application.onConnect = ;").unwrap();
    let answers = call_over_rtmp(port, ["ann", "s3cret"], &["reloadApp chat"]);
    assert_eq!(answers[1]["level"], "error");
    let why = answers[1]["description"].as_str().unwrap();
    assert!(why.contains("main.asc:1"), "{why}");
}

/// What a console that plays a log gets, until the log is refused or the test ends.
fn follow(port: SocketAddr, user: [&'static str; 2], log: &'static str) -> Arc<Mutex<Vec<String>>> {
    let said = Arc::<Mutex<Vec<String>>>::default();
    let heard = said.clone();
    let play = async move {
        let target = Target::connection(&format!("rtmp://{port}/admin")).unwrap();
        let options = Options::player().with_args(user.map(Value::from));
        let console = Connection::open(&target, &options).await.unwrap();
        let request = PlayRequest {
            start: PlayStart::Live,
            seconds: None,
            reset: true,
        };
        let mut log = match console.play(log, request).await {
            Ok(log) => log,
            Err(error) => return heard.lock().push(format!("refused: {error}")),
        };
        while let Ok(item) = log.next().await {
            if let Item::Message(arrival) = item {
                let text = String::from_utf8_lossy(&arrival.message.payload).into_owned();
                heard.lock().push(text);
            }
        }
    };
    std::thread::spawn(move || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build().unwrap().block_on(play);
    });
    said
}

#[test]
fn consoles_follow_what_the_script_of_an_instance_says() {
    let administered = Administered::start(2, 1);
    let [room, other] = ["chat/room1", "chat/room2"].map(|app| administered.connect(0, app));
    let console = follow(
        administered.ports[1],
        ["ann", "s3cret"],
        "logs/application/chat/room1",
    );
    // Only what is said after the console has come.
    until("the console hears the script", SOON, || {
        room.call("version", []);
        other.call("version", []);
        console
            .lock()
            .iter()
            .any(|line| line.contains("onLog") && line.contains("version 1"))
    });
    let bob = ["bob", "pa&ss word"];
    for log in ["logs/application/live/a", "logs/access", "a"] {
        let refused = follow(administered.ports[0], bob, log);
        until(log, SOON, || {
            let heard = refused.lock();
            heard.iter().any(|line| line.starts_with("refused"))
        });
    }
}

#[test]
fn consoles_hear_the_other_origins_while_one_does_not_answer() {
    let mut administered = Administered::start(3, 1);
    let room = administered.connect(0, "chat/room1");
    let origins = &mut administered.cluster.origins;
    let runs_script = |it: &Node| http::metric(it.http, "selvage_app_clients") == Some(1);
    let at = until_some("an origin runs the script", SOON, || {
        origins.iter().position(runs_script)
    });
    origins[(at + 1) % 3].process.freeze();
    // The script may move to the third origin. Either way, one console depends on a call.
    let consoles = [at, (at + 2) % 3].map(|origin| {
        let port = administered.ports[origin];
        follow(port, ["ann", "s3cret"], "logs/application/chat/room1")
    });
    until("both consoles hear the script", SOON, || {
        room.call("version", []);
        let has_heard = |lines: &[String]| lines.iter().any(|it| it.contains("version 1"));
        consoles.iter().all(|console| has_heard(&console.lock()))
    });
}
