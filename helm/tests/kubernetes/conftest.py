"""One cluster and one image for all tests of this folder, and a namespace for each test."""

import itertools
import os
from collections.abc import Iterator
from pathlib import Path

import chart
import lab
import pytest
from clients import Clients
from release import Release

NUMBERS = itertools.count()


@pytest.fixture(scope="session")
def images(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Gives buildah a temporary storage."""
    if reason := lab.why_not():
        pytest.skip(reason)
    folder = tmp_path_factory.mktemp("images")
    settings = folder / "storage.conf"
    settings.write_text(f'[storage]\ndriver = "vfs"\nrunroot = "{folder}/run"\ngraphroot = "{folder}/graph"\n')
    os.environ.update(CONTAINERS_STORAGE_CONF=str(settings), BUILDAH_ISOLATION="chroot")
    yield
    lab.run("buildah", "rm", "--all")
    lab.run("buildah", "rmi", "--all", "--force")


@pytest.fixture(scope="session")
def libraries(images: None) -> Path:
    """The libraries of the player page. They are installed before the tests enter the cluster's network."""
    return Path(lab.run(chart.ROOT / "tools/player-libraries").stdout.strip())


@pytest.fixture(scope="session")
def program(images: None) -> Path:
    """SELVAGE_PROGRAM, or else a static program that is compiled with a fast profile."""
    variables = os.environ | {"SELVAGE_PROFILE": "dev"}
    return Path(lab.run(chart.ROOT / "tools/program", env=variables, timeout=3000).stdout.strip())


@pytest.fixture(scope="session")
def image(program: Path, libraries: Path, tmp_path_factory: pytest.TempPathFactory) -> str:
    """The image with the chart's default name."""
    name = chart.render().origins()["spec"]["template"]["spec"]["containers"][0]["image"]
    lab.build(name, program, tmp_path_factory.mktemp("context"))
    return name


@pytest.fixture(scope="session")
def cluster(image: str) -> Iterator[lab.Cluster]:
    with lab.started() as made:
        made.load(image)
        yield made


@pytest.fixture
def release(cluster: lab.Cluster, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Release]:
    made = Release(cluster, getattr(request, "param", f"test-{next(NUMBERS)}"), tmp_path)
    failed = request.session.testsfailed
    yield made
    if request.session.testsfailed > failed:
        print(made.report())
    made.discard()


@pytest.fixture
def clients(release: Release, program: Path, tmp_path: Path) -> Iterator[Clients]:
    made = Clients(program, tmp_path)
    yield made
    made.stop()
