//! An application moves from Adobe's server with its stored objects.

use selvage_cluster_tests::lab::process::Finished;
use selvage_cluster_tests::lab::{Cluster, Process, SOON, ports};

const AMF0: &[u8] = include_bytes!("../../../../proto/fuzz/corpus/script_fso/amf0");
const AMF3: &[u8] = include_bytes!("../../../../proto/fuzz/corpus/script_fso/amf3");

fn selvage(args: &[&str]) -> Finished {
    Process::selvage("selvage", args.to_vec()).wait(SOON)
}

fn folder(files: &[(&str, &[u8])]) -> (tempfile::TempDir, String) {
    let folder = tempfile::tempdir().unwrap();
    let app = folder.path().join("chat");
    for (path, bytes) in files {
        std::fs::create_dir_all(app.join(path).parent().unwrap()).unwrap();
        std::fs::write(app.join(path), bytes).unwrap();
    }
    (folder, app.to_str().unwrap().to_owned())
}

#[test]
fn objects_are_imported_once_and_replace_none_unasked() {
    let (_folder, app) = folder(&[
        ("sharedobjects/_definst_/board.fso", AMF0),
        ("sharedobjects/room/a/board.fso", AMF3),
        ("sharedobjects/room/odd.fso", b"another format"),
    ]);
    let admin = ports::free(1)[0].to_string();
    let cluster = Cluster::start_configured(1, &[], 1, &["--admin", &admin]);
    let url = |app: &str| format!("rtmp://{}/{app}", cluster.edges[0].addr);
    let get = |app: &str, name: &str| selvage(&["so", "get", &url(app), name]).well("get").stdout;
    let import = |more: &[&str]| {
        let done = selvage(&[&["app", "import", &app, "--admin", &admin], more].concat());
        let results: Vec<&str> = done
            .stdout
            .lines()
            .filter_map(|it| it.split(": ").nth(1))
            .collect();
        assert_eq!(
            done.status.success(),
            !results.contains(&"failed"),
            "{}",
            done.stderr
        );
        results.join(" ")
    };
    assert_eq!(import(&[]), "imported imported failed");
    let slots = get("chat", "board");
    assert!(
        slots.contains("count=3\n") && slots.contains(r#"owner={"age":30,"topic":"Weaving é"}"#),
        "{slots}"
    );
    assert_eq!(get("chat/room", "a/board"), slots);

    selvage(&["so", "set", &url("chat"), "board", "new=1"]).well("set");
    assert_eq!(import(&[]), "failed unchanged failed");
    assert!(get("chat", "board").contains("new=1"));
    assert_eq!(import(&["--replace"]), "imported unchanged failed");
    assert_eq!(get("chat", "board"), slots);

    selvage(&["so", "set", &url("chat/room"), "odd", "a=1", "--persistent"]).well("set");
    assert_eq!(
        import(&["--name", "moved", "--from", &url("chat")]),
        "imported imported imported"
    );
    assert_eq!(
        (get("moved", "board"), get("moved/room", "odd")),
        (slots, "a=1\n".to_owned())
    );
}

#[test]
fn the_check_names_formats_files_settings_and_hosts() {
    let (_folder, app) = folder(&[
        (
            "main.asc",
            b"function f(v) {\nStream.get('f4f:a');\nv.load('http://api.example/?key=secret'); }",
        ),
        (
            "Application.xml",
            b"<Application><Recording><MaxDuration>60</MaxDuration></Recording></Application>",
        ),
        ("sharedobjects/_definst_/board.fso", AMF0),
    ]);
    let mut expected = vec![
        "main.asc:2: f4f:",
        "main.asc:3: apps.connect does not list api.example, port 80",
        "Application.xml:1: MaxDuration",
        "sharedobjects/_definst_/board.fso: ",
    ];
    for more in [&[][..], &["--connect", "*.example"]] {
        let done = selvage(&[&["app", "check", &app], more].concat());
        let lines: Vec<&str> = done.stdout.lines().collect();
        assert!(
            !done.status.success() && lines.len() == expected.len(),
            "{lines:#?}"
        );
        assert!(
            lines
                .iter()
                .zip(&expected)
                .all(|(line, start)| line.starts_with(start)),
            "{lines:#?}"
        );
        assert!(!done.stdout.contains("secret"));
        expected.remove(1);
    }
}
