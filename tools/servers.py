"""Starts the servers that a benchmark compares."""

import contextlib
import json
import os
import socket
import subprocess
import time
from pathlib import Path

from processes import running

PEERS = Path(os.environ.get("CARGO_TARGET_DIR", Path(__file__).parent.parent / "target"), "peers")
FFMPEG = [str(PEERS / "ffmpeg"), "-nostdin", "-v", "error"]
MEDIAMTX = str(PEERS / "mediamtx/bin/mediamtx")


def free_port(kind: socket.SocketKind = socket.SOCK_STREAM) -> int:
    with socket.socket(type=kind) as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def mediamtx(stack: contextlib.ExitStack, file: Path, settings: dict[str, object]) -> "subprocess.Popen[str]":
    off = dict.fromkeys(["rtsp", "rtmp", "hls", "webrtc", "srt"], False)
    quiet = {"logLevel": "error", "logDestinations": ["file"], "logFile": os.devnull, "rtspTransports": ["tcp"]}
    file.write_text(json.dumps(off | quiet | {"paths": {"all_others": {}}} | settings))
    process: subprocess.Popen[str] = stack.enter_context(running(MEDIAMTX, str(file)))
    time.sleep(1)
    return process


def serve(stack: contextlib.ExitStack, program: str, folder: Path, rules: str) -> "subprocess.Popen[str]":
    config = folder.with_suffix(".toml")
    config.write_text(f"access.open = true\nrecord.streams = []\n{rules}")
    ports = [word for flag in ("--rtmp", "--http", "--admin") for word in (flag, "127.0.0.1:0")]
    files = ["--config", str(config), "--data", str(folder)]
    process: subprocess.Popen[str] = stack.enter_context(running(program, "serve", *files, *ports))
    return process


def mediamtx_for_webrtc(stack: contextlib.ExitStack, folder: Path) -> tuple["subprocess.Popen[str]", str]:
    """Also returns the address for WHIP and WHEP."""
    http, udp = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port(socket.SOCK_DGRAM)}"
    settings: dict[str, object] = {"webrtc": True, "webrtcAddress": http, "webrtcLocalUDPAddress": udp}
    settings |= {"webrtcIPsFromInterfaces": False, "webrtcAdditionalHosts": ["127.0.0.1"]}
    return mediamtx(stack, folder / "mediamtx.yml", settings), http
