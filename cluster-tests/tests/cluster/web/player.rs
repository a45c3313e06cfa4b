//! The player page and the routes of hls.js and mpegts.js, at edges with and without these libraries.

use selvage_cluster_tests::lab::browser::{Libraries, browse, until_said};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::fixture::Fixture;
use selvage_cluster_tests::lab::peer::{program, publish};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, http, ports};

use super::watch::publish_large;

/// The packages, and the file of each that an edge serves.
const FILES: [(&str, &str); 2] = [
    ("hls.js", "dist/hls.min.js"),
    ("mpegts.js", "dist/mpegts.js"),
];

fn edge_with(libraries: Libraries) -> Node {
    let config = libraries.config("");
    Node::edge(0, &ports::free(1), &["--config", config.to_str().unwrap()])
}

#[test]
fn an_edge_serves_the_libraries_of_its_folder() {
    let edge = edge_with(Libraries::Installed);
    for (name, file) in FILES {
        let installed = std::fs::read(Libraries::Installed.setting().join(name).join(file));
        let served = http::get_bytes(edge.addr, &format!("/selvage/{name}")).unwrap();
        assert!(served == installed.unwrap(), "{name} differs");
    }
    let (_, page) = http::get(edge.addr, "/").unwrap();
    assert!(page.contains("/selvage/mpegts.js"), "{page}");
}

#[test]
fn an_edge_without_the_libraries_redirects_to_the_locked_versions() {
    let edge = edge_with(Libraries::Absent);
    let lock = include_str!("../../../../edge/web/package-lock.json");
    let lock: serde_json::Value = serde_json::from_str(lock).unwrap();
    for (name, file) in FILES {
        let version = lock["packages"][format!("node_modules/{name}")]["version"].as_str();
        // curl does not follow the redirect.
        let mut curl = program("curl", "curl");
        curl.args(["-s", "-w", "%{http_code} %{redirect_url}"]);
        curl.arg(format!("http://{}/selvage/{name}", edge.addr));
        let said = Process::spawn("curl", &curl).wait(SOON).well("curl").stdout;
        let package = format!("{name}@{}", version.unwrap());
        assert_eq!(
            said.trim(),
            format!("307 https://cdn.jsdelivr.net/npm/{package}/{file}")
        );
    }
    let (_, page) = http::get(edge.addr, "/").unwrap();
    assert!(!page.contains("mpegts.js"), "{page}");
}

mod needs_system {
    use super::*;

    #[weight(graphical)]
    #[test]
    fn the_page_waits_plays_and_is_refused_with_the_libraries() {
        waits_plays_and_is_refused(Libraries::Installed);
    }

    #[weight(graphical)]
    #[test]
    fn the_page_waits_plays_and_is_refused_without_the_libraries() {
        waits_plays_and_is_refused(Libraries::Absent);
    }

    fn waits_plays_and_is_refused(libraries: Libraries) {
        let config = libraries
            .config(r#"access = { open = true, allow = [{ may = ["play"], key = "k" }] }"#);
        let cluster = Cluster::start_with(1, 1, &["--config", config.to_str().unwrap()]);
        let script = r##"
            const PROTOCOLS = ["flv", "ws", "hls"];
            const context = await browser.newContext({ viewport: { width: 720, height: 420 } });
            const loaded = new Set();
            context.on("request", (request) => {
                if (!/^(data:|(blob:)?http:\/\/EDGE\/)/.test(request.url())) throw new Error(`to another host: ${request.url()}`);
                loaded.add(/\/selvage\/(hls|mpegts)\.js$/.exec(request.url())?.[1]);
            });
            context.on("console", (message) => {
                if (message.text().includes("Content Security Policy")) throw new Error(message.text());
            });
            const open = async (path) => {
                const page = await context.newPage();
                page.on("pageerror", (error) => { throw error; });
                await page.goto(`http://EDGE${path}`);
                return page;
            };
            const plays = async (page, width) => {
                await page.waitForFunction((width) => {
                    const video = document.querySelector("video");
                    const isSame = video.videoWidth === width && !video.paused;
                    window.since = isSame ? Math.min(window.since ?? Infinity, video.currentTime) : undefined;
                    const isClear = !document.querySelector("[role=status]").textContent;
                    return video.currentTime > window.since + 1 && video.webkitAudioDecodedByteCount > 0 && isClear;
                }, width, { polling: 100 }).catch(async (error) => {
                    throw new Error(`${error.message}\n${page.url()} at ${width}: ${await page.locator("body").innerText()}`);
                });
            };
            const players = await Promise.all(PROTOCOLS.map((protocol) => open(`/live/a?key=k#${protocol}`)));
            await Promise.all(players.map((page) => sees(page, "Waiting for the broadcast")));
            console.log("all wait");

            // Without the key, and embedded in another page.
            const outer = await open("/selvage/client/index.js");
            await outer.evaluate((protocols) => {
                window.states = [];
                addEventListener("message", ({ data }) => states.push(data.selvage));
                const frame = (protocol) => Object.assign(document.createElement("iframe"), { src: `/live/a#${protocol}` });
                document.body.replaceChildren(...protocols.map(frame));
            }, PROTOCOLS);
            await outer.waitForFunction(() => states.filter((state) => state === "refused").length === 3, null, { polling: 100 });
            await Promise.all(outer.frames().slice(1).map((frame) => sees(frame, "This broadcast is private")));
            await outer.close();

            await Promise.all(players.map((page) => plays(page, 320)));
            for (const page of players) await showStatistics(page);
            // Chromium's own HLS player does not tell the delay.
            for (const page of HAS_LIBRARIES ? players : players.slice(0, 2)) {
                await page.locator("#delay").getByText(/\d s/).waitFor();
            }
            console.log("all play");
            await Promise.all(players.slice(0, 2).map((page) => sees(page, "The broadcast has ended")));
            console.log("it has ended");
            await Promise.all(players.map((page) => plays(page, 640)));
            await players[0].getByLabel("Protocol").selectOption("ws");
            await plays(players[0], 640);
            console.log(`libraries: [${[...loaded].filter(Boolean).sort()}]`);"##;
        let has_libraries = libraries == Libraries::Installed;
        let script = script
            .replace("EDGE", &cluster.edges[0].addr.to_string())
            .replace("HAS_LIBRARIES", &has_libraries.to_string());
        let url = cluster.url(0, "live", "a");
        let mut pages = browse(&script);
        until_said(&mut pages, "all wait");
        let mut publisher = publish(Fixture::H264, &url);
        until_said(&mut pages, "all play");
        publisher.terminate();
        until_said(&mut pages, "it has ended");
        let _publisher = publish_large(&url);
        let said = pages.wait(PLAYER * 2).well("the pages").stdout;
        let loaded = if has_libraries { "hls,mpegts" } else { "" };
        assert!(said.contains(&format!("libraries: [{loaded}]")), "{said}");
    }
}
