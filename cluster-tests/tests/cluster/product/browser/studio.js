// A volunteer runs a whole broadcast from the control room.

const assert = require("node:assert/strict");
const { once } = require("node:events");
const chat = require("./studio-chat.js");
const { ffmpeg, inspect, openConsole, plays } = require("./tools.js");

module.exports = async ({ browser, sees }, { admin, otherEdge, destination, token, program, clip }) => {
  const { page, faults, press, field, card, copied, logIn, view } = await openConsole(await browser.newContext({ locale: "en" }), `http://${admin}/`);
  const stage = page.getByRole("region", { name: "Broadcast", exact: true });
  const state = async (text, name) => {
    await sees(stage.locator("strong"), text);
    await inspect(page, `studio-${name}`);
  };
  await logIn(token);
  await field("Title").fill("Spring concert");
  await press("Create channel");
  const [url, link] = [`${await copied("server")}/${await copied("stream key")}`, await copied("link")];
  const image = { name: "a.png", mimeType: "image/png", buffer: await page.screenshot() };
  await field("Poster").setInputFiles(image);
  await page.getByText("Set the fallback").click();
  await field("Show").selectOption("picture");
  await field("Image").setInputFiles(image);
  await press("Use this fallback");
  await sees(card("Fallback"), "The uploaded image");
  await page.getByText("Set the fallback").click();
  await field("For at most").selectOption({ label: "30 minutes" });
  await press("Use this fallback");
  await sees(card("Fallback"), "For at most 30 minutes");
  await sees(card("Fallback"), "The uploaded image");
  await page.getByText("Add a destination").click();
  await field("Platform").selectOption({ label: "Another server" });
  await field("Server URL").fill(`rtmp://${destination}/app/secret`);
  await press("Add destination");
  await sees(card("Destinations"), "Standing by");
  await press("Start by hand");
  await sees(card("Start of a broadcast"), "By hand");
  await press("Turn recording on");
  await press("Turn chat on");
  await field("Moderator").fill("Robin");
  await press("Create moderator's link");
  const moderatorLink = await copied("moderator's link");
  await inspect(page, "studio-settings");

  await view("Live");
  await state("Ready to rehearse", "ready");
  const toggle = page.getByRole("switch");
  await toggle.click();
  await sees(card("Destinations"), "Off");
  await press("Starting soon");
  await plays(page.frameLocator(".preview iframe"));
  await state("Starting soon", "starting-soon");
  await press("Rehearse");
  await sees(stage.locator("strong"), "Ready to rehearse");
  await toggle.click();
  await sees(card("Destinations"), "Waits for Go live");

  const platform = ffmpeg(program, "-listen", "1", "-i", `rtmp://${destination}/app/secret`, "-c", "copy", "-f", "flv", "-");
  let hasPushed = false;
  const isPushed = once(platform.output, "data").then(() => (hasPushed = true));
  platform.output.resume();
  const stranger = await (await browser.newContext({ locale: "en" })).newPage();
  await stranger.goto(link);
  const encoder = ffmpeg(program, "-re", "-stream_loop", "-1", "-i", clip, "-c", "copy", "-f", "flv", url);
  await sees(card("Inputs"), "rtmp from");
  await plays(page.frameLocator(".preview iframe"));
  await state("Rehearsal", "rehearsal");
  await sees(stranger, "Spring concert");
  assert.equal(await stranger.locator("video").evaluate((it) => it.played.length), 0);
  await sees(stranger, "The chat is open during the broadcast.");
  assert.ok(!hasPushed, "the destination has got the rehearsal");

  await press("Go live");
  await Promise.all([plays(stranger), isPushed]);
  await sees(card("Destinations"), "Running");
  await state("Live for", "live");
  await page.setViewportSize({ width: 1366, height: 680 });
  assert.ok(await page.evaluate(() => document.documentElement.scrollHeight <= innerHeight), "the view does not fit a laptop");
  await stranger.getByRole("button", { name: "Back 30 seconds" }).waitFor({ state: "attached" });
  await stranger.locator("video").evaluate(async (video) => {
    while (video.played.length === 0 || video.played.end(video.played.length - 1) - video.played.start(0) < 8) {
      await new Promise((resolve) => video.addEventListener("timeupdate", resolve, { once: true }));
    }
  });

  const moderator = await (await browser.newContext({ locale: "de" })).newPage();
  await moderator.goto(Object.assign(new URL(moderatorLink), { host: otherEdge, hash: "#chat" }).href);
  await chat({ sees }, { console: page, stranger, moderator });

  encoder.stop();
  await sees(card("Problems"), "fallback_on_air");
  await state("The fallback is on air", "fallback");
  await press("End broadcast", card("Problems"));
  await sees(stage.locator("strong"), "Ready to rehearse");

  await view("Past broadcasts");
  await sees(page.locator("tbody tr", { hasText: "Rehearsal" }), "Hidden");
  await press("Play");
  const video = page.frameLocator(".sessions iframe").locator("video");
  await plays(page.frameLocator(".sessions iframe"));
  const whole = Number(await field("End for viewers").inputValue());
  await field("Start for viewers").press("ArrowRight");
  await field("End for viewers").press("ArrowLeft");
  await field("End for viewers").press("ArrowLeft");
  while (!(await video.evaluate((it, at) => it.paused && Math.abs(it.currentTime - at) < 1, whole - 2)));
  await press("Save trim");
  await sees(page, "Viewers get 0:00:0");
  await inspect(page, "studio-trimmed");
  const [saved] = await Promise.all([page.waitForEvent("download"), press("Download chat")]);
  assert.deepEqual(JSON.parse(require("node:fs").readFileSync(await saved.path(), "utf8")).polls[0].votes, [1, 1]);
  const listed = await (await stranger.request.get(link.replace("/live/", "/recordings/live/") + "/sessions.json")).json();
  assert.equal(listed.sessions.length, 1);
  assert.ok(listed.sessions[0].seconds <= whole - 2, `viewers get ${listed.sessions[0].seconds} of ${whole} s`);
  assert.deepEqual(faults, []);
};
