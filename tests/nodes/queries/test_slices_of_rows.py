"""Rows are read a slice of time after the other, by scans that many devices share."""

from random import Random

import numpy as np
import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.scan import devices, reverse_scan, row_scan
from iotdb_cluster.server.requests.into import select_into
from tests.nodes.asking import rows

CONDITIONS = {
    "": lambda time, row: True,
    "WHERE time < 9 OR time > 40": lambda time, row: time < 9 or time > 40,
    "WHERE d0.a > 6": lambda time, row: row.get("d0.a", 0) > 6,
    "WHERE d0.a > 2 AND d1.a > 2": lambda time, row: row.get("d0.a", 0) > 2 and row.get("d1.a", 0) > 2,
    "WHERE d0.a > 7 OR d2.b > 7": lambda time, row: row.get("d0.a", 0) > 7 or row.get("d2.b", 0) > 7,
    "WHERE d0.a > 7 OR time = 30": lambda time, row: row.get("d0.a", 0) > 7 or time == 30,
    "WHERE (d0.a > 4 AND time > 20) OR d0.b = 1": lambda time, row: (
        (row.get("d0.a", 0) > 4 and time > 20) or row.get("d0.b") == 1
    ),
}


@pytest.fixture
def client(node):
    with Session([node.client_address], dialect="current") as session:
        yield session


@pytest.fixture
def pages(monkeypatch):
    """The pages that are read from the stores."""
    found, read = [], devices.page_of_store
    monkeypatch.setattr(devices, "page_of_store", lambda *arguments: found.append(read(*arguments)) or found[-1])
    return found


def insert(client, path, times, values):
    device, _, name = path.rpartition(".")
    client.insert_tablet(device, [name], ["INT64"], np.array(times), [np.array(values)])


@pytest.mark.parametrize(("seed", "slice_rows", "page_cells"), [(0, 3, 1 << 20), (1, 8, 20), (2, 1 << 18, 1 << 20)])
def test_devices_with_times_of_their_own_are_joined(client, database, monkeypatch, seed, slice_rows, page_cells):
    random, stored = Random(seed), {}
    names = ["d0.a", "d0.b", "d1.a", "d2.a", "d2.b", "d3.c"]
    for name in [*names, *random.sample(names, 3)]:
        first = random.randrange(25)
        points = {time: random.randrange(1, 10) for time in sorted(random.sample(range(first, first + 30), 15))}
        insert(client, f"{database}.{name}", list(points), list(points.values()))
        for time, value in points.items():
            stored.setdefault(time, {})[name] = value
        if random.random() < 0.2:
            client.execute(f"FLUSH {database}")
    monkeypatch.setattr(row_scan, "SLICE_ROWS", slice_rows)
    monkeypatch.setattr(devices, "PAGE_CELLS", page_cells)
    for where, holds in CONDITIONS.items():
        for chosen in (["d0.b"], ["d3.c", "d1.a", "d0.b", "d2.a"]):
            read = {*chosen, *(name for name in names if name in where)}
            passing = [(time, row) for time, row in sorted(stored.items()) if holds(time, row) and read & row.keys()]
            expected = [(time, *map(row.get, chosen)) for time, row in passing]
            select = f"SELECT {', '.join(chosen)} FROM {database} {where}"
            assert expected == rows(client, select), select
            assert expected[:-4:-1] == rows(client, f"{select} ORDER BY TIME DESC LIMIT 3"), select


def test_many_devices_share_their_pages(client, database, pages):
    numbers = np.arange(50).repeat(200)
    table = {"device": np.array([f"{database}.d{number}" for number in numbers]), "time": np.arange(10_000) % 200}
    client.insert_table(table | {"a": numbers})
    assert 5 == len(rows(client, f"SELECT a FROM {database}.* LIMIT 5"))
    assert [5, 49 * 5] == [len(page.times) for page in pages]


@pytest.mark.parametrize("where", ["d0.a = 900", "d0.a = 900 OR d2.a = 900"])
def test_a_condition_on_other_devices_skips_the_times_before_its_matches(client, database, pages, where):
    for number in range(3):
        insert(client, f"{database}.d{number}.a", range(1_000), range(1_000))
    assert [(900, 900)] == rows(client, f"SELECT d1.a FROM {database} WHERE {where}")
    assert 900 == min(time for page in pages for time in page.times)


@pytest.mark.parametrize(
    ("query", "change"),
    [
        ("a FROM {}.d0", "DELETE TIMESERIES {}.d0.a"),
        ("a FROM {}.d0", "DROP DATABASE {}"),
        ("a FROM {}.d0 ORDER BY TIME DESC", "DELETE TIMESERIES {}.d0.a"),
        ("a FROM {}.d0 ALIGN BY DEVICE", "DELETE TIMESERIES {}.d0.a"),
        ("a FROM {}.* LIMIT 90", "DELETE TIMESERIES {}.d0.a"),
        ("d1.a FROM {} WHERE d0.a > 0", "DELETE TIMESERIES {}.d0.a"),
    ],
)
def test_a_query_fails_if_a_series_is_deleted_between_its_slices(client, database, monkeypatch, query, change):
    for device in ("d0", "d1"):
        insert(client, f"{database}.{device}.a", range(100), [1] * 100)
    monkeypatch.setattr(row_scan, "SLICE_ROWS", 4)
    monkeypatch.setattr(reverse_scan, "ROWS_AT_ONCE", 4)
    monkeypatch.setattr(devices, "PAGE_CELLS", 20)
    with client.query(f"SELECT {query.format(database)}", fetch_size=2) as result:
        client.execute(change.format(database))
        with pytest.raises(RequestError, match=f"{database}.d0.a was deleted or renamed while it was read"):
            list(result)


def test_a_series_without_values_in_later_slices_is_not_taken_as_deleted(client, database, monkeypatch):
    insert(client, f"{database}.d0.a", range(20), range(20))
    for path in ("d0.`b.c`", "`d*`.`*`", "`1`.`é f`"):
        client.execute(f"INSERT INTO {database}.{path.replace('.', '(time, ', 1)}) VALUES (0, 1)")
    monkeypatch.setattr(row_scan, "SLICE_ROWS", 4)
    assert 20 == len(rows(client, f"SELECT ** FROM {database}"))
    monkeypatch.setattr(devices, "PAGE_CELLS", 8)
    assert 22 == len(rows(client, f"SELECT * FROM {database}.* ALIGN BY DEVICE"))


def test_select_into_never_reads_what_it_has_written(client, database, monkeypatch):
    a, b = f"{database}.d0.a", f"{database}.d1.a"
    insert(client, a, range(30), [1] * 30)
    insert(client, b, range(0, 30, 3), [2] * 10)
    monkeypatch.setattr(row_scan, "SLICE_ROWS", 4)
    monkeypatch.setattr(select_into, "PAGE_ROWS", 3)
    client.execute(f"SELECT CAST(a * 10 AS INT64) INTO {database}.d0(a) FROM {database}.d0")
    client.execute(f"SELECT d0.a, d1.a INTO {database}.d1(a), {database}.d0(a) FROM {database}")
    expected = [(time, 10 if time % 3 else 2, 10) for time in range(30)]
    assert expected == rows(client, f"SELECT d0.a, d1.a FROM {database}")
