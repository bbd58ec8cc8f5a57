"""The values that may differ between two runs of one query form: its literals, its parameters and the current time."""

from collections.abc import Sequence
from datetime import UTC, datetime
from enum import Enum
from typing import NamedTuple, assert_never

import pyarrow as pa
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.literals import literal_of, number_of, placeholders_in
from iotdb_cluster.apps.standard_sql.engine.meanings.times import with_fixed_now
from iotdb_cluster.apps.standard_sql.engine.parameters import Parameter, constant_for, parameters_in
from iotdb_cluster.apps.standard_sql.engine.templates import put

_SLOT = "slot"
"""The key in `meta` under which a constant has its `Slot`. A copy of the constant keeps it."""


class Origin(Enum):
    LITERAL = "a literal that was taken out of the query's text"
    PARAMETER = "a parameter of a prepared statement"
    NOW = "the current time"


class Slot(NamedTuple):
    """One place in a query at which an argument stands."""

    number: int
    """Distinguishes the slots of a query. One parameter may stand in several slots."""
    origin: Origin
    position: int
    """The position of the argument among the literals or the parameters."""
    is_in_where: bool


def slot_of(node: exp.Expr) -> Slot | None:
    slot: Slot | None = node.meta_get(_SLOT)
    return slot


class Arguments:
    """The arguments of one run. It puts them into a tree as constants, so that the pushdown can use their values."""

    def __init__(self, literals: Sequence[str], parameters: Sequence[Parameter]) -> None:
        self._literals = literals
        self._parameters = list(parameters)
        self._now = datetime.now(UTC)
        self.slots: list[Slot] = []
        """The slots that have been filled so far."""

    @property
    def has_backticks(self) -> bool:
        """True if a parameter may be a path that `respell_device_paths` changes. No such literal leaves its form."""
        return any("`" in str(parameter.value) for parameter in self._parameters)

    def give_types(self, types: Sequence[pa.DataType]) -> None:
        """Give the parameters the types that were inferred for them. Without types, they stay as they are."""
        for position, kind in enumerate(types[: len(self._parameters)]):
            self._parameters[position] = Parameter(self._parameters[position].value, kind)

    def fill_literals(self, tree: exp.Expr) -> None:
        for node in placeholders_in(tree) if self._literals else ():
            self.refill(node, self._new_slot(node, Origin.LITERAL, number_of(node)))

    def fill_parameters(self, tree: exp.Expr) -> None:
        for node, position in parameters_in(tree, len(self._parameters)):
            self.refill(node, self._new_slot(node, Origin.PARAMETER, position))

    def fill_now(self, tree: exp.Expr) -> None:
        def instant_for(function: exp.Expr) -> exp.Expr:
            return self._constant(function, self._new_slot(function, Origin.NOW, 0))

        with_fixed_now(tree, instant_for)

    def refill(self, node: exp.Expr, slot: Slot) -> exp.Expr:
        """Replace the node that stands in a slot with this run's constant, and return that constant."""
        assert node.parent is not None and node.arg_key is not None
        constant = self._constant(node, slot)
        put(node.parent, node.arg_key, node.index, constant)
        return constant

    def text_of(self, slot: Slot) -> str:
        """Return a string that two runs have in common only if they have the same value for this slot."""
        match slot.origin:
            case Origin.LITERAL:
                return self._literals[slot.position]
            case Origin.PARAMETER:
                return repr(self._parameters[slot.position].value)
            case Origin.NOW:
                return self._now.isoformat()
            case _:
                assert_never(slot.origin)

    def _new_slot(self, node: exp.Expr, origin: Origin, position: int) -> Slot:
        is_in_where = isinstance(node.find_ancestor(exp.Where, exp.Select), exp.Where)
        self.slots.append(Slot(len(self.slots), origin, position, is_in_where))
        return self.slots[-1]

    def _constant(self, replaced: exp.Expr, slot: Slot) -> exp.Expr:
        match slot.origin:
            case Origin.LITERAL:
                constant: exp.Expr = literal_of(self._literals[slot.position])
            case Origin.PARAMETER:
                constant = constant_for(self._parameters[slot.position], slot.position, replaced.parent)
            case Origin.NOW:
                constant = exp.Literal.string(self._now.isoformat())
            case _:
                assert_never(slot.origin)
        constant.meta[_SLOT] = slot
        return constant
