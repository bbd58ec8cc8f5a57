"""No way of reading rows silently misses those of a series that is deleted meanwhile, or fails without such a loss."""

from functools import partial

import numpy as np
import pytest

from iotdb_cluster.apps.import_export.exporter import exporter
from iotdb_cluster.apps.import_export.exporter.sparse_series import SparseSeries
from iotdb_cluster.client.calls.device_calls import DeviceCalls
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.plan import by_device
from iotdb_cluster.server.query.plan.planner import QueryPlanner
from iotdb_cluster.server.query.scan import devices, series_check
from iotdb_cluster.server.query.scan.whole_devices import Offers
from iotdb_cluster.server.requests.into import select_into
from tests.client.internal import internal
from tests.nodes.rig import spread_names

DEVICES, ROWS = 40, 5
GONE = "was deleted or renamed while it was read"


@pytest.fixture
def client(node):
    with Session([node.client_address]) as session:
        yield session


@pytest.fixture
def other(node):
    with Session([node.client_address]) as session:
        yield session


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    def offers():
        few = Offers()
        few.count = 1
        return few

    monkeypatch.setattr(devices, "PAGE_CELLS", 100)
    monkeypatch.setattr(by_device, "Offers", offers)


def fill(session, database, count=DEVICES):
    rows = [(f"{database}.d{at:02}", time, ["a", "b"], [1.0, 2.0]) for at in range(count) for time in range(ROWS)]
    session.insert_rows(rows)


def run_after(monkeypatch, owner, name, change):
    """Run a change once, when the next call of a method has returned."""
    real, pending = getattr(owner, name), [change]

    def call(*arguments, **options):
        result = real(*arguments, **options)
        while pending:
            pending.pop()()
        return result

    monkeypatch.setattr(owner, name, call)


LOSSES = ["DELETE TIMESERIES {}.d39.a", "DELETE TIMESERIES {}.d39.*", "DROP DATABASE {}"]
NO_LOSSES = [
    "DELETE TIMESERIES {}.d00.*",
    "DELETE TIMESERIES {}.d39.b",
    "INSERT INTO {}.d39(time, c) VALUES (0, 1)",
    "SET TTL TO {}.d00.** 1d",
]


@pytest.mark.parametrize("change", LOSSES)
@pytest.mark.parametrize("items", ["a", "*", "count(a)", "increase(a)"])
@pytest.mark.parametrize("prefixes", ["{0}.*", "{0}.d00, {0}.d39"])
def test_align_by_device_fails_if_a_later_device_loses_a_series(client, database, prefixes, items, change):
    fill(client, database)
    with client.query(f"SELECT {items} FROM {prefixes.format(database)} ALIGN BY DEVICE", fetch_size=1) as result:
        client.execute(change.format(database))
        with pytest.raises(RequestError, match=GONE):
            list(result)


@pytest.mark.parametrize("change", NO_LOSSES)
def test_align_by_device_goes_on_if_it_loses_nothing(client, database, change):
    fill(client, database, 70)
    with client.query(f"SELECT a FROM {database}.* ALIGN BY DEVICE", fetch_size=1) as result:
        client.execute(change.format(database))
        assert 70 * ROWS == len(list(result))


@pytest.mark.parametrize(
    "query",
    [
        "SELECT count(*) FROM {}.d00",
        "SHOW TIMESERIES {}.** WHERE time % 2 = 0",
        "EXPLAIN CHANGES DELETE FROM {}.d00.* WHERE b > 0",
    ],
)
def test_a_query_begins_again_if_a_series_is_deleted_before_its_first_rows(client, other, database, monkeypatch, query):
    fill(client, database, 1)
    run_after(monkeypatch, QueryPlanner, "finder_for", partial(other.execute, f"DELETE TIMESERIES {database}.d00.a"))
    result = list(client.query(query.format(database)))
    assert list(client.query(query.format(database))) == result != []


