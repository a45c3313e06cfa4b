//! The console in a browser: what is live in the cluster, players, cameras, and origins that are killed.

use std::time::Duration;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::browser::{Libraries, browse, until_said};
use selvage_cluster_tests::lab::peer::publish;
use selvage_cluster_tests::lab::{Cluster, Dev, PLAYER, Process, http, until};

/// Runs a script in which `ONE` and `OTHER` stand for the addresses of two edges.
fn browse_at(edges: [std::net::SocketAddr; 2], script: &str) -> Process {
    let [one, other] = edges.map(|edge| edge.to_string());
    browse(&script.replace("ONE", &one).replace("OTHER", &other))
}

/// `selvage dev` with three origins, and the addresses of its two edges. Only pages of 127.0.0.1 may kill origins.
pub(super) fn dev_at_localhost(libraries: Libraries) -> (Process, [std::net::SocketAddr; 2]) {
    let args =
        "dev --origins 3 --edges 2 --rtmp-port 0 --rtmps-port 0 --http-port 0 --admin-port 0";
    let folder = libraries.setting();
    let more = ["--player-libraries", folder.to_str().unwrap()];
    let mut dev = Process::selvage("dev", args.split(' ').chain(more));
    let edges = ["edge-0", "edge-1"].map(|edge| dev.listening(edge, "rtmp"));
    (dev, edges)
}

/// Tests with several pages take longer than one player.
const PAGES: Duration = PLAYER.saturating_mul(3);

#[test]
fn an_edge_without_the_console_shows_nothing_of_the_cluster() {
    let cluster = Cluster::start(1, 1);
    let addr = cluster.edges[0].addr;
    let (_, page) = http::get(addr, "/").unwrap();
    assert!(
        page.contains("player.js") && !page.contains("console.js"),
        "{page}"
    );
    assert_eq!(http::get(addr, "/selvage/cluster").unwrap().0, 404);
}

