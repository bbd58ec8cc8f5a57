"""Finds out which columns of a file are the time, the device and the measurements, and which series these are."""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from pathlib import Path

from iotdb_cluster.errors import PathIllegal, ValueRefused
from iotdb_cluster.types.paths import (
    ROOT,
    check_device,
    check_series,
    name_of,
    nodes_of,
    series_path,
    split_series,
    stored_node,
    stored_path,
)
from iotdb_cluster.types.schema import DataType, LogicalType

TIME = "\0time"
"""The name of the column of times in a table for the cluster. No series can have this name."""

WHOLE = f"{ROOT}."
"""A name that begins with this is a whole path, so it needs no prefix."""

_TIMES = ("time", "timestamp", "datetime", "date time", "zeit", "zeitstempel", "ts")
_DATES, _CLOCKS = ("date", "datum"), ("time", "uhrzeit", "zeit")

_BLOB = LogicalType.BLOB.name
_TYPES = "|".join([*DataType.__members__, _BLOB])
_TYPED = re.compile(rf"(.*?)\s*(?:\(({_TYPES})\)|:({_TYPES}))", re.DOTALL)
"""A heading with a type: `root.a.b(FLOAT)` or `root.a.b:FLOAT`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportOptions:
    """The options that the user has given for a file. Everything else is detected."""

    types: Mapping[str, DataType] = field(default_factory=dict)
    """By heading, by path, or by the last node of the path."""
    prefix: str = ""
    device_column: str = ""
    time_columns: tuple[str, ...] = ()
    """Several columns are joined by a space, such as a date and a time of day."""
    time_format: str = ""
    time_zone: str = ""
    no_value: tuple[str, ...] = ()
    encoding: str = "utf-8"
    tool: bool = False
    """The file has the form of the original's CSV tool."""


@dataclass(frozen=True, slots=True)
class ValueColumn:
    """A column with the values of one series, or of one series for each device. Its names have their stored form."""

    place: int
    heading: str
    device: str
    """Empty if a column of the file names it."""
    measurement: str
    given: DataType | None
    is_blob: bool = False
    """The heading says BLOB: a CSV file has these bytes as 0x0aff."""

    @property
    def name(self) -> str:
        """The name of the column in a table for the cluster."""
        return series_path(self.device, self.measurement) if self.device else self.measurement


@dataclass(frozen=True, slots=True)
class Columns:
    """The columns of a file by their places."""

    times: tuple[int, ...]
    measured: tuple[ValueColumn, ...]
    device: int | None = None
    prefix: str = ""

    @classmethod
    def of(cls, path: Path, headings: Sequence[str], options: ImportOptions) -> "Columns":
        """Raises `ValueRefused` or `PathIllegal` with the name of the column."""
        twice = next((each for place, each in enumerate(headings) if each in headings[:place]), None)
        if twice is not None:
            if not twice:
                raise _no_name(path, headings.index(twice))
            raise ValueRefused(f"{path}: two columns are called '{twice}'")
        device = _place_of(path, headings, options.device_column, "--device-column") if options.device_column else None
        prefix = stored_path(options.prefix)
        if prefix:
            check_device(prefix if device is None else f"{prefix}.device")
        times = _times(path, headings, options, device)
        measured = tuple(
            _measured(path, place, heading, prefix, options, has_device=device is not None)
            for place, heading in enumerate(headings)
            if place != device and place not in times
        )
        if not measured:
            found = repr(", ".join(headings)[:60]) if headings else "it is empty"
            raise ValueRefused(f"{path}: the first line must name the time and at least one series: {found}")
        names = [each.name for each in measured]
        twice = next((each for place, each in enumerate(names) if each in names[:place]), None)
        if twice is not None:
            raise ValueRefused(f"{path}: two columns are the series '{twice}'")
        known = {name for each in measured for name in (each.heading, each.name, name_of(each.measurement))}
        if unknown := [name for name in options.types if name not in known]:
            found = ", ".join(each.heading for each in measured[:10])
            raise ValueRefused(f"--types: {path} has no column '{unknown[0]}'; it has {found}")
        return cls(times, measured, device, prefix)

    def device_path(self, name: str) -> str:
        """The path of a device that the column of devices names: a whole path, or a name below the prefix."""
        if name.startswith(WHOLE):
            return stored_path(name)
        if not self.prefix:
            raise PathIllegal(
                f"device '{name[:60]}' is not a whole path, such as root.plant.press. Say --prefix PATH, where it is"
            )
        return stored_path(f"{self.prefix}.{name}")

    def path_above(self, devices: Iterable[str]) -> str:
        """The longest path that all of these devices are below."""
        levels = zip(*(nodes_of(self.device_path(name))[:-1] for name in devices), strict=False)
        return ".".join(nodes[0] for nodes in takewhile(lambda nodes: len(set(nodes)) == 1, levels)) or ROOT


