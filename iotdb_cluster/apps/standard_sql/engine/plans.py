"""Remembers how a query of one table was planned, so that the next query of the same form only needs a new scan.

The pushdown removes from a query the conditions that the scan applies exactly. Nothing else depends on the constants in
these conditions, so their slots are *free*: a plan serves any arguments in them, as long as the scan still applies the
same conditions. All other slots are *fixed*, and a plan serves only the arguments that it was made with.

For example, in `SELECT avg(v) FROM pump WHERE id = 'a' AND v % 2 = 0`, the slot of `'a'` is free, and that of `0` is
fixed.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Sequence
from dataclasses import fields
from functools import partial

import pyarrow as pa

from iotdb_cluster.apps.standard_sql.engine.arguments import Arguments, Origin, Slot, slot_of
from iotdb_cluster.apps.standard_sql.engine.pushdown.planner import OnlyScan
from iotdb_cluster.apps.standard_sql.engine.pushdown.selections import selection_of
from iotdb_cluster.apps.standard_sql.engine.scans.partials import PartialScan
from iotdb_cluster.apps.standard_sql.engine.scans.rows import RowScan
from iotdb_cluster.apps.standard_sql.engine.scans.selection import Scan, Selection
from iotdb_cluster.apps.standard_sql.engine.schemas import NameSources
from iotdb_cluster.apps.standard_sql.engine.statement import Statement
from iotdb_cluster.apps.standard_sql.engine.tables import Table
from iotdb_cluster.apps.standard_sql.engine.templates import nodes_in
from iotdb_cluster.apps.standard_sql.errors import PgError
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache

_PLANS_MAX_SIZE = 5_000
"""The limit on the nodes of the trees and the columns of the scans, for all plans of a connection together."""
_CONTEXTS_MAX_CHARACTERS = 200_000


class Plan:
    """The way from the arguments of a query to its scan. It holds no rows, and no list of devices."""

    def __init__(
        self,
        only: OnlyScan,
        slots: Sequence[Slot],
        shape: Hashable,
        name_sources: NameSources,
        parameter_types: Sequence[pa.DataType],
    ) -> None:
        self.shape = shape
        """The key of the translated query in `Shapes`."""
        self.name_sources = name_sources
        """What the names of the query were resolved with. The plan is outdated as soon as any of it has changed."""
        self.parameter_types = parameter_types
        """The types of all parameters, if some had to be inferred."""
        scan = only.scan
        assert isinstance(scan, RowScan | PartialScan)
        self.schema_name = scan.selection.table.schema_name
        self.table_name = scan.selection.table.name
        clauses = {field.name: getattr(scan, field.name) for field in fields(scan) if field.name != "selection"}
        self._new_scan: Callable[[Selection], Scan] = partial(type(scan), **clauses)
        self._removed = only.removed
        self._conditions = [*only.removed, *only.kept]

        removed_nodes = [node for condition in only.removed for node in nodes_in(condition)]
        counts = Counter(map(slot_of, [*removed_nodes, *only.remaining_nodes]))
        # Outside WHERE, a constant may have had a copy that an earlier step has evaluated and dropped.
        self._free_nodes = {
            slot: node for node in removed_nodes if (slot := slot_of(node)) and slot.is_in_where and counts[slot] == 1
        }
        self.fixed_slots = [slot for slot in slots if slot not in self._free_nodes]
        self.size = counts.total() + len(scan.schema)

    def scan_for(self, arguments: Arguments, table: Table, statement: Statement) -> Scan | None:
        """Return the scan for other arguments, or None if it could not apply all conditions that the shape lacks."""
        self._free_nodes = {slot: arguments.refill(node, slot) for slot, node in self._free_nodes.items()}
        try:
            selection, applied = selection_of(table, self._conditions, statement)
        except PgError:
            return None  # The table may be outdated. If the refusal is right, planning the query anew repeats it.
        return self._new_scan(selection) if set(map(id, self._removed)) <= set(map(id, applied)) else None


class Plans:
    """The plans of one connection.

    A *context* is the form of a query together with everything else that decides its meaning, such as the time zone.
    """

    def __init__(self) -> None:
        self._fixed_slots: BoundedCache[Hashable, Sequence[Slot]] = BoundedCache(_CONTEXTS_MAX_CHARACTERS)
        self._plans: BoundedCache[Hashable, Plan] = BoundedCache(_PLANS_MAX_SIZE)

    def find(self, context: Hashable, arguments: Arguments) -> Plan | None:
        fixed_slots = self._fixed_slots.get(context)
        if fixed_slots is None or arguments.has_backticks:
            return None
        return self._plans.get(_key(context, fixed_slots, arguments))

    def keep(self, context: Hashable, arguments: Arguments, plan: Plan) -> None:
        """Keep a plan, unless it depends on the current time, which never comes again."""
        if any(slot.origin is Origin.NOW for slot in plan.fixed_slots):
            return
        self._fixed_slots.put(context, plan.fixed_slots, len(repr(context)))
        self._plans.put(_key(context, plan.fixed_slots, arguments), plan, plan.size)


def _key(context: Hashable, fixed_slots: Sequence[Slot], arguments: Arguments) -> Hashable:
    return context, *[(slot.number, arguments.text_of(slot)) for slot in fixed_slots]
