//! How long the picture in a browser stands still when the stream's origin is killed.
//!
//! Keep this test alone in its file. The tests of a file run at the same time, and on two cores a second browser stops
//! the picture for longer than the kill does.

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::browser::browse;
use selvage_cluster_tests::lab::peer::publish;
use selvage_cluster_tests::lab::{Dev, PLAYER};

#[test]
fn a_player_goes_on_in_each_protocol_when_a_visitor_kills_its_origin() {
    let mut dev = Dev::start(3, 2);
    let [one, other] = [0, 1].map(|edge| dev.rtmp(edge).to_string());
    let _publisher = publish(Fixture::H264, &dev.url(0, "live", "a"));
    let script = r##"
        const plays = async (page, seconds) => {
            const from = await page.evaluate(() => document.querySelector("video").currentTime);
            await page.waitForFunction((end) => document.querySelector("video").currentTime > end, from + seconds);
        };
        const players = [];
        for (const [protocol, delay] of [["flv", 1], ["ws", 1], ["hls", 2.5]]) {
            const page = await browser.newPage();
            await page.goto(`http://OTHER/live/a#${protocol}`);
            await plays(page, 1);
            const isSoon = (most) => parseFloat(document.getElementById("delay").textContent) <= most;
            await page.waitForFunction(isSoon, delay).catch(async (error) => {
                throw new Error(`${error.message}\nThe delay of ${protocol}: ${await page.locator("#delay").innerText()}`);
            });
            await page.evaluate(() => {
                const video = document.querySelector("video");
                video.onemptied = () => (window.isInterrupted = true);
                // The longest time with the same picture.
                let last = 0;
                window.freeze = 0;
                const next = () => video.requestVideoFrameCallback((now) => {
                    window.freeze = Math.max(window.freeze, last && now - last);
                    last = now;
                    next();
                });
                next();
            });
            players.push(page);
        }
        const page = await browser.newPage();
        await page.goto("http://ONE/");
        const row = page.getByRole("row").filter({ hasText: /^origin-\d\s*(leads|follows)\s*1/ });
        const origin = await row.getByRole("cell").first().innerText();
        await page.getByRole("button", { name: `Kill ${origin}` }).press("Enter");
        await sees(page, `${origin} was killed`);
        await sees(page, "does not answer");
        await Promise.all(players.map((player) => plays(player, 5)));
        await page.getByText("does not answer").waitFor({ state: "detached" });
        if ((await Promise.all(players.map((player) => player.evaluate(() => window.isInterrupted)))).some(Boolean)) {
            throw new Error("a player has begun again");
        }
        const freezes = await Promise.all(players.map((player) => player.evaluate(() => window.freeze)));
        if (freezes.some((freeze) => !(freeze > 0 && freeze <= 1000))) {
            throw new Error(`milliseconds without a new picture: ${freezes}`);
        }
        // A choice takes effect at once, and stays in the address.
        await players[0].getByLabel("Protocol").selectOption("LL-HLS");
        await plays(players[0], 1);
        console.log("done", new URL(players[0].url()).hash);"##;
    let said = browse(&script.replace("ONE", &one).replace("OTHER", &other))
        .wait(PLAYER * 3)
        .well("the pages")
        .stdout;
    assert_eq!(said.trim(), "done #hls");
}
