"""Reads untrusted messages within limits. The subclasses know the protocols.

Everything is checked before use: types, sizes, the number of elements, the depth of unknown fields, and the presence of
required ones. Any violation raises `MalformedInput`.
"""

import struct
from abc import ABC, abstractmethod
from collections.abc import Callable, Generator, Iterator
from functools import partial
from typing import Any, ClassVar

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.wire.header import Header
from iotdb_cluster.protocol.wire.idl import FieldType, Kind, Struct
from iotdb_cluster.protocol.wire.limits import Limits

METHOD_NAME_BYTES = 256
"""The maximum length of a method's name. Refusals repeat the name, so it must be short."""

UUID_BYTES = 16


class Truncated(MalformedInput):
    """The received bytes end before the message is complete."""

    end = 0
    """The least size of the message, if it is known."""


class Budget:
    """The number of elements that one message may still have."""

    __slots__ = ("_most", "elements")

    def __init__(self, elements: int) -> None:
        self._most = elements
        self.elements = elements

    def spend(self, count: int) -> None:
        if count < 0:
            raise MalformedInput(f"a negative size: {count}")
        self.elements -= count
        if self.elements < 0:
            raise MalformedInput(
                f"a message may have at most {self._most} elements: send it in parts, or raise element_max_count"
            )


