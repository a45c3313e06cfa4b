"""Runs the Containerfile that compiles in a container. A small image with a fake cargo and a fake npm
replaces the images of Rust and Node; they check their arguments and folder."""

import json
import os
import re
import shutil
import subprocess

import chart
import pytest

TOOLCHAIN = re.search(r'channel = "(.*)"', (chart.ROOT / "rust-toolchain.toml").read_text()).group(1)
TRIPLE = "x86_64-unknown-linux-gnu"
IMAGE = "localhost/contained"

CARGO = f"""#!/bin/sh
set -eu
case "$1 $*" in
fetch*--locked*) touch /fetched ;;
build*--frozen*--profile\\ dist*--target\\ {TRIPLE}*)
    [ -e /fetched ]
    case "$RUSTFLAGS" in *target-feature=+crt-static*) ;; *) exit 1 ;; esac
    mkdir -p target/{TRIPLE}/dist
    cp /program target/{TRIPLE}/dist/selvage
    ;;
*) exit 1 ;;
esac
"""

NODE = re.search(r"^FROM (\S+) AS libraries$", (chart.ROOT / "helm/image/Containerfile").read_text(), re.M).group(1)

NPM = """#!/bin/sh
set -eu
case "$*" in ci*--ignore-scripts*--prefix*) ;; *) exit 1 ;; esac
for prefix; do :; done
cmp "$prefix/package-lock.json" /installed/package-lock.json
ln -s /installed/node_modules "$prefix/node_modules"
"""


@pytest.fixture
def clone(tmp_path):
    """A checkout with files that must not be in the build context."""
    folder = tmp_path / "clone"
    shutil.copytree(chart.ROOT, folder, symlinks=True, ignore=shutil.ignore_patterns("target", ".git"))
    for place in ("target", "cli/target", "proto/fuzz/target", "edge/web/node_modules", ".git", "notes"):
        (folder / place).mkdir(exist_ok=True)
        (folder / place / "STRAY").write_text("not a source")
    (folder / "STRAY").write_text("not a source")
    return folder


@pytest.fixture
def toolchain(engine, tmp_path):
    """An image with the names of the images of Rust and Node. Mounts provide the programs of a shell."""
    folder = tmp_path / "toolchain"
    folder.mkdir()
    for tool, text in (("cargo", CARGO), ("npm", NPM)):
        (folder / tool).write_text(text)
        (folder / tool).chmod(0o755)
    (folder / "Containerfile").write_text("FROM scratch\nCOPY cargo npm /cargo/\nENV PATH=/cargo:/usr/bin:/bin\n")
    name = f"docker.io/library/rust:{TOOLCHAIN}-bookworm"
    engine.run("build", "--quiet", "--tag", name, "--tag", NODE, folder)
    yield name
    engine.run("image", "rm", "--force", name, NODE, IMAGE, f"{IMAGE}-sources", check=False)


def test_the_containerfile_runs_with_the_sources_as_context(engine, program, libraries, clone, toolchain):
    mounts = [f"--volume={path}:{path}:ro" for path in ("/usr", "/bin", "/lib", "/lib64") if os.path.exists(path)]
    mounts.append(f"--volume={os.path.abspath(program)}:/program:ro")
    mounts.append(f"--volume={libraries.parent}:/installed:ro")
    # With --pull=never, the toolchain must be the image above.
    words = ["build", "--pull=never", "--network=none", *mounts, "-f", clone / "helm" / "image" / "Containerfile"]
    engine.run(*words, "--target", "fetched", "--tag", f"{IMAGE}-sources", clone)
    engine.run(*words, "--tag", IMAGE, clone)

    container = engine.command(["buildah", "from", "--pull-never", f"{IMAGE}-sources"]).stdout.strip()
    root = engine.command(["buildah", "mount", container]).stdout.strip()
    source = chart.pathlib.Path(root) / "source"
    assert not list(source.rglob("STRAY"))
    # rustup would download the components that it lists.
    assert not (source / "rust-toolchain.toml").exists()
    # All files that cargo reads before it compiles, and a matching lock file.
    words = ["--frozen", "--format-version=1", f"--filter-platform={TRIPLE}", "--manifest-path", source / "Cargo.toml"]
    said = subprocess.run(
        ["cargo", "metadata", *words],
        # Here rustup finds rust-toolchain.toml, which the build context lacks.
        cwd=chart.ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert said.returncode == 0, said.stderr
    members = json.loads(said.stdout)["workspace_members"]
    assert any(f"{source}/cli#" in member for member in members), members
    engine.command(["buildah", "rm", container])

    container = engine.command(["buildah", "from", "--pull-never", IMAGE]).stdout.strip()
    root = engine.command(["buildah", "mount", container]).stdout.strip()
    engine.command(["diff", "--recursive", libraries, f"{root}/usr/share/selvage/web"])
    engine.command(["buildah", "rm", container])

    told = json.loads(engine.run("image", "inspect", IMAGE))[0]["Config"]
    assert told["Entrypoint"] == ["/selvage"] and told["User"] == "65532:65532" and "Cmd" not in told
    assert engine.run("run", "--rm", "--network", "none", "--read-only", IMAGE, "--version").startswith("selvage ")
