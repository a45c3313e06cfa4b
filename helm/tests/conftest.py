"""Makes the modules of this folder importable from the folders below, and fails a required run that skips a test."""

import os

import pytest


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "long: runs only with helm/tests/run --long")
    config.addinivalue_line("markers", "rehearsal: runs only with helm/tests/run --rehearsal")


def pytest_sessionfinish(session: pytest.Session) -> None:
    is_required = os.environ.get("CI") or os.environ.get("SELVAGE_PODS") == "required"
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if is_required and reporter and reporter.stats.get("skipped"):
        reporter.write_line("\nSkipped tests are failures, because CI or SELVAGE_PODS=required is set.", red=True)
        session.exitstatus = session.exitstatus or pytest.ExitCode.TESTS_FAILED


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """The tests of the cluster come last, because they move the process into its network and set KUBECONFIG."""
    items.sort(key=lambda item: item.path.parent.name == "kubernetes")
