//! By default, a guard keeps strangers out, and they stay out after the guard is gone.

use selvage_cluster_tests::lab::access::{SIGNING_SECRET, token};
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::{SOON, Server, http, ports, until};

/// Whether the gate lets a viewer ask for a recording, which does not exist.
fn admits(server: &Server, stream: &str, query: &str) -> bool {
    let target = format!("/recordings/{stream}.flv?{query}");
    http::get(server.rtmp, &target).unwrap().0 == 404
}

/// Whether a command for the shared object of an application succeeds.
fn so(server: &Server, verb: &str, app: &str, rest: &str) -> bool {
    let line = format!("so {verb} --persistent rtmp://{}/{app} {rest}", server.rtmp);
    server.plan.run(&line).status.success()
}

#[test]
fn an_application_stays_closed_without_its_script_until_it_is_forgotten() {
    let plan = Server::plan().config("apps.folder = 'apps'");
    std::fs::create_dir_all(plan.path("apps/club")).unwrap();
    let script = "application.onConnect = function () { return false; };";
    plan.write("apps/club/main.asc", script);
    let server = plan.start();
    let connects = |server: &Server, app| Raw::connect(server.rtmp, app).is_ok();
    until("an application without a script is open", SOON, || {
        connects(&server, "other")
    });
    assert!(!connects(&server, "club"));
    assert!(!server.cli("app forget club").status.success());

    let plan = server.stop();
    std::fs::remove_dir_all(plan.path("apps")).unwrap();
    let server = plan.start();
    until("the edge is ready", SOON, || connects(&server, "other"));
    assert!(!connects(&server, "club") && !admits(&server, "club/a", ""));
    server.tell("app forget club");
    assert!(connects(&server, "club") && admits(&server, "club/a", ""));
}

#[test]
fn a_key_for_viewers_or_readers_keeps_others_out_until_its_path_is_opened() {
    let mut server = Server::plan().start();
    let key = server.tell("key new club --may play --on live/club --for 30d");
    let query = format!("key={}", key.trim());
    assert!(!admits(&server, "live/club", "") && admits(&server, "live/club", &query));
    assert!(admits(&server, "live/other", ""));

    let team = server.tell("key new team --may read,write --on notes");
    let app = format!("notes?key={}", team.trim());
    assert!(so(&server, "set", &app, "board a=1") && so(&server, "get", &app, "board a"));
    assert!(!so(&server, "get", "notes", "board a"));

    server.tell("key revoke club");
    server.restart();
    until("the edge is ready", SOON, || {
        admits(&server, "live/other", "")
    });
    assert!(!admits(&server, "live/club", "") && !admits(&server, "live/club", &query));
    assert!(server.tell("key list").contains("without a key: live/club"));
    server.tell("key open live/club");
    assert!(admits(&server, "live/club", ""));
}

#[test]
fn a_token_for_another_audience_opens_nothing() {
    let plan = Server::plan().config("[access.tokens]\nabout = ['play']\nkey_file = 'secret'");
    plan.write("secret", SIGNING_SECRET);
    let server = plan.start();
    let opens = |claims| admits(&server, "live/a", &format!("token={}", token(claims)));
    assert!(opens(r#"{"on": "live"}"#) && !opens(r#"{"on": "live", "aud": "another"}"#));
}

#[test]
fn a_visitor_who_may_only_append_does_not_shorten_a_list() {
    let server = Server::with_config("[[access.allow]]\nmay = ['append']\non = 'show'");
    let key = server.tell("key new guest --may append --on quiz");
    for app in ["show".to_owned(), format!("quiz?key={}", key.trim())] {
        let url = format!("rtmp://{}/{app}", server.rtmp);
        let append = |item: &str| {
            let line = format!("so append --persistent --max 1 {url} room chat {item}");
            server.plan.run(&line)
        };
        let lengths = ["1", "2"].map(|item| append(item).well("append").stdout);
        assert_eq!(lengths, ["1\n", "2\n"]);
        let large = append(&format!("\"{}\"", "x".repeat(16_000)));
        assert!(
            large.stderr.contains("at most 512 bytes"),
            "{}",
            large.stderr
        );
    }
}

#[test]
fn an_srt_port_needs_a_passphrase() {
    let server = Server::plan().start();
    for options in ["", "&passphrase=0123456789&enforced_encryption=0"] {
        let url = format!("srt://{}?mode=listener{options}", ports::free(1)[0]);
        let said = server.cli(&format!("channel camera set main {url} --confirm-host"));
        assert!(said.stderr.contains("anybody could"), "{}", said.stderr);
    }
}
