"""The search names exactly the points that differ, whatever files and pages the replicas have."""

import struct
from functools import partial
from itertools import islice
from random import Random
from unittest.mock import Mock

import pytest

from iotdb_cluster.apps.disputes import differences
from iotdb_cluster.apps.disputes.differences import DifferenceSearch
from iotdb_cluster.apps.disputes.replicas import Dispute
from iotdb_cluster.cluster.datagroup.copies import disputed_points
from iotdb_cluster.cluster.datagroup.copies.disputed_points import digest_page, value_page
from iotdb_cluster.protocol.payloads.disputes import Action
from iotdb_cluster.protocol.payloads.periods import decode_message
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.plans import SetStorageGroupPlan
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.conftest import Bench
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import block, create

OTHER_NAN = struct.unpack(">d", bytes.fromhex("7ff8000000000001"))[0]


class Stores:
    """Stands in for `Replicas`. Points are given by device, measurement and time."""

    def __init__(self):
        self.benches = [Bench(MemoryDisk(), StoreSettings()) for _ in range(2)]
        self.response_bytes = 0
        self.before_request = lambda node, request: None
        for bench in self.benches:
            bench.write(SetStorageGroupPlan("root.sg"))

    def write(self, node, points, data_type=DataType.INT64):
        bench = self.benches[node]
        paths = sorted({f"root.sg.{device}.{name}" for device, name, _ in points})
        bench.write(*(create(path, data_type) for path in paths if not bench.store.schema.find(path)))
        rows = [
            (f"root.sg.{device}", time, {(name, data_type): value}) for (device, name, time), value in points.items()
        ]
        bench.write(block("root.sg", rows))

    def responding(self, dispute):
        return dispute.voters

    def ask(self, node, request, response_class):
        self.before_request(node, request)
        read = value_page if request.action is Action.VALUES else partial(digest_page, has_time=lambda: node == 0)
        response = encode_record(read(self.benches[node].store, request))
        self.response_bytes += len(response)
        return decode_message(response_class, response)

    def search(self, first=LEAST_TIME, last=GREATEST_TIME, point_limit=1_000):
        return DifferenceSearch(
            self, Dispute(7, "root.sg", first, last, (0, 1), frozenset(), frozenset()), Mock()
        ).series(point_limit)

    def texts(self, *times):
        return {
            (series.path, point.time): [value and value.text for value in point.values.values()]
            for series in self.search(*times)
            for point in series.points
        }


@pytest.mark.parametrize("seed", range(4))
def test_changed_missing_and_surplus_points_are_found_across_pages(seed, monkeypatch):
    monkeypatch.setattr(disputed_points, "SCAN_LIMITS", PageLimits(cells=24, text_bytes=1_000))
    monkeypatch.setattr(disputed_points, "PAGE_SERIES", 1 + seed)
    for module in (disputed_points, differences):
        monkeypatch.setattr(module, "LISTED_VALUES", 6)
    random, stores = Random(seed), Stores()
    keys = [(device, name, time) for device in ("a", "a.b", "a_", "c") for name in "xy" for time in range(-15, 15)]
    common = {key: random.randrange(9) for key in random.sample(keys, 150)}
    sides = [common | dict.fromkeys([*random.sample(keys, 4), (f"only{node}", "x", 0)], 10 + node) for node in (0, 1)]
    for node, points in enumerate(sides):
        stores.write(node, points)
    stores.benches[0].flush()
    expected = {
        (f"root.sg.{key[0]}.{key[1]}", key[2]): [str(side[key]) if key in side else None for side in sides]
        for key in sides[0] | sides[1]
        if sides[0].get(key) != sides[1].get(key) and -12 <= key[2] <= 12
    }
    assert expected == stores.texts(-12, 12)


@pytest.mark.parametrize(
    ("data_type", "values", "texts"),
    [
        (DataType.DOUBLE, [0.0, -0.0], ["0.0", "-0.0"]),
        (DataType.DOUBLE, [float("nan"), OTHER_NAN], ["nan", "nan"]),
        (DataType.FLOAT, [0.1, 0.2], ["0.1", "0.2"]),
        (DataType.BOOLEAN, [True, False], ["true", "false"]),
        (DataType.TEXT, [b"", b"\x1b[2J\xff"], ["''", "'\\x1b[2J\ufffd'"]),
        (DataType.TEXT, [b"x" * 99, b"x" * 100], [f"'{'x' * 60}'..."] * 2),
    ],
)
def test_values_differ_by_their_bits_and_are_safe_to_print(data_type, values, texts):
    stores = Stores()
    for node, value in enumerate(values):
        stores.write(node, {("d", "s", 1): values[0], ("d", "s", GREATEST_TIME): value}, data_type)
        stores.benches[node].flush()
    assert {("root.sg.d.s", GREATEST_TIME): texts} == stores.texts()


def test_a_write_between_two_responses_is_no_difference():
    def write_to_both(node, request):
        if (node, request.action) == (1, Action.VALUES):
            for each in (0, 1):
                stores.write(each, {("d", "s", 2): stores.response_bytes})

    stores = Stores()
    for node in (0, 1):
        stores.write(node, {("d", "s", 1): node})
    stores.before_request = write_to_both
    assert {("root.sg.d.s", 1): ["0", "1"]} == stores.texts()


def test_few_values_are_sent_although_all_points_differ():
    stores = Stores()
    for node in (0, 1):
        stores.write(node, {(device, "s", time): node for device in "ab" for time in range(10_000)})
    (series,) = islice(stores.search(point_limit=3), 1)
    assert ([0, 1, 2], True) == ([point.time for point in series.points], series.has_more)
    assert {0: 10_000, 1: 10_000} == series.counts
    assert stores.response_bytes < 40_000
