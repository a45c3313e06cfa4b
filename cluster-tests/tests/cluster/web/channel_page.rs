//! The viewers' page of a channel, as a school's parents use it.

use selvage_cluster_tests::lab::browser::{browse, until_said};
use selvage_cluster_tests::lab::fixture::Fixture;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::peer::{Ffmpeg, encoder, publish, publish_once_fast};
use selvage_cluster_tests::lab::{Cluster, PLAYER, SOON, until_some};
use serde_json::json;

const TITLE: &str = r#"Spring concert "><img src=x onerror=alert(1)> <body a="/b">"#;

/// A cluster with the channel `rec`, which has texts and a poster. Returns the channel's key, too.
fn site_with_channel() -> (Cluster, String) {
    let site = Cluster::plan(1, 1)
        .origin_keys("record.session_gap = '0s'")
        .start();
    let settings = json!({
        "name": "rec",
        "title": TITLE,
        "description": "Classes 3 & 4 sing.\nDoors open at six.",
        "off_air_text": "We go live on <b>Friday</b>.",
    });
    let created = site.api(0).must(&format!("POST /channels {settings}"));
    let file = site.folder.path().join("poster.png");
    let draw = format!(
        "-f lavfi -i smptebars=s=320x180 -frames:v 1 {}",
        file.display()
    );
    encoder(Ffmpeg::Legacy, &draw).wait(PLAYER).well("ffmpeg");
    let upload =
        Request::new("PUT", "/api/v1/channels/rec/poster").body(&std::fs::read(file).unwrap());
    assert_eq!(site.api(0).send(upload).status, 200);
    (site, created["key"].as_str().unwrap().to_owned())
}

