//! Players in a browser when the stream's origin, or their edge, is killed.

use std::time::Duration;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::browser::{Libraries, browse, until_said};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::peer::publish;
use selvage_cluster_tests::lab::tier::within;
use selvage_cluster_tests::lab::{Cluster, PLAYER, SOON, until_some};

/// The position of the origin that carries `live/a`.
fn owner(cluster: &Cluster) -> usize {
    until_some("an origin owns the stream", SOON, || {
        cluster.origins.iter().position(|origin| {
            let log = origin.process.stderr();
            log.lines()
                .any(|line| line.contains("granted") && line.contains("live/_definst_/a"))
        })
    })
}

/// `plays(page, seconds)` waits until a page has played that much more than it has received so far.
const PLAYS: &str = r#"
    const plays = async (page, seconds) => {
        await page.waitForFunction(() => document.querySelector("video").played.length, null, { polling: 100 });
        const from = await page.evaluate(() => {
            const { buffered, currentTime } = document.querySelector("video");
            return buffered.length ? buffered.end(buffered.length - 1) : currentTime;
        });
        await page.waitForFunction((end) => document.querySelector("video").currentTime > end, from + seconds, { polling: 100 });
    };
    const open = async (url) => {
        const page = await browser.newPage({ viewport: { width: 480, height: 300 } });
        await page.goto(url);
        return page;
    };"#;

mod needs_system {
    use super::*;

    #[weight(graphical)]
    #[test]
    fn a_player_goes_on_in_each_protocol_when_its_origin_is_killed() {
        let config = Libraries::Installed.config("");
        let mut cluster = Cluster::start_with(3, 2, &["--config", config.to_str().unwrap()]);
        let [one, other] = [0, 1].map(|edge: usize| cluster.edges[edge].addr.to_string());
        let _publisher = publish(Fixture::H264, &format!("rtmp://{one}/live/a"));
        let script = r##"
            const players = await Promise.all(["flv", "ws", "hls"].map(async (protocol) => {
                const page = await open(`http://OTHER/live/a#${protocol}`);
                await plays(page, 0);
                await page.evaluate(() => (document.querySelector("video").onemptied = () => (window.isInterrupted = true)));
                return page;
            }));
            console.log("all play");
            await told();
            await Promise.all(players.map((player) => plays(player, 4)));
            if ((await Promise.all(players.map((player) => player.evaluate(() => window.isInterrupted)))).some(Boolean)) {
                throw new Error("a player has begun again");
            }
            // A choice takes effect at once, and stays in the address.
            await showStatistics(players[0]);
            await players[0].getByLabel("Protocol").selectOption("LL-HLS");
            await plays(players[0], 0);
            console.log("done", new URL(players[0].url()).hash);"##;
        let mut pages = browse(&[PLAYS, &script.replace("OTHER", &other)].concat());
        until_said(&mut pages, "all play");
        let owner = owner(&cluster);
        cluster.origins[owner].process.kill();
        pages.say("the origin is killed");
        let said = pages.wait(PLAYER * 3).well("the pages").stdout;
        assert_eq!(said, "all play\ndone #hls\n");
    }
}

mod timed {
    use super::*;

    /// The longest time without a new video frame.
    const FREEZE_MAX: Duration = Duration::from_secs(2);

    /// The player page in each protocol loses its origin. The JavaScript client loses its origin, and then its edge.
    #[test]
    fn video_freezes_only_briefly_when_an_origin_or_an_edge_is_killed() {
        let config = Libraries::Installed.config("http.pages = ['*']");
        let args = ["--config", config.to_str().unwrap()];
        let mut cluster = Cluster::start_with(3, 2, &args);
        let origins: Vec<_> = cluster.origins.iter().map(|origin| origin.addr).collect();
        let mut spares = [2, 3].map(|number| Node::edge(number, &origins, &args));
        let _publisher = publish(Fixture::H264, &cluster.url(0, "live", "a"));
        let script = r#"
            const client = async () => {
                // This document has no policy, so it may connect to all edges.
                const page = await open("http://EDGE/selvage/client/index.js");
                await page.evaluate(async () => {
                    const { MultiConnection, NetStream } = await import("/selvage/client/index.js");
                    const video = Object.assign(document.createElement("video"), { muted: true });
                    document.body.replaceChildren(video);
                    window.multi = new MultiConnection();
                    await multi.connect(["ws://ONE/live", "ws://OTHER/live"]);
                    const stream = new NetStream(multi);
                    stream.attach(video);
                    await stream.play("a");
                });
                return page;
            };
            const names = ["client", "flv", "ws", "hls"];
            const pages = await Promise.all(names.map((name) => (name === "client" ? client() : open(`http://EDGE/live/a#${name}`))));
            await Promise.all(pages.map((page) => plays(page, 0)));
            await Promise.all(pages.map((page) => page.evaluate(() => {
                const video = document.querySelector("video");
                let last = performance.now();
                window.freeze = 0;
                const next = () => video.requestVideoFrameCallback((now) => {
                    window.freeze = Math.max(window.freeze, now - last);
                    last = now;
                    next();
                });
                next();
            })));
            console.log("all play");
            await told();
            await plays(pages[0], 1);
            console.log("uses", await pages[0].evaluate(() => multi.uri));
            await told();
            await Promise.all(pages.map((page, at) => plays(page, at === 0 ? 1 : 0)));
            for (const [at, page] of pages.entries()) {
                console.log(`${names[at]};${Math.ceil(await page.evaluate(() => window.freeze))}`);
            }"#;
        let script = script
            .replace("EDGE", &cluster.edges[1].addr.to_string())
            .replace("ONE", &spares[0].addr.to_string())
            .replace("OTHER", &spares[1].addr.to_string());
        let mut pages = browse(&[PLAYS, &script].concat());
        until_said(&mut pages, "all play");
        let owner = owner(&cluster);
        cluster.origins[owner].process.kill();
        pages.say("the origin is killed");
        until_said(&mut pages, "uses ws");
        let first = format!("uses ws://{}/", spares[0].addr);
        let used = usize::from(!pages.stdout().contains(&first));
        spares[used].process.kill();
        pages.say("the edge is killed");
        let said = pages.wait(PLAYER).well("the pages").stdout;
        let freezes = said.lines().filter_map(|line| line.split_once(';'));
        assert_eq!(freezes.clone().count(), 4, "{said}");
        for (player, freeze) in freezes {
            let freeze = Duration::from_millis(freeze.parse().unwrap());
            assert!(!freeze.is_zero(), "{player} has shown no frame");
            within(&format!("the freeze of {player}"), FREEZE_MAX, freeze);
        }
    }
}
