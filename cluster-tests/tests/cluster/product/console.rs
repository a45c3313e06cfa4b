//! The console and the pages for viewers, in Chromium.

mod needs_system {
    use selvage_cluster_tests::fixture::Fixture;
    use selvage_cluster_tests::lab::api::{READ_TOKEN, TOKEN, len};
    use selvage_cluster_tests::lab::browser::{browse, until_said};
    use selvage_cluster_tests::lab::camera::{Camera, State};
    use selvage_cluster_tests::lab::peer::{Nginx, publish, publish_fast, publish_once_fast};
    use selvage_cluster_tests::lab::raw::Raw;
    use selvage_cluster_tests::lab::{
        Cluster, Live, PLAYER, Pace, Process, SOON, Viewer, ports, until,
    };

    const HOSTILE: &str = "<img src=x onerror=alert(1)>'\"";

    const SHARED: &str = concat!(
        r#"
        const context = await browser.newContext({ viewport: { width: 1200, height: 800 } });
        const page = await context.newPage();
        const [faults, hosts] = [[], new Set()];
        page.on("dialog", (it) => (it.type() === "confirm" ? it.accept() : faults.push(it.message())));
        page.on("pageerror", (it) => faults.push(it.message));
        page.on("request", (it) => it.url().startsWith("http") && hosts.add(new URL(it.url()).hostname));
        const check = (is, what) => { if (!is) throw new Error(what); };
        const plays = async (video) => { while (!(await video.evaluate((it) => it.currentTime > 0.5 && it.videoWidth > 0))); };
        const shoot = (name) => inspect(page, name);
    "#,
        "const { inspect } = require(String.raw`",
        env!("CARGO_MANIFEST_DIR"),
        "/tests/cluster/product/browser/tools.js`);"
    );

