"""The cached part of an aggregation."""

from iotdb_cluster.server.query.aggregate.aggregate_plan import AggregatePlan
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.schema import DataType, TimeseriesSchema

A, B = GroupId(1), GroupId(2)


def plan_of(groups: dict[str, GroupId]) -> AggregatePlan:
    series = [KnownSeries(TimeseriesSchema(path, DataType.INT32), group) for path, group in groups.items()]
    return AggregatePlan.of_each(series, Function.COUNT)


def test_a_plan_follows_the_groups_that_are_local() -> None:
    plan = plan_of({"root.a.d.s": A, "root.b.d.s": B})
    assert [[0], [0, 1], [1]] == [plan.local_part(groups).series.positions for groups in ((A,), (A, B), (B,))]


def test_a_device_whose_slot_moved_between_two_lookups_is_read_in_one_group() -> None:
    plan = plan_of({"root.a.d.s": A, "root.a.e.s": A, "root.a.d.t": B})
    devices = plan.local_part((A, B)).devices
    assert {A: ["root.a.e"], B: ["root.a.d"]} == {group: list(found) for group, found in devices.items()}
