"""Finds the functions that a program calls, at nearly its full speed. Needs Linux on x86-64, and binutils.

A copy of the program has a breakpoint at the start of each function. The tracer removes a breakpoint when a process
reaches it, and sets it again for the next period, until the function has proved to be hot.
"""

import contextlib
import ctypes
import os
import signal
import subprocess
import time
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

PERIOD_SECONDS = 0.5
# A function is hot if it is called in so many periods in a row.
HOT_PERIODS = 4
BREAKPOINT = b"\xcc"

# From ptrace(2), waitpid(2) and sys/user.h.
TRACEME, PEEKUSER, POKEUSER, CONT, SETOPTIONS = 0, 3, 6, 7, 0x4200
FOLLOW_CHILDREN, EXITKILL, EVENT_EXEC = 0x1E, 0x100000, 4
WALL = 0x40000000
RIP = 16 * 8

ptrace = ctypes.CDLL(None).ptrace
ptrace.argtypes, ptrace.restype = [ctypes.c_long] * 4, ctypes.c_long


@dataclass
class Process:
    arguments: list[str]
    load_address: int
    # File descriptor of /proc/PID/mem.
    memory: int
    # Addresses of functions. The lists are in the order of the calls.
    called: set[int] = field(default_factory=set)
    hot: list[int] = field(default_factory=list)
    in_this_period: list[int] = field(default_factory=list)
    periods_in_a_row: dict[int, int] = field(default_factory=dict)

    def next_period(self) -> None:
        self.periods_in_a_row = {it: self.periods_in_a_row.get(it, 0) + 1 for it in self.in_this_period}
        self.in_this_period.clear()
        for start, periods in self.periods_in_a_row.items():
            if periods == HOT_PERIODS:
                self.hot.append(start)
            else:
                os.pwrite(self.memory, BREAKPOINT, self.load_address + start)


class Tracer:
    def __init__(self, program: Path, functions: Iterable[int], copy: Path) -> None:
        sections = subprocess.check_output(["objdump", "--section-headers", "-j", ".text", program], text=True)
        _, address, _, offset, *_ = sections.split(" .text ")[1].split()
        shift = int(offset, 16) - int(address, 16)
        code = bytearray(program.read_bytes())
        self.first_bytes = {it: bytes([code[it + shift]]) for it in functions}
        for start in self.first_bytes:
            code[start + shift] = BREAKPOINT[0]
        copy.write_bytes(code)
        copy.chmod(0o755)

    def run(self, command: list[str], watched: list[str]) -> list[Process]:
        """Runs a command that starts the copy. Returns the processes whose first argument is in `watched`."""
        root = os.fork()
        if root == 0:
            ptrace(TRACEME, 0, 0, 0)
            os.execvp(command[0], command)
        os.waitpid(root, 0)
        if ptrace(SETOPTIONS, root, 0, FOLLOW_CHILDREN | EXITKILL) != 0:
            raise SystemExit("this system does not allow ptrace")
        ptrace(CONT, root, 0, 0)
        by_thread: dict[int, Process] = {}
        found: list[Process] = []

        def process_of(thread: int) -> Process:
            if thread not in by_thread:
                leader = int(Path(f"/proc/{thread}/status").read_text().split("Tgid:")[1].split()[0])
                by_thread[thread] = attach(thread) if leader == thread else process_of(leader)
                if leader == thread and by_thread[thread].arguments[1] in watched:
                    found.append(by_thread[thread])
            return by_thread[thread]

        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD])
        due = 0.0
        while True:
            if time.monotonic() >= due:
                for process in found:
                    process.next_period()
                due = time.monotonic() + PERIOD_SECONDS
            try:
                thread, status = os.waitpid(-1, WALL | os.WNOHANG)
            except ChildProcessError:
                signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGCHLD])
                return found
            if thread == 0:
                signal.sigtimedwait([signal.SIGCHLD], PERIOD_SECONDS / 10)
            elif os.WIFSTOPPED(status):
                number, event = os.WSTOPSIG(status), status >> 16
                if event == EVENT_EXEC:
                    by_thread.pop(thread, None)
                elif number == signal.SIGTRAP and not event:
                    # A benchmark may kill its server at any time.
                    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                        self.remove_breakpoint(process_of(thread), thread)
                ptrace(CONT, thread, 0, 0 if number in (signal.SIGTRAP, signal.SIGSTOP) else number)
            elif thread == root and status != 0:
                raise SystemExit(f"{' '.join(command)} has failed")
            else:
                by_thread.pop(thread, None)

    def remove_breakpoint(self, process: Process, thread: int) -> None:
        after = ptrace(PEEKUSER, thread, RIP, 0)
        if after == -1:
            raise ProcessLookupError
        start = after - 1 - process.load_address
        os.pwrite(process.memory, self.first_bytes[start], after - 1)
        ptrace(POKEUSER, thread, RIP, after - 1)
        process.called.add(start)
        process.in_this_period.append(start)


def attach(pid: int) -> Process:
    folder = Path(f"/proc/{pid}")
    arguments = (folder / "cmdline").read_text().split("\0")
    program = str((folder / "exe").readlink())
    first = next(line for line in (folder / "maps").read_text().splitlines() if line.endswith(program))
    return Process(arguments, int(first.split("-")[0], 16), os.open(folder / "mem", os.O_RDWR))
