//! How old the picture on a screen is: each one tells when it was made.

use selvage_cluster_tests::lab::browser::browse;
use selvage_cluster_tests::lab::peer::program;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process};

/// Publishes pictures that show the time: the milliseconds since 1970 modulo 2^24, in 24 columns that are white or black.
fn publish_time(url: &str) -> Process {
    let filters = "color=s=384x64:r=25, realtime, setpts=RTCTIME/1000000/TB, format=gray, \
        geq=lum='if(mod(floor(mod(T*1000\\,16777216)/pow(2\\,floor(X/16)))\\,2)\\,255\\,0)', \
        setpts=N/25/TB, format=yuv420p";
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

#[test]
fn browsers_show_pictures_soon_after_they_were_made() {
    let cluster = Cluster::start(3, 2);
    let _publisher = publish_time(&cluster.url(0, "live", "a"));
    let script = r#"
        // How old the picture is, once a second of pictures was as new as it should be.
        const settles = (page, most) => page.waitForFunction((most) => {
            const canvas = (window.canvas ??= new OffscreenCanvas(384, 64));
            const context = canvas.getContext("2d", { willReadFrequently: true });
            context.drawImage(document.querySelector("video"), 0, 0, 384, 64);
            const { data } = context.getImageData(0, 32, 384, 1);
            let made = 0;
            for (let bit = 0; bit < 24; bit++) made += data[(bit * 16 + 8) * 4] > 127 ? 2 ** bit : 0;
            const age = (Date.now() - made + 2 ** 24) % 2 ** 24;
            (window.ages ??= []).push(age);
            const isNew = made > 0 && age <= most;
            window.since = isNew ? (window.since ?? performance.now()) : undefined;
            return isNew && performance.now() - window.since > 1000 && { age };
        }, most).then(async (found) => (await found.jsonValue()).age, async (error) => {
            const ages = await page.evaluate(() => window.ages?.slice(-100).join(" "));
            throw new Error(`${error.message}\nmilliseconds that the last pictures were old: ${ages}`);
        });
        const page = await browser.newPage();
        for (const [protocol, most] of [["flv", 1000], ["ws", 1000], ["hls", 2500]]) {
            await page.goto("about:blank");
            await page.goto(`http://EDGE/live/a#${protocol}`);
            console.log(protocol, await settles(page, most));
        }
        // A busy page takes no parts, so its picture stops. It makes up for a short stop by playing faster, and for a long one
        // by skipping.
        for (const stop of [3000, 7000]) {
            await page.evaluate((stop) => {
                const end = performance.now() + stop;
                while (performance.now() < end);
                window.since = undefined;
            }, stop);
            console.log(`hls after a stop of ${stop} ms`, await settles(page, 2500));
        }
        // Without parts for low latency, players begin three segments of 2 s before the end of the playlist, which lacks the
        // one that is being made.
        await page.goto("http://EDGE/");
        await page.setContent("<video muted autoplay></video>");
        await page.addScriptTag({ url: "http://EDGE/selvage/hls.js" });
        await page.evaluate(() => {
            const hls = new Hls({ lowLatencyMode: false });
            hls.loadSource("http://EDGE/live/a/live.m3u8");
            hls.attachMedia(document.querySelector("video"));
        });
        console.log("live.m3u8", await settles(page, 8500));"#;
    let edge = cluster.edges[1].addr.to_string();
    let ages = browse(&script.replace("EDGE", &edge))
        .wait(PLAYER * 3)
        .well("the pages")
        .stdout;
    println!("milliseconds from the camera to the screen:\n{ages}");
    assert_eq!(ages.lines().count(), 6, "{ages}");
}
