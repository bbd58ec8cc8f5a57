"""A data group knows the slot of its series, even if this node's meta log is old."""

from types import SimpleNamespace
from typing import Any

import pytest

from iotdb_cluster.clock import Deadline, MonotonicClock
from iotdb_cluster.cluster.datagroup.held_slots import HeldSlots
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import SlotMoving
from iotdb_cluster.pending import drive
from iotdb_cluster.protocol.payloads.moves import GroupStep
from iotdb_cluster.server.query.fragments.series_checks import check_series
from iotdb_cluster.topology.hashing import slot_of
from iotdb_cluster.topology.moves import MoveStep
from iotdb_cluster.types.schema import DataType, TimeseriesSchema

HERE = "root.here"


class Cluster:
    """A cluster whose meta group brings nothing new."""

    def __init__(self, state: Any) -> None:
        self.state = state

    async def catch_up(self, deadline: Deadline) -> None:
        pass


def test_a_fenced_slot_is_refused_even_if_the_meta_log_is_old() -> None:
    schema = TimeseriesSchema(f"{HERE}.d.s", DataType.INT32)
    slots = HeldSlots([slot_of(HERE)], [HERE].__contains__, lambda: [HERE])
    store = SimpleNamespace(schema=SimpleNamespace(find=lambda path: schema))
    member: Any = SimpleNamespace(group=7, slots=slots, store=store)
    state = MetaState()
    node: Any = SimpleNamespace(cluster=Cluster(state))
    clock = MonotonicClock()

    def check() -> None:
        drive(check_series(node, member, schema.path, schema.data_type, Deadline.after(clock, 1_000)), clock)

    check()
    slots.apply(GroupStep(MoveStep.FENCE, 1, (slot_of(HERE),)))
    with pytest.raises(SlotMoving):
        check()
