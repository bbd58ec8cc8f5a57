"""Large bodies are converted a few at a time, and a REST tablet costs what it holds."""

import gzip
import random
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from threading import Event, Semaphore
from unittest.mock import MagicMock

import pytest

from iotdb_cluster.apps.gateway import requests
from iotdb_cluster.apps.gateway.conversions import BATCH_MAX_BYTES, LARGER_BODIES_AT_ONCE, Conversions
from iotdb_cluster.apps.gateway.rest.rows import JsonRows
from iotdb_cluster.apps.line_protocol.writer import LineWriter
from iotdb_cluster.errors import Busy
from iotdb_cluster.system.budgets.admission import HUGE_REQUEST_BYTES
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.write_limits import ROW_FIELDS_MAX
from tests.apps.gateway.rig import ROOT, gateway

GZIP = ROOT | {"Content-Encoding": "gzip"}


def test_small_bodies_and_ordinary_batches_do_not_wait_behind_the_largest():
    conversions = Conversions(wait_s=0)
    with ExitStack() as running:
        for _ in range(LARGER_BODIES_AT_ONCE):
            running.enter_context(conversions.permit(BATCH_MAX_BYTES + 1))
        running.enter_context(conversions.permit(BATCH_MAX_BYTES))
        for _ in range(100):
            running.enter_context(conversions.permit(100))
        with pytest.raises(Busy, match="had no effect"):
            running.enter_context(conversions.permit(BATCH_MAX_BYTES + 1))


def test_only_one_huge_body_is_converted_at_a_time():
    conversions = Conversions(wait_s=0)
    for _ in range(2):
        with conversions.permit(HUGE_REQUEST_BYTES + 1):
            with pytest.raises(Busy), conversions.permit(HUGE_REQUEST_BYTES + 1):
                pass
            with conversions.permit(HUGE_REQUEST_BYTES):
                pass


def test_the_largest_bodies_wait_before_they_are_decompressed(monkeypatch):
    monkeypatch.setattr(requests, "decompressed", decompressed := MagicMock())
    call = requests.Call(MagicMock(), bytes(BATCH_MAX_BYTES + 1), MagicMock(conversions=Conversions(0)), MagicMock())
    with call.converting(), call.converting(), pytest.raises(Busy), call.converting():
        pass
    decompressed.assert_not_called()


@pytest.mark.parametrize("path", ["/write", "/rest/v2/insertTablet", "/rest/v2/insertRecords", "/rest/v2/query"])
def test_a_body_waits_by_its_size_after_decompression(node, database, monkeypatch, path):
    begun, may_end, write = Semaphore(0), Event(), LineWriter.write

    def slow_write(*arguments, **options):
        begun.release()
        may_end.wait(60)
        return write(*arguments, **options)

    monkeypatch.setattr(LineWriter, "write", slow_write)
    body = gzip.compress(b"m x=1\n#" + b" " * BATCH_MAX_BYTES)
    with gateway([node.client_address], query_timeout_ms=2_000) as http, ThreadPoolExecutor() as pool:
        writes = [pool.submit(http.post, "/write", body, headers=GZIP, db=database) for _ in range(2)]
        assert all(begun.acquire(timeout=60) for _ in writes)
        refused = http.post(path, body, headers=GZIP, db=database)
        may_end.set()
        assert (503, True) == (refused.status, b"behind other large bodies" in refused.body)
        assert [204, 204] == [each.result().status for each in writes]


def test_a_tablet_with_many_patterns_of_nulls_keeps_every_value(http, session, database):
    chance, device = random.Random(1), f"root.{database}.d"
    makers = {"INT64": int, "DOUBLE": lambda row: row + 0.5, "TEXT": str, "BOOLEAN": lambda row: row % 2 == 0}
    kinds = list(makers) * 2
    names, times = [f"s{number}" for number in range(len(kinds))], list(range(1, 400))
    values = [[makers[kind](time) if chance.random() < 0.3 else None for time in times] for kind in kinds]
    tablet = {"device": device, "timestamps": times, "measurements": names, "data_types": kinds, "values": values}
    assert 200 == http.post("/rest/v2/insertTablet", tablet).json["code"]
    expected = [row for row in zip(times, *values, strict=True) if row.count(None) < len(names)]
    assert len(expected) < len(times)
    assert expected == [tuple(row) for row in session.query(f"SELECT {', '.join(names)} FROM {device}")]


def test_patterns_of_nulls_take_no_memory_of_their_own():
    chance, times, names = random.Random(1), list(range(1_000)), [f"s{number}" for number in range(100)]
    values = [[chance.choice([1, None]) for _ in times] for _ in names]
    tracemalloc.start()
    try:
        JsonRows(Precision.MS, is_aligned=False).of_tablet("root.a.d", times, names, ["INT32"] * len(names), values)
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak_bytes < 30 * len(times) * len(names)


def test_a_row_with_too_many_fields_is_refused(http, database):
    count, device = ROW_FIELDS_MAX + 1, f"root.{database}.d"
    names, kinds = [f"s{number}" for number in range(count)], ["INT32"] * count
    tablet = {"device": device, "timestamps": [1], "measurements": names, "data_types": kinds, "values": [[1]] * count}
    records = {"devices": [device], "timestamps": [1], "measurements_list": [names], "data_types_list": [kinds]}
    for path, body in (("insertTablet", tablet), ("insertRecords", records | {"values_list": [[1] * count]})):
        assert "more than 100000 fields" in http.post(f"/rest/v2/{path}", body).json["message"]


def test_a_small_write_does_not_wait_while_another_body_is_decompressed(http, database, monkeypatch):
    has_begun, may_end, decompressed = Event(), Event(), requests.decompressed

    def slow(body, encoding, *more):
        if encoding == "gzip":
            has_begun.set()
            assert may_end.wait(10)
        return decompressed(body, encoding, *more)

    monkeypatch.setattr(requests, "decompressed", slow)
    with ThreadPoolExecutor() as pool:
        large = pool.submit(http.post, "/write", gzip.compress(b"large x=1"), headers=GZIP, db=database)
        assert has_begun.wait(60)
        small = http.post("/write", "small x=1", db=database)
        may_end.set()
        assert (204, 204) == (small.status, large.result().status)


def test_statements_and_batches_shorten_the_switch_interval_but_small_writes_do_not(http, database, monkeypatch):
    interval = MagicMock(**{"__exit__.return_value": None})
    for module in ("requests", "conversions"):
        monkeypatch.setattr(f"iotdb_cluster.apps.gateway.{module}.SHORT_INTERVAL", interval)
    counts = []
    for path, body in [("/write", "m x=1"), ("/write", "m x=2\n#" + " " * 300_000), ("/api/sql", "SHOW DATABASES")]:
        assert http.post(path, body, db=database).status < 300
        counts.append(interval.__enter__.call_count)
    assert [0, 1, 2] == counts
