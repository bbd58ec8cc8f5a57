"""Queries of many series or long values keep to their limit, on the node that has the points and on another one."""

from dataclasses import replace

import numpy as np
import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.scan.reverse_scan import ReverseScan
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.helpers.sizes import MIB
from tests.nodes.asking import rows_so_far
from tests.nodes.rig import new_nodes, running, wait_for

pytestmark = pytest.mark.slow

LIMIT_MB = 2
FIELDS = [f"f{number:02}" for number in range(60)]
TIMES = np.arange(10_000)
CAMERAS, PICTURES = 8, 40
FLEET = 200
EACH_CAMERA = [f"root.shapes.cameras.c{camera}" for camera in range(CAMERAS)]
TAGS = [f"t{number}" for number in range(100)]


def picture(camera, time):
    return f"{camera} {time} ".ljust(30_000, "x")


@pytest.fixture(scope="module")
def small_stores():
    """Caches and row groups shrink like the limit."""
    sizes = {"column_cache_bytes": MIB // 2, "group_text_bytes": MIB // 8, "least_group_rows": 1}
    sizes |= {"statistics_cache_bytes": MIB // 8, "summary_cache_bytes": MIB // 8}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(StoreSettings, "with_cache_bytes", lambda settings, _: replace(settings, **sizes))
        yield


@pytest.fixture(scope="module")
def pair(tmp_path_factory, small_stores):
    """One of the two nodes has the database. Each shape takes about 10 MB when it is decoded."""
    settings = {"replica_num": 1, "query_memory_limit_mb": LIMIT_MB}
    with (
        running(new_nodes(tmp_path_factory.mktemp("pair"), 2, **settings)) as nodes,
        Session([nodes[0].client_address], dialect="current") as session,
    ):
        session.insert_tablet("root.shapes.plant", FIELDS, ["DOUBLE"] * len(FIELDS), TIMES, [TIMES / 2] * len(FIELDS))
        for number, tag in enumerate(TAGS):
            times = TIMES[number :: len(TAGS)]
            session.insert_tablet("root.shapes.tags", [tag], ["INT64"], times, [times])
        for camera in range(CAMERAS):
            pictures = [picture(camera, time) for time in range(PICTURES)]
            session.insert_tablet(f"root.shapes.cameras.c{camera}", ["v"], ["TEXT"], range(PICTURES), [pictures])
        session.insert_rows(
            [(f"root.shapes.fleet.d{number}", 1, ["v"], [picture(number, 1)]) for number in range(FLEET)]
        )
        session.execute("FLUSH")
        yield nodes


@pytest.fixture(params=[0, 1])
def asked(pair, request):
    with Session([pair[request.param].client_address], dialect="current") as session:
        yield session


def lean_rows(session, statement):
    """The rows of a query, with only the beginning of each picture.

    A node refuses a query whose counted bytes pass its limit. `bench shapes` measures the memory of the process.
    """
    return [tuple(map(short, row)) for row in session.query(statement)]


def short(cell):
    return cell[:40].rstrip("x ") if isinstance(cell, str) else cell


@pytest.mark.parametrize(("order", "times"), [("ASC", TIMES[:10]), ("DESC", TIMES[:-11:-1])])
def test_ten_rows_of_many_series_keep_no_decoded_parts(asked, order, times):
    rows = lean_rows(asked, f"SELECT * FROM root.shapes.plant ORDER BY TIME {order} LIMIT 10")
    assert [(time, *[time / 2] * len(FIELDS)) for time in times] == rows


@pytest.mark.long
@pytest.mark.parametrize(("order", "times"), [("ASC", TIMES), ("DESC", TIMES[::-1])])
def test_a_result_of_many_series_is_streamed(asked, order, times):
    table = asked.query(f"SELECT * FROM root.shapes.plant ORDER BY TIME {order}").to_arrow()
    np.testing.assert_array_equal([times / 2] * len(FIELDS), table.columns[1:])


def test_series_with_different_times_are_joined_a_few_rows_at_a_time(asked):
    (row,) = lean_rows(asked, f"SELECT {', '.join(TAGS)} FROM root.shapes.tags LIMIT 1 OFFSET 1099")
    assert (1_099, *[None] * 99, 1_099) == row


def test_the_newest_rows_of_series_with_different_times_are_read_in_one_short_range(asked, monkeypatch):
    opened, read = [], ReverseScan._all_rows
    monkeypatch.setattr(ReverseScan, "_all_rows", lambda scan, *span: opened.append(span) or read(scan, *span))
    rows = asked.query("SELECT * FROM root.shapes.tags WHERE time < 9000 ORDER BY TIME DESC LIMIT 3")
    assert [{8_999, None}, {8_998, None}, {8_997, None}] == list(map(set, rows))
    assert [(8_997, 8_999)] == opened


@pytest.mark.parametrize(
    ("select", "times"),
    [
        ("v FROM {}", range(PICTURES)),
        ("v FROM {} ORDER BY TIME DESC", range(PICTURES)[::-1]),
        ("last_value(v) FROM {} GROUP BY ([0, 40), 1ms)", range(PICTURES)),
        ("last_value(substring(v, 1)) FROM {} GROUP BY ([0, 40), 1ms)", range(PICTURES)),
    ],
)
@pytest.mark.parametrize("count", [4, pytest.param(CAMERAS, marks=pytest.mark.long)])
def test_long_values_of_several_series_are_streamed(asked, select, times, count):
    rows = lean_rows(asked, f"SELECT {select.format(', '.join(EACH_CAMERA[:count]))}")
    assert [(time, *[f"{camera} {time}" for camera in range(count)]) for time in times] == rows


@pytest.mark.parametrize(
    "select", ["v FROM {}", pytest.param("last_value(v) FROM {} GROUP BY ([0, 40), 1ms)", marks=pytest.mark.long)]
)
def test_long_values_are_streamed_by_device(asked, select):
    rows = lean_rows(asked, f"SELECT {select.format('root.shapes.cameras.*')} ALIGN BY DEVICE")
    assert [
        (time, EACH_CAMERA[camera], f"{camera} {time}") for camera in range(CAMERAS) for time in range(PICTURES)
    ] == rows


@pytest.mark.parametrize("select", ["LAST v FROM {}", "last_value(v) FROM {} ALIGN BY DEVICE"])
def test_the_last_long_values_of_many_devices_are_streamed(asked, select):
    rows = lean_rows(asked, f"SELECT {select.format('root.shapes.fleet.*')}")
    values = [row[2 if select.startswith("LAST") else -1] for row in rows]
    assert sorted(f"{number} 1" for number in range(FLEET)) == sorted(values)


@pytest.mark.parametrize("item", ["v", "last_value(v)"])
def test_a_single_row_beyond_the_limit_is_refused(asked, item):
    with pytest.raises(RequestError, match=f"query_memory_limit_mb is {LIMIT_MB}"):
        list(asked.query(f"SELECT {item} FROM root.shapes.fleet.*"))


def test_a_sort_with_a_limit_drops_long_rows_early(asked):
    rows = lean_rows(asked, "SELECT v FROM root.shapes.cameras.* ORDER BY v DESC LIMIT 2 ALIGN BY DEVICE")
    assert ["7 9", "7 8"] == [row[2] for row in rows]


@pytest.mark.long
def test_a_continuous_query_takes_fewer_windows_if_their_values_are_long(pair):
    times = range(0, 6_000_000, 60_000)
    pictures = [picture(0, time) for time in times]
    with Session([pair[0].client_address], dialect="current") as session:
        session.insert_tablet("root.raw.c", ["v"], ["TEXT"], times, [pictures])
        session.execute("CREATE CQ c BEGIN SELECT last_value(v) INTO root.kept.c(v) FROM root.raw.c GROUP BY(1m) END")
        wait_for(lambda: [(100,)] == rows_so_far(session, "SELECT count(v) FROM root.kept.c"), "all results", 120)
        assert list(zip(times, pictures, strict=True)) == list(session.query("SELECT v FROM root.kept.c"))
