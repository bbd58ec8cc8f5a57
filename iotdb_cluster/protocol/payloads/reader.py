"""Big-endian values inside `binary` fields and log entries: `PayloadReader` reads them, small functions write them."""

import math
import struct
from collections.abc import Callable, Collection, Sequence
from enum import IntEnum
from itertools import chain

from iotdb_cluster.errors import MalformedInput

_I16 = struct.Struct(">h")
_I32 = struct.Struct(">i")
_I64 = struct.Struct(">q")
_F32 = struct.Struct(">f")
_F64 = struct.Struct(">d")
_NAN_F32 = bytes.fromhex("7fc00000")
_NAN_F64 = bytes.fromhex("7ff8000000000000")
_NULL = _I32.pack(-1)


class PayloadReader:
    """Reads untrusted bytes in order. Raises `MalformedInput` before it reads beyond the end.

    `what` names the payload in errors.
    """

    __slots__ = ("at", "data", "end", "what")

    def __init__(self, data: bytes, what: str, at: int = 0) -> None:
        self.data = data
        self.what = what
        self.at = at
        self.end = len(data)

    @property
    def left(self) -> int:
        return self.end - self.at

    def skip(self, width: int) -> int:
        """Skip `width` bytes and return where they begin."""
        at = self.at
        if not 0 <= width <= self.end - at:
            raise self._cut_off(at, width)
        self.at = at + width
        return at

    def _cut_off(self, at: int, width: int) -> MalformedInput:
        return MalformedInput(f"{self.what}: {width} bytes wanted at {at}, {self.end - at} are left")

    def take(self, width: int) -> bytes:
        at = self.skip(width)
        return self.data[at : self.at]

    def view(self, width: int) -> memoryview:
        """Take bytes like `take`, but without a copy. The view keeps the whole payload in memory."""
        at = self.skip(width)
        return memoryview(self.data)[at : self.at]

    def u8(self) -> int:
        return self.data[self.skip(1)]

    def i16(self) -> int:
        number: int = _I16.unpack_from(self.data, self.skip(2))[0]
        return number

    def i32(self) -> int:
        number: int = _I32.unpack_from(self.data, self.skip(4))[0]
        return number

    def i64(self) -> int:
        number: int = _I64.unpack_from(self.data, self.skip(8))[0]
        return number

    def f32(self) -> float:
        number: float = _F32.unpack_from(self.data, self.skip(4))[0]
        return number

    def f64(self) -> float:
        number: float = _F64.unpack_from(self.data, self.skip(8))[0]
        return number

    def boolean(self) -> bool:
        """Read one byte. As in IoTDB 0.10, every value except 1 is false."""
        return self.u8() == 1

    def ordinal[Ordinal: IntEnum](self, enum: type[Ordinal], number: int) -> Ordinal:
        try:
            return enum(number)
        except ValueError:
            raise MalformedInput(f"{self.what}: unknown {enum.__name__} {number}") from None

    def count(self, least_bytes: int) -> int:
        """Read the number of elements that follow, each of at least `least_bytes` bytes."""
        count: int = _I32.unpack_from(self.data, self.skip(4))[0]
        if count < 0 or count * least_bytes > self.end - self.at:
            raise MalformedInput(f"{self.what}: {count} elements in {self.end - self.at} bytes at {self.at}")
        return count

    def each[T](self, read: Callable[[], T], least_bytes: int) -> tuple[T, ...]:
        """Read an i32 count, then the elements."""
        return tuple([read() for _ in range(self.count(least_bytes))])

    def pairs(self) -> list[tuple[int, int]]:
        """Read an i32 count, then pairs of i32."""
        numbers = self.i32s(2 * self.count(8))
        return list(zip(numbers[::2], numbers[1::2], strict=True))

    def parsed[T](self, parse: Callable[[bytes, int], tuple[T, int]]) -> T:
        """Let `parse(data, offset)` read a value. `parse` returns the value and the offset after it."""
        value, self.at = parse(self.data, self.at)
        return value

    def blob(self) -> bytes:
        """Read an i32 length, then bytes. Not built on `take`, because every block comes through here."""
        start = self.at + 4
        if start > self.end:
            raise self._cut_off(self.at, 4)
        end = start + _I32.unpack_from(self.data, self.at)[0]
        if not start <= end <= self.end:
            raise self._cut_off(start, end - start)
        self.at = end
        return self.data[start:end]

    def text(self) -> str:
        """Read an i32 length, then UTF-8."""
        try:
            return self.blob().decode()
        except UnicodeDecodeError as error:
            raise self._not_utf8(self.at) from error

    def texts(self, count: int) -> tuple[str | None, ...]:
        """Read `count` texts, with None for a length of -1.

        Not built on `text`, because every insert comes through here.
        """
        read: list[str | None] = []
        data, at = self.data, self.at
        try:
            for _ in range(count):
                start = at + 4
                at = start + _I32.unpack_from(data, at)[0]
                if start <= at <= self.end:
                    read.append(data[start:at].decode())
                elif at == start - 1:
                    at = start
                    read.append(None)
                else:
                    raise MalformedInput(
                        f"{self.what}: a text of {at - start} bytes at {start}, {self.end - start} are left"
                    )
        except struct.error:
            raise MalformedInput(f"{self.what}: cut off before a text at {at}") from None
        except UnicodeDecodeError as error:
            raise self._not_utf8(at) from error
        self.at = at
        return tuple(read)

    def i16s(self, count: int) -> tuple[int, ...]:
        return struct.unpack_from(f">{count}h", self.data, self.skip(2 * count))

    def i32s(self, count: int) -> tuple[int, ...]:
        return struct.unpack_from(f">{count}i", self.data, self.skip(4 * count))

    def i64s(self, count: int) -> tuple[int, ...]:
        return struct.unpack_from(f">{count}q", self.data, self.skip(8 * count))

    def _not_utf8(self, end: int) -> MalformedInput:
        return MalformedInput(f"{self.what}: a text before offset {end} is not UTF-8")

    def rest(self) -> bytes:
        return self.take(self.left)

    def expect_end(self) -> None:
        if self.at != self.end:
            raise MalformedInput(f"{self.what}: {self.end - self.at} bytes after its end at {self.at}")


