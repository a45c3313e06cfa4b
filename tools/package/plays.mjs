// Checks in Chromium that the player page at a URL plays with mpegts.js and with hls.js: node plays.mjs CHROMIUM URL.
// NODE_PATH must name a folder with playwright-core.

import { createRequire } from "node:module";
import process from "node:process";

const { chromium } = createRequire(import.meta.url)("playwright-core");
const [executablePath, url] = process.argv.slice(2);

/**
 * Runs in the page.
 * @param {string} library The global name of the library that must be loaded.
 * @returns {boolean}
 */
function plays(library) {
  const frames = globalThis.document.querySelector("video")?.getVideoPlaybackQuality().totalVideoFrames ?? 0;
  return library in globalThis && frames > 25;
}

const browser = await chromium.launch({ executablePath });
for (const [protocol, library] of [["flv", "mpegts"], ["hls", "Hls"]]) {
  const page = await browser.newPage();
  await page.goto(`${url}#${protocol}`, { timeout: 90_000 });
  await page.waitForFunction(plays, library, { polling: 100, timeout: 90_000 });
  await page.close();
}
await browser.close();
