"""Rows that differ in their fields, from a client to the files of a node."""

import re

import numpy as np
import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.client.tables.mixed_rows import DeviceColumns
from iotdb_cluster.errors import RowsRefused
from iotdb_cluster.server.requests.clients import Clients
from tests.client.internal import internal

WEEKS_MS = 30 * 7 * 86_400_000


def write(session, *rows):
    """Each row is a device, a time, and values by measurement."""
    groups = []
    for device, time, values in rows:
        columns = {name: [value] if isinstance(value, str) else np.array([value]) for name, value in values.items()}
        groups.append(DeviceColumns([device], np.array([time]), columns))
    internal(session).insert_columns(groups)


def flush(session, text):
    """Flush only the database that a text names, because the node also has those of all earlier tests in memory."""
    session.execute("FLUSH " + re.search(r"root\.\w+", text)[0])


def rows_before_and_after_flush(session, sql):
    before = [tuple(row) for row in session.query(sql)]
    flush(session, sql)
    assert before == [tuple(row) for row in session.query(sql)]
    return before


@pytest.fixture
def session(node, monkeypatch):
    """Afterwards it checks that a sparse block has reached the node."""
    are_sparse, insert_rows = set(), Clients.insert_rows

    async def noted(clients, rows, session):
        are_sparse.update(each.block.is_sparse for each in rows.blocks)
        return await insert_rows(clients, rows, session)

    monkeypatch.setattr(Clients, "insert_rows", noted)
    with Session([node.client_address], dialect="current") as opened:
        yield opened
    assert True in are_sparse


@pytest.mark.filterwarnings("ignore:.*would be overwritten")
def test_rows_of_one_time_add_up_and_the_last_value_of_each_series_counts(session, new_name):
    device = f"{new_name()}.d"
    write(session, (device, 2, {"a": 1.5, "b": 2}), (device, 2, {"b": 3, "c": "on"}), (device, 1, {"d": True}))
    write(session, (device, 2, {"c": "off"}), (device, 2, {"d": False}), (device, 2, {"c": ""}))
    expected = [(1, None, None, None, True), (2, 1.5, 3, "", False)]
    assert expected == rows_before_and_after_flush(session, f"SELECT a, b, c, d FROM {device}")


def test_one_request_may_have_new_and_late_rows_of_distant_times(session, new_name):
    device = f"{new_name()}.d"
    write(session, (device, WEEKS_MS + 50, {"a": 1.0}))
    flush(session, device)
    write(session, (device, 1, {"b": 2.0}), (device, WEEKS_MS + 4, {"a": 3.0}), (device, WEEKS_MS + 50, {"b": 4.0}))
    expected = [(1, None, 2.0), (WEEKS_MS + 4, 3.0, None), (WEEKS_MS + 50, 1.0, 4.0)]
    assert expected == rows_before_and_after_flush(session, f"SELECT a, b FROM {device}")


def test_a_refusal_names_its_row_and_the_others_are_written(session, new_name):
    name = new_name()
    write(session, (f"{name}.z", 1, {"a": 0.5}))
    rows = [
        (f"{name}.z", 2, {"a": "x"}),
        (f"{name}.y", 2, {"a": "x"}),
        (f"{name}.z.a", 2, {"b": 1}),
        (f"{name}.z", 3, {"a": 7}),
    ]
    with pytest.raises(RowsRefused) as refusal:
        write(session, *rows)
    assert [0, 2] == list(refusal.value.errors)
    expected = [(1, None, 0.5), (2, "x", None), (3, None, 7.0)]
    assert expected == rows_before_and_after_flush(session, f"SELECT y.a, z.a FROM {name}")


def test_single_values_of_many_tags_reach_all_groups_of_a_spread_database(session, new_name):
    name = new_name()
    session.execute(f"CREATE DATABASE {name} WITH DATA_REGION_GROUP_NUM=4")
    for start in (0, 100):
        write(session, *[(f"{name}.d{at % 7}", start + at, {f"tag{at}": start + at / 2}) for at in range(100)])
    (sums,) = rows_before_and_after_flush(session, f"SELECT sum(*) FROM {name}.*")
    assert [100.0 + at for at in range(100)] == sorted(sums)
