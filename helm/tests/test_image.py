"""Checks the recipes of the image. kubernetes/ builds and runs it."""

import re

import chart
import yaml
from chart import render

IMAGE = chart.TESTS.parent / "image"


def instructions(name):
    """The instructions of a Containerfile, one per line."""
    lines = [line for line in (IMAGE / name).read_text().splitlines() if not line.startswith("#")]
    return [line for line in re.sub(r"\\\n *", "", "\n".join(lines)).splitlines() if line]


def last_stage(name):
    """The instructions of the last stage of a Containerfile."""
    lines = instructions(name)
    begin = max(index for index, line in enumerate(lines) if line.startswith("FROM "))
    return lines[begin:]


def test_the_image_contains_only_the_program():
    """And the libraries of its player page."""
    compiled, ready = last_stage("Containerfile"), last_stage("Containerfile.program")
    for stage in (compiled, ready):
        assert stage[0] == "FROM scratch"
        assert [line.split()[0] for line in stage[1:]] == ["COPY", "COPY", "COPY", "USER", "ENTRYPOINT"]
        assert [line.split()[-1] for line in stage[1:4]] == ["/usr/share/selvage/web", "/selvage", "/var/lib/selvage"]
        assert stage[5] == 'ENTRYPOINT ["/selvage"]'
    assert compiled[4:] == ready[4:], "both Containerfiles must result in the same image"


def test_the_image_with_ffmpeg_has_the_files_and_the_user_of_the_plain_one():
    plain, stage = last_stage("Containerfile.program"), last_stage("Containerfile.ffmpeg")
    (run,) = [line for line in stage if line.startswith("RUN ")]
    assert "--no-install-recommends ca-certificates ffmpeg" in run
    copies = [line.split() for line in stage if line.startswith("COPY --from=plain ")]
    assert [words[-2:] for words in copies] == [[line.split()[-1]] * 2 for line in plain[1:4]]
    assert "--chown=65532:65532" in copies[-1]
    assert stage[-2:] == plain[-2:], "the same user and entrypoint"


def test_the_image_and_the_chart_have_the_same_user():
    pod = render().origins()["spec"]["template"]["spec"]
    user, group = last_stage("Containerfile.program")[4].split()[1].split(":")
    assert int(user) == pod["securityContext"]["runAsUser"]
    assert int(group) == pod["securityContext"]["runAsGroup"]


def test_the_program_is_compiled_from_the_lock_file_without_the_network():
    text = (IMAGE / "Containerfile").read_text()
    assert "cargo fetch --locked" in text
    assert "cargo build --frozen" in text
    # The same applies to `helm/image/build`.
    assert "CARGO_NET_OFFLINE=true tools/program" in (IMAGE / "build").read_text()
    assert "cargo build --locked" in (chart.ROOT / "tools" / "program").read_text()


def test_the_image_is_compiled_with_the_toolchain_of_the_sources():
    """With another version, or with rust-toolchain.toml, rustup would download a second toolchain."""
    channel = re.search(r'channel = "(.*)"', (chart.ROOT / "rust-toolchain.toml").read_text()).group(1)
    assert f"FROM docker.io/library/rust:{channel}-bookworm AS fetched" in instructions("Containerfile")
    assert "rust-toolchain.toml" not in allowed()


def test_old_versions_of_podman_accept_the_containerfiles():
    """podman before 4.5 refuses flags of RUN other than --mount."""
    for name in ("Containerfile", "Containerfile.program", "Containerfile.ffmpeg"):
        for line in instructions(name):
            assert not re.match(r"RUN\s+--(?!mount=)", line), line


def allowed():
    """The top-level entries of the build context. Engines find the ignore file by the name of its
    Containerfile."""
    lines = (IMAGE / "Containerfile.dockerignore").read_text().splitlines()
    lines = [line for line in lines if line and not line.startswith("#")]
    assert lines[0] == "*" and lines[-1] == "**/target"
    return {line[1:] for line in lines if line.startswith("!")}


def test_the_build_context_has_all_members_of_the_workspace():
    """cargo reads the manifests of all members, also of those that it does not build."""
    manifest = (chart.ROOT / "Cargo.toml").read_text()
    members = re.search(r"members = \[(.*?)\]", manifest, re.S).group(1)
    for member in re.findall(r'"(.*?)"', members):
        assert member.split("/")[0] in allowed(), member
    # The same applies to crates that replace others.
    patched = manifest.split("[patch.crates-io]")[1].split("\n\n")[0]
    for path in re.findall(r'path = "(.*?)"', patched):
        assert path.split("/")[0] in allowed(), path


def test_the_chart_and_the_program_have_one_version():
    about = yaml.safe_load((chart.CHART / "Chart.yaml").read_text())
    manifest = (chart.ROOT / "Cargo.toml").read_text()
    assert about["appVersion"] == re.search(r'^version = "(.*)"', manifest, re.M).group(1)