def test_the_rule_holds_at_every_node_and_costs_no_listing_without_a_change(trio, new_name, monkeypatch):
    listed, list_devices = [], series_check.list_devices
    monkeypatch.setattr(series_check, "list_devices", lambda *given: listed.append(given) or list_devices(*given))
    (database, *_) = spread_names(trio[0], new_name, 3)
    query = f"SELECT * FROM {database}.* ALIGN BY DEVICE"
    for node in trio:
        with Session([node.client_address]) as session:
            fill(session, database)
            listed.clear()
            assert (DEVICES * ROWS, []) == (len(list(session.query(query))), listed)
            with session.query(query, fetch_size=1) as result:
                session.execute(f"DELETE TIMESERIES {database}.d39.a")
                with pytest.raises(RequestError, match=f"d39.a {GONE}"):
                    list(result)


def test_a_plain_copy_fails_if_it_loses_a_source(client, other, database, monkeypatch):
    fill(client, database)
    change = partial(other.execute, f"DELETE TIMESERIES {database}.d39.a")
    run_after(monkeypatch, select_into.SelectInto, "_begin_writing", change)
    with pytest.raises(RequestError, match=f"d39.a {GONE}"):
        client.query(f"SELECT * INTO {database}_copy.::(::) FROM {database}.*")


def names_for_scan(database, form):
    return {
        "pattern": f"{database}.**",
        "many": [f"{database}.d{at:02}" for at in range(DEVICES)] + [f"{database}.unknown", "root.unknown.`*`"],
        "few": [f"{database}.d00", f"{database}.d01", f"{database}.`un*known`", f"{database}.d39"],
    }[form]


@pytest.mark.parametrize("change", LOSSES + NO_LOSSES)
@pytest.mark.parametrize("form", ["pattern", "many", "few"])
def test_a_scan_fails_only_if_it_loses_rows(client, database, monkeypatch, form, change):
    fill(client, database)
    monkeypatch.setattr(devices, "PAGE_CELLS", 2 * ROWS)
    blocks = client.scan(names_for_scan(database, form), ["a"])
    first = next(blocks)
    client.execute(change.format(database))
    if change in LOSSES:
        with pytest.raises(RequestError, match=GONE):
            list(blocks)
    else:
        assert (3 if form == "few" else DEVICES) * ROWS == sum(map(len, [first, *blocks]))


@pytest.mark.parametrize(("form", "device"), [("pattern", "d39"), ("few", "d00")])
def test_a_scan_notices_a_deletion_just_after_its_first_request(client, other, database, monkeypatch, form, device):
    fill(client, database)
    monkeypatch.setattr(devices, "PAGE_CELLS", 6)
    run_after(monkeypatch, DeviceCalls, "_call", partial(other.execute, f"DELETE TIMESERIES {database}.{device}.a"))
    with pytest.raises(RequestError, match=f"{device}.a {GONE}"):
        list(client.scan(names_for_scan(database, form)))


def test_an_export_of_sparse_series_leaves_no_file_that_lacks_one(client, other, database, monkeypatch, tmp_path):
    monkeypatch.setattr(devices, "PAGE_CELLS", 1 << 20)
    client.insert_rows([(f"{database}.plc", at, [f"s{at}"], [1.0]) for at in range(300)])
    client.execute("FLUSH")
    run_after(monkeypatch, SparseSeries, "__init__", partial(client.execute, f"DELETE TIMESERIES {database}.plc.s7"))
    with pytest.raises(RequestError, match=f"plc.s7 {GONE}"):
        exporter.export_query(internal(other), database, tmp_path / "out.csv", None, lambda rows: None)
    assert not (tmp_path / "out.csv").exists()


def test_an_export_of_mixed_types_leaves_no_file_that_lacks_a_device(client, other, database, monkeypatch, tmp_path):
    client.insert_tablet(f"{database}.a", ["v"], ["INT64"], np.array([1]), [np.array([1])])
    client.insert_rows([(f"{database}.{name}", 1, ["v"], ["text"]) for name in "bc"])
    run_after(monkeypatch, exporter, "split_by_types", partial(client.execute, f"DELETE TIMESERIES {database}.c.v"))
    query = f"SELECT v FROM {database}.* ALIGN BY DEVICE"
    with pytest.raises(RequestError, match=f"c.v {GONE}"):
        exporter.export_query(internal(other), query, tmp_path / "out.csv", None, lambda rows: None)
    assert not (tmp_path / "out.csv").exists()
