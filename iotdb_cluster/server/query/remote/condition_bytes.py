"""Decodes the condition of `openRows`, which only nodes of format 13 call. Delete it when the minimum format is 14.

A condition is a tag, followed by a test, a list of conditions or nothing.

A test is the i32 position of its series (not for a test of the time), an i32 length and a comparison as in
`filterBytes`. A list is an i32 count, followed by the conditions.
"""

from collections.abc import Sequence
from enum import IntEnum

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.filters import decode_filter
from iotdb_cluster.protocol.payloads.reader import PayloadReader
from iotdb_cluster.protocol.payloads.scalars import VALUE_CLASSES
from iotdb_cluster.server.query.predicates import AllOf, AnyOf, Never, Predicate, TimeTest, ValueTest
from iotdb_cluster.types.filters import Compare, FilterKind, ValueClass
from iotdb_cluster.types.schema import DataType

MAX_DEPTH = 200
"""The deepest nesting that is accepted, because evaluation is recursive.

The planner does not push down conditions that nest that deep.
"""


class _Tag(IntEnum):
    TIME = 0
    VALUE = 1
    NEVER = 2
    ALL_OF = 3
    ANY_OF = 4


def decode_condition(data: bytes, data_types: Sequence[DataType]) -> Predicate:
    """Decode a condition over series of these types. Raises `MalformedInput` for invalid bytes."""
    reader = PayloadReader(data, "condition")
    condition = _read(reader, data_types, MAX_DEPTH)
    reader.expect_end()
    return condition


def _read(reader: PayloadReader, data_types: Sequence[DataType], depth: int) -> Predicate:
    if depth == 0:
        raise MalformedInput(f"a condition that nests deeper than {MAX_DEPTH}")
    match reader.ordinal(_Tag, reader.u8()):
        case _Tag.TIME:
            return TimeTest(_read_test(reader, FilterKind.TIME, ValueClass.LONG))
        case _Tag.VALUE:
            position = reader.i32()
            if not 0 <= position < len(data_types):
                raise MalformedInput(f"condition: series {position} of {len(data_types)}")
            data_type = data_types[position]
            return ValueTest(position, data_type, _read_test(reader, FilterKind.VALUE, VALUE_CLASSES[data_type]))
        case _Tag.NEVER:
            return Never()
        case _Tag.ALL_OF:
            return AllOf(_read_terms(reader, data_types, depth))
        case _Tag.ANY_OF:
            return AnyOf(_read_terms(reader, data_types, depth))


def _read_terms(reader: PayloadReader, data_types: Sequence[DataType], depth: int) -> tuple[Predicate, ...]:
    count = reader.i32()
    if not 0 < count <= reader.left:
        raise MalformedInput(f"condition: {count} terms in {reader.left} bytes")
    return tuple([_read(reader, data_types, depth - 1) for _ in range(count)])


def _read_test(reader: PayloadReader, kind: FilterKind, of_class: ValueClass) -> Compare:
    test = decode_filter(reader.blob())
    if not isinstance(test, Compare) or test.kind is not kind or test.constant.value_class is not of_class:
        raise MalformedInput(f"condition: no comparison of a {kind.name.lower()} with a {of_class.name} constant")
    return test