    #[weight(graphical)]
    #[test]
    fn an_operator_issues_a_key_kicks_a_viewer_and_deletes_a_recording() {
        let site = Cluster::plan(3, 2).start();
        let (admin, other) = (site.api(1).addr, site.public(0));
        let _visitor = Raw::connect(site.public(0), "chat").unwrap();
        let slot = format!("{HOSTILE}=1").replace("=x onerror=", " ");
        let set = [
            "so",
            "set",
            "--persistent",
            &format!("rtmp://{other}/game"),
            "score",
            &slot,
        ];
        Process::selvage("so", set).wait(SOON).well("so set");
        let mut operator = browse(&format!(
            r#"{SHARED}
            const open = (name) => page.locator("nav").getByRole("link", {{ name, exact: true }}).click();
            const press = (name, within = page) => within.getByRole("button", {{ name, exact: true }}).first().click();
            const logIn = async (token) => {{ await page.getByLabel("Admin token").fill(token); await press("Log in"); }};
            await page.goto("http://{admin}/#/keys");
            await logIn("wrong");
            await sees(page, "This admin token is not valid");
            check(!(await page.locator("nav").first().isVisible()), "pages are offered without a token");
            await shoot("login");
            await logIn("{TOKEN}");
            await sees(page, "There are no keys");
            await page.getByLabel("Name").fill("amy");
            await page.getByLabel("Stream or object").fill("live/rec");
            await press("Create key");
            console.log("key", await page.locator(".secret code").nth(1).innerText(), "issued");
            await sees(page, "never");
            await shoot("keys");
            await told();

            await open("Streams");
            await page.getByRole("link", {{ name: {HOSTILE:?} }}).click();
            await sees(page.locator("h1"), {HOSTILE:?});
            await sees(page, "Disconnect publisher");
            await open("Streams");
            await sees(page, "H.264");
            await shoot("streams");
            await page.getByRole("link", {{ name: "live/rec" }}).click();
            await plays(page.frameLocator("iframe").locator("video"));
            await sees(page, "2 (");
            await sees(page, "The encoder works well");
            check((await page.locator(".map path.used").count()) === 3, "the map lacks the path");
            await shoot("stream");
            const viewer = page.locator("tr", {{ hasText: "viewer" }}).filter({{ hasText: "edge-0" }});
            await press("Kick", viewer);
            await viewer.waitFor({{ state: "detached" }});
            for (const [name, text] of [["Overview", "leader"], ["Clients", "Nobody is banned"], ["Applications", "<b>hello</b>"], ["Shared objects", "persistent"]]) {{
                await open(name);
                await sees(page, text);
                await shoot(name.toLowerCase().replace(" ", "-"));
            }}
            await page.getByRole("link", {{ name: "score" }}).click();
            await sees(page, "<img src");
            console.log("kicked");
            await told();

            // Another site makes the browser send what it can.
            const foreign = await context.newPage();
            await foreign.goto("http://{other}/selvage/watch/page.css");
            await foreign.evaluate(async () => {{
                const options = {{ method: "POST", body: '{{"name":"evil"}}', credentials: "include" }};
                await fetch("http://{admin}/api/v1/keys", {{ ...options, mode: "no-cors" }}).catch(() => {{}});
                await fetch("http://{admin}/api/v1/keys/amy", {{ ...options, method: "DELETE" }}).catch(() => {{}});
            }});
            await foreign.close();

            await open("Recordings");
            await sees(page, "Delete all");
            await shoot("recordings");
            await page.getByRole("link", {{ name: "live/rec" }}).click();
            await press("Play");
            await plays(page.frameLocator("iframe").locator("video"));
            await shoot("recording");
            const [download] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", {{ name: "MP4" }}).click()]);
            check(require("fs").statSync(await download.path()).size > 10000, "the download is empty");
            const played = new URL(await page.locator("iframe").evaluate((frame) => frame.src));
            const tickets = [new URL(download.url()), played].map((url) => url.searchParams.get("admin_ticket"));
            check(tickets.every((ticket) => ticket?.includes(".")), "a ticket is not limited to its broadcast");
            await press("Delete all");
            await sees(page, "Nothing is recorded");

            await Promise.all([page.waitForResponse(/revocations$/), press("Log out")]);
            for (const ticket of tickets) {{
                const url = download.url().replace(tickets[0], ticket);
                check((await context.request.get(url)).status() === 403, "a ticket outlives the login");
            }}
            await logIn("{READ_TOKEN}");
            await open("Keys");
            await sees(page, "never");
            check((await page.locator("main button").count()) === 0, "a reader has buttons");
            check(faults.length === 0 && hosts.size === 1, `${{faults}} ${{[...hosts]}}`);"#
        ));
        until_said(&mut operator, "issued");
        let key = operator.stdout().split(' ').nth(1).unwrap().to_owned();
        let encoder = publish(Fixture::H264, &site.url(0, "live", &key));
        let _hostile = Live::publish(site.public(0), "live", HOSTILE, Pace::real());
        let [goes, stays] = [0, 1].map(|edge| Viewer::play(site.public(edge), "live", "rec"));
        operator.say("");
        until_said(&mut operator, "kicked");
        let is_out = |it: &Viewer| it.ended().is_some() || it.was_told("NetStream.Play.Failed");
        until("the viewer is out", SOON, || is_out(&goes));
        assert!(!is_out(&stays));
        drop(encoder);
        let api = &site.origin_api(0);
        api.until("/recordings/live/rec", |it| it["recording"] == false);
        operator.say("");
        operator.wait(PLAYER * 2).well("the operator");
        assert_eq!(len(&api.must("GET /recordings")["recordings"]), 0);
        let keys = &api.must("GET /keys")["keys"];
        assert!(len(keys) == 1 && keys[0]["name"] == "amy", "{keys}");
    }

