"""Checks that the chart passes on every configuration key of the manual, or names the value that replaces it."""

import re
from typing import Any

import chart
import pytest
import yaml
from chart import merged, refusal, render, toml

Object = dict[str, Any]
MANUAL = (chart.ROOT / "docs/reference/configuration.md").read_text()
VALUES = yaml.safe_load((chart.CHART / "values.yaml").read_text())
TOKEN = {"admin": {"existingSecret": "token"}}
# These hold lists of rules, which test_workers.py checks.
RULES = {"push", "pull", "renditions", "fallback"}


def keys(*sections: str) -> list[str]:
    texts = (MANUAL.split(f"\n## {section}\n")[1].split("\n## ")[0] for section in sections)
    listed = re.findall(r"^\| `([a-z_.]+)`", "\n".join(texts), re.M)
    # The keys of an entry begin with the key of its list, such as `push.url`.
    return [key for key in listed if key not in RULES and not any(key.startswith(f"{other}.") for other in listed)]


def nested(path: str, value: object) -> Object:
    first, _, rest = path.partition(".")
    return {first: nested(rest, value) if rest else value}


def is_value(path: str) -> bool:
    found = VALUES
    for part in path.split("."):
        if part not in found:
            return False
        found = found[part]
    return True


@pytest.mark.parametrize(("role", "section"), [("edge", "Edge"), ("origin", "Origin")])
def test_every_key_is_passed_on_or_refused_with_its_replacement(role: str, section: str) -> None:
    passed = set()
    for key in keys(section, "Both"):
        values = merged(TOKEN, nested(f"{role}.config.{key}", "marked"))
        try:
            assert toml(render(values).config(role))[key] == "marked", key
            passed.add(key)
        except (AssertionError, KeyError):
            raise
        except Exception as error:  # The engine's errors have no common base.
            said = re.search(rf"{role}\.config\.([\w.]+) is set by the chart: use the value ([\w.]*\w)", str(error))
            assert said and key.startswith(said[1]) and is_value(said[2]), f"{key}: {error}"
    asked_for = {"trace.client_address", "admin.trace_url", "admin.public", "log.limit"}
    asked_for |= {"listen.trusted_proxies"} if role == "edge" else {"apps.connect", "apps.memory", "vod.folder"}
    assert asked_for <= passed and len(passed) > 50


def test_the_keys_of_all_pools_are_checked() -> None:
    for table in ("edge.ingest.config", "workers.config"):
        assert f"{table}.log.filter is set by the chart" in refusal(nested(f"{table}.log.filter", "debug"))
        assert f"{table}.push is set by the chart" in refusal(nested(f"{table}.push", [{"streams": "live/a"}]))
    assert "edge.config.listen must be a table" in refusal(nested("edge.config.listen", "0.0.0.0:1935"))
    assert "admin.enabled" in refusal(nested("edge.config.admin.public", True) | {"admin": {"enabled": False}})
    assert "apps.configMaps" in refusal(
        merged(nested("origin.config.apps.folder", "/a"), nested("apps.existingClaim", "c"))
    )


def test_a_pool_is_replaced_only_if_its_own_configuration_changes() -> None:
    pools = {"edge": {"ingest": {"enabled": True}}, "workers": {"enabled": True}}

    def replaced(path: str, value: object) -> set[str]:
        unchecked = merged(pools, {"tools": {"checkConfig": False}})
        before, after = render(unchecked).pods(), render(merged(unchecked, nested(path, value))).pods()
        return {name.removeprefix("demo-selvage-") for name in before if before[name] != after[name]}

    for key in ("play.coalesce", "http.public_url", "limits.connections", "listen.trusted_proxies"):
        assert replaced(f"edge.config.{key}", "x") == {"edge"}, key
    assert replaced("edge.config.play.republish_wait", "9s") == {"edge", "worker"}
    assert replaced("edge.config.publish.keep", "9s") == {"edge", "ingest", "worker"}
    assert replaced("edge.ingest.config.publish.keep", "9s") == {"ingest"}
    assert replaced("workers.config.jobs.default_fallback", "9m") == {"worker"}
