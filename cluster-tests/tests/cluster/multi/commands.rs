//! `selvage call`, and `selvage publish` to several servers.

use selvage_cluster_tests::lab::{Finished, Process, SOON, ports};

use super::ScriptedCluster;

fn closed(path: &str) -> String {
    format!("rtmp://{}/{path}", ports::free(1)[0])
}

#[test]
fn a_call_is_carried_out_once_or_at_each_server() {
    let setup = ScriptedCluster::start(&["a", "b"]);
    let call = |words: &[&str]| -> Finished {
        Process::selvage("call", [&["call"], words].concat()).wait(SOON)
    };
    let (one, other, closed) = (setup.url(0, "a"), setup.url(1, "a"), closed("app/a"));
    assert_eq!(
        call(&[&closed, &one, &other, "add", "-5"])
            .well("call")
            .stdout,
        "-5\n"
    );
    let who = call(&["--connect-arg", "\"amy\"", &one, "who", "1", "{}"]);
    assert_eq!(who.well("call").stdout, "\"amy/2\"\n");

    let elsewhere = setup.url(1, "b");
    let each = call(&["--each", &one, &elsewhere, "add", "2"])
        .well("call")
        .stdout;
    let lines: Vec<serde_json::Value> = each.lines().map(|it| it.parse().unwrap()).collect();
    let line = |url, result| serde_json::json!({ "url": url, "result": result });
    assert_eq!(lines, [line(&one, -3), line(&elsewhere, 2)]);

    let failures: [(&[&str], _, _); 4] = [
        (&[&one, "lacking"], 4, "lacking"),
        (
            &["--connect-arg", "\"mallory\"", &one, "who"],
            3,
            "not on the list",
        ),
        (
            &["--all", &one, &closed, "add"],
            3,
            closed.split('/').nth(2).unwrap(),
        ),
        (&[&one, "add", "five"], 2, "not JSON"),
    ];
    std::thread::scope(|scope| {
        for (words, code, why) in failures {
            scope.spawn(move || {
                let done = call(words);
                assert!(
                    done.status.code() == Some(code) && done.stderr.contains(why),
                    "{done:?}"
                );
            });
        }
    });
}
