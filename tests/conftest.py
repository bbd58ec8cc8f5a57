"""What all tests share: where nodes inside tests log to, and which tests stay in one process."""

import gc
import hashlib
import os
import sys
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest
import structlog
from hypothesis import settings


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--shuffle", type=int, metavar="SEED", help="run the tests in the order that this seed gives")


def pytest_configure() -> None:
    # How long an example takes says more about the load of the machine than about the code.
    settings.register_profile("any machine", deadline=None, max_examples=50)
    # `make fuzz` searches for longer: --hypothesis-profile=fuzz.
    settings.register_profile("fuzz", deadline=None, max_examples=500)
    settings.load_profile("any machine")
    # Behind pytest's own redirections, so that a failed test shows it and no command's output holds it.
    structlog.configure(logger_factory=structlog.PrintLoggerFactory(sys.__stderr__))
    # No test finds the settings of whoever runs it.
    for name in [name for name in os.environ if name.startswith("IOTDB_")]:
        del os.environ[name]
    # Sessions are in the time zone of the machine, and tests expect the same answers on all machines.
    os.environ["TZ"] = "UTC"


@pytest.fixture(scope="session", autouse=True)
def state_home(tmp_path_factory: pytest.TempPathFactory) -> None:
    """No test finds, or leaves behind, a local cluster of whoever runs it. pytest removes the folders of old runs."""
    os.environ["XDG_STATE_HOME"] = str(tmp_path_factory.mktemp("state"))


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Thousands of tests stay until the end, so nobody needs to look for garbage among them."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


@pytest.fixture(autouse=True)
def logging_as_before() -> Iterator[None]:
    """Simulated clusters and some tests set up logging for their process, which other tests share."""
    before = structlog.get_config()
    yield
    structlog.configure(**before)


LONGEST_FIRST = ("sim", "nodes", "timeseries", "wire", "cli")
"""Folders that take longest. Begun last, one of them would keep a single process busy when all others are done."""


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Where two processes share the tests, a folder's stay together and in order: they share clusters, and memory."""
    if (seed := config.getoption("shuffle")) is not None:
        items.sort(key=lambda item: shuffled_place(seed, item))
    here = Path(__file__).parent
    ranks = {folder: rank for rank, folder in enumerate(LONGEST_FIRST)}
    by_folder = [(item.path.relative_to(here).parts[0], item) for item in items]
    for folder, item in by_folder:
        item.add_marker(pytest.mark.xdist_group(folder))
    by_folder.sort(key=lambda pair: ranks.get(pair[0], len(ranks)))
    items[:] = [item for _, item in by_folder]


def shuffled_place(seed: int, item: pytest.Item) -> list[bytes]:
    """Folders and files stay together, or their fixtures would start again and again.

    A place depends only on seed and name. So a selection of the tests keeps its order, which helps to find a culprit.
    """
    names = (item.path.parent.name, item.path.name, item.nodeid)
    return [hashlib.sha256(f"{seed} {name}".encode()).digest() for name in names]
