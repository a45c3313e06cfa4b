// The console's URLs for encoders: first with a placeholder, and then with the names that another edge has.

const assert = require("node:assert/strict");
const { openConsole } = require("./tools.js");

module.exports = async ({ browser, sees, told }, { admin, token }) => {
  const { page, faults, copied, logIn } = await openConsole(await browser.newContext(), `http://${admin}/#/channels/choir/settings`);
  await logIn(token);
  assert.equal(await copied("server"), "rtmps://HOST:443/live");
  await sees(page, "edge.encoders.host");
  await sees(page, "edge.config.http.public_url");
  assert.doesNotMatch(await page.locator("main").innerText(), /Or by|\/\/127\./);
  console.log("advised");
  await told();

  await page.reload();
  assert.equal(await copied("server"), "rtmps://in.example.com:443/live");
  for (const text of ["srt://udp.example.com:9000?streamid=publish:", "https://in.example.com/live/whip", "https://tv.example.com/live/choir"]) {
    await sees(page, text);
  }
  assert.doesNotMatch(await page.locator("main").innerText(), /HOST/);

  await page.goto(`http://${admin}/#/streams/live%2Fa`);
  for (const text of ["rtmp://tv.example.com:", "rtmps://in.example.com:443/live", "srt://udp.example.com:9000?streamid=publish:live/a?key=SRT_KEY&passphrase="]) {
    await sees(page, text);
  }
  assert.deepEqual(faults, []);
};
