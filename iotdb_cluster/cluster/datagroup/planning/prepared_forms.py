"""Lets a replica skip the checks that an earlier write has passed (docs/internals/writes.md, "Prepared writes").

Whether the *form* of a plan fits (`protocol/payloads/forms.py`) depends only on the group's slots, the incarnation of
the devices' database, and the devices' series. A form is prepared for one version of these three. So devices with the
same series share it, and a new series affects no other device.

Invariant: a write that `PreparedForms.apply` applies has the same effect as its plan has on the usual path. So replicas
stay equal, whatever each of them has prepared.
"""

import struct
from collections.abc import Callable, Hashable
from operator import lt
from typing import NamedTuple

from iotdb_cluster.cluster.datagroup.entries import Change, RoutedPlan
from iotdb_cluster.cluster.datagroup.held_slots import HeldSlots
from iotdb_cluster.columns.blocks import DeviceRows, rows_of
from iotdb_cluster.protocol.payloads.cell_lists import ALIGNMENT
from iotdb_cluster.protocol.payloads.forms import UNREADABLE, BlockForm, has_fixed_form, read_texts, split_plan
from iotdb_cluster.storage.timeseries.memory.memtable import Row, RowShape
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.system.budgets.admission import SMALL_REQUEST_BYTES
from iotdb_cluster.types.block import Block, Packed
from iotdb_cluster.types.entries import PLAN_FORMATS, Entry, EntryKind
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.helpers.versioned_cache import VersionedCache
from iotdb_cluster.types.plans import BlockPlan, InsertPlan
from iotdb_cluster.types.schema import DataType

FORMS_MAX_BYTES = 8 * MIB
"""The memory for the prepared forms of one replica. It holds about 2,500 forms with 10 measurements each."""
_DEVICES_MAX = 100
"""The most devices in a prepared plan. Each is looked up for each plan, whereas the usual path caches whole lists."""
_FORM_BYTES, _COLUMN_BYTES, _DEVICE_BYTES = 700, 200, 8
"""The estimated memory of a prepared form, and of each of its columns and devices, without their names."""

_PLANS_AS_STORED = PLAN_FORMATS.keys() - {EntryKind.PHYSICAL_PLAN}
"""The kinds of entries with a plan whose names are spelled as the store has them. Format 1 spelled them differently."""

_NUMBER_CODES: dict[DataType | None, str] = {
    DataType.BOOLEAN: "?",
    DataType.INT32: "i",
    DataType.INT64: "q",
    DataType.FLOAT: "f",
    DataType.DOUBLE: "d",
}
"""The format character of `struct` for each type whose values have a fixed size."""
_TIME = struct.Struct(">q").unpack_from

type _ReadRows = Callable[[tuple[str, ...], Packed], Row | DeviceRows]
"""Converts the devices and the data of a plan to rows for the memtable. Raises one of `UNREADABLE`."""


class _PreparedForm(NamedTuple):
    read: _ReadRows
    is_block: bool


class CheckedWrite(NamedTuple):
    """Rows whose series exist, and the versions for which that holds."""

    rows: Row | DeviceRows
    is_block: bool
    devices: tuple[str, ...]
    slots_version: object
    devices_version: Hashable


