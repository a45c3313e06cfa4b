"""WHIP and WHEP through the Services of the chart."""

import os
import shutil
from pathlib import Path

from clients import Clients
from lab import until
from release import NAME, ONE_ORIGIN, Release

PEERS = Path(os.environ.get("CARGO_TARGET_DIR", Path(__file__).parents[3] / "target"), "peers").resolve()

# Prints a line for every 25 frames, with the number of the connection that has shown them.
VIEWER = """
(async () => {
  const { chromium } = require("playwright-core");
  const args = ["--no-sandbox", "--disable-dev-shm-usage", "--no-proxy-server"];
  const page = await (await chromium.launch({ executablePath: process.env.CHROMIUM, args })).newPage();
  await page.exposeFunction("say", console.log);
  await page.goto(process.argv[1]);
  await page.evaluate(() => {
    const [video, sources] = [document.querySelector("video"), new Set()];
    let pictures = 0;
    const count = () => {
      if (video.srcObject && ++pictures % 25 === 0) say(sources.add(video.srcObject).size);
      video.requestVideoFrameCallback(count);
    };
    count();
  });
})();
"""


def test_whip_and_whep_pass_the_services_and_a_page_recovers_from_a_drain(release: Release, clients: Clients) -> None:
    def settle() -> None:
        release.settle()
        # An old edge still answers offers for some seconds, with its old addresses.
        until("the old edges have ended", lambda: not release.pods("edge", terminating=True))

    release.install(ONE_ORIGIN, {"edge": {"replicas": 2}})
    edge = release.address("edge")
    release.upgrade(edge={"webrtc": {"addresses": [f"udp://{release.address('edge-udp')}:1935"]}})
    settle()
    sources = "-re -f lavfi -i testsrc=s=160x120:r=25 -re -f lavfi -i sine=r=48000"
    codecs = "-pix_fmt yuv420p -c:v libx264 -bf 0 -g 50 -c:a libopus -ac 2 -f whip -handshake_timeout 30000"
    url = f"http://{edge}:1935/live/a/whip?key={release.key()}"
    encode = [PEERS / "ffmpeg", "-nostdin", *sources.split(), *codecs.split(), url]
    encoder = clients.start("whip", *encode)
    clients.play(f"rtmp://{edge}/live/a").until_more()

    variables = {"NODE_PATH": str(PEERS / "node/node_modules"), "CHROMIUM": shutil.which("chromium-headless-shell")}
    page = f"http://{edge}:1935/live/a#webrtc"
    viewer = clients.start("page", "node", "--eval", VIEWER, page, env=os.environ | variables)
    viewer.until_more(4)

    release.kubectl("rollout", "restart", f"deployment/{NAME}-edge")
    release.settle()
    until("the page plays by another connection", lambda: "2" in viewer.out.read_text().split())
    until("only the encoder's edge is left", lambda: len(release.pods("edge", terminating=True)) == 1)
    (old,) = release.pods("edge", terminating=True)
    until("the viewers' time is over", lambda: "closing the viewers" in release.kubectl("logs", old).stdout)
    viewer.until_more(10)
    encoder.stop()
    settle()