def parse_types(text: str) -> dict[str, DataType]:
    """The types in `name=TYPE,...`; raises `ValueRefused`."""
    types: dict[str, DataType] = {}
    for part in filter(None, (part.strip() for part in text.split(","))):
        name, equals, kind = part.rpartition("=")
        if not equals or not name or kind.upper() not in DataType.__members__:
            allowed = ", ".join(DataType.__members__)
            raise ValueRefused(f"--types: '{part}' is not name=TYPE with a TYPE out of {allowed}")
        types[name] = DataType[kind.upper()]
    return types


def _measured(
    path: Path, place: int, heading: str, prefix: str, options: ImportOptions, *, has_device: bool
) -> ValueColumn:
    if not heading:
        raise _no_name(path, place)
    found = _TYPED.fullmatch(heading)
    name, kind = (found[1], found[2] or found[3]) if found else (heading, "")
    given = DataType.TEXT if kind == _BLOB else DataType[kind] if kind else None
    if has_device:
        device, measurement = "", stored_node(name)
    elif name.startswith(WHOLE):
        device, measurement = split_series(stored_path(name))
    elif prefix:
        device, measurement = prefix, stored_node(name)
    else:
        raise PathIllegal(
            f"{path}: column '{heading}' is not the path of a series, such as root.plant.press.temperature. Say "
            "--prefix root.plant.press if the file is about one device, --device-column COLUMN --prefix root.plant "
            "if a column names the device. Names that begin with root. need no --prefix"
        )
    try:
        check_series(series_path(device or f"{prefix or ROOT}.device", measurement))
    except PathIllegal as error:
        raise PathIllegal(f"{path}: column '{heading}' cannot be the name of a series: {error.message}") from error
    for key in (name_of(measurement), name, heading, series_path(device, measurement)):
        given = options.types.get(key, given)
    return ValueColumn(place, heading, device, measurement, given, kind == _BLOB)


def _no_name(path: Path, place: int) -> ValueRefused:
    return ValueRefused(
        f"{path}: column {place + 1} has no name. The first line must name every column: delete lines above "
        "the names, and columns without a name"
    )


def _times(path: Path, headings: Sequence[str], options: ImportOptions, device: int | None) -> tuple[int, ...]:
    """The columns of the time: those that were given, or those with a usual name, or the first one."""
    if options.time_columns:
        return tuple(_place_of(path, headings, name, "--time-column") for name in options.time_columns)
    lower = [heading.lower() for heading in headings]
    both = [next((lower.index(name) for name in names if name in lower), None) for names in (_DATES, _CLOCKS)]
    if both[0] is not None and both[1] is not None:
        return both[0], both[1]
    named = next((place for place, heading in enumerate(lower) if heading in _TIMES), None)
    if named is not None:
        return (named,)
    return (1 if device == 0 else 0,) if headings else ()


def _place_of(path: Path, headings: Sequence[str], name: str, option: str) -> int:
    if name not in headings:
        raise ValueRefused(f"{option}: {path} has no column '{name}'; it has {', '.join(headings[:10])}")
    return headings.index(name)
