//! What the viewers' page says and plays, by its status.

mod needs_system {
    use selvage_cluster_tests::lab::browser::{Libraries, browse, until_said};
    use selvage_cluster_tests::lab::cluster::Node;
    use selvage_cluster_tests::lab::fixture::Fixture;
    use selvage_cluster_tests::lab::peer::publish;
    use selvage_cluster_tests::lab::webcast::Webcast;
    use selvage_cluster_tests::lab::{Cluster, Front, PLAYER, SOON, http, until};

    const TOOLS: &str = r##"
        const open = async (url) => {
            const page = await browser.newPage();
            page.on("pageerror", (error) => { throw error; });
            await page.goto(url);
            return page;
        };
        const plays = (page) => page.waitForFunction(() => {
            const { played, paused } = document.querySelector("video");
            return !paused && played.length && played.end(played.length - 1) > played.start(0) + 0.5;
        }, null, { polling: 100 });"##;

    #[weight(graphical)]
    #[test]
    fn hls_js_plays_and_rewinds_a_private_channel_with_a_pass() {
        let webcast = Webcast::start(Libraries::Installed, "", "--private --allow-cdn", true);
        webcast.tell("channel set show --title Townhall");
        let (link, _encoder) = (webcast.tell("channel link new show"), webcast.go_on_air());
        let url = format!(
            "http://{}{}",
            webcast.cache.addr,
            link["page"].as_str().unwrap()
        );
        let script = r#"
            const page = await open(LINK);
            await plays(page);
            const segment = page.waitForResponse(/recordings\/.*m4s/);
            await page.getByLabel("Back 30 seconds").click();
            await segment;
            await plays(page);
            const recording = await open(LINK.replace("/live/", "/recordings/live/"));
            await recording.waitForResponse((it) => /selvage\/pass\/.*m4s/.test(it.url()) && it.ok());
            await sees(recording, "Townhall");"#;
        browse(&format!("const LINK = {url:?};{TOOLS}{script}"))
            .wait(2 * PLAYER)
            .well("the page");
        let log = webcast.cache.log();
        // The page of a recording begins to load before it has a pass.
        let live = log
            .iter()
            .take_while(|it| !it.request.starts_with("GET /recordings/live/show?"));
        let media = live.filter(|it| it.request.contains("/live/show/"));
        let media = Vec::from_iter(media.map(|it| it.request.as_str()));
        let is_shared = |it: &&str| it.starts_with("GET /selvage/pass/") && !it.contains("key=");
        assert!(media.len() > 3 && media.iter().all(is_shared), "{media:#?}");
        assert!(
            !media.iter().any(|it| it.contains("low.m3u8")),
            "{media:#?}"
        );
    }

