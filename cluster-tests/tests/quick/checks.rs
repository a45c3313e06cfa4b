//! `selvage init` and `--check`, which start no server.

use std::fs;
use std::path::Path;

use selvage_cluster_tests::lab::api::TOKEN;
use selvage_cluster_tests::lab::process::{PLANTED, selvage};
use selvage_cluster_tests::lab::{Finished, Process, SOON, Server, Settings, ports};

fn run(folder: &Path, words: &str) -> Finished {
    Server::in_folder(folder).run(words)
}

#[test]
fn what_init_writes_is_valid_also_without_its_comment_signs() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    run(folder, "init").well("init");
    let checked = run(folder, "serve --check").well("--check");
    assert!(
        checked
            .stdout
            .contains("record.streams = [\"live/*\"]  # default"),
        "{}",
        checked.stdout
    );
    assert!(!folder.join("selvage-data").exists());
    assert!(run(folder, "init").stderr.contains("exists"));
    let text = std::fs::read_to_string(folder.join("selvage.toml")).unwrap();
    // A domain and the table `tls` exclude each other.
    let lines = text.lines().filter(|line| !line.starts_with("#domain"));
    let lines = lines.map(|line| {
        line.strip_prefix('#')
            .filter(|it| it.contains(" = ") && !it.starts_with(' '))
            .unwrap_or(line)
    });
    let text = lines
        .collect::<Vec<_>>()
        .join("\n")
        .replace("/etc/selvage", "none");
    std::fs::write(folder.join("selvage.toml"), text).unwrap();
    let refused = run(folder, "serve --check");
    assert!(
        refused.status.code() == Some(64) && refused.stderr.contains("none/"),
        "{}",
        refused.stderr
    );
}

#[test]
fn a_check_names_the_line_the_role_and_what_has_no_effect() {
    let folder = tempfile::tempdir().unwrap();
    let rule = |on: &str| format!("[[access.allow]]\nmay = ['play']\n{on}\n");
    let third = rule("on = 'a'") + &rule("from = ['10.0.0.0/8']") + &rule("from = ['nowhere']");
    let misspelt = rule("on = 'a'") + &rule("no = 'b'");
    for (command, text, code, said) in [
        ("serve", third.as_str(), 64, "file:9: `access.allow.2.from`"),
        ("serve", misspelt.as_str(), 64, "file:6: unknown key"),
        (
            "serve",
            "[recrod]\nstreams = []",
            64,
            "did you mean `record`",
        ),
        (
            "serve",
            "[cluster]\npeers = []",
            64,
            "is a key of `selvage origin`",
        ),
        ("serve", "origins = ['a:1']", 64, "is for clusters"),
        (
            "edge --origins a:1",
            "[record]\nstreams = []",
            64,
            "`record` is a key of an origin",
        ),
        (
            "edge --origins a:1",
            "listen = '0.0.0.0:9350'",
            64,
            "`listen` is a key of an origin",
        ),
        (
            "origin",
            "[listen]\nrtmp = '0.0.0.0:1935'",
            64,
            "`listen` is a key of an edge",
        ),
        (
            "origin",
            "[limits]\nconnections = 5",
            64,
            "`limits.connections` is a key of an edge",
        ),
        ("origin", "link.secret_file = './none'", 64, "none"),
        (
            "edge --origins a:1",
            "tls = { cert = 'a', key = 'b' }",
            0,
            "tls.cert has no effect without listen.rtmps",
        ),
    ] {
        std::fs::write(folder.path().join("file"), text).unwrap();
        let done = run(folder.path(), &format!("{command} --config file --check"));
        assert!(
            done.status.code() == Some(code) && done.stderr.contains(said),
            "{command}, {text}: {}",
            done.stderr
        );
    }
}

#[test]
fn check_tries_what_the_configuration_names() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("file"), "").unwrap();
    let (taken, free) = (
        std::net::TcpListener::bind(ports::any()).unwrap(),
        ports::free(1)[0],
    );
    let in_use = format!(
        "listen.rtmps = '{}'\ntls.self_signed = true",
        taken.local_addr().unwrap()
    );
    let twice = format!(
        "listen.rtmps = '{free}'\ntls.self_signed = true\nfms_admin.listen = '{free}'\nfms_admin.users_file = 'file'"
    );
    let url = format!("jobs.hosts = ['rtmp://example.com/live/{PLANTED}']");
    let [listed, misplaced] = [
        format!("[[access.allow]]\nkey = ['{PLANTED}']"),
        format!("[[pull]]\nstreams = 'live/a'\nurl_file = 'rtsp://amy:{PLANTED}@camera/a'"),
    ];
    for (text, code, message) in [
        (listed.as_str(), 64, "***"),
        (&misplaced, 64, "looks like a URL"),
        ("jobs.hosts = ['a.com:99999']", 64, "matches no host"),
        (
            "vod.folder = 'none'",
            64,
            "`vod.folder` is none, which cannot be used",
        ),
        (
            "apps.folder = 'file'",
            64,
            "`apps.folder` is file, which cannot be used",
        ),
        (
            "record.files.folder = 'file/films'",
            64,
            "file is no folder",
        ),
        (
            "record.folder = '/proc/recordings'",
            64,
            "`record.folder` is /proc/recordings",
        ),
        (
            "jobs.ffmpeg = 'none/ffmpeg'",
            64,
            "none/ffmpeg cannot be used",
        ),
        (&url, 64, "entry 1 of `jobs.hosts` matches no host"),
        (&twice, 64, "both have port"),
        (
            "[push]\nstreams = 'live/a'",
            64,
            "write [[push]], with two brackets",
        ),
        ("jobs.hosts = 1", 64, r#"such as hosts = ["a", "b"]"#),
        (
            "events.url = 'http://127.0.0.1/'\nevents.secret_file = 'file'",
            64,
            "events.secret_file: it is empty",
        ),
        ("record.max_age = '3m'", 64, "write 6min or 6months"),
        (&in_use, 0, "which is in use"),
        ("record.files.folder = 'new/films'", 0, ""),
    ] {
        fs::write(folder.path().join("selvage.toml"), text).unwrap();
        let (mut command, any) = (selvage(), ports::any());
        command.args([
            "serve", "--check", "--rtmp", &any, "--http", &any, "--admin", &any,
        ]);
        let done = Process::spawn("--check", command.current_dir(&folder)).wait(SOON);
        assert!(
            done.status.code() == Some(code) && done.stderr.contains(message),
            "{text}: {done:?}"
        );
    }
    assert_eq!(
        fs::read_dir(&folder).unwrap().count(),
        2,
        "--check has created something"
    );
}

#[test]
fn a_short_admin_token_gets_a_warning() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("token");
    let settings = Settings::new(&format!(
        "admin.token_file = {file:?}\ndata = {:?}",
        folder.path()
    ));
    for (token, is_short) in [("s3same", true), (TOKEN, false)] {
        std::fs::write(&file, token).unwrap();
        let args = [&["serve", "--check"][..], &settings.args()].concat();
        let said = Process::selvage("check", args).wait(SOON).stderr;
        assert_eq!(said.contains("fewer than 16"), is_short, "{said}");
        assert!(!said.contains(token), "{said}");
    }
}