def read_all[T](read: Callable[[PayloadReader], T], what: str, data: bytes) -> T:
    """Read a value that must take up all of `data`."""
    reader = PayloadReader(data, what)
    value = read(reader)
    reader.expect_end()
    return value


def i32(number: int) -> bytes:
    return _I32.pack(number)


def i64(number: int) -> bytes:
    return _I64.pack(number)


def f32(number: float) -> bytes:
    """Encode a float of 4 bytes, with IoTDB 0.10's only form of NaN."""
    return _F32.pack(number) if not math.isnan(number) else _NAN_F32


def f64(number: float) -> bytes:
    """Encode a float of 8 bytes, with IoTDB 0.10's only form of NaN."""
    return _F64.pack(number) if not math.isnan(number) else _NAN_F64


def blob(value: bytes) -> bytes:
    """Encode bytes after their length, an i32."""
    return _I32.pack(len(value)) + value


def text(value: str) -> bytes:
    """Encode a text as UTF-8 after its length, an i32."""
    data = value.encode()
    return _I32.pack(len(data)) + data


def each[T](values: Collection[T], encode: Callable[[T], bytes]) -> bytes:
    """Encode an i32 count, and then each value."""
    return i32(len(values)) + b"".join(map(encode, values))


def pairs(values: Sequence[tuple[int, int]]) -> bytes:
    """Encode an i32 count, then pairs of i32."""
    return struct.pack(f">{1 + 2 * len(values)}i", len(values), *chain.from_iterable(values))


def nullable_text(value: str | None) -> bytes:
    """Encode a text like `text`, or None as the length -1."""
    return _NULL if value is None else text(value)
