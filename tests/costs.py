"""A plugin of pytest: with `--costs N`, it prints the N tests and the N files that took the most CPU time.

Unlike `--durations`, these figures leave out waiting, and depend little on what else runs on the machine.
A test is charged for its fixtures, for all threads, and for the child processes that end during it.
So the first test that uses a shared fixture pays for building it.
"""

import os
from collections import Counter
from collections.abc import Generator

import pytest

_BEGUN_AT = pytest.StashKey[float]()


def _cpu_seconds() -> float:
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--costs", type=int, metavar="N", help="print the N tests and files that took the most CPU time")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item) -> None:
    item.stash[_BEGUN_AT] = _cpu_seconds()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """The figure is an attribute of the last report, because xdist sends reports from a worker to the main process."""
    report = yield
    if report.when == "teardown":
        report.cpu_seconds = _cpu_seconds() - item.stash[_BEGUN_AT]
    return report


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if not (count := config.getoption("costs")):
        return
    tests, files = Counter(), Counter()
    for reports in terminalreporter.stats.values():
        for report in reports:
            if hasattr(report, "cpu_seconds"):
                tests[report.nodeid] += report.cpu_seconds
                files[report.nodeid.partition("::")[0]] += report.cpu_seconds
    for kind, seconds_by_name in (("files", files), ("tests", tests)):
        terminalreporter.section(f"the most expensive {kind}, of {tests.total():.0f} CPU seconds", sep="-")
        for name, seconds in seconds_by_name.most_common(count):
            terminalreporter.line(f"{seconds:7.1f} s  {name}")