#[test]
fn only_a_public_channel_has_a_link_preview() {
    let (site, _) = site_with_channel();
    let get = |path: &str, accept: &str| {
        let accept = format!("Accept: {accept}");
        let headers = [
            accept.as_str(),
            "Host: tv.example.com",
            "X-Forwarded-Proto: https",
        ];
        let request = Request::new("GET", path).headers(&headers);
        request.send(site.public(0)).unwrap()
    };
    // The programs that make previews accept any type.
    let page = until_some("the page has a preview", SOON, || {
        Some(get("/live/rec?key=mine", "*/*").text()).filter(|it| it.contains("og:image"))
    });
    let title =
        "Spring concert &quot;&gt;&lt;img src=x onerror=alert(1)&gt; &lt;body a=&quot;/b&quot;&gt;";
    for part in [
        format!("<title>{title}</title>").as_str(),
        &format!(r#"<meta property="og:title" content="{title}">"#),
        r#""og:description" content="Classes 3 &amp; 4 sing. Doors open at six.">"#,
        r#""og:url" content="https://tv.example.com/live/rec">"#,
    ] {
        assert!(page.contains(part), "{part} is not in {page}");
    }
    assert!(!page.contains("mine"), "{page}");
    let (_, image) = page
        .split_once(r#""og:image" content="https://tv.example.com"#)
        .unwrap();
    let image = get(image.split('"').next().unwrap(), "*/*");
    assert_eq!(image.header("content-type"), Some("image/png"));

    site.api(0).must(r#"POST /channels/rec {"private": true}"#);
    let link = site.api(0).must("POST /channels/rec/links {}");
    for path in ["/live/rec", link["page"].as_str().unwrap()] {
        let page = get(path, "text/html").text();
        assert!(page.contains("<video"), "{page}");
        assert!(!page.contains("Spring") && !page.contains("og:"), "{page}");
    }
}

mod needs_system {
    use super::*;

    /// With `SELVAGE_SCREENSHOTS=FOLDER`, it saves screenshots of each state.
    const SCRIPT: &str = r##"
        const axe = require("axe-core");
        const check = (holds, what) => { if (!holds) throw new Error(what); };
        const open = async (url) => {
            const page = await browser.newPage();
            page.on("pageerror", (error) => { throw error; });
            page.on("console", (it) => check(!it.text().includes("Content Security Policy"), it.text()));
            await page.goto(url);
            return page;
        };
        const inspect = async (page, name) => {
            const [folder, frame] = [process.env.SELVAGE_SCREENSHOTS, page.frames().at(-1)];
            await frame.evaluate(axe.source);
            for (const [width, colorScheme] of [[1200, "dark"], [375, "light"], ...(folder ? [[1200, "light"], [375, "dark"]] : [])]) {
                await page.setViewportSize({ width, height: 760 });
                await page.emulateMedia({ colorScheme });
                for (const each of page.frames()) {
                    check(await each.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is wider than ${width}`);
                }
                const { violations } = await frame.evaluate(() => axe.run({ preload: false }));
                const serious = violations.filter((it) => ["serious", "critical"].includes(it.impact));
                check(serious.length === 0, `${name}: ${JSON.stringify(serious)}`);
                if (folder) await page.screenshot({ path: `${folder}/viewer-${name}-${width}-${colorScheme}.png` });
            }
        };
        const plays = async (page) => {
            await page.waitForFunction(() => {
                const { played, paused } = document.querySelector("video");
                return !paused && played.length && played.end(played.length - 1) > played.start(0) + 0.5;
            }, null, { polling: 100 });
        };
        const press = (page, name) => page.getByRole("button", { name, exact: true }).click();
        const showsNothing = async (page) => {
            check(!/Spring|Classes|Friday|Rehearsal|selvage\/poster/.test(await page.content()), await page.content());
            check(await page.evaluate(() => document.querySelector("video").readyState === 0), "the video is still there");
        };

        const page = await open(LINK);
        await sees(page, "We go live on <b>Friday</b>.");
        check((await page.title()) === TITLE && (await page.locator("h1").first().innerText()) === TITLE, "the title is not text");
        await page.waitForFunction(() => document.querySelector("#poster").naturalWidth === 320);
        const past = page.getByRole("link", { name: "Rehearsal <i>" });
        await past.waitFor();
        await inspect(page, "off-air");
        const stranger = await open(LINK.split("?")[0]);
        await sees(stranger, "This broadcast is private");
        await showsNothing(stranger);
        await inspect(stranger, "private");
        await stranger.close();
        console.log("waits");

        await page.locator("#live").waitFor();
        await plays(page);
        check(!/Protocol|Buffer|live\/rec/.test(await page.locator("body").innerText()), "parents see technical words");
        await page.getByLabel("Back 30 seconds").waitFor();
        await inspect(page, "live");
        await press(page, "Turn on sound");
        check(await page.evaluate(() => !document.querySelector("video").muted), "there is no sound");
        const segment = page.waitForResponse(/recordings\/.*m4s/);
        await press(page, "Back 30 seconds");
        await segment;
        await plays(page);
        check(!(await page.locator("#live").isVisible()), "a rewound video is marked as live");
        await inspect(page, "rewound");
        await press(page, "Back to live");
        await page.locator("#live").waitFor();
        await plays(page);

        // After a pause, the video goes on in the recording. The page's clock skips the pause.
        await page.evaluate(async () => {
            const [video, now] = [document.querySelector("video"), performance.now.bind(performance)];
            await new Promise((resolve) => { video.onpause = resolve; video.pause(); });
            performance.now = () => now() + 20000;
            document.querySelector("#pause").click();
            delete performance.now;
        });
        await press(page, "Back to live");

        // This document has no policy, so it may have frames.
        const school = await open(`${new URL(LINK).origin}/selvage/root.js`);
        await school.setContent(EMBED.replace(/src="[^"]*"/, `src="${LINK}#hls"`));
        const embedded = school.frames()[1];
        await plays(embedded);
        await embedded.getByLabel("Settings").press("Enter");
        await inspect(school, "embedded");

        // A paused viewer requests no media, and could go on from the buffer.
        await past.click();
        await page.locator("#caption").getByText("Rehearsal").waitFor();
        await plays(page);
        await page.evaluate(() => document.querySelector("video").pause());
        const flv = await open(LINK);
        await plays(flv);
        console.log("three watch");
        for (const each of [page, embedded, flv]) {
            await each.getByRole("status").getByText("This link does not work").waitFor();
            await showsNothing(each);
        }"##;

    #[weight(graphical)]
    #[test]
    fn parents_wait_watch_rewind_and_lose_a_revoked_link() {
        let (site, key) = site_with_channel();
        let (api, url) = (&site.api(0), site.url(0, "live", &key));
        publish_once_fast(Fixture::H264, &url)
            .wait(PLAYER)
            .well("ffmpeg");
        api.until("/recordings/live/rec", |it| {
            it["recording"] == false && it["seconds"].as_u64() > Some(2)
        });
        let session = &api.until_recorded("live/rec", 1)[0]["id"];
        api.must(&format!(
            r#"POST /broadcasts/{session}?stream=live/rec {{"title": "Rehearsal <i>"}}"#
        ));
        api.must(r#"POST /channels/rec {"private": true}"#);
        let link = api.must("POST /channels/rec/links {}");
        let page = format!(
            "http://{}{}",
            site.public(0),
            link["page"].as_str().unwrap()
        );
        let manual = include_str!("../../../../docs/watching.md");
        let embed = manual.split("```html").nth(1).unwrap().split("```").next();
        let given = json!([page, TITLE, embed]);
        let mut parents = browse(&format!("const [LINK, TITLE, EMBED] = {given};{SCRIPT}"));
        until_said(&mut parents, "waits");
        let _encoder = publish(Fixture::H264, &url);
        until_said(&mut parents, "three watch");
        let id = link["id"].as_str().unwrap();
        api.must(&format!("DELETE /channels/rec/links/{id}"));
        parents.wait(PLAYER).well("the parents");
    }
}