class PreparedForms:
    """The prepared forms of one replica. Any thread may call `find`, but only a turn may call the other methods."""

    def __init__(self, store: GroupStore, slots: HeldSlots) -> None:
        self._store = store
        self._schema = store.schema
        self._slots = slots
        self._forms: VersionedCache[Hashable, _PreparedForm] = VersionedCache(FORMS_MAX_BYTES)

    def find(self, plan: bytes) -> CheckedWrite | None:
        """Return the rows of a plan, or None if the plan must take the usual path, which may refuse it."""
        try:
            if len(plan) > SMALL_REQUEST_BYTES or (parts := split_plan(plan)) is None:
                return None
            form, names, data = parts
            paths = names.decode().split("\n", _DEVICES_MAX)
            if len(paths) > 1 and (len(paths) > _DEVICES_MAX or not all(map(lt, paths, paths[1:], strict=False))):
                return None
            if (target := self._schema.target_of(paths)) is None:
                return None
            devices, version = target
            slots = self._slots.states
            if (prepared := self._forms.get(slots, (form, version))) is None:
                return None
            return CheckedWrite(prepared.read(devices, data), prepared.is_block, devices, slots, version)
        except UNREADABLE:
            return None

    def apply(self, entry: Entry, proposed: object) -> bool:
        """Apply an entry and return True if it has a prepared form and no expired row. Otherwise do nothing.

        `proposed` is what this member, as the leader, has made of the entry's plan before it logged that.
        """
        if type(proposed) is CheckedWrite:
            checked = proposed if self._still_holds(proposed) else None
        else:
            checked = self.find(entry.body) if proposed is None and entry.kind in _PLANS_AS_STORED else None
        return checked is not None and self._store.apply_checked(entry.id, checked.rows, is_block=checked.is_block)

    def _still_holds(self, checked: CheckedWrite) -> bool:
        is_same_target = self._schema.target_of(checked.devices) == (checked.devices, checked.devices_version)
        return is_same_target and checked.slots_version is self._slots.states

    def prepare(self, entry: Entry, change: Change) -> None:
        """Prepare the form of an entry that the usual path has just applied without an error.

        `change` is the decoded entry.
        """
        plan = change.plan if type(change) is RoutedPlan else change
        if type(plan) is InsertPlan:
            devices: tuple[str, ...] = (str(plan.device),)
        # The database may refuse the next result of a continuous query, although nothing in its form changes.
        elif type(plan) is BlockPlan and not plan.block.rules.run_index and has_fixed_form(plan.block):
            devices = plan.block.devices
        else:
            return
        if entry.kind not in _PLANS_AS_STORED or len(entry.body) > SMALL_REQUEST_BYTES or len(devices) > _DEVICES_MAX:
            return
        if (parts := split_plan(entry.body)) is None or (target := self._schema.target_of(devices)) is None:
            return
        form, _, data = parts
        key, slots = (form, target[1]), self._slots.states
        is_plain_row = isinstance(plan, InsertPlan) or _is_plain_row(plan.block)
        if self._forms.get(slots, key) is None and self._forms.admits(slots, None if is_plain_row else key):
            prepared, size_bytes = self._new_form(plan, data)
            self._forms.put(
                slots, key, prepared, size_bytes + _FORM_BYTES + 2 * len(form) + _DEVICE_BYTES * len(devices)
            )

    def _new_form(self, plan: InsertPlan | BlockPlan, data: Packed) -> tuple[_PreparedForm, int]:
        """Return the prepared form of a plan, and the memory of its columns."""
        if isinstance(plan, InsertPlan):
            shape = self._schema.row_shape(str(plan.device), plan.measurements)
            return _PreparedForm(_reader_of_texts(shape), is_block=False), _COLUMN_BYTES * len(shape.keys)
        block = plan.block
        if _is_plain_row(block):
            shape = self._schema.row_shape(block.devices[0], tuple([name for name, _, _ in block.heads]))
            return _PreparedForm(_reader_of_numbers(shape), is_block=True), _COLUMN_BYTES * len(shape.keys)
        form = BlockForm(block, data)
        return _PreparedForm(lambda *parts: rows_of(form.block_of(*parts)), is_block=True), form.size_bytes


def _is_plain_row(block: Block) -> bool:
    """Tell whether a block is a table with one row of numbers. The memtable keeps such a row without arrays."""
    return block.rows == 1 and not block.is_sparse and all(head[1] in _NUMBER_CODES for head in block.heads)


def _reader_of_texts(shape: RowShape) -> _ReadRows:
    return lambda devices, data: (devices[0], _TIME(data)[0], shape, read_texts(bytes(data), 8, shape.converters))


def _reader_of_numbers(shape: RowShape) -> _ReadRows:
    codes = [_NUMBER_CODES[data_type] for _, data_type in shape.keys]
    padded = [f"{code}{ALIGNMENT - struct.calcsize(code)}x" for code in codes[:-1]]
    unpack = struct.Struct("".join(["<q", *padded, codes[-1]])).unpack
    truths_at = [ALIGNMENT * (1 + column) for column, code in enumerate(codes) if code == "?"]

    def read(devices: tuple[str, ...], data: Packed) -> Row:
        numbers = unpack(data)
        if truths_at and max(map(data.__getitem__, truths_at)) > 1:
            raise ValueError("in a block only 1 means true, but for `struct` any byte other than 0 does")
        return devices[0], numbers[0], shape, numbers[1:]

    return read
