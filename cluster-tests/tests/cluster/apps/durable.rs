//! What a room keeps when its origin restarts, its script is reloaded, or it is unloaded.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering};

use client::{MultiConnection, MultiOptions, Need, Options};
use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::{
    Cluster, PLAYER, Process, SOON, Settings, ports, until, until_some,
};
use tempfile::TempDir;

use super::APPS;
use super::served::{Served, ask};

const ROOM: &str = "
var plain = 0;
application.onAppStart = function () { this.saved = SharedObject.get('saved', true); };
application.onAppStop = function (info) {
    this.saved.setProperty('stop', info.code + ' ' + info.isContinued + ' ' + plain);
};
application.onDisconnect = function (client) { trace('left ' + client.durable.ticket); };
application.onConnect = function (client, ticket) {
    var used = this.durable.used || (this.durable.used = {});
    if (client.durable.ticket) return true;
    if (used[ticket]) return false;
    used[ticket] = true;
    client.durable.ticket = ticket;
    return true;
};
Client.prototype.mute = function () { this.writeAccess = ''; this.readAccess = 'public'; };
Client.prototype.login = function (name) { plain++; this.durable.name = name; };
Client.prototype.show = function () {
    return [this.durable.name, this.readAccess, this.writeAccess, plain, application.saved.getProperty('stop')].join('|');
};
Client.prototype.increment = function () { return application.durable.count = (application.durable.count || 0) + 1; };
Client.prototype.quit = function () { application.shutdown(); };
";

struct Room {
    cluster: Cluster,
    admin: String,
    _files: (TempDir, Settings),
}

impl Room {
    fn start(origins: usize, settings: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("room")).unwrap();
        std::fs::write(folder.path().join("room/main.asc"), ROOM).unwrap();
        let settings = Settings::new(&format!("{APPS}folder = {:?}\n{settings}", folder.path()));
        let cluster =
            Cluster::start_configured(origins, &settings.args(), 2, &["--admin", &ports::any()]);
        Self {
            admin: cluster.edges[0].listener("admin").to_string(),
            cluster,
            _files: (folder, settings),
        }
    }

    /// Returns the client, and whether the script has accepted it.
    fn enter(&self, edge: usize, ticket: &str) -> (Caller, bool) {
        let caller = Caller::connect(
            &format!("rtmp://{}/room", self.cluster.edges[edge].addr),
            ticket,
        );
        let is_accepted =
            until_some(ticket, SOON, || caller.heard().into_iter().next()) == "connected";
        (caller, is_accepted)
    }

    fn operate(&self, words: &[&str]) {
        let words = [&["app"], words, &["--admin", &self.admin]].concat();
        Process::selvage("app", words).wait(SOON).well("app");
    }

    /// The origin whose process runs the instance.
    fn home(&self) -> usize {
        until_some("an origin runs the instance", PLAYER, || {
            self.cluster.origins.iter().position(|it| {
                let log = it.process.stderr();
                log.rfind("application started") > log.rfind("application ended")
            })
        })
    }

    /// Ends an origin, with SIGKILL or SIGTERM, and starts it again.
    fn restart(&mut self, origin: usize, is_killed: bool) {
        let node = &mut self.cluster.origins[origin];
        if is_killed {
            node.process.kill();
        } else {
            node.process.terminate();
            until("the origin ends", PLAYER, || node.process.ended().is_some());
        }
        node.start_again();
        until("the origin is ready", PLAYER, || node.is_ready());
    }
}

/// Repeats a call that fails because the instance moves.
#[track_caller]
fn result(caller: &Caller, method: &str) -> String {
    until_some(method, PLAYER, || {
        let line = ask(caller, method, &[]);
        assert!(!line.starts_with("closed"), "{line}");
        Some(line.split_once(" = ")?.1.trim_matches('"').to_owned())
    })
}

