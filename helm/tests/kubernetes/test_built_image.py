"""Builds the image in both ways. For the Containerfile that compiles, a small image with a fake cargo and a fake
npm replaces the images of Rust and Node; they check their arguments and folder."""

import json
import os
import re
import shutil
from pathlib import Path

import chart
from lab import is_static, run

TOOLCHAIN = re.search(r'channel = "(.*)"', (chart.ROOT / "rust-toolchain.toml").read_text())[1]
NODE = re.search(r"^FROM (\S+) AS libraries$", (chart.ROOT / "helm/image/Containerfile").read_text(), re.M)[1]
TRIPLE = "x86_64-unknown-linux-gnu"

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

NPM = """#!/bin/sh
set -eu
case "$*" in ci*--ignore-scripts*--prefix*) ;; *) exit 1 ;; esac
for prefix; do :; done
cmp "$prefix/package-lock.json" /installed/package-lock.json
ln -s /installed/node_modules "$prefix/node_modules"
"""


def files_of(image: str) -> Path:
    container = run("buildah", "from", "--pull-never", image).stdout.strip()
    return Path(run("buildah", "mount", container).stdout.strip())


def assert_is_the_image(image: str, libraries: Path) -> None:
    """It has the program and the libraries of the player page. Any other file would need updates."""
    root = files_of(image)
    web = {f"usr/share/selvage/web/{path.relative_to(libraries)}" for path in libraries.rglob("*") if path.is_file()}
    assert {"usr/share/selvage/web/hls.js/LICENSE", "usr/share/selvage/web/mpegts.js/LICENSE"} < web
    assert {str(path.relative_to(root)) for path in root.rglob("*") if path.is_file()} == {"selvage", *web}
    run("diff", "--recursive", libraries, root / "usr/share/selvage/web")
    # A new volume of Docker takes this owner.
    assert (root / "var/lib/selvage").stat().st_uid == 65532
    config = json.loads(run("buildah", "inspect", "--type", "image", image).stdout)["OCIv1"]["config"]
    assert config["Entrypoint"] == ["/selvage"] and config["User"] == "65532:65532" and "Cmd" not in config
    assert run("chroot", root, "/selvage", "--version").stdout.startswith("selvage ")


def test_the_image_contains_one_static_program(image: str, program: Path, libraries: Path) -> None:
    assert is_static(program), "the other tests ran without the project's image; tools/program builds a static program"
    assert_is_the_image(image, libraries)


def test_the_containerfile_runs_with_the_sources_as_context(program: Path, libraries: Path, tmp_path: Path) -> None:
    clone = tmp_path / "clone"
    shutil.copytree(chart.ROOT, clone, symlinks=True, ignore=shutil.ignore_patterns("target", ".git"))
    for place in (".", "target", "cli/target", "proto/fuzz/target", "edge/web/node_modules", ".git", "notes"):
        (clone / place).mkdir(exist_ok=True)
        (clone / place / "STRAY").write_text("not a source")
    toolchain = tmp_path / "toolchain"
    toolchain.mkdir()
    for tool, text in (("cargo", CARGO), ("npm", NPM)):
        (toolchain / tool).write_text(text)
        (toolchain / tool).chmod(0o755)
    (toolchain / "Containerfile").write_text("FROM scratch\nCOPY cargo npm /cargo/\nENV PATH=/cargo:/usr/bin:/bin\n")
    run("buildah", "bud", "--tag", f"docker.io/library/rust:{TOOLCHAIN}-bookworm", "--tag", NODE, toolchain)

    # Mounts provide the programs of a shell.
    mounts = [f"--volume={path}:{path}:ro" for path in ("/usr", "/bin", "/lib", "/lib64") if os.path.exists(path)]
    mounts += [f"--volume={program}:/program:ro", f"--volume={libraries.parent}:/installed:ro"]
    build = ["unshare", "--net", "buildah", "bud", "--pull-never", *mounts, "-f", clone / "helm/image/Containerfile"]
    run(*build, "--target", "fetched", "--tag", "localhost/sources", clone)
    run(*build, "--tag", "localhost/compiled", clone)

    source = files_of("localhost/sources") / "source"
    assert not list(source.rglob("STRAY"))
    # rustup would download the components that it lists.
    assert not (source / "rust-toolchain.toml").exists()
    # All files that cargo reads before it compiles, and a matching lock file.
    flags = ["--frozen", "--format-version=1", f"--filter-platform={TRIPLE}", "--manifest-path", source / "Cargo.toml"]
    members = json.loads(run("cargo", "metadata", *flags, cwd=chart.ROOT).stdout)["workspace_members"]
    assert any(f"{source}/cli#" in member for member in members), members
    assert_is_the_image("localhost/compiled", libraries)
