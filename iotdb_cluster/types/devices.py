"""Requests for the rows of many devices, and the kinds of devices."""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum

from iotdb_cluster.types.schema import DataType, LogicalType

SCAN_MAX_DEVICES = 8_192
"""The most devices in one request."""

STRONG_READS = "strong_reads"
"""With this key in the configuration of `openSession`, each login reads strongly, whatever `read_consistency` says."""


class RowChoice(IntEnum):
    """Which rows a scan returns. The numbers are on the wire."""

    WITH_VALUES = 0
    """The rows in which one of the chosen measurements has a value."""
    ALL = 1
    """The rows in which any readable measurement has a value."""
    NEWEST = 2
    """The last of all rows of each device."""


@dataclass(frozen=True, slots=True)
class DeviceScan:
    """Asks for the rows of distinct devices from the time `first` to `last`, both included."""

    devices: Sequence[str]
    measurements: frozenset[str] | None
    """None stands for all."""
    first: int
    last: int
    rows: RowChoice
    resume: int | None = None
    """An earlier page had the rows of the first device before this time."""
    readable: frozenset[str] | None = None
    """The scan treats all other measurements as if they did not exist. None stands for all."""


@dataclass(frozen=True, slots=True)
class DeviceKind:
    """What similar devices have in common."""

    measurements: tuple[tuple[str, DataType | LogicalType], ...]
    """Names and types, sorted by name."""
    tag_keys: tuple[str, ...] = ()
    """The last nodes of the path of a device are the values of these tags."""
