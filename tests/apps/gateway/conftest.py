"""One node with a gateway in front of it, for all these tests; each test writes to a database of its own."""

import itertools
from collections.abc import Callable

import pytest

from iotdb_cluster.server.requests import logins
from tests.apps.gateway.fixtures import http, node, session

__all__ = ["http", "node", "session"]


@pytest.fixture(autouse=True)
def no_login_delays(monkeypatch: pytest.MonkeyPatch) -> None:
    """All tests have the same address, so each would wait for the wrong passwords of those before it."""
    monkeypatch.setattr(logins, "DELAYS_MS", (0,))


@pytest.fixture(scope="session")
def new_name() -> Callable[[], str]:
    numbers = itertools.count(1)
    return lambda: f"db{next(numbers)}"


@pytest.fixture
def database(new_name: Callable[[], str]) -> str:
    """A name that no other test uses."""
    return new_name()
