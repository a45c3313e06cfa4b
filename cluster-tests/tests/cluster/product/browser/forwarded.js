// An operator reaches the admin port through a forwarded port, as with `ssh -L`, and uses every card of a channel.

const assert = require("node:assert/strict");
const { once } = require("node:events");
const net = require("node:net");
const { ffmpeg, inspect, openConsole, plays } = require("./tools.js");

const HOSTILE = `<img src=x onerror=alert(1)>"'${"W".repeat(120)}`;

/** Forwards a free port of 127.0.0.1 to `address`. */
async function forward(address) {
  const [host, port] = address.split(":");
  const server = net.createServer((near) => {
    const far = net.connect(port, host);
    near.on("error", () => {}).on("close", () => far.destroy());
    far.on("error", () => {}).on("close", () => near.destroy());
    near.pipe(far).pipe(near);
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return `127.0.0.1:${server.address().port}`;
}

module.exports = async ({ browser, sees, told }, { admin, rtmp, nobody, token, readToken, program, clip }) => {
  const [near, context] = [await forward(admin), await browser.newContext()];
  const { page, faults, dialogs, press, field, card, copied, logIn, view } = await openConsole(context, `http://${near}/`);
  context.on("request", (it) => it.url().startsWith("http") && new URL(it.url()).host !== near && faults.push(it.url()));
  const open = async (name) => {
    if (name !== "Channels") {
      await view("Cluster");
    }
    await view(name);
    await page.getByRole("heading", { name, exact: true, level: 1 }).waitFor();
  };
  await logIn(token);
  await sees(page, "live/main");
  for (const name of ["Overview", "Streams", "Clients", "Jobs", "Recordings", "Applications", "Shared objects", "Channels"]) {
    await open(name);
    await inspect(page, `empty-${name.toLowerCase().replace(" ", "-")}`);
  }

  await field("Title").fill("Fête d'été");
  await field("Who can watch").selectOption("private");
  await press("Create channel");
  await view("Live");
  await sees(page, "Nobody can watch yet");
  await inspect(page, "empty-channel");
  await view("Settings");
  const [server, key] = [await copied("server"), await copied("stream key")];
  assert.equal(server, `rtmp://${rtmp}/live`);
  assert.match(await copied("SRT URL"), new RegExp(`^srt://${rtmp.split(":")[0]}:\\d+\\?streamid=publish:live/srt-[0-9a-f]+&passphrase=[0-9a-f]{32}$`));
  await sees(page, "works only on the server itself");

  for (const name of ["Title", "Description", "Text while off air", "Who is it for?"]) {
    await field(name).fill(HOSTILE);
  }
  await press("Create share link");
  assert.ok((await copied("link")).startsWith(`http://${rtmp}/live/fete-d-ete?key=`));
  // The page has been refreshed since the texts were typed.
  await press("Save texts");
  await sees(page.locator("h1"), HOSTILE);
  await field("Poster").setInputFiles({ name: "a.png", mimeType: "image/png", buffer: Buffer.from("<svg onload=alert(1)>") });
  await sees(page, "not an image");
  await field("Poster").setInputFiles({ name: "a.png", mimeType: "image/png", buffer: await page.screenshot() });
  await page.locator('.poster img[src^="blob:"]').waitFor();

  const encoder = ffmpeg(program, "-re", "-stream_loop", "-1", "-i", clip, "-c", "copy", "-f", "flv", `${server}/${key}`);
  await view("Live");
  await sees(page, "Live for");
  const player = page.frameLocator(".preview iframe");
  await plays(player);
  await sees(player, HOSTILE);
  await view("Settings");
  await field("Keep recordings").selectOption({ label: "30 days" });
  await press("Save");
  const forms = [
    ["Camera", () => field("Camera URL").fill(`rtsp://user:secret@${nobody}/a`), `rtsp://${nobody}`],
    ["Qualities", () => field("240p").uncheck(), "Source, 720p, 480p"],
    ["Fallback", () => field("For at most").selectOption({ label: "30 minutes" }), "For at most 30 minutes"],
    ["Destinations", () => field("Platform").selectOption("").then(() => field("Server URL").fill(`rtmp://${nobody}/live/a`)), "refused"],
  ];
  for (const [name, fill, result] of forms) {
    await card(name).locator("summary").click();
    await fill();
    await card(name).locator("button.primary").click();
    await sees(card(name).locator(".items"), result);
  }
  assert.ok(dialogs.asked.some((it) => it.startsWith("Let the server connect to")), dialogs.asked.join());
  await inspect(page, "busy-settings");
  await view("Live");
  await sees(card("Destinations"), "refused");
  await inspect(page, "busy-live");
  await view("Past broadcasts");
  await press("Play");
  await page.locator(".sessions iframe").waitFor();
  await plays(page.frameLocator(".sessions iframe"));
  await inspect(page, "busy-past");
  for (const name of ["Jobs", "Channels"]) {
    await open(name);
    await inspect(page, `busy-${name.toLowerCase()}`);
  }

  await page.getByRole("link", { name: HOSTILE }).click();
  await view("Settings");
  await sees(page, "It was shown once");
  assert.equal(await field("Keep recordings").inputValue(), String(30 * 86400));
  for (const [name] of forms) {
    await press("Remove", card(name));
    await card(name).getByRole("button", { name: "Remove" }).waitFor({ state: "detached" });
  }
  await view("Live");
  // The player goes on after a restart, which changes its path.
  const before = await page.locator(".preview iframe").getAttribute("src");
  console.log("configured");
  await told();
  encoder.stop();
  await page.locator(`.preview iframe:not([src="${before}"])`).waitFor();
  await sees(player, HOSTILE);

  await press("Log out");
  await logIn(readToken);
  await sees(page, "Only the admin token previews");
  const offered = page.locator("main :is(button.primary, button.danger, summary, iframe, input:enabled:not([type=range])):visible");
  for (const name of ["Live", "Past broadcasts", "Settings"]) {
    await view(name);
    assert.deepEqual(await offered.evaluateAll((all) => all.map((it) => it.outerHTML)), []);
  }
  await press("Log out");
  await logIn(token);
  await press("Turn recording off");
  await sees(page, "Recording is off");
  await press("New stream key");
  assert.notEqual(await copied("stream key"), key);
  await press("Delete channel");
  await sees(page, "New channel");
  assert.equal(await page.locator(".tile").count(), 1);
  assert.deepEqual(faults, []);
};
