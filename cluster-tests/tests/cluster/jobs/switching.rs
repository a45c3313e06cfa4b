//! The player page with hls.js in Chromium, on a ladder.

/// hls.js chooses by how long its downloads take, so a busy machine looks like a slow link.
mod timed {
    use selvage_cluster_tests::lab::browser::browse;
    use selvage_cluster_tests::lab::fixture::{Fixture, cached};
    use selvage_cluster_tests::lab::jobs::with_ffmpeg;
    use selvage_cluster_tests::lab::peer::{Ffmpeg, encoder};
    use selvage_cluster_tests::lab::playlists::variants;
    use selvage_cluster_tests::lab::{Cluster, PLAYER};

    #[test]
    fn the_page_steps_down_and_up_without_a_stall_and_has_menus_for_quality_and_language() {
        let rule = "[[renditions]]\nstreams = 'live/a'\ntranscode = [{ height = 90, bitrate = '200k' }]\n\
            [[renditions]]\nstreams = 'live/b'\nlanguages = ['en', 'de']\n";
        let site = Cluster::plan(1, 2).start_with(&(with_ffmpeg() + rule));
        let file = cached("noise.flv", |path| {
            let source = "-y -f lavfi -i testsrc=s=320x180:r=25,noise=alls=60:allf=t -f lavfi -i sine=r=48000 -t 16";
            let codecs = "-c:v libx264 -preset ultrafast -g 50 -b:v 800k -maxrate 800k -bufsize 400k -pix_fmt yuv420p -c:a aac -b:a 32k";
            encoder(
                Ffmpeg::Legacy,
                &format!("{source} {codecs} -f flv {}", path.display()),
            )
            .wait(PLAYER)
            .well("ffmpeg");
        });
        let _publishers = [
            encoder(
                Ffmpeg::Legacy,
                &format!(
                    "-re -stream_loop -1 -i {} -c copy -f flv {}",
                    file.display(),
                    site.url(0, "live", "a")
                ),
            ),
            selvage_cluster_tests::lab::peer::publish(
                Fixture::Multitrack,
                &site.url(0, "live", "b"),
            ),
        ];
        for edge in [0, 1] {
            variants(site.public(edge), "live/a", 2);
        }
        let script = r##"
            const http = await import("node:http");
            // Takes each request to another edge, over one link whose bytes per second can be limited.
            const edges = [EDGES].map((it) => it.split(":"));
            let [turn, limit, free] = [0, Infinity, 0];
            const proxy = http.createServer((request, response) => {
              const [host, port] = edges[turn++ % edges.length];
              const asked = http.get({ host, port, path: request.url, headers: request.headers }, async (answer) => {
                response.writeHead(answer.statusCode, answer.headers);
                try {
                  for await (const data of answer) {
                    for (let at = 0; at < data.length && !response.destroyed; at += 2000) {
                      const part = data.subarray(at, at + 2000);
                      free = Math.max(free, Date.now()) + (1000 * part.length) / limit;
                      if (limit < Infinity) await new Promise((resolve) => setTimeout(resolve, free - Date.now()));
                      response.write(part);
                    }
                  }
                } catch {}
                response.end();
              });
              asked.on("error", () => response.destroy());
            });
            await new Promise((resolve) => proxy.listen(0, "127.0.0.1", resolve));
            const page = await browser.newPage();
            page.on("pageerror", (error) => { throw error; });
            const plays = (height, seconds) => page.waitForFunction(([height, seconds]) => {
              const video = document.querySelector("video");
              window.since = video.videoHeight === height && !video.paused ? Math.min(window.since ?? Infinity, video.currentTime) : undefined;
              return video.currentTime > window.since + seconds && !(window.since = undefined);
            }, [height, seconds], { polling: 100 });

            // A link without a protocol plays the ladder.
            await page.goto(`http://127.0.0.1:${proxy.address().port}/live/a`);
            await plays(180, 3);
            await page.evaluate(() => {
              const video = document.querySelector("video");
              let [position, moved] = [0, performance.now()];
              window.longest = 0;
              setInterval(() => {
                [position, moved] = video.currentTime === position ? [position, moved] : [video.currentTime, performance.now()];
                window.longest = Math.max(window.longest, video.readyState < 3 ? performance.now() - moved : 0);
              }, 50);
            });
            limit = 60_000;
            await plays(90, 2);
            limit = Infinity;
            await plays(180, 1);
            console.log(`longest stall: ${Math.round(await page.evaluate(() => window.longest))}`);
            await page.getByLabel("Settings").click();
            await page.getByLabel("Quality").selectOption({ label: "90p" });
            await plays(90, 1);

            const german = page.waitForResponse(/@a1\/.*m4s/);
            await page.goto(`http://127.0.0.1:${proxy.address().port}/live/b#hls`);
            await page.getByLabel("Settings").click();
            await page.getByLabel("Language").selectOption({ label: "Deutsch" });
            await german;
            const heard = await page.evaluate(() => document.querySelector("video").webkitAudioDecodedByteCount);
            await page.waitForFunction((heard) => document.querySelector("video").webkitAudioDecodedByteCount > heard + 5000, heard);
            proxy.closeAllConnections();
            proxy.close();"##;
        let script = script.replace(
            "EDGES",
            &format!("'{}', '{}'", site.public(0), site.public(1)),
        );
        let said = browse(&script).wait(PLAYER * 2).well("the page").stdout;
        assert!(said.contains("longest stall: 0\n"), "{said}");
    }
}
