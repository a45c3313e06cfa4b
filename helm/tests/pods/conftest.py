"""Podman and the image, shared by all tests of pods."""

import os
import pathlib
import re
import subprocess

import chart
import podman
import pytest


@pytest.fixture(scope="session")
def engine():
    if reason := podman.why_not():
        pytest.skip(reason)
    target = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", chart.ROOT / "target"))
    made = podman.Podman(target / "pods")
    try:
        yield made
    finally:
        made.close()


@pytest.fixture(scope="session")
def libraries():
    """The folder with the libraries of the player page. They are installed here, because pods have no network."""
    peers = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", chart.ROOT / "target")) / "peers/conda/bin"
    variables = os.environ | {"PATH": f"{os.environ['PATH']}:{peers}"}
    said = subprocess.check_output([chart.ROOT / "tools" / "player-libraries"], env=variables, text=True)
    return pathlib.Path(said.strip())


@pytest.fixture(scope="session")
def program(engine, libraries):
    """The program of the image, which is built with `helm/image/build`: SELVAGE_PROGRAM, or else one that is
    compiled with a fast profile."""
    engine.corner.variables["SELVAGE_PROFILE"] = "dev"
    said = engine.command([chart.ROOT / "helm" / "image" / "build"], timeout=3000).stdout
    name = re.search(r"^built (\S+) from (\S+)$", said, re.M)
    assert name, said
    return name.group(2)
