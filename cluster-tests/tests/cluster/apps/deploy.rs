//! Operators deploy applications to all origins, and go back.

use std::net::SocketAddr;
use std::process::Command;

use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::process::{Finished, selvage};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, Settings, ports, until};
use tempfile::TempDir;

use super::APPS;

struct Operated {
    cluster: Cluster,
    admin: SocketAddr,
    folder: TempDir,
}

impl Operated {
    fn start(config: &Settings) -> Self {
        let mut cluster =
            Cluster::start_configured(3, &config.args(), 2, &["--admin", &ports::any()]);
        let edge = &mut cluster.edges[0];
        Self {
            admin: edge.listener("admin"),
            cluster,
            folder: tempfile::tempdir().unwrap(),
        }
    }

    /// Writes a version of `chat` that answers with this number.
    fn write(&self, version: u32) {
        let script = "load('lib/version.asc');
            Client.prototype.version = function() { return version; }";
        let chat = self.folder.path().join("chat");
        std::fs::create_dir_all(chat.join("lib")).unwrap();
        std::fs::write(chat.join("main.asc"), script).unwrap();
        let library = format!("version = {version}; // {}\r\n", "x".repeat(100_000));
        std::fs::write(chat.join("lib/version.asc"), library).unwrap();
    }

    /// `selvage app …`
    #[track_caller]
    fn app(&self, args: &[&str]) -> Finished {
        let admin = self.admin.to_string();
        let args = [&["app"], args, &["--admin", &admin]].concat();
        Process::selvage("app", args).wait(PLAYER)
    }

    #[track_caller]
    fn deploy(&self, version: u32) -> Finished {
        self.write(version);
        let folder = self.folder.path().join("chat");
        self.app(&["deploy", folder.to_str().unwrap()])
            .well("deploy")
    }

    fn connect(&self, edge: usize) -> Caller {
        let url = format!("rtmp://{}/chat/room1", self.cluster.edges[edge].addr);
        Caller::connect(&url, "x")
    }
}

/// Calls until the script answers with this version: a call fails while its instance begins again.
#[track_caller]
fn answers(caller: &Caller, version: u32) {
    let line = format!("version = {version}");
    until(&line, SOON, || {
        let heard = caller.heard().len();
        caller.call("version", []);
        until("an answer", SOON, || caller.heard().len() > heard);
        caller.heard().last() == Some(&line)
    });
}

#[test]
fn a_deployed_application_is_at_every_origin_until_it_is_taken_back() {
    let config = Settings::new(APPS);
    let mut operated = Operated::start(&config);
    let first = operated.deploy(1);
    let expected = "chat: version 1 is at origin-0, origin-1, origin-2\n";
    assert!(first.stdout.starts_with(expected), "{}", first.stdout);
    let callers = [0, 1].map(|edge| operated.connect(edge));
    callers.iter().for_each(|caller| answers(caller, 1));

    // Instances change when they are told to, and clients stay connected.
    operated.deploy(2);
    answers(&callers[0], 1);
    operated.app(&["reload", "chat"]).well("reload");
    callers.iter().for_each(|caller| answers(caller, 2));

    // One that does not work is refused, with the place.
    let library = operated.folder.path().join("chat/lib/version.asc");
    std::fs::write(library, "version = 3;\nversion = ;").unwrap();
    let folder = operated.folder.path().join("chat");
    let refused = operated.app(&["deploy", folder.to_str().unwrap(), "--reload"]);
    assert!(!refused.status.success());
    assert!(
        refused.stderr.contains("lib/version.asc:2"),
        "{}",
        refused.stderr
    );
    answers(&callers[0], 2);

    operated
        .app(&["rollback", "chat", "--reload"])
        .well("rollback");
    callers.iter().for_each(|caller| answers(caller, 1));
    for caller in &callers {
        assert!(!caller.heard().iter().any(|line| line.starts_with("closed")));
    }

    // Every origin has it after a restart.
    for origin in &mut operated.cluster.origins {
        origin.process.kill();
    }
    for origin in &mut operated.cluster.origins {
        origin.start_again();
    }
    let late = operated.connect(1);
    until("the application is back", PLAYER, || late.has("connected"));
    answers(&late, 1);
    let listed = operated.app(&["list"]).well("list");
    assert!(
        listed.stdout.starts_with("chat, version 1\n"),
        "{}",
        listed.stdout
    );

    // A rollback is undone by the next.
    operated
        .app(&["rollback", "chat", "--reload"])
        .well("rollback");
    answers(&late, 2);
    let unknown = operated.app(&["rollback", "vod"]);
    assert!(
        unknown.stderr.contains("vod was never deployed"),
        "{}",
        unknown.stderr
    );
}

