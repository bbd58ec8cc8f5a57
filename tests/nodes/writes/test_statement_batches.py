"""A batch of statements runs at most once, and keeps only a part of its rows in memory (docs/guarantees.md)."""

import pytest

from iotdb_cluster import Session
from iotdb_cluster.errors import NoLeader, RowsRefused
from iotdb_cluster.server.requests.ingest.literals import LiteralRows
from iotdb_cluster.server.requests.statements import executor
from iotdb_cluster.server.requests.statements.heavy_statements import value_count_of
from iotdb_cluster.server.requests.statements.inserts import InsertStatements


def insert(database, time, value):
    return f"INSERT INTO {database}.d(time, s) VALUES ({time}, {value})"


@pytest.fixture
def client(node):
    with Session([node.client_address], dialect="current") as opened:
        yield opened


def fail_next_lookup(monkeypatch):
    """The next INSERT finds no leader when it looks up its series."""
    read_types = LiteralRows.read_types

    async def fail(*_):
        monkeypatch.setattr(LiteralRows, "read_types", read_types)
        raise NoLeader("an election is under way")

    monkeypatch.setattr(LiteralRows, "read_types", fail)


def test_a_batch_is_not_repeated_if_its_last_inserts_find_no_leader(client, database, monkeypatch):
    """A repeated CREATE would fail, and a repeated DELETE could remove the newer points of other clients."""
    fail_next_lookup(monkeypatch)
    with pytest.raises(RowsRefused) as refusal:
        client.execute_batch([f"CREATE TIMESERIES {database}.d.s DOUBLE", insert(database, 1, 7)])
    assert {1: NoLeader.code} == {number: error.code for number, error in refusal.value.errors.items()}


def test_a_batch_of_which_nothing_has_run_is_repeated(client, database, monkeypatch):
    fail_next_lookup(monkeypatch)
    client.execute_batch([insert(database, 1, 7), insert(database, 2, 8)])
    assert [(1, 7), (2, 8)] == list(client.query(f"SELECT s FROM {database}.d"))


@pytest.mark.parametrize("dialect", ["current", "2020"])
def test_a_large_batch_is_written_in_parts_and_in_order(node, database, monkeypatch, dialect):
    statements = [insert(database, time, value) for time, value in [(1, 1), (2, 2), (1, 3), (3, "'no'"), (2, 5)]]
    monkeypatch.setattr(executor, "PART_VALUES", 2 * value_count_of(statements[0]))
    original = InsertStatements.insert
    parts = []

    async def recorded(inserts, part):
        parts.append(await original(inserts, part))
        return parts[-1]

    monkeypatch.setattr(InsertStatements, "insert", recorded)
    with Session([node.client_address], dialect=dialect) as client:
        with pytest.raises(RowsRefused) as refusal:
            client.execute_batch(statements)
        assert [(1, 3), (2, 5)] == list(client.query(f"SELECT s FROM {database}.d"))
    assert [3] == list(refusal.value.errors)
    assert [2, 2, 1] == list(map(len, parts))
    assert None is parts[1][1].__traceback__, "the error keeps the rows of its part"