    #[weight(graphical)]
    #[test]
    fn a_lost_viewer_finds_the_public_channels_and_a_second_device_waits_for_the_first() {
        let rule = "[[access.allow]]\nmay = ['play']\non = 'live/cho*'\n\
            [[access.allow]]\nmay = ['play']\non = 'live/rec'\nkey = 'k'\nat_once = 1\n";
        let site = Cluster::plan(1, 1).start_with(rule);
        site.api(0)
            .must(r#"POST /channels {"name": "choir", "title": "<b>Choir</b>"}"#);
        let _encoder = publish(Fixture::H264, &site.url(0, "live", "rec"));
        let script = r##"
            for (const path of ["/", "/live/chor"]) {
                const page = await open(EDGE + path);
                if (path !== "/") await sees(page, "Nothing is on air at this address");
                await page.getByRole("link", { name: "<b>Choir</b>" }).click();
                await sees(page, "Waiting for the broadcast");
                await page.close();
            }
            const first = await open(`${EDGE}/live/rec?key=k#flv`);
            await plays(first);
            const second = await open(`${EDGE}/live/rec?key=k`);
            await sees(second, "another device");
            await first.close();
            await plays(second);
            // The recording takes no second slot.
            const segment = second.waitForResponse((it) => /recordings\/.*m4s/.test(it.url()) && it.ok());
            await second.getByLabel("Back 30 seconds").click();
            await segment;"##;
        let script = format!("const EDGE = 'http://{}';{TOOLS}{script}", site.public(0));
        browse(&script).wait(3 * PLAYER).well("the pages");
    }

    #[weight(graphical)]
    #[test]
    fn a_page_that_has_lost_its_server_expects_the_encoder_to_return() {
        let site = Cluster::plan(1, 1).start();
        let mut encoder = publish(Fixture::H264, &site.url(0, "live", "rec"));
        let script = r##"
            let isCutOff = false;
            // An edge names the publish only after its first frame, so a page may be cut off without knowing it.
            const pages = await Promise.all([{}, { publish: null }].map(async (change) => {
                const page = await browser.newPage();
                await page.route("**/selvage/status/**", async (route) => {
                    const response = await route.fetch();
                    const json = { ...(await response.json()), ...change };
                    await (isCutOff ? route.abort() : route.fulfill({ response, json }));
                });
                await page.goto(`${EDGE}/live/rec`);
                await page.getByLabel("Back 30 seconds").waitFor();
                return page;
            }));
            const isStatus = (it) => it.url().includes("/status/");
            isCutOff = true;
            await Promise.all(pages.map((page) => page.waitForEvent("requestfailed", isStatus)));
            const hasEnded = async (it) => it.url().includes("sessions.json") && !(await it.json()).current;
            const ends = Promise.all(pages.map((page) => page.waitForResponse(hasEnded)));
            console.log("cut off");
            await Promise.all([told(), ends]);
            isCutOff = false;
            await Promise.all(pages.map(async (page) => {
                for (let answers = 0; answers < 2; answers++) await page.waitForResponse(isStatus);
                const text = await page.locator("body").innerText();
                if (/has ended|Past broadcasts/.test(text)) throw new Error(text);
                await page.unrouteAll({ behavior: "ignoreErrors" });
            }));"##;
        let mut page = browse(&format!(
            "const EDGE = 'http://{}';{TOOLS}{script}",
            site.public(0)
        ));
        until_said(&mut page, "cut off");
        encoder.terminate();
        until("the stream is off air", PLAYER, || {
            let status = http::get(site.public(0), "/selvage/status/live/rec");
            status.unwrap().1.contains(r#""state":"off""#)
        });
        page.say("reachable");
        page.wait(PLAYER).well("the page");
    }

    #[weight(graphical)]
    #[test]
    fn the_page_starts_hls_js_again_when_it_stands_still_while_the_playlist_grows() {
        let site = Cluster::plan(1, 1).start();
        let _encoder = publish(Fixture::H264, &site.url(0, "live", "a"));
        let script = r##"
            const page = await open(`${EDGE}/live/a#hls`);
            await plays(page);
            const again = page.waitForRequest(/index\.m3u8/);
            await page.evaluate(() => {
                const video = document.querySelector("video");
                const position = video.currentTime;
                Object.defineProperties(video, {
                    currentTime: { configurable: true, get: () => position, set() {} },
                    seeking: { configurable: true, value: true },
                });
                video.addEventListener("emptied", () => ["currentTime", "seeking"].forEach((it) => delete video[it]));
            });
            await again;
            await plays(page);"##;
        let script = format!("const EDGE = 'http://{}';{TOOLS}{script}", site.public(0));
        browse(&script).wait(3 * PLAYER).well("the page");
    }

    #[weight(graphical)]
    #[test]
    fn no_page_says_that_the_broadcast_has_ended_when_its_edge_drains() {
        let site = Cluster::plan(1, 1).start();
        let _encoder = publish(Fixture::H264, &site.url(0, "live", "rec"));
        let (origins, config) = ([site.origins[0].addr], Libraries::Absent.config(""));
        let args = ["--config", config.to_str().unwrap()];
        let [mut old, mut new] = [1, 2].map(|it| Node::lasting_edge(it, &origins, &args));
        new.process.kill();
        until("the old edge is ready", SOON, || old.is_ready());
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let front = runtime.block_on(Front::start([&old, &new].map(|it| (it.addr, it.http))));
        let script = r##"
            const pages = [];
            for (const protocol of ["webrtc", "flv"]) {
                const page = await open(`${EDGE}/live/rec#${protocol}`);
                await plays(page);
                await page.getByLabel("Back 30 seconds").waitFor();
                await page.evaluate(() => new MutationObserver(() => {
                    window.wrong ??= /has ended|Waiting for|Past broadcasts/.exec(document.body.innerText)?.[0];
                }).observe(document.body, { subtree: true, childList: true, attributes: true }));
                pages.push(page);
            }
            console.log("plays");
            await told();
            for (const page of pages) {
                await page.waitForFunction(() => {
                    const video = document.querySelector("video");
                    video.ontimeupdate ??= () => (window.steps = (window.steps ?? 0) + 1);
                    return window.steps > 12;
                }, null, { polling: 100 });
                await page.locator("#live").waitFor();
                const wrong = await page.evaluate(() => window.wrong);
                if (wrong) throw new Error(`${page.url()} said: ${wrong}`);
            }"##;
        let mut pages = browse(&format!(
            "const EDGE = 'http://{}';{TOOLS}{script}",
            front.addr
        ));
        until_said(&mut pages, "plays");
        new.start_again();
        until("the new edge is ready", SOON, || new.is_ready());
        old.process.terminate();
        old.process.wait(PLAYER).well("the old edge");
        pages.say("replaced");
        pages.wait(PLAYER).well("the pages");
    }
}