#[test]
fn a_muted_guest_with_a_used_ticket_stays_logged_in_and_muted() {
    let mut room = Room::start(1, "");
    let (guest, _) = room.enter(1, "ticket");
    ask(&guest, "mute", &[]);
    let log_in = || ask(&guest, "login", &["amy"]);
    log_in();
    assert_eq!(result(&guest, "show"), "amy|public||1|");

    room.restart(0, true);
    assert_eq!(result(&guest, "show"), "amy|public||0|");
    log_in();
    room.restart(0, false);
    assert_eq!(
        result(&guest, "show"),
        "amy|public||0|Application.Shutdown true 1"
    );
    log_in();
    log_in();
    room.operate(&["reload", "room"]);
    until("the script is reloaded", SOON, || {
        result(&guest, "show") == "amy|public||0|Application.Shutdown true 2"
    });
    assert!(!room.enter(0, "ticket").1, "the ticket is used");

    guest.call("quit", []);
    until("the guest is closed", SOON, || {
        guest.heard().iter().any(|it| it.starts_with("closed"))
    });
    assert!(
        room.cluster.origins[0]
            .process
            .stderr()
            .contains("left ticket")
    );
    let (next, is_accepted) = room.enter(0, "ticket");
    assert!(is_accepted, "the tickets have ended with the instance");
    assert_eq!(result(&next, "show"), "|/|/|0|Application.Shutdown false 0");
}

#[test]
fn a_reload_disconnects_nobody_and_has_saved_when_it_is_reported() {
    let mut room = Room::start(1, "");
    let guests = ["a", "b", "c", "d"].map(|ticket| room.enter(0, ticket).0);
    for _ in 0..3 {
        room.operate(&["reload", "room"]);
        for guest in &guests {
            result(guest, "increment");
        }
    }
    ask(&guests[0], "login", &["amy"]);
    room.operate(&["reload", "room"]);
    room.cluster.origins[0].process.kill();
    let log = room.cluster.origins[0].process.stderr();
    assert!(!log.contains("left a") && !log.contains("left b"), "{log}");
    room.cluster.origins[0].start_again();
    assert_eq!(
        result(&guests[0], "show"),
        "amy|/|/|0|Application.Shutdown true 1"
    );
}

/// `selvage serve` restarts both at once.
#[test]
fn a_multi_connection_stays_muted_when_its_edge_restarts_with_the_origin() {
    let mut room = Room::start(1, "");
    let origin = [room.cluster.origins[0].addr];
    let settings = Settings::new("drain_grace = '1s'\n");
    let mut edge = Node::lasting_edge(2, &origin, &settings.args());
    until("the edge is ready", SOON, || edge.is_ready());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _entered = runtime.enter();
    let (connect, need) = (Options::player().with_args(["ticket".into()]), Need::One);
    let (guest, _events) = MultiConnection::with(MultiOptions { connect, need });
    let url = [format!("rtmp://{}/room", edge.addr)];
    runtime.block_on(guest.connect(&url)).unwrap();
    let call = |method: &str| {
        until_some(method, PLAYER, || {
            runtime.block_on(guest.call(method, ["amy".into()])).ok()
        })
    };
    call("login");
    call("mute");
    for is_killed in [true, false] {
        match is_killed {
            true => edge.process.kill(),
            false => edge.process.terminate(),
        }
        until("the edge ends", PLAYER, || edge.process.ended().is_some());
        room.restart(0, is_killed);
        edge.start_again();
        let shown = call("show");
        assert!(
            shown.as_str().unwrap().starts_with("amy|public||0|"),
            "{shown:?}"
        );
    }
}

#[test]
fn the_state_of_a_room_without_clients_survives_a_restart_and_then_ends() {
    let mut room = Room::start(1, "idle = '5s'");
    let (first, _) = room.enter(0, "first");
    assert_eq!(result(&first, "increment"), "1");
    room.cluster.origins[0].process.kill();
    drop(first);
    room.cluster.origins[0].start_again();
    until(
        "the leader begins the instance, which is then idle",
        PLAYER,
        || (room.cluster.origins[0].process.stderr()).contains("application ended without clients"),
    );
    room.restart(0, false);
    let second = until_some("a client is accepted", PLAYER, || {
        Some(room.enter(0, "first")).filter(|it| it.1)
    })
    .0;
    assert_eq!(result(&second, "increment"), "1");
}

