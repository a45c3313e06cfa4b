"""Starts and measures the processes of a benchmark."""

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path


@contextlib.contextmanager
def running(*words: str) -> Iterator["subprocess.Popen[str]"]:
    with subprocess.Popen(
        words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def address(process: "subprocess.Popen[str]", what: str) -> str:
    for line in process.stdout or []:
        if f"what={what} " in line:
            return str(line).split("addr=")[1].strip()
    raise SystemExit(f"{process.args!r} has ended before it listened")


def cpu_seconds(processes: list["subprocess.Popen[str]"]) -> float:
    fields = [Path(f"/proc/{it.pid}/stat").read_text().rsplit(")", 1)[1].split() for it in processes]
    return sum(int(it[11]) + int(it[12]) for it in fields) / os.sysconf("SC_CLK_TCK")


def resident_mb(process: "subprocess.Popen[str]") -> float:
    pages = int(Path(f"/proc/{process.pid}/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE") / 1e6