#[test]
fn the_rollback_of_a_first_version_warns_that_none_is_deployed() {
    let config = Settings::new(APPS);
    let operated = Operated::start(&config);
    operated.deploy(1);
    let warns = || {
        let said = operated.app(&["rollback", "chat"]).well("rollback").stderr;
        said.contains("chat has no deployed version")
    };
    assert_eq!([warns(), warns()], [true, false]);
    answers(&operated.connect(0), 1);
}

#[test]
fn a_reload_ends_the_instances_of_an_application_that_has_lost_its_script() {
    let config = Settings::new(APPS);
    let operated = Operated::start(&config);
    operated.deploy(1);
    let caller = operated.connect(0);
    answers(&caller, 1);
    let done = operated.app(&["rollback", "chat", "--reload"]);
    let said = done.well("rollback").stdout;
    assert!(said.contains("1 instance without a script ended"), "{said}");
    until("the client is disconnected", SOON, || {
        caller.heard().iter().any(|line| line.starts_with("closed"))
    });
    let unknown = operated.app(&["reload", "caht"]).stderr;
    assert!(unknown.contains("there is no application"), "{unknown}");
}

#[test]
fn a_reload_notices_at_once_that_a_script_in_the_folder_is_new_or_gone() {
    let folder = tempfile::tempdir().unwrap();
    let config = Settings::new(&format!("[apps]\nfolder = {:?}\n", folder.path()));
    let (operated, chat) = (Operated::start(&config), folder.path().join("chat"));
    std::fs::create_dir(&chat).unwrap();
    std::fs::write(chat.join("main.asc"), "1;").unwrap();
    operated.app(&["reload", "chat"]).well("reload");
    std::fs::remove_dir_all(&chat).unwrap();
    operated.app(&["reload", "chat"]).well("reload");
}

#[test]
fn each_command_names_an_origin_that_does_not_answer() {
    let config = Settings::new(APPS);
    let mut operated = Operated::start(&config);
    let origins = &mut operated.cluster.origins;
    until("all origins are ready", SOON, || {
        origins.iter().all(Node::is_ready)
    });
    origins[2].process.kill();

    let deployed = operated.deploy(1).stdout;
    let silent = deployed.lines().find(|it| it.contains("no answer from"));
    assert!(
        silent.is_some_and(|it| it.contains("origin-2")),
        "{deployed}"
    );
    let listed = operated.app(&["list"]).well("list").stdout;
    assert!(listed.contains("origin-2 does not answer"), "{listed}");
    let logged = operated.app(&["log", "--json"]).well("log");
    assert!(
        logged.stderr.contains("origin-2 does not answer"),
        "{logged:?}"
    );
    assert!(logged.stdout.contains("\"origin-2\""), "{logged:?}");
    let reloaded = operated.app(&["reload", "chat"]);
    assert!(!reloaded.status.success(), "{reloaded:?}");
    assert!(reloaded.stderr.contains("origin-2 ("), "{reloaded:?}");
}

#[test]
fn a_deployment_names_the_scripts_that_it_leaves_out() {
    let config = Settings::new(APPS);
    let operated = Operated::start(&config);
    let chat = operated.folder.path().join("chat");
    let deep = chat.join("1/2/3/4/5/6/7/8/9");
    std::fs::create_dir_all(&deep).unwrap();
    std::fs::write(deep.join("deep.asc"), "").unwrap();
    let said = operated.deploy(1).stderr;
    assert!(said.contains("8/9\" is left out"), "{said}");

    std::os::unix::fs::symlink("lib", chat.join("linked")).unwrap();
    let mut pipe = Command::new("sh");
    pipe.args([
        "-c",
        r#"tar -cf - -C "$0" chat | "$1" app deploy - --admin "$2""#,
    ]);
    pipe.arg(operated.folder.path())
        .arg(selvage().get_program())
        .arg(operated.admin.to_string());
    let said = Process::spawn("deploy", &pipe)
        .wait(PLAYER)
        .well("deploy")
        .stderr;
    for path in ["9/deep.asc", "chat/linked"] {
        assert!(said.contains(&format!("{path}\" is left out")), "{said}");
    }
}
