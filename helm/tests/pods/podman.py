"""An isolated podman: its images, containers, volumes and networks are in one folder and one network
namespace, which are deleted afterwards."""

import contextlib
import ctypes
import ipaddress
import itertools
import json
import os
import pathlib
import shutil
import socket
import subprocess
import threading

HERE = pathlib.Path(__file__).parent

# The required Debian packages by program.
PROGRAMS = {
    "podman": "podman",
    "buildah": "buildah",
    "runc": "runc",
    "catatonit": "catatonit",
    "iptables": "iptables",
    "ip": "iproute2",
    "nsenter": "util-linux",
    "ffmpeg": "ffmpeg",
    "/usr/lib/podman/netavark": "netavark",
}

SUBNET = ipaddress.ip_network("10.91.0.0/16")
GATEWAY = str(SUBNET[1])
CLONE_NEWNET = 0x40000000


class Failed(Exception):
    """A failed command with its output."""


def missing():
    """The missing Debian packages."""
    return [package for program, package in PROGRAMS.items() if not shutil.which(program)]


def why_not():
    """The reason why containers cannot run here, or None."""
    if os.geteuid() != 0:
        return "pods need root, for network namespaces and mounts"
    if packages := missing():
        return f"pods need Debian's {' '.join(packages)}: run cluster-tests/peers/install-system pods"
    probe = subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True, text=True, check=False)
    if probe.returncode != 0:
        return f"pods need the right to make namespaces: {probe.stderr.strip()}"
    return None


class Podman:
    """A podman with a folder and a network namespace. `close` deletes both. If this process is killed,
    the next one that uses the folder deletes what is left."""

    def __init__(self, below):
        below.mkdir(parents=True, exist_ok=True)
        for left in below.iterdir():
            if not pathlib.Path(f"/proc/{left.name}").exists():
                _Corner(left).clear()
        self.corner = _Corner(below / str(os.getpid()))
        self.folder = self.corner.folder
        self.corner.make()
        self.run("info", "--format", "{{.Store.GraphDriverName}}")
        self.run("network", "create", "--disable-dns", "--subnet", str(SUBNET), "pods")
        self.addresses = itertools.count(10)

    def free_address(self):
        """An address for a pod. None is used twice: podman may keep that of a removed pod for a while."""
        return str(SUBNET[next(self.addresses)])

    def run(self, *words, stdin=None, check=True, timeout=120):
        """The output of `podman WORDS`."""
        return self.command(["podman", *words], stdin=stdin, check=check, timeout=timeout).stdout

    def command(self, words, stdin=None, check=True, timeout=120):
        """Runs a command in the network of the pods."""
        done = subprocess.run(
            self.inside(words),
            env=self.corner.variables,
            input=stdin,
            capture_output=True,
            text=True,
            check=False,
            timeout=timeout,
        )
        if check and done.returncode != 0:
            raise Failed(f"{' '.join(map(str, words))}: {done.returncode}\n{done.stdout}{done.stderr}")
        return done

    def inside(self, words):
        return ["nsenter", f"--net={self.corner.netns}", *map(str, words)]

    def socket(self, kind):
        """Creates a socket in the network of the pods, with a thread that enters the namespace."""
        made = []

        def make():
            with open(self.corner.netns) as file:
                if ctypes.CDLL(None, use_errno=True).setns(file.fileno(), CLONE_NEWNET) != 0:
                    return
            made.append(socket.socket(socket.AF_INET, kind))

        thread = threading.Thread(target=make)
        thread.start()
        thread.join()
        if not made:
            raise Failed(f"cannot enter {self.corner.netns}")
        return made[0]

    def inspect(self, container):
        (found,) = json.loads(self.run("inspect", container))
        return found

    def close(self):
        self.corner.clear()


class _Corner:
    def __init__(self, folder):
        self.folder = folder
        self.name = f"selvage-pods-{folder.name}"
        self.netns = f"/run/netns/{self.name}"
        settings = {"CONTAINERS_CONF": folder / "containers.conf", "CONTAINERS_STORAGE_CONF": folder / "storage.conf"}
        self.variables = os.environ | {key: str(path) for key, path in settings.items()}

    def make(self):
        self.folder.mkdir()
        shim = HERE / "runc-without-limits"
        (self.folder / "containers.conf").write_text(
            f"""[containers]
log_driver = "k8s-file"
[engine]
# Without systemd, and beside other podmans: theirs have locks in shared memory.
cgroup_manager = "cgroupfs"
events_logger = "file"
lock_type = "file"
runtime = "shim"
tmp_dir = "{self.folder}/tmp"
volume_path = "{self.folder}/volumes"
[engine.runtimes]
shim = ["{shim}"]
[network]
network_backend = "netavark"
network_config_dir = "{self.folder}/networks"
"""
        )
        # An overlay cannot be the upper folder of another overlay.
        kind = subprocess.run(["stat", "-f", "-c", "%T", self.folder], capture_output=True, text=True, check=True)
        driver = "vfs" if kind.stdout.startswith("overlay") else "overlay"
        (self.folder / "storage.conf").write_text(
            f'[storage]\ndriver = "{driver}"\nrunroot = "{self.folder}/run"\ngraphroot = "{self.folder}/graph"\n'
        )
        subprocess.run(["ip", "netns", "add", self.name], check=True)
        subprocess.run(["ip", "-n", self.name, "link", "set", "lo", "up"], check=True)

    def clear(self):
        if os.path.exists(self.netns) and (self.folder / "storage.conf").exists():
            words = ["nsenter", f"--net={self.netns}", "podman", "pod", "rm", "--force", "--all", "--time", "0"]
            with contextlib.suppress(subprocess.TimeoutExpired):
                subprocess.run(words, env=self.variables, capture_output=True, check=False, timeout=120)
        subprocess.run(["ip", "netns", "delete", self.name], capture_output=True, check=False)
        mounts = [line.split()[1] for line in pathlib.Path("/proc/self/mounts").read_text().splitlines()]
        for mount in reversed(mounts):
            if mount.startswith(f"{self.folder}/"):
                subprocess.run(["umount", "--lazy", mount], check=False)
        shutil.rmtree(self.folder, ignore_errors=True)
