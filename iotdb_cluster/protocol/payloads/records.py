"""Records with tagged fields, from format 9 on: for the meta group's entries and snapshots, and for some messages.

A record is a frozen dataclass whose fields name their tags:

    @dataclass(frozen=True)
    class Example:
        path: Annotated[str, 1]
        times: Annotated[tuple[int, ...], 2] = ()

Its bytes are a Thrift struct in the binary protocol. A field with a default may be absent, and is left out if it has
that value. So a later format can add a field, and old bytes keep their meaning. A tag is never used for anything else.
A reader skips the tags that it does not know, so a new field needs a `Feature` unless it may be ignored.
"""

from collections.abc import Callable
from dataclasses import MISSING, fields, is_dataclass
from enum import IntEnum
from functools import cache
from types import SimpleNamespace
from typing import Any, NamedTuple, cast, get_args, get_origin, get_type_hints

from iotdb_cluster.protocol.payloads.reader import PayloadReader
from iotdb_cluster.protocol.wire.binary_walk import BinaryWalk
from iotdb_cluster.protocol.wire.binary_writers import writer_of
from iotdb_cluster.protocol.wire.idl import Field, FieldType, Kind, Struct
from iotdb_cluster.protocol.wire.limits import Limits

_PLAIN_TYPES = {
    bool: FieldType(Kind.BOOL),
    int: FieldType(Kind.I64),
    str: FieldType(Kind.STRING),
    bytes: FieldType(Kind.STRING, is_binary=True),
}


class _Form(NamedTuple):
    """The Thrift type of a Python type, and the conversions of its values for the writer and from the reader."""

    type: FieldType
    to_thrift: Callable[[Any], Any] = lambda value: value
    from_thrift: Callable[[Any], Any] = lambda value: value


def encode_record(record: object) -> bytes:
    return b"".join(record_parts(record))


def record_parts(record: object) -> list[bytes]:
    """Return the bytes of a record in parts, so that a large one need not be copied as a whole."""
    form = _form_of(cast(Any, type(record)))
    assert form.type.struct is not None, "a record is a dataclass"
    parts: list[bytes] = []
    writer_of(form.type.struct)(form.to_thrift(record), parts.append)
    return parts


def read_record[R](record_class: type[R], reader: PayloadReader) -> R:
    """Read one record of this class. Raises `MalformedInput`."""
    # Each element takes at least a byte, so the size of the payload bounds the work.
    walk = BinaryWalk(reader.data, reader.at, Limits(elements=reader.left))
    record: R = walk.value(_form_of(cast(Any, record_class)).type)
    reader.at = walk.at
    return record


def read_records[R](record_class: type[R], reader: PayloadReader) -> tuple[R, ...]:
    """Read an i32 count, and then that many records."""
    return reader.each(lambda: read_record(record_class, reader), 1)


@cache
def _form_of(annotation: Any) -> _Form:
    if annotation in _PLAIN_TYPES:
        return _Form(_PLAIN_TYPES[annotation])
    if get_origin(annotation) is tuple:
        element = _form_of(get_args(annotation)[0])
        return _Form(
            FieldType(Kind.LIST, inner=(element.type,)),
            to_thrift=lambda values: list(map(element.to_thrift, values)),
            from_thrift=lambda values: tuple(map(element.from_thrift, values)),
        )
    if is_dataclass(annotation):
        return _form_of_record(annotation)
    assert issubclass(annotation, IntEnum), f"a record cannot have a field of the type {annotation}"
    return _Form(FieldType(Kind.I32, enum_values=frozenset(annotation)), from_thrift=annotation)


def _form_of_record(record_class: Any) -> _Form:
    hints = get_type_hints(record_class, include_extras=True)
    defaults = {field.name: field.default for field in fields(record_class)}
    forms: dict[str, _Form] = {}
    tagged: list[Field] = []
    for name in sorted(defaults, key=lambda name: get_args(hints[name])[1]):
        annotation, tag = get_args(hints[name])
        forms[name] = _form_of(annotation)
        tagged.append(Field(tag, name, forms[name].type, required=defaults[name] is MISSING))
    assert len({field.id for field in tagged}) == len(tagged), f"{record_class.__name__} has a tag twice"

    def to_thrift(record: object) -> SimpleNamespace:
        struct = SimpleNamespace()
        for name, form in forms.items():
            value = getattr(record, name)
            setattr(struct, name, None if value == defaults[name] else form.to_thrift(value))
        return struct

    def make(*values: Any) -> Any:
        present = [(name, value) for name, value in zip(forms, values, strict=True) if value is not None]
        return record_class(**{name: forms[name].from_thrift(value) for name, value in present})

    return _Form(FieldType(Kind.STRUCT, struct=Struct(record_class.__name__, make, tuple(tagged))), to_thrift)
