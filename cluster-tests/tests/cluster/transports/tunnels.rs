//! RTMP inside HTTP: old players over RTMPT, and pages over WebSockets.

use std::path::Path;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::browser::Browser;
use selvage_cluster_tests::lab::peer::{self, program, publish_fast};
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, http, ports, until};
use selvage_cluster_tests::target::target_dir;

/// A page that uses a shared object with the client that the edge serves.
const PAGE: &str = r#"<!doctype html><meta charset="utf-8">
    <script type="module">
        import { NetConnection, SharedObject } from "http://EDGE/selvage/client/index.js";
        const report = (text) => fetch("/report?" + encodeURIComponent(text));
        try {
            const connection = new NetConnection();
            await connection.connect("ws://EDGE/chat/room1");
            const board = SharedObject.getRemote("board");
            board.client.say = (text) => report(`heard ${text}`);
            board.addEventListener("sync", ({ changes }) => {
                const codes = changes.map(({ code, name }) => `${code} ${name}`);
                report(`${codes} ${JSON.stringify(board.data)}`);
            });
            await board.connect(connection);
            board.setProperty("NAME", { text: "<b>Zoë</b> \u202e", list: [1, true, null], at: new Date(7) });
            board.send("say", "hello from NAME");
            await connection.call("nothing").catch((error) => report(`refused ${error.message}`));
        } catch (error) {
            report(`error ${error}`);
        }
    </script>"#;

#[test]
fn pages_of_others_may_not_connect_and_the_client_has_types() {
    let cluster = Cluster::start(1, 1);
    let edge = cluster.edges[0].addr;
    let mut curl = program("curl", "curl");
    curl.args(["--silent", "--include", "--max-time", "40", "--http1.1"]);
    for header in [
        "Connection: Upgrade",
        "Upgrade: websocket",
        "Sec-WebSocket-Version: 13",
        "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==",
        "Origin: https://evil.example",
    ] {
        curl.args(["--header", header]);
    }
    curl.arg(format!("http://{edge}/chat"));
    let said = Process::spawn("curl", &curl).wait(PLAYER).stdout;
    assert!(
        said.contains(" 403 ") && said.contains("http.pages"),
        "{said}"
    );

    let folder = tempfile::tempdir().unwrap();
    let project = Path::new(env!("CARGO_MANIFEST_DIR")).join("../client/web");
    let mut tsc = program("node", "nodejs");
    tsc.arg(target_dir().join("peers/node/node_modules/typescript/bin/tsc"));
    tsc.arg("--project").arg(project);
    tsc.arg("--outDir").arg(folder.path());
    let checked = Process::spawn("tsc", &tsc).wait(PLAYER);
    assert!(checked.status.success(), "{}", checked.stdout);
    let types = std::fs::read_to_string(folder.path().join("object.d.ts")).unwrap();
    assert!(
        types.contains("(name: Name, value?: Data[Name] | null): void;"),
        "{types}"
    );
}

mod needs_system {
    use super::*;

    #[test]
    fn rtmpdump_records_over_rtmpt_and_tls() {
        let cluster = Cluster::start_with(1, 2, &["--rtmps", &ports::any(), "--tls-self-signed"]);
        let rtmps = cluster.edges[1].listener("rtmps");
        let [near, far] = [0, 1].map(|edge: usize| cluster.edges[edge].addr);
        let _publisher = publish_fast(Fixture::H264, &format!("rtmpt://{near}/live/a"));
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("dump.flv");
        for url in [
            format!("rtmpt://{far}/live/a"),
            format!("rtmps://{rtmps}/live/a"),
            format!("rtmpts://{rtmps}/live/a"),
        ] {
            let _recorder = peer::rtmpdump(&url, &file);
            until(&format!("rtmpdump has recorded {url}"), PLAYER, || {
                file.metadata().is_ok_and(|file| file.len() > 150_000)
            });
            std::fs::remove_file(&file).unwrap();
        }
        let metrics = http::get(cluster.edges[1].http, "/metrics").unwrap().1;
        assert!(metrics.contains("protocol=\"rtmpt\"} 2"), "{metrics}");
    }

    #[weight(graphical)]
    #[test]
    fn pages_share_objects_with_each_other_and_with_other_clients() {
        let mut cluster = Cluster::start(3, 2);
        let open = |edge: usize, name: &str| {
            let addr = cluster.edges[edge].addr.to_string();
            Browser::open(&PAGE.replace("EDGE", &addr).replace("NAME", name))
        };
        let pages = [open(0, "amy"), open(1, "bob")];
        let hears = |page: &Browser, text: &str| {
            until(text, PLAYER, || {
                let reports = page.reports();
                let errors = reports.iter().any(|report| report.starts_with("error"));
                assert!(!errors, "{reports:?}");
                let text = text.replace(' ', "%20");
                reports.iter().any(|report| report.contains(&text))
            });
        };
        for page in &pages {
            hears(page, "success");
            hears(page, "refused Method not found");
        }
        hears(&pages[0], "change bob");
        hears(&pages[1], "heard hello from bob");
        let url = format!("rtmp://{}/chat/room1", cluster.edges[0].addr);
        let so = |words: &[&str]| {
            let mut command = selvage();
            command.args(["so", words[0], &url]).args(&words[1..]);
            Process::spawn("selvage so", &command)
                .wait(SOON)
                .well("selvage so")
        };
        let got = so(&["get", "board", "amy"]).stdout;
        assert!(got.contains("<b>Zoë</b>"), "{got}");
        so(&["set", "board", "carl=5"]);
        hears(&pages[1], "change carl");
        // Edges and pages do not notice the loss of an origin.
        cluster.origins[0].process.kill();
        so(&["set", "board", "dora=6"]);
        hears(&pages[0], "change dora");
    }
}
