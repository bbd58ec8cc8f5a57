"""The listed time ranges of a plan become deletions of just its series, in just the buckets that it names."""

import pytest

from iotdb_cluster.storage.timeseries.schema.listed_deletions import deletions_for, existing_series
from iotdb_cluster.types.buckets import bucket_of
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList
from tests.storage.timeseries.test_named_deletes import DATABASE, hit_by, tree_of

SERIES = [f"{DATABASE}.{name}" for name in ("fan.bar", "fan.rpm", "pump.bar", "pump.motor.bar")]


@pytest.mark.parametrize(
    ("listed", "only_bucket_of", "deleted"),
    [
        ({"fan": ("bar", "rpm")}, None, {"fan.bar", "fan.rpm"}),
        ({"fan": ("bar", "gone"), "gone": ("bar",)}, None, {"fan.bar"}),
        ({"pump": ("bar",)}, None, {"pump.bar"}),
        ({"fan": ("bar",), "pump": ("bar",)}, "fan", {"fan.bar"}),
    ],
)
def test_only_the_listed_series_lose_points(listed, only_bucket_of, deleted):
    tree = tree_of(SERIES)
    buckets = only_bucket_of and frozenset({bucket_of(f"{DATABASE}.{only_bucket_of}")})
    items = [DeletedTimes(f"{DATABASE}.{device}", names, SpanList.of([(1, 1)])) for device, names in listed.items()]
    existing = existing_series(tree, DATABASE, items, buckets)
    targets = [(each.path, each.buckets) for each in deletions_for(tree, existing, buckets)]
    expected = {f"{DATABASE}.{name}" for name in deleted}
    assert expected == {f"{each.device}.{name}" for each in existing for name in each.measurements}
    assert expected == hit_by(targets, SERIES)
