"""Many viewers of `live/a` in one thread. They download and count, and decode nothing."""

import asyncio
import contextlib
import re
import resource
import struct
import threading
from collections.abc import Callable, Coroutine
from dataclasses import dataclass

from lab import until

PORT = 1935
TIMEOUT = 60
BROKEN = (OSError, EOFError, TimeoutError)


@dataclass
class Viewer:
    # Segments over HLS, bytes over RTMP.
    received: int = 0
    task: asyncio.Task | None = None


class Audience:
    def __init__(self, address: str, keeps_connections: bool = True) -> None:
        """Without `keeps_connections`, the Service balances each HLS request by itself."""
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
        self.address, self.keeps_connections = address, keeps_connections
        self.hls: list[Viewer] = []
        self.rtmp: list[Viewer] = []
        # What an HLS player would report: a failed request, or a segment that it has missed.
        self.errors: list[str] = []
        # HLS requests that were sent again because an idle connection had been closed, as browsers do.
        self.repeated = 0
        # HLS connections that an edge ended with `Connection: close`.
        self.moved = 0
        self.rtmp_reconnects = 0
        self.segments = 0
        self.loop = asyncio.new_event_loop()
        self.thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self.thread.start()

    def resize(self, hls: int, rtmp: int = 0, over: float = 0) -> None:
        """Lets viewers join or leave, spread over some seconds."""

        async def change(viewers: list[Viewer], count: int, watch: Callable[[Viewer], Coroutine]) -> None:
            pause = over / max(1, abs(count - len(viewers)))
            while len(viewers) != count:
                if len(viewers) < count:
                    viewers.append(viewer := Viewer())
                    viewer.task = asyncio.create_task(watch(viewer))
                else:
                    task = viewers.pop().task
                    task.cancel()
                    with contextlib.suppress(asyncio.CancelledError):
                        await task
                await asyncio.sleep(pause)

        changes = (change(self.hls, hls, self._watch_hls), change(self.rtmp, rtmp, self._watch_rtmp))
        for future in [asyncio.run_coroutine_threadsafe(each, self.loop) for each in changes]:
            future.result()

    def assert_watching(self) -> None:
        """Waits until every viewer has received more, and checks that no HLS viewer has had an error."""
        wanted = [(viewer, viewer.received + 1) for viewer in self.hls]
        wanted += [(viewer, viewer.received + 10_000) for viewer in self.rtmp]
        until("all viewers receive", lambda: self.errors or all(it.received >= count for it, count in wanted))
        assert not self.errors, f"{len(self.errors)} errors: {self.errors[:5]}"

    def stop(self) -> None:
        self.resize(0)
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join()

    async def _watch_hls(self, viewer: Viewer) -> None:
        """Reloads the playlist once per segment, and downloads every segment from the newest on."""
        session, following, init, pause = _Session(self), None, None, 2
        try:
            while True:
                began = self.loop.time()
                try:
                    playlist = (await session.get("live.m3u8")).decode()
                    first = int(re.search(r"#EXT-X-MEDIA-SEQUENCE:(\d+)", playlist)[1])
                    pause = int(re.search(r"#EXT-X-TARGETDURATION:(\d+)", playlist)[1])
                    names = re.findall(r"^[^#\n].*", playlist, re.M)
                    if "#EXT-X-ENDLIST" in playlist:
                        raise ValueError("the playlist has ended")
                    if following is None:
                        following = first + len(names) - 1
                    if following < first:
                        missed, following = first - following, None
                        raise ValueError(f"{missed} segments are no longer listed: {playlist}")
                    if (newest := re.findall(r'#EXT-X-MAP:URI="(.*?)"', playlist)[-1]) != init:
                        await session.get(init := newest)
                    for name in names[following - first :]:
                        await session.get(name)
                        following += 1
                        viewer.received += 1
                        self.segments += 1
                except Exception as error:
                    self.errors.append(repr(error)[:600])
                    session.close()
                await asyncio.sleep(began + pause - self.loop.time())
        finally:
            session.close()

    async def _watch_rtmp(self, viewer: Viewer) -> None:
        """An old player: it knows no reconnect requests, and connects again when it is disconnected."""
        while True:
            with contextlib.suppress(*BROKEN):
                reader, writer = await asyncio.open_connection(self.address, PORT)
                with contextlib.closing(writer):
                    writer.write(b"\x03" + bytes(1536))
                    writer.write((await reader.readexactly(1 + 2 * 1536))[1:1537])
                    writer.write(_command(0, "connect", 1, {"app": "live", "tcUrl": f"rtmp://{self.address}/live"}))
                    await reader.readuntil(b"NetConnection.Connect.Success")
                    writer.write(_command(0, "createStream", 2, None) + _command(1, "play", 0, None, "a"))
                    await reader.readuntil(b"NetStream.Play.Start")
                    total, acknowledged = 0, self.loop.time()
                    while data := await reader.read(65536):
                        viewer.received += len(data)
                        total += len(data)
                        # An edge closes clients that stay silent, and this one finds no pings in its bytes.
                        if self.loop.time() > acknowledged + 15:
                            acknowledged = self.loop.time()
                            writer.write(struct.pack(">B3x3sB4xI", 2, b"\0\0\4", 3, total % 2**32))
            self.rtmp_reconnects += 1
            await asyncio.sleep(1)


class _Session:
    """HTTP/1.1 with one connection that is kept."""

    def __init__(self, audience: Audience) -> None:
        self.audience, self.reader, self.writer = audience, None, None

    def close(self) -> None:
        if self.writer:
            self.writer.close()
        self.writer = None

    async def get(self, name: str) -> bytes:
        async with asyncio.timeout(TIMEOUT):
            is_reused = self.writer is not None
            if not is_reused:
                self.reader, self.writer = await asyncio.open_connection(self.audience.address, PORT)
            self.writer.write(f"GET /live/a/{name} HTTP/1.1\r\nHost: media\r\n\r\n".encode())
            try:
                head = (await self.reader.readuntil(b"\r\n\r\n")).lower()
            except (ConnectionError, EOFError) as error:
                if not is_reused or getattr(error, "partial", b""):
                    raise
                self.close()
                self.audience.repeated += 1
                return await self.get(name)
            body = await self.reader.readexactly(int(re.search(rb"content-length: (\d+)", head)[1]))
        if b"connection: close" in head:
            self.close()
            self.audience.moved += 1
        elif not self.audience.keeps_connections:
            self.close()
        if not head.startswith(b"http/1.1 200"):
            raise ValueError(f"{name}: {head[9:12].decode()} {body[:200]}")
        return body


def _amf(value: object) -> bytes:
    if isinstance(value, str):
        return struct.pack(">BH", 2, len(value)) + value.encode()
    if isinstance(value, dict):
        return b"\x03" + b"".join(_amf(key)[1:] + _amf(item) for key, item in value.items()) + b"\x00\x00\x09"
    return b"\x05" if value is None else struct.pack(">Bd", 0, value)


def _command(stream: int, *values: object) -> bytes:
    """A command in one chunk."""
    body = b"".join(map(_amf, values))
    assert len(body) <= 128
    return b"\x03\x00\x00\x00" + len(body).to_bytes(3, "big") + b"\x14" + stream.to_bytes(4, "little") + body