class Walk(ABC):
    """A validating reader that goes through one Thrift message from start to end.

    `least_bytes` is the minimum size of each type. `fixed_bytes` has the types of fixed width, which can be skipped.
    """

    least_bytes: ClassVar[dict[Kind, int]]
    fixed_bytes: ClassVar[dict[Kind, int]]
    kinds: ClassVar[dict[int, Kind]]
    double: ClassVar[struct.Struct]

    def __init__(self, data: bytes | bytearray, at: int, limits: Limits) -> None:
        self.data = data
        self.at = at
        self.limits = limits
        self.budget = Budget(limits.elements)

    @abstractmethod
    def message_header(self) -> Header:
        """Read the beginning of a message."""

    @abstractmethod
    def field_header(self, previous_id: int) -> tuple[Kind, int] | None:
        """Read the type and the id of the next field. Return None at the end of the struct."""

    @abstractmethod
    def elements_header(self, *, is_map: bool) -> tuple[list[Kind], int]:
        """Read the header of a list or map: the element type, or the key and value types, and the count.

        An empty container has no types.
        """

    @abstractmethod
    def integer(self, kind: Kind) -> int:
        """Read a BYTE, I16, I32 or I64."""

    @abstractmethod
    def length(self) -> int:
        """Read the length of a string, without checking it."""

    def boolean(self) -> bool:
        return self.byte() == 1

    def kind_of(self, code: int) -> Kind:
        if code not in self.kinds:
            raise MalformedInput(f"unknown type {code}")
        return self.kinds[code]

    def struct(self, struct: Struct) -> Any:
        """Read a struct, beginning at its first field header."""
        values: dict[str, Any] = {}
        number = 0
        while (header := self.field_header(number)) is not None:
            kind, number = header
            field = struct.by_id.get(number)
            if field is None:
                self.budget.spend(1)
                for cut in self.skip(kind, self.limits.depth):
                    raise cut
            elif kind != field.type.kind:
                raise MalformedInput(f"{struct.name}.{field.name} is {kind.name}, not {field.type}")
            elif field.name in values:
                raise MalformedInput(f"{struct.name}.{field.name} comes twice")
            else:
                values[field.name] = self.value(field.type)
        for field in struct.fields:
            if field.required and field.name not in values:
                raise MalformedInput(f"{struct.name}.{field.name} is missing")
        return struct.make(*[values.get(field.name) for field in struct.fields])

    def value(self, type: FieldType) -> Any:
        """Read a value of a declared type."""
        match type.kind:
            case Kind.STRING:
                return self.take(self.length()) if type.is_binary else self.text(self.limits.string_bytes)
            case Kind.STRUCT if type.struct is not None:
                return self.struct(type.struct)
            case Kind.LIST:
                return [self.value(type.inner[0]) for _ in range(self._count(type))]
            case Kind.MAP:
                return {self.value(type.inner[0]): self.value(type.inner[1]) for _ in range(self._count(type))}
        number = self._number(type.kind)
        if type.enum_values is not None and number not in type.enum_values:
            raise MalformedInput(f"{number} is not a value of its enum")
        return number

    def _number(self, kind: Kind) -> Any:
        if kind is Kind.DOUBLE:
            return self.double.unpack(self.take(8))[0]
        return self.boolean() if kind is Kind.BOOL else self.integer(kind)

    def _count(self, type: FieldType) -> int:
        """Read and validate the header of a list or a map, and return the number of its elements."""
        kinds, count = self.elements_header(is_map=type.kind is Kind.MAP)
        self.budget.spend(count)
        if count * sum([self.least_bytes[each.kind] for each in type.inner]) > len(self.data) - self.at:
            raise MalformedInput(f"{count} elements in {len(self.data) - self.at} bytes")
        if count and kinds != [each.kind for each in type.inner]:
            raise MalformedInput(f"{type} has elements of {'other types' if kinds[1:] else 'another type'}")
        return count

    def text(self, most_bytes: int) -> str:
        """Read a string. It must be UTF-8."""
        length = self.length()
        if length > most_bytes:
            raise MalformedInput(f"a string of {length} bytes: at most {most_bytes} are allowed, so shorten it")
        try:
            return self.take(length).decode()
        except UnicodeDecodeError as error:
            raise MalformedInput(f"a string is not UTF-8: {error.reason} at byte {error.start}") from None

    def take(self, length: int) -> bytes:
        start = self.at
        self._skip_bytes(length)
        return bytes(self.data[start : self.at])

    def byte(self) -> int:
        """Read a byte, unsigned."""
        self._skip_bytes(1)
        return self.data[self.at - 1]

    def _skip_bytes(self, length: int) -> None:
        if length < 0:
            raise MalformedInput(f"a negative length: {length}")
        if self.at + length > len(self.data):
            cut = Truncated(f"cut off: {length} bytes wanted at {self.at}, {len(self.data) - self.at} are left")
            cut.end = self.at + length
            raise cut
        self.at += length

    def skip(self, kind: Kind, depth: int) -> Iterator[Truncated]:
        """Skip a value that is nested at most `depth` levels.

        If the bytes end inside the value, this yields the error. The caller may add bytes to `data` and continue.
        """
        if depth == 0:
            raise MalformedInput(f"nested deeper than {self.limits.depth}")
        if kind is Kind.STRING:
            yield from self.retried(lambda: self._skip_bytes(self.length()))
        elif kind is Kind.UUID:
            yield from self.retried(lambda: self._skip_bytes(UUID_BYTES))
        elif kind is Kind.STRUCT:
            number = 0
            while (header := (yield from self.retried(partial(self.field_header, number)))) is not None:
                inner, number = header
                self.budget.spend(1)
                yield from self.skip(inner, depth - 1)
        elif kind in (Kind.LIST, Kind.SET, Kind.MAP):
            kinds, count = yield from self.retried(lambda: self.elements_header(is_map=kind is Kind.MAP))
            self.budget.spend(count)
            if all(each in self.fixed_bytes for each in kinds):
                yield from self.retried(lambda: self._skip_bytes(count * sum(map(self.fixed_bytes.__getitem__, kinds))))
                return
            for _ in range(count):
                for inner in kinds:
                    yield from self.skip(inner, depth - 1)
        else:
            yield from self.retried(lambda: self._number(kind))

    def retried[T](self, read: Callable[[], T]) -> Generator[Truncated, None, T]:
        """Return the result of `read`. While it needs more bytes than `data` has, yield the error and try again."""
        at = self.at
        while True:
            try:
                return read()
            except Truncated as cut:
                self.at = at
                yield cut

    def expect_end(self) -> None:
        """Raise `MalformedInput` if anything follows the message."""
        if self.at != len(self.data):
            raise MalformedInput(f"{len(self.data) - self.at} bytes after the message")
