//! How old the picture on a screen is: each one tells when it was made.

use std::time::Duration;

use selvage_cluster_tests::lab::browser::{Libraries, browse};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::peer::program;
use selvage_cluster_tests::lab::tier::within;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process};

/// Publishes pictures that show the time: the milliseconds since 1970 modulo 2^24, in 24 columns that are white or black.
fn publish_time(url: &str) -> Process {
    let filters = "color=s=24x2:r=25, realtime, setpts=RTCTIME/1000000/TB, format=gray, \
        geq=lum='if(mod(floor(mod(T*1000\\,16777216)/pow(2\\,X))\\,2)\\,255\\,0)', \
        setpts=N/25/TB, scale=384:64:flags=neighbor, format=yuv420p";
    let mut ffmpeg = program("ffmpeg", "ffmpeg");
    ffmpeg
        .args(["-v", "warning", "-nostdin", "-f", "lavfi", "-i", filters])
        .args(["-c:v", "libx264", "-preset", "ultrafast"])
        .args([
            "-tune",
            "zerolatency",
            "-g",
            "50",
            "-flush_packets",
            "1",
            "-f",
            "flv",
            url,
        ]);
    Process::spawn("ffmpeg publishing the time", &ffmpeg)
}

mod timed {
    use super::*;

    #[test]
    fn browsers_show_pictures_soon_after_they_were_made() {
        let configs = [Libraries::Installed, Libraries::Absent].map(|it| it.config(""));
        let [with, without] = [0, 1].map(|at: usize| ["--config", configs[at].to_str().unwrap()]);
        let cluster = Cluster::start_with(1, 2, &with);
        let bare = Node::edge(2, &[cluster.origins[0].addr], &without);
        let _publisher = publish_time(&cluster.url(0, "live", "a"));
        let script = r##"
            // Prints how old the picture is, once a second of pictures was within the limit, or when the test gives up.
            const settles = async (page, what, most) => {
                await page.evaluate(() => Object.assign(window, { since: undefined, began: performance.now() }));
                const found = await page.waitForFunction((most) => {
                    const canvas = (window.canvas ??= new OffscreenCanvas(384, 64));
                    const context = canvas.getContext("2d", { willReadFrequently: true });
                    context.drawImage(document.querySelector("video"), 0, 0, 384, 64);
                    const { data } = context.getImageData(0, 32, 384, 1);
                    let made = 0;
                    for (let bit = 0; bit < 24; bit++) made += data[(bit * 16 + 8) * 4] > 127 ? 2 ** bit : 0;
                    const age = made > 0 ? (Date.now() - made + 2 ** 24) % 2 ** 24 : 2 ** 24;
                    const now = performance.now();
                    window.since = age <= most ? (window.since ?? now) : undefined;
                    return (now - window.since > 1000 || now - window.began > 60000) && { age };
                }, most, { polling: 100 });
                console.log(`${what};${most};${(await found.jsonValue()).age}`);
            };
            const open = async (url) => {
                const page = await browser.newPage({ viewport: { width: 400, height: 200 } });
                await page.goto(url);
                return page;
            };
            const plays = async (what, url, most) => {
                const page = await open(url);
                await settles(page, what, most);
                await showStatistics(page);
                const shown = parseFloat(await page.locator("#delay").innerText());
                console.log(`${what}, as the page shows it;${most + 500};${Math.round(shown * 1000)}`);
                await page.close();
            };
            // A blocked page takes no parts, so its picture stops. It makes up for a short stop by playing faster, and for a long
            // one by skipping. A synchronous request blocks the page and leaves the processor to the others.
            const recovers = async (stop) => {
                const page = await open("http://EDGE/live/a#hls");
                await page.waitForFunction(() => document.querySelector("video").played.length, null, { polling: 100 });
                const debugging = await page.context().newCDPSession(page);
                debugging.on("Fetch.requestPaused", ({ requestId }) => {
                    setTimeout(() => debugging.send("Fetch.fulfillRequest", { requestId, responseCode: 204 }), stop);
                });
                await debugging.send("Fetch.enable", { patterns: [{ urlPattern: "*/stall" }] });
                await page.evaluate(() => {
                    const request = new XMLHttpRequest();
                    request.open("GET", "/stall", false);
                    request.send();
                });
                await settles(page, `hls after a stop of ${stop} ms`, 2500);
            };
            // Without parts for low latency, players begin three segments of 2 s before the end of the playlist, which lacks the
            // one that is being made.
            const withoutParts = async () => {
                const page = await open("http://EDGE/");
                await page.setContent("<video muted autoplay></video>");
                await page.addScriptTag({ url: "http://EDGE/selvage/hls.js" });
                await page.evaluate(() => {
                    const hls = new Hls({ lowLatencyMode: false });
                    hls.loadSource("http://EDGE/live/a/live.m3u8");
                    hls.attachMedia(document.querySelector("video"));
                });
                await settles(page, "live.m3u8", 9500);
            };
            await Promise.all([
                recovers(3000),
                recovers(7000),
                withoutParts(),
                plays("hls", "http://EDGE/live/a#hls", 2500),
                plays("flv", "http://EDGE/live/a#flv", 1500),
                plays("ws", "http://EDGE/live/a#ws", 1500),
                plays("flv without mpegts.js", "http://BARE/live/a#flv", 1500),
            ]);"##;
        let script = script
            .replace("EDGE", &cluster.edges[1].addr.to_string())
            .replace("BARE", &bare.addr.to_string());
        let ages = browse(&script).wait(PLAYER * 3).well("the pages").stdout;
        for line in ages.lines() {
            let fields: Vec<_> = line.split(';').collect();
            let time = |at: usize| Duration::from_millis(fields[at].parse().expect(line));
            within(fields[0], time(1), time(2));
        }
        assert_eq!(ages.lines().count(), 11, "{ages}");
    }
}
