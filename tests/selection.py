"""A plugin of pytest: it collects only the files that a run needs, and keeps tests from dropping out unnoticed."""

from collections.abc import Generator
from functools import cache
from pathlib import Path

import pytest

STAGE_MARKERS = frozenset({"slow", "process", "long", "search"})
"""The markers that decide which stage runs a test."""


def _terms(config: pytest.Config) -> list[str]:
    """The terms of a plain `-m "a and b and not c"`. Any other expression tells nothing."""
    expression = config.getoption("markexpr")
    if "(" in expression or "or" in expression.split():
        return []
    return [term.strip() for term in expression.split(" and ")]


def required_markers(config: pytest.Config) -> frozenset[str]:
    """The stage markers that every test of this run has."""
    return STAGE_MARKERS.intersection(_terms(config))


def excluded_markers(config: pytest.Config) -> frozenset[str]:
    """The stage markers that no test of this run has."""
    return frozenset(name for name in STAGE_MARKERS if f"not {name}" in _terms(config))


def markers_of_whole(file: Path) -> frozenset[str]:
    """The stage markers that a file gives to all of its tests."""
    lines = [line for line in file.read_text().splitlines() if line.startswith("pytestmark = ")]
    return frozenset(name for name in STAGE_MARKERS if any(f"mark.{name}" in line for line in lines))


@cache
def markers_named_in(file: Path) -> frozenset[str]:
    text = file.read_text()
    return frozenset(name for name in STAGE_MARKERS if f"mark.{name}" in text)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--no-skips", action="store_true", help="fail a test that is skipped, unless it has `may_skip`")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Leave out a file in which this run has no test.

    Its imports may need a library that only another stage installs. They also take time in every worker.
    """
    if not collection_path.match("test_*.py"):
        return None
    lacks_marker = not required_markers(config) <= markers_named_in(collection_path)
    is_excluded = not excluded_markers(config).isdisjoint(markers_of_whole(collection_path))
    return True if lacks_marker or is_excluded else None


def pytest_itemcollected(item: pytest.Item) -> None:
    """Refuse markers that would keep a test out of the stage that it is meant for. Some stage sees each file."""
    names = {marker.name for marker in item.iter_markers()}
    if unnamed := (STAGE_MARKERS & names) - markers_named_in(item.path):
        _refuse(
            item,
            f"The marker {min(unnamed)} comes from another file, so its stage would not collect this test. "
            f"Write pytest.mark.{min(unnamed)} in its own file.",
        )
    elif "search" in names and "long" not in names:
        _refuse(item, "A search needs the marker long, too.")


def _refuse(item: pytest.Item, reason: str) -> None:
    """Report an error of collection. An exception would end a worker of xdist without showing the reason."""
    item.ihook.pytest_collectreport(report=pytest.CollectReport(item.nodeid, "failed", reason, []))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if not item.get_closest_marker("may_skip") and not hasattr(report, "wasxfail"):
        _refuse_skip(report, item.config)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    _refuse_skip(report, collector.config)
    return report


def _refuse_skip(report: pytest.TestReport | pytest.CollectReport, config: pytest.Config) -> None:
    if report.skipped and config.getoption("no_skips"):
        *_, reason = report.longrepr
        report.outcome, report.longrepr = "failed", f"{reason}\nWith --no-skips, only a test with `may_skip` may skip."
