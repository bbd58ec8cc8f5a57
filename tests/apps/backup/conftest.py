"""Nodes in this process, and the commands at them."""

import contextlib
import io
import sys
from dataclasses import dataclass
from unittest.mock import patch

import pytest

from iotdb_cluster.cli import main
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from tests.nodes.rig import one_node


@dataclass
class Done:
    status: int
    out: str
    err: str


def command(*words):
    """Run the command line in this process, with its own handling of errors."""
    out, err = io.StringIO(), io.StringIO()
    with (
        patch.object(sys, "argv", ["iotdb-cluster", *map(str, words)]),
        contextlib.redirect_stdout(out),
        contextlib.redirect_stderr(err),
        pytest.raises(SystemExit) as end,
    ):
        main.main()
    return Done(end.value.code, out.getvalue(), err.getvalue())


class Server:
    """The client port of a cluster."""

    def __init__(self, address, node=None):
        self.address = "{}:{}".format(*address)
        self.node = node

    def session(self, *login):
        return Session(self.address, *login, dialect="current", timeout_ms=60_000, elapsed_times=True)

    def sql(self, *statements):
        """The rows of the last statement. A series that does not exist has no rows, as for IoTDB's clients."""
        with InternalSession(self.address, timeout_ms=60_000) as session:
            results = [list(session.execute(statement) or ()) for statement in statements]
        return results[-1]

    def run(self, *words):
        done = command(*words, "--node", self.address)
        assert 0 == done.status, done.err
        return done.out

    def refusal(self, *words):
        done = command(*words, "--node", self.address)
        assert 1 == done.status, done.out
        return done.err

    def content(self, database):
        """Every series with its properties and points, by its path below the database."""
        with self.session() as session:
            series = list(session.query(f"SHOW TIMESERIES {database}.**"))
            found = {}
            for path, alias, _, *properties in series:
                below = path.removeprefix(f"{database}.")
                points = repr(list(session.query(f"SELECT {below} FROM {database}")))
                found[below] = (alias, properties, points)
        return found


@pytest.fixture
def server(tmp_path):
    with one_node(tmp_path / "first") as node:
        yield Server(node.client_address, node)


@pytest.fixture
def other(tmp_path):
    with one_node(tmp_path / "second") as node:
        yield Server(node.client_address, node)


@pytest.fixture(autouse=True)
def no_folds(monkeypatch):
    """Two seconds after a flush, a fold would replace the files whose copies the tests count or damage."""
    monkeypatch.setattr("iotdb_cluster.cluster.datagroup.flushing.compaction_timing.FOLD_DELAY_MS", 10**12)


def fill_plant(server, database="root.plant"):
    """Points in files and in the log, with overwrites and deletions across both, and series with all properties."""
    server.sql(
        f"CREATE DATABASE {database}",
        f"CREATE TIMESERIES {database}.press.force(kraft) WITH DATATYPE=FLOAT, ENCODING=RLE "
        "TAGS(unit=kN) ATTRIBUTES(a=b)",
        f"CREATE TIMESERIES {database}.press.unused INT32",
        f"CREATE ALIGNED TIMESERIES {database}.oven(day DATE, photo BLOB, `°C` DOUBLE)",
        f"INSERT INTO {database}.press(time, force, note, ok) "
        "VALUES (-5, 1.5, 'a', true), (2, 2.5, '', false), (3, 3.5, null, null)",
        f"INSERT INTO {database}.oven(time, day, photo, `°C`) ALIGNED VALUES (1, '2024-02-05', X'ff00', 200.0)",
        f"CREATE TIMESERIES {database}.`line 2`.force INT64",
        f"INSERT INTO {database}.`line 2`(time, force, gone) VALUES (1, 9007199254740993, 1), (2, 2, 2)",
        "FLUSH",
        f"INSERT INTO {database}.press(time, force) VALUES (2, 20.5), (4, 4.5)",
        f"DELETE FROM {database}.press.force WHERE time = 3",
        f"DELETE TIMESERIES {database}.`line 2`.gone",
        f"INSERT INTO {database}.`line 2`(time, gone) VALUES (2, 'again')",
    )
