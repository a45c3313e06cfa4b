//! The viewers' page of streams without a channel: its paths, languages and qualities, and what it costs a quota.

use selvage_cluster_tests::lab::browser::{Libraries, browse, until_said};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::fixture::Fixture;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::peer::{Ffmpeg, encoder, publish};
use selvage_cluster_tests::lab::playlists::variants;
use selvage_cluster_tests::lab::{Cluster, PLAYER, ports};

#[test]
fn reserved_paths_and_paths_without_a_stream_show_no_player() {
    let edge = Node::edge(0, &ports::free(1), &[]);
    let open = |path| {
        let request = Request::new("GET", path).headers(&["Accept: text/html"]);
        request.send(edge.addr).unwrap()
    };
    for path in [
        "/selvage/admin/",
        "/selvage/admin/api/v1/streams",
        "/selvage/",
        "/selvage/watch/none.js",
        "/%73elvage/none",
        "//selvage/none",
        "/recordings",
        "/.well-known/security.txt",
        "/favicon.ico",
        "/live/",
    ] {
        let response = open(path);
        assert_eq!(response.status, 404, "{path}: {}", response.text());
    }
    assert!(open("/selvage/admin/").text().contains("admin.public"));
    for path in ["/live/a", "/live/a/", "/live/selvage/admin"] {
        assert!(open(path).text().contains("<video"), "{path}");
    }
}

mod needs_system {
    use super::*;

    #[weight(graphical)]
    #[test]
    fn the_page_follows_the_language_and_offers_qualities_without_the_libraries() {
        let rule = "[[renditions]]\nstreams = 'live/a'\nsuffixes = ['_low']\n";
        let site = Cluster::plan(1, 1).start_with(rule);
        let words = site.folder.path().join("words.json");
        let own = r#"{"sv": {"waiting": "<b>\"Snart\" =\"/</b>"}, "de": {"startsByItself": "Bis gleich!"}}"#;
        std::fs::write(&words, own).unwrap();
        let quota = "access = { open = true, allow = [{ may = ['play'], on = 'live/a' }, \
            { may = ['play'], on = 'live/rec', key = 'k', at_once = 1 }] }";
        let config = Libraries::Absent.config(&format!("http.words = {words:?}\n{quota}\n{rule}"));
        let origins = [site.origins[0].addr];
        let bare = Node::edge(1, &origins, &["--config", config.to_str().unwrap()]);
        let script = r##"
            for (const [locale, query, ...texts] of [
                ["de-AT", "", "Die Übertragung hat noch nicht begonnen.", "Bis gleich!"],
                ["sv-SE", "", '<b>"Snart" ="/</b>', "It starts here by itself."],
                ["fi", "", "Waiting for the broadcast"],
                ["de", "?lang=fr", "La diffusion"],
            ]) {
                const page = await browser.newPage({ locale });
                await page.goto(`http://EDGE/live/a${query}`);
                for (const text of texts) await sees(page, text);
                console.log(await page.evaluate(() => document.documentElement.lang));
                await page.close();
            }
            console.log("translated");
            await told();
            const page = await browser.newPage();
            page.on("pageerror", (error) => { throw error; });
            const plays = (width) => page.waitForFunction((width) => {
                const video = document.querySelector("video");
                return video.videoWidth === width && video.getVideoPlaybackQuality().totalVideoFrames > 10;
            }, width, { polling: 100 });
            for (const protocol of ["hls", "flv"]) {
                await page.goto(`http://EDGE/live/a?${protocol}#${protocol}`);
                await page.getByLabel("Settings").click();
                for (const [label, width] of [["90p", 160], ["180p", 320]]) {
                    await page.getByLabel("Quality").selectOption({ label });
                    await plays(width);
                }
            }
            // Beside FLV, a request for the recording would take the only slot from the player.
            page.on("request", (request) => { if (request.url().includes("/recordings/")) throw new Error(request.url()); });
            await page.goto("http://EDGE/live/rec?key=k#flv");
            await plays(320);"##;
        let script = script.replace("EDGE", &bare.addr.to_string());
        let mut pages = browse(&script);
        until_said(&mut pages, "translated");
        let output = |size, name| {
            let url = site.url(0, "live", name);
            format!("-s {size} -c:v libx264 -preset ultrafast -g 10 -pix_fmt yuv420p -f flv {url}")
        };
        let (high, low) = (output("320x180", "a"), output("160x90", "a_low"));
        let ladder = format!("-re -f lavfi -i testsrc=s=320x180:r=10 {high} {low}");
        let _publishers = [
            encoder(Ffmpeg::Legacy, &ladder),
            publish(Fixture::H264, &site.url(0, "live", "rec")),
        ];
        variants(bare.addr, "live/a", 2);
        pages.say("published");
        let said = pages.wait(PLAYER * 2).well("the pages").stdout;
        assert_eq!(said, "de-AT\nsv-SE\nen\nfr\ntranslated\n");
    }
}
