//! An application's script is found wherever Flash Media Server finds it. One that cannot be run lets nobody in.

use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, Settings, ports, until_some};

use super::APPS;
use super::served::Served;

const SCRIPT: &[u8] = b"application.onConnect = function (client, name) { return name == 'amy'; };";

/// Does the same. Python's `zipfile` wrote it, with `main.asc` and `lib/names.asc`.
const FAR: &[u8] = include_bytes!("main.far");

impl Served {
    #[track_caller]
    fn admits_only_amy(&self, app: &str) {
        self.connect(app);
        let (_, answer) = self.try_connect(app, "eve");
        assert!(answer.starts_with("not connected"), "{app}: {answer}");
    }
}

#[test]
fn a_script_is_found_in_a_subfolder_in_an_archive_and_in_any_letter_case() {
    let files = [
        ("a/scripts/main.asc", SCRIPT),
        ("b/Scripts/B.JS", SCRIPT),
        ("c/MAIN.ASC", SCRIPT),
        ("d/main.far", FAR),
        ("e/scripts/e.far", FAR),
    ];
    let mut served = Served::start(&files, "");
    for app in ["a", "b", "c", "d", "e"] {
        served.admits_only_amy(app);
    }
    let edge = &mut served.cluster.edges[0];
    let admin = edge.listener("admin").to_string();
    for (folder, name) in [("a", "deployed-a"), ("d", "deployed-d")] {
        let folder = served.path(folder);
        let folder = folder.to_str().unwrap();
        let args = ["app", "deploy", folder, "--name", name, "--admin", &admin];
        Process::selvage("app", args).wait(PLAYER).well("deploy");
        served.admits_only_amy(name);
    }
}

#[test]
fn an_application_whose_script_cannot_be_run_refuses_clients() {
    let files = [
        ("cut/main.far", &FAR[..FAR.len() / 2]),
        ("compiled/main.ase", b"\x07\x00\xad\xde"),
        ("folder/main.asc/readme", b""),
        ("wrong/scripts/main.asc", b"a = ;"),
        ("plain/film.flv", b""),
    ];
    let served = Served::start(&files, "");
    served.connect("plain");
    for (app, why) in [
        ("cut", "main.far: it is not a valid zip archive"),
        ("compiled", "compiled scripts cannot be run"),
        ("folder", "there is no main.asc"),
        ("wrong", "scripts/main.asc:1"),
    ] {
        let (_, answer) = served.try_connect(app, "amy");
        assert!(answer.contains("does not work"), "{app}: {answer}");
        served.until_logged(&[why]);
    }
}

#[test]
fn an_origin_without_a_majority_lists_the_applications_in_its_own_log() {
    let settings = Settings::new(APPS);
    let mut cluster =
        Cluster::start_configured(3, &settings.args(), 1, &["--admin", &ports::any()]);
    let edge = &mut cluster.edges[0];
    let admin = edge.listener("admin").to_string();
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("main.asc"), SCRIPT).unwrap();
    let folder = folder.path().to_str().unwrap();
    let args = ["app", "deploy", folder, "--name", "chat", "--admin", &admin];
    Process::selvage("app", args).wait(PLAYER).well("deploy");
    for origin in &mut cluster.origins {
        origin.process.kill();
    }

    let origin = &mut cluster.origins[1];
    origin.start_again();
    until_some("the origin lists the application", SOON, || {
        let log = origin.process.stderr();
        let listed = log.find("applications with scripts")?;
        let sent = log.find("the list of applications is complete")?;
        assert!(listed < sent, "{log}");
        Some(())
    });
    let url = format!("rtmp://{}/chat", cluster.edges[0].addr);
    let eve = Caller::connect(&url, "eve");
    cluster.origins[0].start_again();
    let answer = until_some("an answer", SOON, || eve.heard().into_iter().next());
    assert!(answer.starts_with("not connected"), "{answer}");
}
