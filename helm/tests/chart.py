"""Renders the chart with the Helm engine."""

import atexit
import functools
import json
import pathlib
import re
import shutil
import tempfile
import tomllib

import yaml
from helm_python import _native
from helm_python import chart as helm

TESTS = pathlib.Path(__file__).parent
ROOT = TESTS.parent.parent
CHART = TESTS.parent / "selvage"
VERSION = yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"]
PREVIOUS_COMMIT = (ROOT / "tools/releases.txt").read_text().split()[-1]
EXAMPLES = {path.stem: path for path in sorted((TESTS.parent / "examples").glob("*.yaml"))}
CASES = EXAMPLES | {"defaults": None, "everything": TESTS / "everything.yaml"}

# The oldest supported Kubernetes version, and a recent one.
KUBERNETES = ["1.28", "1.36"]


class Rendered(list):
    """All objects of a release, and its notes."""

    notes = ""
    text = ""

    def of(self, kind, suffix=None):
        """The objects of a kind, optionally only those whose names have this suffix, before the hash of a ConfigMap."""
        ending = re.escape(suffix or "") + ("(-[0-9a-f]{10})?$" if kind == "ConfigMap" else "$")
        return [each for each in self if each["kind"] == kind and re.search(ending, each["metadata"]["name"])]

    def one(self, kind, suffix=None):
        (found,) = self.of(kind, suffix)
        return found

    def origins(self):
        return self.one("StatefulSet")

    def edges(self):
        return self.one("Deployment", "-edge")

    def pods(self):
        """All pod templates by the name of the object that contains them."""
        found = {}
        for each in self:
            if each["kind"] == "Pod":
                found[each["metadata"]["name"]] = each
            elif "template" in each.get("spec", {}):
                found[each["metadata"]["name"]] = each["spec"]["template"]
        return found

    def config(self, role):
        """The TOML configuration of a role."""
        return self.one("ConfigMap", f"-{role}")["data"][f"{role}.toml"]


def values_of(case):
    path = CASES[case]
    return yaml.safe_load(path.read_text()) if path else {}


def merged(first, *others):
    """Merges tables of values; later ones take precedence."""
    out = dict(first)
    for other in others:
        for key, value in other.items():
            both = isinstance(value, dict) and isinstance(out.get(key), dict)
            out[key] = merged(out[key], value) if both else value
    return out


def render(values=None, *, kubernetes=KUBERNETES[-1], chart=CHART, upgrade=False, name="demo"):
    options = {
        "name": name,
        "namespace": "media",
        "kube_version": f"v{kubernetes}.0",
        "is_install": not upgrade,
        "is_upgrade": upgrade,
        "strict": False,
    }
    return _rendered(json.dumps(values or {}), json.dumps(options), chart)


@functools.cache
def _rendered(values, options, path):
    with helm.Chart.load(str(path)) as chart:
        chart.validate_schema(json.loads(values))
        files = json.loads(_native.call_string("helm_render", chart._raw(), values, options))
    rendered = Rendered()
    for file, text in sorted(files.items()):
        if file.endswith("NOTES.txt"):
            rendered.notes = text
        elif text.strip():
            rendered.text += f"---\n# {file}\n{text}\n"
            rendered.extend(each for each in yaml.load_all(text, yaml.CSafeLoader) if each)
    return rendered


@functools.cache
def seeing(state):
    """A copy of the chart that renders as with a cluster, where the release is `new` or `running`."""
    folder = tempfile.TemporaryDirectory()
    atexit.register(folder.cleanup)
    copy = shutil.copytree(CHART, pathlib.Path(folder.name) / "selvage")
    file = copy / "templates/_installed.tpl"
    file.write_text(file.read_text().replace("{state: unknown,", f"{{state: {state},"))
    return copy


def refusal(values, **options):
    """The error message for refused values; fails if they are accepted."""
    try:
        render(values, **options)
    except Exception as error:  # the engine's errors have no common base
        return str(error)
    raise AssertionError(f"not refused: {values}")


def toml(text):
    """Parses lines `a.b = value` into {"a.b": value}."""
    pairs = (re.fullmatch(r"([a-z0-9_.]+) = (.*)", line).groups() for line in text.splitlines())
    return {key: tomllib.loads(f"value = {value}")["value"] for key, value in pairs}
