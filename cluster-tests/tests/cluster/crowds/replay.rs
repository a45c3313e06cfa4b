//! The pages of the crowd benchmark send the requests that Chromium sends.

mod needs_system {
    use std::collections::BTreeMap;
    use std::sync::atomic::Ordering;
    use std::time::Duration;

    use selvage_cluster_tests::lab::browser::{Libraries, browse, until_said};
    use selvage_cluster_tests::lab::cache::Logged;
    use selvage_cluster_tests::lab::pages::Pages;
    use selvage_cluster_tests::lab::webcast::Webcast;
    use selvage_cluster_tests::lab::{PLAYER, until};

    const SCRIPT: &str = r##"
        const page = await browser.newPage();
        page.on("pageerror", (error) => { throw error; });
        await page.goto(LINK);
        await sees(page, "Waiting for the broadcast");
        console.log("waits");
        await page.locator("#live").waitFor();
        console.log("live");
        await page.locator("#not-live").waitFor();
        console.log("covered");
        await sees(page, "The broadcast has ended");"##;

    /// A request without what differs between viewers or moments: numbers, the pass, and the values of parameters.
    fn kind(logged: &Logged) -> String {
        let (path, query) = logged
            .request
            .split_once('?')
            .unwrap_or((&logged.request, ""));
        let steps = path.split('/').map(|it| match it.split_once('.') {
            Some((name, "m4s" | "mp4")) => &it[name.len()..],
            None if it.starts_with(char::is_numeric) => "PASS",
            _ => it,
        });
        let names = query.split('&').filter_map(|it| it.split('=').next());
        let names = names.filter(|it| !logged.request.starts_with("POST") || *it == "key");
        format!(
            "{}?{}",
            Vec::from_iter(steps).join("/"),
            Vec::from_iter(names).join("&")
        )
    }

    fn compare(flags: &str) {
        let webcast = Webcast::start(Libraries::Absent, "", flags, true);
        let link = (!flags.is_empty()).then(|| webcast.tell("channel link new show"));
        let link = link
            .as_ref()
            .map_or("/live/show", |it| it["page"].as_str().unwrap());
        let (cache, mark) = (webcast.cache.addr, if flags.is_empty() { '?' } else { '&' });
        let mut browser = browse(&format!(
            "const LINK = 'http://{cache}{link}{mark}fbclid=1';{SCRIPT}"
        ));
        until_said(&mut browser, "waits");
        let pages = Pages::open(cache, link, 1, Duration::ZERO);
        let mut encoder = webcast.go_on_air();
        until_said(&mut browser, "live");
        until(
            "both pages are counted by their beacons",
            2 * PLAYER,
            || {
                let log = webcast.cache.log();
                let has_reported = |is_browser| {
                    let mut own = log.iter().filter(|it| it.is_browser == is_browser);
                    own.any(|it| it.request.contains("watching=1") && it.status == 200)
                };
                has_reported(true) && has_reported(false)
            },
        );
        encoder.kill();
        until_said(&mut browser, "covered");
        webcast.tell("kick live/show");
        browser.wait(PLAYER).well("the page");
        assert_eq!(pages.tally.broken.load(Ordering::Relaxed), 0);

        let mut counts = BTreeMap::<String, [usize; 2]>::new();
        for logged in webcast.cache.log() {
            counts.entry(kind(&logged)).or_default()[usize::from(logged.is_browser)] += 1;
        }
        // The benchmark loads the page once more, to find its files.
        counts.remove("GET /live/show?");
        let is_true =
            |&[replayed, real]: &[usize; 2]| replayed > 0 && real > 0 && real <= 2 * replayed + 10;
        assert!(
            counts.values().all(is_true),
            "replayed and real: {counts:#?}"
        );
    }

    #[weight(graphical)]
    #[test]
    fn the_page_of_a_public_channel_sends_the_replayed_requests() {
        compare("");
    }

    #[weight(graphical)]
    #[test]
    fn the_page_of_a_private_channel_sends_the_replayed_requests() {
        compare("--private --allow-cdn");
    }
}
