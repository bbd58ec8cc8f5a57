"""The type objects and the constructors of values that the DB-API (PEP 249) requires."""

from datetime import UTC, date, datetime, time
from typing import Self

from iotdb_cluster.types.dates.datetimes import datetime_at


class TypeCode(str):
    """The type code of a column: the name of the type in which its values are stored, such as TEXT for a BLOB."""

    type_name: str
    """The type of the column's series, such as BLOB."""

    def __new__(cls, stored: str, type_name: str = "") -> Self:
        code = super().__new__(cls, stored)
        code.type_name = type_name or stored
        return code


class TypeObject(frozenset[str]):
    """A type object of PEP 249, such as `NUMBER`. It compares equal to each type code that it stands for.

    The code of a BLOB equals both `BINARY` and `STRING`, and that of a time both `DATETIME` and `NUMBER`.
    """

    def __eq__(self, other: object) -> bool:
        if isinstance(other, str):
            return other in self or (isinstance(other, TypeCode) and other.type_name in self)
        return isinstance(other, set | frozenset) and super().__eq__(other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = frozenset.__hash__


STRING = TypeObject({"TEXT"})
BINARY = TypeObject({"BLOB"})
NUMBER = TypeObject({"BOOLEAN", "INT32", "INT64", "FLOAT", "DOUBLE"})
DATETIME = TypeObject({"TIMESTAMP", "DATE"})
ROWID = TypeObject(())


def Date(year: int, month: int, day: int) -> date:
    """Return a date for a parameter."""
    return date(year, month, day)


def Time(hour: int, minute: int, second: int) -> time:
    """Return a time of day for a parameter. It is sent as a string."""
    return time(hour, minute, second)


def Timestamp(year: int, month: int, day: int, hour: int = 0, minute: int = 0, second: int = 0) -> datetime:
    """Return a local time for a parameter. It is read in the zone of the connection."""
    return datetime.combine(date(year, month, day), time(hour, minute, second))


def TimestampFromTicks(ticks: float) -> datetime:
    """Convert seconds since 1970 to this machine's local time.

    The result has its offset from UTC, so it is the same moment in a connection with any zone.
    """
    return datetime_at(ticks, UTC).astimezone()


def DateFromTicks(ticks: float) -> date:
    """Convert seconds since 1970 to this machine's local date."""
    return TimestampFromTicks(ticks).date()


def TimeFromTicks(ticks: float) -> time:
    """Convert seconds since 1970 to this machine's local time of day."""
    return TimestampFromTicks(ticks).time()


def Binary(string: bytes | bytearray | memoryview) -> bytes:
    """Return the bytes of a BLOB for a parameter."""
    return bytes(memoryview(string))
