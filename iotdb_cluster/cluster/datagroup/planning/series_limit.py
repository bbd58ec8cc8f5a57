"""Keeps new series from filling the memory of a group's members (docs/internals/writes.md, "The limit on series").

Only a leader decides, before it proposes. So applying an entry, opening a directory and installing a copy never depend
on the limit, and a node can hold more than its limit allows. `SeriesFit` guards new replicas and moves.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from iotdb_cluster.cluster.datagroup.planning.block_planning import PreparedBlock
from iotdb_cluster.cluster.datagroup.planning.block_remainders import without_series
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import TooManySeries
from iotdb_cluster.storage.timeseries.schema.growth import DeviceChange, SchemaGrowth
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import NodeId, address_text
from iotdb_cluster.types.plans import BlockPlan, ChangePropertiesPlan, CreateSeriesPlan

OVERDRAFT_BYTES = 4 * MIB
"""How far the last admitted change may exceed the limit.

So a node that refuses ordinary devices has really reached its limit, and `status` says so.
"""

_CHARACTER_WORK = 4
_PLAN_WORK = 3_000
_LEVEL_WORK = 60
_SERIES_WORK = 8


class Allowance(NamedTuple):
    """The bytes of memory that new series may take in a group, and the address of the member with the least memory
    left.
    """

    size_bytes: int
    node: str


NO_LIMIT = Allowance(1 << 62, "")


class SeriesRoom:
    """The memory that this node and the others have left for series. For any thread."""

    def __init__(self, context: Context, used_bytes: Callable[[], int]) -> None:
        """Create the record. `used_bytes` returns the memory of all series and tag keys on this node."""
        self._context = context
        self._used_bytes = used_bytes
        self._leads: dict[NodeId, int] = {}
        """How much more memory for series each other node had left than this one, at that node's last report.

        Replicas grow and shrink together. So the difference stays about right between two probes, and while that node
        is off.
        """

    @property
    def spare_bytes(self) -> int:
        """The memory that this node has left for series. It is negative above the limit."""
        return self._context.settings.series_memory_limit_mb * MIB - self._used_bytes()

    def note_peer(self, peer: NodeId, spare_bytes: int) -> None:
        self._leads[peer] = spare_bytes - self.spare_bytes

    def allowance(self, members: Iterable[NodeId]) -> Allowance:
        """Return the memory that new series may take in a group.

        The member with the least memory left decides, because it must take whatever the others commit.
        """
        me = self._context.me
        lead, tightest = min([(0, me.identifier), *[(self._leads[id_], id_) for id_ in members if id_ in self._leads]])
        node = self._context.address_book.find(tightest)
        name = str(tightest) if node is None else address_text(node.meta_address)
        return Allowance(self.spare_bytes + lead, name)


class SeriesBudget:
    """Admits the new series and properties of one batch of plans, device by device, while their memory fits."""

    def __init__(self, allowance: Allowance, growth: SchemaGrowth) -> None:
        self._left_bytes, self._node = allowance
        self._growth = growth
        self.work: dict[str, int] = {}
        """For each device with admitted series, how long it takes to create them.

        That time mostly follows their memory, so the unit is the time in which the schema grows by one byte.
        """

    def check(self, plan: CreateSeriesPlan) -> None:
        """Raise `TooManySeries` unless all new series of a plan fit."""
        if self._refused_devices(plan):
            raise too_many_series(self._node)

    def check_properties(self, plan: ChangePropertiesPlan) -> None:
        """Raise `TooManySeries` if the new tags, attributes or alias of a series need more memory than is left."""
        change = self._growth.of_properties(plan.path, plan.after)
        if change is not None and change.size_bytes > 0 and not self._admit(change):
            raise TooManySeries(
                f"the tags and attributes of {plan.path} would take {change.size_bytes} more bytes, and exceed "
                f"series_memory_limit_mb on {self._node}. Delete series or long attributes, or raise the limit"
            )

    def limited(self, block: PreparedBlock) -> PreparedBlock:
        """Return a block without the values of the new series that exceed the memory limit.

        The rows of these values are reported as refused, but their other values are written.
        """
        if block.plan is None or not block.creations:
            return block
        refused = [replace(plan, devices=self._refused_devices(plan)) for plan in block.creations]
        if not any(plan.devices for plan in refused):
            return block
        admitted = [_without_devices(plan, gone.devices) for plan, gone in zip(block.creations, refused, strict=True)]
        creations = tuple([creation for creation in admitted if creation.devices])

        left = without_series(block.plan.block, [plan for plan in refused if plan.devices])
        positions = np.arange(block.plan.block.rows) if block.kept is None else block.kept
        plan = None if left.block is None else BlockPlan(block.plan.database, left.block)
        refusal = too_many_series(self._node), positions[left.changed]
        return PreparedBlock(plan, True, creations, positions[left.kept], (*block.refusals, refusal))

    def _refused_devices(self, plan: CreateSeriesPlan) -> tuple[str, ...]:
        refused: list[str] = []
        plan_work = _PLAN_WORK
        # The names are checked and logged even if they take no memory, because another device has the same ones.
        names_work = _CHARACTER_WORK * sum([len(each.name) for each in plan.measurements])
        for device in plan.devices:
            if self._left_bytes <= 0:
                if self._growth.lacks_series(device, plan.measurements):
                    refused.append(device)
                continue
            change = self._growth.of_new_series(device, plan.measurements)
            if change is None:
                continue
            if not self._admit(change):
                refused.append(device)
                continue
            work = max(names_work, change.size_bytes)
            work += _LEVEL_WORK * device.count(".") + _SERIES_WORK * change.after.length
            self.work[device] = self.work.get(device, 0) + work + plan_work
            plan_work = names_work = 0
        return tuple(refused)

    def _admit(self, change: DeviceChange) -> bool:
        if self._left_bytes <= 0 or change.size_bytes > self._left_bytes + OVERDRAFT_BYTES:
            return False
        self._growth.add(change)
        self._left_bytes -= change.size_bytes
        return True


def too_many_series(node: str) -> TooManySeries:
    """Return the refusal of new series.

    It does not name the paths that take the memory, because the writer may not be allowed to see other databases.
    """
    return TooManySeries(
        f"too many series: new ones would exceed series_memory_limit_mb on {node}. 'iotdb-cluster status' "
        "names the path or tag that grows. Send ids as fields instead of tags, delete series, or raise the limit. "
        "After deleting whole measurements for good, DROP UNUSED TAG KEYS frees their keys: see docs/failures.md"
    )


def _without_devices(plan: CreateSeriesPlan, devices: Iterable[str]) -> CreateSeriesPlan:
    gone = set(devices)
    return replace(plan, devices=tuple([device for device in plan.devices if device not in gone]))
