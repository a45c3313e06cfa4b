// The client's side of WHIP and WHEP, for the pages of an edge.

/** How long ICE and DTLS may take after the answer. A page then uses another protocol. */
const CONNECTED_WITHIN_MS = 6000;

/**
 * @typedef {object} Outcome
 * @property {number} status 201 if the connection is open, 0 if the request has failed, and -1 if WebRTC has.
 * @property {string} text The reason of a failure.
 * @property {Headers} [headers] Those of the answer, if the connection is open.
 */

/**
 * Sends the offer, and waits until the connection is open. The session ends when `signal` aborts, or when this fails.
 * @param {RTCPeerConnection} connection It has its tracks.
 * @param {string} url
 * @param {AbortSignal} signal
 * @returns {Promise<Outcome>}
 */
export async function connect(connection, url, signal) {
  /** @type {string | null} */
  let session = null;
  const end = async () => {
    connection.close();
    removeEventListener("pagehide", end);
    const ended = session;
    session = null;
    if (ended) {
      await fetch(new URL(ended, url), { method: "DELETE", keepalive: true }).catch(() => {});
    }
  };
  signal.addEventListener("abort", end);
  addEventListener("pagehide", end);
  /** @type {Outcome} */
  let outcome = { status: -1, text: "" };
  try {
    const offer = await connection.createOffer();
    // Without this parameter, Chromium plays stereo as mono.
    const sdp = offer.sdp?.replaceAll("useinbandfec=1", "useinbandfec=1;stereo=1");
    await connection.setLocalDescription({ type: "offer", sdp });
    const answer = await fetch(url, { method: "POST", headers: { "Content-Type": "application/sdp" }, body: sdp, signal }).catch(() => null);
    const text = (await answer?.text()) ?? "";
    session = answer?.headers.get("Location") ?? null;
    if (answer?.status === 201) {
      await connection.setRemoteDescription({ type: "answer", sdp: text });
      outcome = (await isOpened(connection)) ? { status: 201, text: "", headers: answer.headers } : outcome;
    } else {
      outcome = { status: answer?.status ?? 0, text: text.trim() };
    }
  } catch (error) {
    outcome.text = String(error);
  }
  if (outcome.status !== 201) {
    // A publisher's name must be free before another protocol asks for it.
    await end();
  }
  return outcome;
}

/**
 * Resolves when an open connection is over.
 * @param {RTCPeerConnection} connection
 * @returns {Promise<"closed" | "lost">} `closed` if the server has ended it.
 */
export function untilOver(connection) {
  const transport = connection.getReceivers()[0]?.transport;
  return new Promise((resolve) => {
    const look = () => {
      if (transport?.state === "closed") {
        resolve("closed");
      } else if (["disconnected", "failed"].includes(connection.connectionState)) {
        resolve("lost");
      }
    };
    transport?.addEventListener("statechange", look);
    connection.addEventListener("connectionstatechange", look);
    look();
  });
}

/**
 * @param {RTCPeerConnection} connection
 * @returns {Promise<boolean>}
 */
function isOpened(connection) {
  return new Promise((resolve) => {
    const look = () => {
      if (["connected", "failed"].includes(connection.connectionState)) {
        resolve(connection.connectionState === "connected");
      }
    };
    connection.addEventListener("connectionstatechange", look);
    setTimeout(() => resolve(false), CONNECTED_WITHIN_MS);
    look();
  });
}
