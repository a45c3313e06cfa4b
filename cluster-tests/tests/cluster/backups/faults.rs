//! Backups that fail or are killed, and archives that cannot be restored.

use std::fs;
use std::io::Write as _;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use selvage_cluster_tests::lab::{Process, SOON, http, ports, until};
use serde_json::{Value, json};

use super::server::{Machine, record, until_has};

impl Machine {
    /// Runs a command that must fail, and returns what it prints.
    #[track_caller]
    pub(super) fn refuses(&self, words: &str, why: &str) -> String {
        let done = self.run(words);
        assert!(
            done.status.code() == Some(1) && done.stderr.contains(why),
            "{words}: {done:?}"
        );
        done.stdout
    }
}

fn names(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).into_iter().flatten();
    entries
        .map(|it| it.unwrap().file_name().into_string().unwrap())
        .collect()
}

#[test]
fn a_restore_refuses_what_is_not_whole_and_replaces_nothing() {
    let machine = Machine::new(None);
    let server = machine.serve("selvage-data");
    let backup = |words: &str| format!("backup {words} --admin {}", server.api.addr);
    record(&server, "a", 1);
    machine.json(&backup("full.tar"));
    let full = fs::read(machine.path("full.tar")).unwrap();
    let mode = fs::metadata(machine.path("full.tar"))
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
    machine.refuses(&backup("full.tar"), "it exists");
    record(&server, "b", 2);
    let next = machine.json(&backup("next.tar --base full.tar"));
    assert_eq!(
        (&next["reused_segments"], &next["bases"]),
        (&json!(1), &json!(["full.tar"]))
    );
    let find = |file: &[u8], text: &str| {
        file.windows(text.len())
            .position(|it| it == text.as_bytes())
    };
    assert_eq!(
        find(&fs::read(machine.path("next.tar")).unwrap(), "frame 1 0;"),
        None
    );
    let mut piped = machine.command(&backup("- --no-media"));
    let piped = piped.output().unwrap();
    assert!(piped.status.success() && find(&piped.stdout, "frame 1 0;").is_none());
    fs::write(machine.path("piped.tar"), piped.stdout).unwrap();
    assert_eq!(machine.json("restore piped.tar --check")["media"], false);

    let changed = |text: &str, byte: u8| {
        let mut file = full.clone();
        file[find(&full, text).unwrap() + text.len()] = byte;
        file
    };
    for (file, why) in [
        (full[..full.len() - 512].to_vec(), "truncated"),
        (changed("frame 1 ", b'x'), "live/a, 3 s from"),
        (changed("state/0", b'x'), "damaged between byte"),
        (changed("format ", b'3'), "use a later release"),
        (b"something else".to_vec(), "no backup"),
    ] {
        fs::write(machine.path("bad.tar"), file).unwrap();
        machine.refuses("restore bad.tar --check", why);
        machine.refuses("restore bad.tar --data new/data", why);
        assert!(!machine.path("new").exists(), "{why}");
    }
    fs::rename(machine.path("full.tar"), machine.path("moved.tar")).unwrap();
    machine.refuses(
        "restore next.tar --data new",
        "an earlier backup is needed: full.tar",
    );
    assert_eq!(
        machine.json(&backup("again.tar --base next.tar"))["reused_segments"],
        1
    );
    machine.refuses("restore moved.tar", "a running server");
    machine.json("restore next.tar --base moved.tar --data new");
    machine.refuses("restore moved.tar --data new", "not empty");
    until_has(&machine.open("new"), &[("a", 1), ("b", 2)]);

    let folder = machine.path("selvage-data/origin-0/recordings/live/_definst_/a");
    let segment = folder.join(&names(&folder)[0]);
    fs::write(&segment, vec![0; fs::read(&segment).unwrap().len()]).unwrap();
    let report = machine.refuses(&backup("short.tar --json"), "incomplete");
    let report: Value = serde_json::from_str(&report).unwrap();
    assert!(
        report["complete"] == false && report["missing"][0].to_string().contains("live/a"),
        "{report}"
    );
    machine.refuses("restore short.tar --data short", "--partial");
    let partial = machine.json("restore short.tar --data short --partial");
    assert_eq!(
        (&partial["segments"], &partial["missing"]),
        (&json!(1), &report["missing"])
    );
}

#[test]
fn a_killed_backup_is_no_backup_and_the_next_one_removes_its_file() {
    let machine = Machine::new(None);
    // A node that says who it is, and answers nothing else.
    let node = TcpListener::bind((ports::host(), 0)).unwrap();
    let words = format!("backup backups/ --admin {}", node.local_addr().unwrap());
    std::thread::spawn(move || {
        let mut held = Vec::new();
        for mut client in node.incoming().flatten() {
            // A backup may be killed before it sends its request.
            if http::read_head(&mut client).is_ok_and(|it| it.contains("/role")) {
                let body = r#"{"role":"admin","version":"0.4.0"}"#;
                write!(
                    client,
                    "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}",
                    body.len()
                )
                .unwrap();
            }
            held.push(client);
        }
    });
    let folder = machine.path("backups");
    let start = |before: &[String]| {
        let backup = Process::spawn("backup", &machine.command(&words));
        until("it writes a file", SOON, || {
            let is_begun = |it: &String| fs::metadata(folder.join(it)).is_ok_and(|it| it.len() > 0);
            names(&folder)
                .iter()
                .any(|it| !before.contains(it) && is_begun(it))
        });
        backup
    };
    start(&[]).kill();
    let left = names(&folder);
    machine.refuses("restore backups --check", "no backup there");
    machine.refuses(&format!("restore backups/{} --check", left[0]), "truncated");
    let mut next = start(&left);
    next.terminate();
    assert_eq!(next.wait(SOON).status.code(), Some(5));
    assert_eq!(names(&folder), [""; 0]);
}