#[test]
fn no_acknowledged_increment_is_lost_or_doubled_while_origins_are_killed_and_restarted() {
    const CALLS_AT_ONCE: usize = 4;
    let rounds = std::env::var("SELVAGE_RESTARTS").map_or(6, |it| it.parse().unwrap());
    let seed = seed_of_faults();
    let mut room = Room::start(3, "");
    let callers = [0, 1].map(|edge| room.enter(edge, &format!("ticket{edge}")).0);
    let answers = |caller: &Caller| {
        Vec::from_iter(
            caller
                .heard()
                .into_iter()
                .filter(|it| it.starts_with("increment")),
        )
    };
    let counts = || {
        let all = callers.iter().flat_map(answers);
        Vec::from_iter(all.filter_map(|it| it.split_once(" = ")?.1.parse::<usize>().ok()))
    };
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for caller in &callers {
            scope.spawn(|| {
                let mut sent = 0;
                while !is_over.load(Ordering::Relaxed) {
                    (0..CALLS_AT_ONCE).for_each(|_| caller.call("increment", []));
                    sent += CALLS_AT_ONCE;
                    until("the calls end", PLAYER, || answers(caller).len() >= sent);
                }
            });
        }
        // A process ends with the thread that has started it.
        let faults = std::panic::catch_unwind(AssertUnwindSafe(|| {
            for round in 0..=rounds {
                let before = counts().len();
                until("increments are acknowledged", PLAYER, || {
                    counts().len() > before + 20
                });
                let dice = seed.rotate_left(round * 3);
                let origin = if round % 3 == 2 {
                    usize::try_from(dice % 3).unwrap()
                } else {
                    room.home()
                };
                if round < rounds {
                    room.restart(origin, round == 0 || dice >> 2 & 1 == 0);
                }
            }
        }));
        is_over.store(true, Ordering::Relaxed);
        assert!(faults.is_ok(), "seed {seed}");
    });

    let mut counts = counts();
    counts.sort_unstable();
    assert_eq!(
        counts.windows(2).find(|it| it[0] == it[1]),
        None,
        "a lost increment was given again; seed {seed}"
    );
    let all = Vec::from_iter(callers.iter().flat_map(answers));
    let undecided = all
        .iter()
        .filter(|it| it.contains("may have been carried out"))
        .count();
    let last: usize = result(&callers[0], "increment").parse().unwrap();
    assert!(counts.iter().all(|it| *it < last), "seed {seed}");
    assert!(
        last <= counts.len() + undecided + 1,
        "{last} after {} and {undecided}; seed {seed}",
        counts.len()
    );
}

fn seed_of_faults() -> u64 {
    let set = std::env::var("SELVAGE_SEED").ok();
    set.map_or_else(
        || u64::from_be_bytes(client::random_bytes()),
        |it| it.parse().unwrap(),
    )
}

#[test]
fn a_script_reads_the_metadata_of_a_file_and_clears_it() {
    let script = "Client.prototype.about = function (name) {
            var it = Stream.getOnMetaData(name);
            return it && [it.width > 0, it.duration == Stream.length(name), Stream.get(name).getOnMetaData().width == it.width].join();
        };
        Client.prototype.clear = function (name) { return String(Stream.get(name).clear()); };";
    let film = std::fs::read(Fixture::H264.path()).unwrap();
    let served = Served::start(
        &[
            ("films/main.asc", script.as_bytes()),
            ("films/streams/_definst_/intro.flv", &film),
        ],
        "",
    );
    let caller = served.connect("films");
    until("the file is read", SOON, || {
        ask(&caller, "about", &["intro"]) == "about = \"true,true,true\""
    });
    assert_eq!(ask(&caller, "clear", &["intro"]), "clear = \"true\"");
    assert!(!served.path("films/streams/_definst_/intro.flv").exists());
    assert_eq!(ask(&caller, "about", &["intro"]), "about = Null");
}

#[test]
fn the_check_points_out_plain_state_and_finds_none_in_the_samples() {
    let check = |folder: &str| {
        Process::selvage("check", ["app", "check", folder])
            .wait(SOON)
            .well(folder)
            .stderr
    };
    let room = tempfile::Builder::new().prefix("room").tempdir().unwrap();
    std::fs::write(room.path().join("main.asc"), ROOM).unwrap();
    let expected = "selvage: hint: main.asc:17: plain is lost when an origin restarts: keep it in application.durable\n";
    assert_eq!(check(room.path().to_str().unwrap()), expected);
    for sample in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../apps")).unwrap() {
        assert_eq!(check(sample.unwrap().path().to_str().unwrap()), "");
    }
}
