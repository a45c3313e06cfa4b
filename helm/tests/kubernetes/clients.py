"""Publishers, players and writers that are processes or threads of the tests."""

import json
import shlex
import subprocess
import threading
from pathlib import Path

from lab import run, until

# A small stream with a key frame every two seconds.
SOURCES = ["-f", "lavfi", "-i", "testsrc2=size=160x90:rate=10", "-f", "lavfi", "-i", "sine=sample_rate=16000"]
CODECS = shlex.split("-c:v libx264 -preset ultrafast -g 20 -sc_threshold 0 -bf 0 -b:v 60k -c:a aac -b:a 16k")
FFMPEG = ["ffmpeg", "-nostdin", "-loglevel", "warning"]


class Client:
    """A process with its output in files."""

    def __init__(self, folder: Path, name: str, words: list[object], **options: object) -> None:
        self.name, self.out, self.errors = name, folder / f"{name}.out", folder / f"{name}.err"
        with self.out.open("w") as out, self.errors.open("w") as errors:
            words = list(map(str, words))
            self.process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=out, stderr=errors, **options)

    def is_running(self) -> bool:
        return self.process.poll() is None

    def assert_running(self) -> None:
        assert self.is_running(), f"{self.name} has ended: {self.errors.read_text()[-1000:]}"

    def until_more(self, size: int = 20_000) -> None:
        """Waits until it has written more bytes: by default some seconds of the stream."""
        wanted = self.out.stat().st_size + size
        until(f"{self.name} plays", lambda: self.assert_running() or self.out.stat().st_size > wanted)

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()


class Writer:
    """Writes one slot after another, each with a new connection. A failed write is repeated."""

    def __init__(self, program: Path, url: str) -> None:
        self.program, self.url = program, url
        self.acknowledged, self.failures = 0, []
        self.ending = threading.Event()
        self.thread = threading.Thread(target=self._write, daemon=True)
        self.thread.start()

    def _so(self, verb: str, *words: str) -> subprocess.CompletedProcess[str]:
        return run(self.program, "so", verb, "--persistent", self.url, "slots", *words, check=False)

    def _write(self) -> None:
        while not self.ending.wait(0.3):
            number = self.acknowledged
            done = self._so("set", f"s{number}={number}")
            if done.returncode == 0 and f" success s{number}" in done.stdout:
                self.acknowledged += 1
            else:
                self.failures.append(done.stdout + done.stderr)

    def assert_nothing_lost(self) -> None:
        before = self.acknowledged
        until("another write succeeds", lambda: self.acknowledged > before)
        count = self.acknowledged
        slots = json.loads(self._so("get", "--json").stdout)["slots"]
        assert [number for number in range(count) if slots.get(f"s{number}") != number] == []

    def stop(self) -> None:
        self.ending.set()
        self.thread.join()


class Clients:
    """All clients of a test."""

    def __init__(self, program: Path, folder: Path) -> None:
        self.program, self.folder, self.all = program, folder, []

    def keep(self, client):
        self.all.append(client)
        return client

    def start(self, name: str, *words: object, **options: object) -> Client:
        return self.keep(Client(self.folder, f"{len(self.all)}-{name}", list(words), **options))

    def file(self, seconds: int = 20) -> Path:
        file = self.folder / f"{seconds}.flv"
        if not file.exists():
            run(*FFMPEG, *SOURCES, "-t", seconds, *CODECS, file)
        return file

    def encode(self, url: str, key_frame_seconds: int = 2) -> Client:
        """FFmpeg as a live encoder. It ends if it is disconnected."""
        inputs = ["-re", *SOURCES[:4], "-re", *SOURCES[4:]]
        return self.start("encoder", *FFMPEG, *inputs, *CODECS, "-g", 10 * key_frame_seconds, "-f", "flv", url)

    def publish(self, url: str) -> Client:
        """A publisher that follows reconnect requests."""
        return self.start("publisher", self.program, "publish", "--loop", self.file(), url)

    def play(self, url: str) -> Client:
        """A player that follows reconnect requests."""
        return self.start("player", self.program, "play", url, "-o", "-", "--timeout", 120)

    def write(self, url: str) -> Writer:
        return self.keep(Writer(self.program, url))

    def stop(self) -> None:
        for client in reversed(self.all):
            client.stop()
