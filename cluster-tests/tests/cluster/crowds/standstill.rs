//! The viewers' page plays on where hls.js would stand still after a change of encoders.

mod needs_system {
    use selvage_cluster_tests::lab::browser::browse;
    use selvage_cluster_tests::lab::fixture::Fixture;
    use selvage_cluster_tests::lab::peer::publish;
    use selvage_cluster_tests::lab::{Cluster, PLAYER};

    const TOOLS: &str = r##"
        const page = await browser.newPage();
        page.on("pageerror", (error) => { throw error; });
        const playsBeyond = (position) => page.waitForFunction((position) => {
            const { played } = document.querySelector("video");
            return played.length && played.end(played.length - 1) > Math.max(position, played.start(played.length - 1)) + 0.5;
        }, position, { polling: 100 });"##;

    fn watch(script: &str) {
        let site = Cluster::plan(1, 1).start();
        let _encoder = publish(Fixture::H264, &site.url(0, "live", "a"));
        let (edge, end) = (
            site.public(0),
            "await page.unrouteAll({ behavior: 'ignoreErrors' });",
        );
        let script = format!("const EDGE = 'http://{edge}';{TOOLS}{script}{end}");
        browse(&script).wait(3 * PLAYER).well("the page");
    }

    /// Such segments come where one encoder follows another, depending on the timing. This test makes them on their way to the page.
    #[weight(graphical)]
    #[test]
    fn hls_js_goes_on_after_two_segments_that_lack_a_track() {
        let script = r##"
            const SEGMENT = /-(\d{10,})[-.\d]*\.m4s/;
            const numberOf = (request) => Number(SEGMENT.exec(request.url())?.[1]);
            let [newest, firstEmpty] = [0, Infinity];
            await page.route(SEGMENT, async (route) => {
                const number = numberOf(route.request());
                newest = Math.max(newest, number);
                if (number < firstEmpty || number > firstEmpty + 1) return route.continue();
                const response = await route.fetch();
                const body = await response.body();
                // Players ignore a `free` box, so each fragment loses its second track.
                for (let moof = 0; moof < body.length; moof += body.readUInt32BE(moof)) {
                    if (body.toString("latin1", moof + 4, moof + 8) !== "moof") continue;
                    const second = body.indexOf("traf", body.indexOf("traf", moof) + 4);
                    if (second > 0 && second < moof + body.readUInt32BE(moof)) body.write("free", second);
                }
                await route.fulfill({ response, body });
            });
            // The playlist stops growing, because the page skips to the live edge when it is far enough behind.
            const { promise: goesOn, resolve: goOn } = Promise.withResolvers();
            let isHeld = false;
            await page.route(/low\.m3u8/, async (route) => {
                isHeld ||= Number(new URL(route.request().url()).searchParams.get("_HLS_msn")) > firstEmpty + 2;
                if (isHeld) await goesOn;
                await route.continue();
            });
            await page.goto(`${EDGE}/live/a#hls`);
            await playsBeyond(0);
            firstEmpty = newest + 1;
            await page.waitForRequest((it) => numberOf(it) > firstEmpty + 1);
            goOn();
            await playsBeyond(await page.evaluate(() => document.querySelector("video").currentTime));"##;
        watch(script);
    }

    #[weight(graphical)]
    #[test]
    fn hls_js_goes_on_after_a_seek_while_an_init_segment_loads_slowly() {
        let script = r##"
            let [suffix, inits, isHeld] = ["", 0, false];
            // Without parts, hls.js loads a segment beside its init segment. With a suffix, new segments have another init segment.
            await page.route(/low\.m3u8/, async (route) => {
                const response = await route.fetch({ url: route.request().url().replace("low.m3u8", "live.m3u8") });
                await route.fulfill({ response, body: (await response.text()).replaceAll('.mp4"', `.mp4${suffix}"`) });
            });
            const { promise: held, resolve: onHeld } = Promise.withResolvers();
            await page.route(/\.m4s|\.mp4\?next/, async (route) => {
                const isInit = route.request().url().endsWith("?next");
                if (isInit && ++inits === 1) isHeld = true;
                if (isHeld) return onHeld();
                // The network is slower than the 100 ms after which hls.js tries again.
                if (isInit) await new Promise((resolve) => setTimeout(resolve, 500));
                await route.continue();
            });
            await page.goto(`${EDGE}/live/a#hls`);
            await playsBeyond(0);
            suffix = "?next";
            await held;
            const end = await page.evaluate(() => {
                const { buffered } = document.querySelector("video");
                return buffered.end(buffered.length - 1);
            });
            // A seek into the next segment cancels the held one.
            await page.waitForFunction((end) => document.querySelector("video").duration > end + 3, end, { polling: 100 });
            isHeld = false;
            await page.evaluate((end) => (document.querySelector("video").currentTime = end + 3), end);
            await playsBeyond(end + 3);
            if (inits > 10) throw new Error(`${inits} requests for the init segment`);"##;
        watch(script);
    }
}
