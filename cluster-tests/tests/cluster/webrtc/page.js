// Runs in a page of an edge. Each function of `commands` is one step of a test, and returns what the test checks.

const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
let viewer = null;

/** The number that a frame shows as 13 bars. */
function numberOf(frame, canvas) {
  canvas.drawImage(frame, 0, 0, 13 * 8, 8);
  const { data } = canvas.getImageData(0, 4, 13 * 8, 1);
  return Array.from({ length: 13 }, (_, bit) => (data[(bit * 8 + 4) * 4] > 128) << bit).reduce((a, b) => a + b);
}

async function post(connection, path) {
  await connection.setLocalDescription();
  for (;;) {
    const answer = await fetch(path, { method: "POST", headers: { "Content-Type": "application/sdp" }, body: connection.localDescription.sdp });
    if (answer.status === 201) {
      return { sdp: await answer.text(), location: answer.headers.get("Location") };
    }
    if (!answer.headers.has("Retry-After")) {
      throw new Error(await answer.text());
    }
    await pause(200);
  }
}

globalThis.commands = {
  /** Sends datagrams to `udp` instead of the announced address, and has candidates for TCP only with `tcp`. */
  async watch({ path, udp, tcp }) {
    viewer?.connection.close();
    const connection = new RTCPeerConnection();
    const [video, audio] = ["video", "audio"].map((kind) => connection.addTransceiver(kind, { direction: "recvonly" }).receiver.track);
    const { sdp, location } = await post(connection, path);
    const kept = sdp.replace(/ udp (\d+) \S+ \d+ typ/g, ` udp $1 ${udp.replace(":", " ")} typ`).replace(/a=candidate:.* tcp .*\r\n/g, tcp ? "$&" : "");
    await connection.setRemoteDescription({ type: "answer", sdp: kept });
    const element = Object.assign(document.createElement("video"), { srcObject: new MediaStream([video, audio]), autoplay: true });
    const context = new AudioContext({ sampleRate: 48000 });
    const analyser = new AnalyserNode(context, { fftSize: 1024 });
    context.createMediaStreamSource(new MediaStream([audio])).connect(analyser);
    const canvas = new OffscreenCanvas(13 * 8, 8).getContext("2d", { willReadFrequently: true });
    const own = (viewer = { connection, element, analyser, numbers: [], height: 0 });
    const write = (frame) => {
      own.numbers.push(numberOf(frame, canvas));
      own.height = frame.displayHeight;
      frame.close();
    };
    void new MediaStreamTrackProcessor({ track: video }).readable.pipeTo(new WritableStream({ write }));
    return location;
  },

  /** Waits for so many further frames, the last one with this height, and for the tone of 1 kHz. */
  async see({ pictures, height }) {
    const [wanted, levels] = [viewer.numbers.length + pictures, new Float32Array(512)];
    const hasTone = () => {
      viewer.analyser.getFloatFrequencyData(levels);
      return levels[21] > -60 && levels.indexOf(Math.max(...levels)) === 21;
    };
    const lack = () => (viewer.numbers.length < wanted && "pictures") || (viewer.height !== height && `height: ${viewer.height}`) || (!hasTone() && "tone");
    let lacks = lack();
    for (const end = Date.now() + 90000; lacks && Date.now() < end; lacks = lack()) {
      await pause(100);
    }
    const stats = await viewer.connection.getStats();
    const all = [...stats.values()];
    const pair = stats.get(all.find((it) => it.type === "transport").selectedCandidatePairId);
    const { nackCount } = all.find((it) => it.type === "inbound-rtp" && it.kind === "video") ?? {};
    return { lacks, numbers: viewer.numbers, protocol: stats.get(pair?.remoteCandidateId)?.protocol, nackCount };
  },

  /** Publishes a flash and a beep every 2 s. */
  async publish({ path }) {
    const [context, canvas] = [new AudioContext(), Object.assign(document.createElement("canvas"), { width: 160, height: 120 })];
    const [tone, gain, sound] = [new OscillatorNode(context, { frequency: 1000 }), new GainNode(context, { gain: 0 }), context.createMediaStreamDestination()];
    for (let second = 2; second < 600; second += 2) {
      gain.gain.setValueAtTime(0.5, second).setValueAtTime(0, second + 0.2);
    }
    tone.connect(gain).connect(sound);
    tone.start();
    const pen = canvas.getContext("2d");
    setInterval(() => {
      pen.fillStyle = context.currentTime % 2 < 0.2 ? "white" : "black";
      pen.fillRect(0, 0, 160, 120);
    }, 20);
    const [connection, media] = [new RTCPeerConnection(), new MediaStream([...canvas.captureStream().getTracks(), ...sound.stream.getTracks()])];
    media.getTracks().forEach((track) => connection.addTransceiver(track, { direction: "sendonly", streams: [media] }));
    const { sdp, location } = await post(connection, path);
    await connection.setRemoteDescription({ type: "answer", sdp });
    globalThis.publisher = { connection, context };
    return location;
  },
};
