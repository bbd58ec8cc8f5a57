"""The cached part of an aggregation."""

from iotdb_cluster.query.aggregate.aggregate_plan import aggregate_plan
from iotdb_cluster.query.selection import KnownSeries, Selection, Target
from iotdb_cluster.sql.statements import Function
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.schema import DataType, TimeseriesSchema

A, B = GroupId(1), GroupId(2)


def selection(groups: dict[str, GroupId]) -> Selection:
    series = tuple([KnownSeries(TimeseriesSchema(path, DataType.INT32), group) for path, group in groups.items()])
    return Selection(series, tuple([Target(at, Function.COUNT) for at in range(len(series))]), ())


def test_a_plan_follows_the_groups_that_are_local() -> None:
    both = selection({"root.a.d.s": A, "root.b.d.s": B})
    plan = aggregate_plan(both)
    assert plan is aggregate_plan(both)
    assert [[0], [0, 1], [1]] == [plan.local_part(groups).series.positions for groups in ((A,), (A, B), (B,))]


def test_a_device_whose_slot_moved_between_two_lookups_is_read_in_one_group() -> None:
    plan = aggregate_plan(selection({"root.a.d.s": A, "root.a.e.s": A, "root.a.d.t": B}))
    devices = plan.local_part((A, B)).devices
    assert {A: ["root.a.e"], B: ["root.a.d"]} == {group: list(found) for group, found in devices.items()}
