"""Lets a replica skip the checks that an earlier row has passed (docs/internals/writes.md, "Prepared writes").

A plan with one row consists of a device, a timestamp, values, and a *form*, which is everything else. Whether the form
fits depends only on the group's slots, the incarnation of the device's database, and the device's series. A form is
prepared for one version of these three, so devices with the same series share it, and a new series affects no other
device.

Invariant: a row that `PreparedRows.find` returns has the same effect as its plan has on the usual path. So replicas
stay equal, whatever each of them has prepared.
"""

import struct
from collections.abc import Hashable
from typing import NamedTuple

from iotdb_cluster.cluster.datagroup.entries import Change, RoutedPlan
from iotdb_cluster.cluster.datagroup.held_slots import HeldSlots
from iotdb_cluster.protocol.payloads.single_rows import UNREADABLE, number_codes, numbers_of_row, read_texts, split_row
from iotdb_cluster.storage.timeseries.memory.memtable import Row, RowShape
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.entries import PLAN_FORMATS, Entry, EntryKind
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.helpers.versioned_cache import VersionedCache
from iotdb_cluster.types.plans import BlockPlan, InsertPlan

FORMS_MAX_BYTES = 8 * MIB
"""The memory for the prepared forms of one replica. It holds about 2,500 forms with 10 measurements each."""
_FORM_BYTES = 700
_COLUMN_BYTES = 200
"""The estimated memory of a prepared form, and of each of its columns, without their names."""

_PLANS_AS_STORED = PLAN_FORMATS.keys() - {EntryKind.PHYSICAL_PLAN}
"""The kinds of entries with a plan whose names are spelled as the store has them. Format 1 spelled them differently."""


class _PreparedForm(NamedTuple):
    shape: RowShape
    numbers: struct.Struct | None
    """The format of the values if the plan is a block, and None if they are strings."""


class CheckedRow(NamedTuple):
    """A row that the store can take without more checks, and the versions for which that holds."""

    row: Row
    is_block: bool
    slots_version: object
    target_version: Hashable


class PreparedRows:
    """The prepared forms of one replica. Any thread may call `find`, but only a turn may call the other methods."""

    def __init__(self, store: GroupStore, slots: HeldSlots) -> None:
        self._store = store
        self._schema = store.schema
        self._slots = slots
        self._forms: VersionedCache[Hashable, _PreparedForm] = VersionedCache(FORMS_MAX_BYTES)

    def find(self, plan: bytes) -> CheckedRow | None:
        """Return the row of a plan, or None if the plan must take the usual path, which may refuse it."""
        try:
            if (parts := split_row(plan)) is None:
                return None
            form, device, time, at = parts
            if (target := self._schema.target_of_row(device, time)) is None:
                return None
            device, version = target
            slots = self._slots.states
            if (prepared := self._forms.get(slots, (form, version))) is None:
                return None
            shape, numbers = prepared
            values = read_texts(plan, at, shape.converters) if numbers is None else numbers.unpack(plan[at:])
        except UNREADABLE:
            return None
        return CheckedRow((device, time, shape, values), numbers is not None, slots, version)

    def apply(self, entry: Entry, proposed: object) -> bool:
        """Apply an entry and return True if it is a row with a prepared form. Otherwise do nothing.

        `proposed` may be the row that `find` returned before this member, as the leader, logged the entry.
        """
        if type(proposed) is CheckedRow:
            checked = proposed if self._still_holds(proposed) else None
        else:
            checked = self.find(entry.body) if entry.kind in _PLANS_AS_STORED else None
        if checked is not None:
            self._store.apply_row(entry.id, checked.row, is_block=checked.is_block)
        return checked is not None

    def _still_holds(self, checked: CheckedRow) -> bool:
        device, time, _, _ = checked.row
        is_same_target = self._schema.target_of_row(device, time) == (device, checked.target_version)
        return is_same_target and checked.slots_version is self._slots.states

    def prepare(self, entry: Entry, change: Change) -> None:
        """Prepare the form of an entry that the usual path has just applied without an error, if it has a single row.

        `change` is the decoded entry.
        """
        change = change.plan if type(change) is RoutedPlan else change
        if type(change) is InsertPlan:
            names, numbers = change.measurements, None
        elif type(change) is BlockPlan and (codes := number_codes(change.block)):
            if change.block.rules.run_index:
                return  # The database may refuse the next result of this run, although nothing in its form changes.
            names, numbers = tuple([name for name, _, _ in change.block.heads]), numbers_of_row(codes)
        else:
            return
        slots = self._slots.states
        if entry.kind not in _PLANS_AS_STORED or not self._forms.admits(slots) or not (parts := split_row(entry.body)):
            return
        form, device, time, _ = parts
        if target := self._schema.target_of_row(device, time):
            prepared = _PreparedForm(self._schema.row_shape(device, names), numbers)
            size_bytes = _FORM_BYTES + 2 * len(form) + _COLUMN_BYTES * len(names)
            self._forms.put(slots, (form, target[1]), prepared, size_bytes)
