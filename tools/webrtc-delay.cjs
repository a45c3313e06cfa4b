// The browser of tools/bench-webrtc-delay: webrtc-delay.cjs EDGE EDGE MEDIAMTX SECONDS ROUNDS

/**
 * Runs in the page. Each published frame shows its number as bars, and a delay ends when the viewer has decoded that frame.
 * @param {{routes: Record<string, string[]>, name: string, seconds: number}} plan
 * @returns {Promise<string>}
 */
async function measure({ routes, name, seconds }) {
  const BITS = 14;
  const pause = (/** @type {number} */ ms) => new Promise((resolve) => setTimeout(resolve, ms));
  const newPen = () => {
    const canvas = Object.assign(document.createElement("canvas"), { width: 16 * BITS, height: 128 });
    return /** @type {CanvasRenderingContext2D} */ (canvas.getContext("2d", { willReadFrequently: true }));
  };
  const [pen, drawn] = [newPen(), /** @type {number[]} */ ([])];
  setInterval(() => {
    for (let bit = 0; bit < BITS; bit++) {
      pen.fillStyle = (drawn.length >> bit) & 1 ? "white" : "black";
      pen.fillRect(16 * bit, 0, 16, 128);
    }
    drawn.push(performance.now());
  }, 40);
  const [camera] = pen.canvas.captureStream().getTracks();

  /**
   * @param {string} url
   * @param {RTCRtpTransceiverDirection} direction
   */
  const open = async (url, direction) => {
    const connection = new RTCPeerConnection();
    const transceiver = connection.addTransceiver(direction === "sendonly" ? camera : "video", { direction });
    transceiver.setCodecPreferences(RTCRtpReceiver.getCapabilities("video")?.codecs.filter((it) => /H264|rtx/.test(it.mimeType)) ?? []);
    await connection.setLocalDescription();
    const answer = await fetch(url, { method: "POST", headers: { "Content-Type": "application/sdp" }, body: connection.localDescription?.sdp });
    const [sdp, answered] = [await answer.text(), performance.now()];
    await connection.setRemoteDescription({ type: "answer", sdp });
    return { track: transceiver.receiver.track, answered, connection };
  };

  const kept = await Promise.all(Object.values(routes).map(([from]) => open(`http://${from}/live/${name}/whip`, "sendonly")));
  await pause(5000);
  /** @type {{server: string, first: number, delays: number[]}[]} */
  const results = [];
  for (const [server, [, to]] of Object.entries(routes)) {
    const viewer = await open(`http://${to}/live/${name}/whep`, "recvonly");
    const [eye, result] = [newPen(), { server, first: NaN, delays: /** @type {number[]} */ ([]) }];
    const write = (/** @type {VideoFrame} */ frame) => {
      const now = performance.now();
      result.first ||= now - viewer.answered;
      eye.drawImage(frame, 0, 0, 16 * BITS, 128);
      frame.close();
      const { data } = eye.getImageData(0, 64, 16 * BITS, 1);
      const bits = Array.from({ length: BITS }, (_, bit) => Number(data[(16 * bit + 8) * 4] > 128) << bit);
      result.delays.push(now - drawn[bits.reduce((a, b) => a + b)]);
    };
    const Processor = Reflect.get(window, "MediaStreamTrackProcessor");
    void new Processor({ track: viewer.track }).readable.pipeTo(new WritableStream({ write }));
    kept.push(viewer);
    results.push(result);
    await pause(3000);
  }
  results.forEach((it) => (it.delays.length = 0));
  await pause(seconds * 1000);
  kept.forEach((it) => it.connection.close());
  const show = (/** @type {typeof results[0]} */ { server, first, delays }) => {
    const median = [...delays].sort((a, b) => a - b)[delays.length >> 1];
    return `${server} ${median?.toFixed(0)} ms (median of ${delays.length}), first frame after ${first.toFixed(0)} ms`;
  };
  return results.map(show).join("; ");
}

async function main() {
  const [first, second, other, seconds, rounds] = process.argv.slice(2);
  const args = ["--no-sandbox", "--disable-dev-shm-usage", "--no-proxy-server", "--autoplay-policy=no-user-gesture-required"];
  // @ts-expect-error The package is among the peer programs, where the type checker does not look.
  const browser = await require("playwright-core").chromium.launch({ executablePath: process.env.CHROMIUM, args });
  for (let round = 1; round <= Number(rounds); round++) {
    const page = await browser.newPage({ bypassCSP: true });
    await page.goto(`http://${first}/selvage/publish`);
    const routes = { Selvage: [first, second], MediaMTX: [other, other] };
    console.log(`round ${round}: ${await page.evaluate(measure, { routes, name: `round${round}`, seconds: Number(seconds) })}`);
    await page.close();
  }
  await browser.close();
}

void main();