#[test]
fn other_websites_cannot_kill_an_origin() {
    let mut dev = Dev::start(1, 1);
    let edge = dev.rtmp(0);
    let ask = |host: &str, origin: &str| {
        let mut curl = selvage_cluster_tests::lab::peer::program("curl", "curl");
        curl.args(["-s", "-X", "POST", "-o", "/dev/null", "-w", "%{http_code}"]);
        curl.args([
            "-H",
            &format!("Host: {host}"),
            "-H",
            &format!("Origin: {origin}"),
        ]);
        curl.arg(format!("http://{edge}/selvage/origins/origin-0/kill"));
        Process::spawn("curl", &curl)
            .wait(PLAYER)
            .well("curl")
            .stdout
    };
    let seen = || http::get(edge, "/selvage/cluster").unwrap().1;
    until("the console shows the origin", PLAYER, || {
        seen().contains(r#""answers":true"#)
    });
    let own = format!("localhost:{}", edge.port());
    assert_eq!(ask(&own, "https://evil.example"), "403");
    assert_eq!(ask("evil.example", "http://evil.example"), "403");
    assert_eq!(ask(&own, "null"), "403");
    // Only a running origin can be killed, so the refused requests had no effect.
    assert_eq!(ask(&own, &format!("http://{own}")), "200");
    // It cannot be killed twice.
    assert_eq!(ask(&own, &format!("http://{own}")), "404");
    until("the console shows that it is away", PLAYER, || {
        seen().contains(r#""answers":false"#)
    });
    until("the origin is back", PLAYER, || {
        seen().contains(r#""answers":true"#)
    });
}

mod needs_system {
    use super::*;

    #[weight(graphical)]
    #[test]
    fn visitors_see_the_streams_of_all_edges_that_they_may_play() {
        let config = r#"
            http = { console = true }
            access = { open = true, allow = [{ may = ["play"], on = "live" }, { may = ["play"], key = "k" }] }"#;
        let mut cluster = Cluster::with_config(3, "", 2, config);
        let name = "<script>alert(1)<%2Fscript>\u{202e}'\"x";
        let _publishers = [
            (0, "live", "a".to_owned()),
            (1, "live", name.to_owned()),
            (1, "live", "x".repeat(200)),
            (1, "secret", "b".to_owned()),
        ]
        .map(|(edge, app, name)| publish(Fixture::H264, &cluster.url(edge, app, &name)));
        let script = r#"
            const page = await browser.newPage({ viewport: { width: 1200, height: 900 } });
            page.on("pageerror", (error) => { throw error; });
            page.on("request", (request) => {
                if (!/^(blob:)?http:\/\/ONE\//.test(request.url())) throw new Error(`to another host: ${request.url()}`);
            });
            await page.goto("http://ONE/");
            await sees(page, "live/a");
            await sees(page, "live/<script>alert(1)<%2Fscript>\ufffd'\"x");
            await sees(page, "x".repeat(200));
            await sees(page, "H.264 + AAC");
            await sees(page, "bit/s");
            // Every card has a picture with more than one colour.
            await page.waitForFunction(() => [...document.querySelectorAll("canvas")].every((canvas) => {
                const { data } = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
                return new Set(new Uint32Array(data.buffer)).size > 10;
            }));
            if (await page.getByText("secret").count()) throw new Error("a secret stream is shown");
            await page.goto("http://ONE/?key=k");
            await sees(page, "secret/b");
            await page.getByRole("link", { name: "secret/b" }).click();
            await page.waitForFunction(() => document.querySelector("video").currentTime > 1);
            const viewers = await browser.newPage();
            await viewers.goto("http://OTHER/?key=k");
            await viewers.getByRole("listitem").filter({ hasText: "secret/b" }).getByText("1 viewer").waitFor();
            console.log("seen");
            await sees(viewers, "does not answer");"#;
        let edges = [0, 1].map(|edge: usize| cluster.edges[edge].addr);
        let mut pages = browse_at(edges, script);
        until_said(&mut pages, "seen");
        let (code, _) = http::get(edges[0], "/selvage/pictures/secret/b").unwrap();
        assert_eq!(code, 403);
        // The console leaves out the streams of an origin that does not answer within a second.
        until("the console lists the public stream", PLAYER, || {
            let (_, seen) = http::get(edges[1], "/selvage/cluster").unwrap();
            assert!(!seen.contains("secret"), "{seen}");
            seen.contains("live/a")
        });
        cluster.origins[0].process.kill();
        pages.wait(PAGES).well("the pages");
    }

    #[weight(graphical)]
    #[test]
    fn tabs_of_two_edges_race_and_show_a_camera() {
        let (_dev, edges) = dev_at_localhost(Libraries::Absent);
        let script = r##"
            const context = await browser.newContext();
            const tabs = [];
            for (const edge of ["ONE", "OTHER", "ONE", "OTHER"]) {
                const page = await context.newPage();
                await page.goto(`http://${edge}/selvage/objects?app=chat/room1&object=race`);
                await sees(page, `Connected to ${edge}.`);
                // A tab that races gets "change" only if it is late by chance, so the first tab only watches.
                if (tabs.length > 0) await page.getByLabel("Race").check();
                tabs.push(page);
            }
            const count = () => tabs[0].locator("#changes tr").count();
            const codes = new Set();
            for (const began = Date.now(); !["success", "reject", "change"].every((code) => codes.has(code)); ) {
                if (Date.now() - began > 80000) throw new Error(`the race has shown only ${[...codes]}`);
                await tabs[0].waitForTimeout(100);
                for (const tab of tabs) {
                    (await tab.locator("#changes tr").evaluateAll((rows) => rows.map((row) => row.dataset.code))).forEach((code) => codes.add(code));
                }
            }
            await tabs[0].getByRole("button", { name: "Kill the leading origin" }).click();
            await sees(tabs[0], "was killed");
            const before = await count();
            while ((await count()) < before + 3) await tabs[0].waitForTimeout(100);
            const winners = async () => Promise.all(tabs.map((tab) => tab.locator("#slots").innerText()));
            for (const tab of tabs) await tab.getByLabel("Race").uncheck();
            while (new Set(await winners()).size > 1) await tabs[0].waitForTimeout(100);
            await Promise.all(tabs.map((tab) => tab.close()));

            const camera = await context.newPage();
            await camera.goto("http://ONE/selvage/publish");
            await camera.getByLabel("Stream").fill("live/camera");
            await camera.getByRole("button", { name: "Start" }).click();
            await sees(camera, "You are live.");
            const viewer = await context.newPage();
            await viewer.goto("http://OTHER/");
            await viewer.getByRole("link", { name: "live/camera" }).click();
            await viewer.waitForFunction(() => document.querySelector("video").currentTime > 1);
            await camera.bringToFront();
            await camera.getByRole("button", { name: "Stop" }).click();
            await sees(camera, "You are not live any more.");
            console.log("done");"##;
        let said = browse_at(edges, script)
            .wait(PAGES)
            .well("the pages")
            .stdout;
        assert_eq!(said.trim(), "done");
    }
}
