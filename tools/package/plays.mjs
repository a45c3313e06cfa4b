// Checks in Chromium that the player page at a URL plays with each of the named players: node plays.mjs CHROMIUM URL PLAYER...
// NODE_PATH must name a folder with playwright-core.

import { createRequire } from "node:module";
import process from "node:process";

const { chromium } = createRequire(import.meta.url)("playwright-core");
const [executablePath, url, ...names] = process.argv.slice(2);

/**
 * For each player, the protocol that selects it, and the global name of its library.
 * @type {Record<string, {protocol: string, library?: string}>}
 */
const PLAYERS = {
  "built-in": { protocol: "flv" },
  "mpegts.js": { protocol: "flv", library: "mpegts" },
  "hls.js": { protocol: "hls", library: "Hls" },
};

/**
 * Runs in the page.
 * @param {string | undefined} library The global name of the library that must be loaded, if any.
 * @returns {boolean}
 */
function plays(library) {
  const frames = globalThis.document.querySelector("video")?.getVideoPlaybackQuality().totalVideoFrames ?? 0;
  return (library === undefined || library in globalThis) && frames > 25;
}

const browser = await chromium.launch({ executablePath });
for (const name of names) {
  const { protocol, library } = PLAYERS[name];
  const page = await browser.newPage();
  await page.goto(`${url}#${protocol}`, { timeout: 90_000 });
  await page.waitForFunction(plays, library, { polling: 100, timeout: 90_000 });
  await page.close();
}
await browser.close();