    #[weight(graphical)]
    #[test]
    fn each_view_links_to_its_page_of_the_manual_and_all_links_there_work() {
        let site = Cluster::plan(1, 1).start();
        let admin = site.api(0).addr;
        site.api(0).must(r#"POST /channels {"name":"choir"}"#);
        let script = format!(
            r##"{SHARED}
            const help = page.getByRole("link", {{ name: "Help", exact: true }});
            await page.goto("http://{admin}/");
            await page.getByLabel("Admin token").fill("{TOKEN}");
            const links = new Set([await help.evaluate((it) => it.href)]);
            await page.getByRole("button", {{ name: "Log in" }}).click();
            await sees(page, "New channel");
            const cluster = await page.locator("#cluster a").evaluateAll((all) => all.map((it) => it.hash));
            for (const view of ["#/channels", "#/channels/choir", "#/channels/choir/past", "#/channels/choir/settings", "#/problems", ...cluster]) {{
                await page.evaluate((view) => view === location.hash || new Promise((done) => {{ onhashchange = done; location.hash = view; }}), view);
                links.add(await help.evaluate((it) => it.href));
            }}
            check(links.size === 13 && ![...links].some((it) => it.includes("README")), [...links].join());
            const [manual] = await Promise.all([context.waitForEvent("page"), help.click()]);
            await sees(manual.locator("h1"), "Share state between clients");
            const {{ pages, broken }} = await manual.evaluate(async (start) => {{
                const [links, pages, broken] = [new Set(start), new Map(), []];
                for (const link of links) {{
                    const [url, anchor] = link.split("#");
                    if (!pages.has(url)) {{
                        const answer = await fetch(url);
                        pages.set(url, answer.ok && new DOMParser().parseFromString(url.endsWith(".md") ? await answer.text() : "", "text/html"));
                        for (const it of pages.get(url) ? pages.get(url).querySelectorAll("[href], [src]") : []) {{
                            const target = new URL(it.getAttribute("href") ?? it.getAttribute("src"), url);
                            if (target.origin === location.origin) links.add(target.href);
                        }}
                    }}
                    if (!pages.get(url) || (anchor && !pages.get(url).getElementById(anchor))) broken.push(link);
                }}
                return {{ pages: pages.size, broken }};
            }}, [...links]);
            check(pages > 45 && broken.length === 0 && faults.length === 0, `${{pages}} pages, ${{broken}} ${{faults}}`);
            await page.goto("http://{admin}/docs/README.md");
            await shoot("manual");"##
        );
        browse(&script).wait(PLAYER).well("the operator");
    }

    #[weight(graphical)]
    #[test]
    fn an_operator_stops_names_hides_plays_and_deletes_a_protected_session() {
        let rule = "[[access.allow]]\nmay = ['play']\nkey = 'k-watch'\n";
        let site = Cluster::plan(1, 1).start_with(rule);
        let (api, edge) = (&site.origin_api(0), site.public(0));
        let admin = api.addr;
        let mut first = publish(Fixture::H264, &site.url(0, "live", "rec"));
        let title = format!("Пасха {HOSTILE}");
        let mut operator = browse(&format!(
            r##"{SHARED}
            const press = (name, within = page) => within.getByRole("button", {{ name, exact: true }}).first().click();
            context.on("request", (it) => it.url().includes("{TOKEN}") && faults.push(it.url()));
            await page.goto("http://{admin}/#/streams/live%2Frec");
            await page.getByLabel("Admin token").fill("{TOKEN}");
            await page.keyboard.press("Enter");
            await told();
            await press("Stop recording");
            await page.getByRole("button", {{ name: "Record", exact: true }}).waitFor();
            console.log("stopped");
            await told();

            await page.goto("http://{admin}/#/recordings/live%2Frec");
            const [newer, older] = [0, 1].map((index) => page.locator("tbody tr").nth(index));
            page.removeAllListeners("dialog");
            page.on("dialog", (it) => (it.type() === "alert" ? faults.push(it.message()) : it.accept({title:?})));
            await press("Name", older);
            await sees(older, {title:?});
            await press("Hide", older);
            await sees(older, "Hidden");
            await press("Play", older);
            await plays(page.frameLocator("iframe").locator("video"));
            await shoot("sessions");
            const save = async (click) => {{
                const [download] = await Promise.all([page.waitForEvent("download"), click()]);
                return [download.suggestedFilename(), require("fs").statSync(await download.path()).size];
            }};
            const [name, whole] = await save(() => older.getByRole("link", {{ name: "MP4" }}).click());
            check(/^Пасха .* \d{{4}}-\d\d-\d\d [-\d]+\.mp4$/.test(name), name);
            await page.getByLabel("To", {{ exact: true }}).fill("0:01");
            const [, part] = await save(() => press("Download part"));
            check(1000 < part && part < whole, `${{part}} of ${{whole}} bytes`);

            const viewer = await context.newPage();
            await viewer.goto("http://{edge}/recordings/live/rec?key=k-watch");
            await viewer.locator("#past li").first().waitFor();
            check((await viewer.locator("#past li").count()) === 1, "a viewer is offered the hidden session");
            await viewer.close();

            await press("Delete", newer);
            await older.waitFor({{ state: "detached" }});
            await sees(newer, {title:?});
            check(faults.length === 0, `${{faults}}`);"##
        ));
        api.until("/recordings/live/rec", |it| {
            it["seconds"].as_u64() > Some(2)
        });
        operator.say("");
        until_said(&mut operator, "stopped");
        first.terminate();
        api.until("/streams", |it| len(&it["streams"]) == 0);
        // The stop holds until the broadcast ends.
        api.must("POST /broadcasts/latest/end?stream=live/rec");
        let second = Live::publish(edge, "live", "rec", Pace::default());
        api.until_recorded("live/rec", 2);
        second.leave();
        api.until("/recordings/live/rec", |it| it["recording"] == false);
        operator.say("");
        operator.wait(PLAYER * 2).well("the operator");
    }

    #[weight(graphical)]
    #[test]
    fn the_header_and_the_page_of_a_stream_show_its_problems_until_they_end() {
        let down = ports::free(1)[0];
        let rule = format!(
            "require_tls = true\n[[push]]\nname = 'tube'\nstreams = 'live/a'\nurl = 'rtmp://{down}/live/b'\n"
        );
        let mut site = Cluster::plan(1, 1)
            .edge_keys("problems.stall = '2s'")
            .start_with(&rule);
        let admin = site.api(0).addr;
        let mut operator = browse(&format!(
            r##"{SHARED}
            const verdict = page.locator("#verdict");
            await page.goto("http://{admin}/");
            await page.getByLabel("Admin token").fill("{TOKEN}");
            await page.keyboard.press("Enter");
            await sees(verdict, "All is well");
            console.log("healthy");
            await sees(verdict, "2 problems");
            await sees(page, "sends nothing");
            await shoot("overview-problems");
            await verdict.click();
            await sees(page, "job_failed");
            await shoot("problems");
            await page.getByRole("link", {{ name: "live/a" }}).first().click();
            await sees(page, "Check the encoder or camera");
            const error = page.locator("tr", {{ hasText: "tube" }}).locator(".wrapped");
            await sees(error, "Connection refused");
            check(await error.evaluate((it) => it.scrollWidth <= it.clientWidth), "the error is cut off");
            await shoot("stream-problems");
            console.log("shown");
            await sees(verdict, "All is well");
            console.log("repaired");
            await sees(verdict, "State unknown");
            check(faults.length === 0, `${{faults}}`);"##
        ));
        until_said(&mut operator, "healthy");
        let camera = Camera::start(site.public(0), "a");
        site.api(0).until("/problems", |it| it["critical"] == 1);
        camera.set(State::Silent);
        until_said(&mut operator, "shown");
        site.api(0).must(r#"POST /kicks {"stream":"live/a"}"#);
        until_said(&mut operator, "repaired");
        site.edges[0].process.kill();
        operator.wait(PLAYER).well("the operator");
    }

    #[weight(graphical)]
    #[test]
    fn pages_work_below_the_path_of_a_proxy_and_show_a_poster_off_air() {
        let site = Cluster::plan(1, 1).start();
        let (proxy, edge) = (ports::free(1)[0], site.public(0));
        publish_once_fast(Fixture::H264, &site.url(0, "live", "rec"))
            .wait(PLAYER)
            .well("ffmpeg");
        site.api(0)
            .until("/recordings/live/rec", |it| it["recording"] == false);
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|it| format!("{it}_temp_path {it};"))
            .concat();
        let _nginx = Nginx::start_with(
            "",
            &format!(
                "http {{ access_log off; {temporary} server {{ listen {proxy}; location / {{ return 500; }} location /tv/ {{
                    proxy_pass http://{edge}/; proxy_http_version 1.1; proxy_buffering off; proxy_set_header Host $http_host;
                    proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $http_connection; }} }} }}"
            ),
        );
        let mut viewer = browse(&format!(
            r##"{SHARED}
            page.on("response", (it) => it.status() === 500 && !it.url().endsWith("favicon.ico") && faults.push(it.url()));
            await page.goto("http://{proxy}/tv/live/a");
            await sees(page, "Waiting for the broadcast");
            await shoot("off-air");
            console.log("waits");
            await plays(page.locator("video"));
            await page.locator("#live").waitFor();
            await showStatistics(page);
            for (const way of ["ws", "hls"]) {{
                await page.getByLabel("Protocol").selectOption(way);
                await plays(page.locator("video"));
            }}
            await page.goto("http://{proxy}/tv/recordings/live/rec");
            await plays(page.locator("video"));
            await shoot("recording-page");
            await page.goto("http://{proxy}/tv/recordings/live/none/");
            await sees(page, "Nothing is recorded here");
            for (const name of ["", "selvage/publish"]) {{
                await page.goto(`http://{proxy}/tv/${{name}}`);
            }}
            await page.goto("http://{proxy}/tv/selvage/admin#/streams/live%2Fa");
            await page.getByLabel("Admin token").fill("{TOKEN}");
            await page.keyboard.press("Enter");
            await sees(page, "http://{proxy}/tv/live/a/index.m3u8");
            check(faults.length === 0, `${{faults}}`);"##
        ));
        until_said(&mut viewer, "waits");
        let _encoder = publish_fast(Fixture::H264, &site.url(0, "live", "a"));
        viewer.wait(PLAYER * 2).well("the viewer");
    }
}
