"""Maps the columns of a file to series, as its layout says.

A row's *key* is the device and the measurement that its cells name. Each column of values has one series per key.
"""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from iotdb_cluster.apps.import_export.importer.layout import STORED_AS, Layout, listed, shown
from iotdb_cluster.apps.import_export.importer.sources.table import Table
from iotdb_cluster.errors import PathIllegal, ValueRefused
from iotdb_cluster.types.paths import (
    ROOT,
    check_device,
    check_series,
    name_of,
    node_of,
    series_path,
    split_series,
    stored_node,
    stored_path,
)

WHOLE = f"{ROOT}."
"""A name that begins with this is a whole path, so it needs no prefix."""

_TYPES = "|".join(STORED_AS)
_TYPED = re.compile(rf"(.*?)(?:\(({_TYPES})\)|:({_TYPES}))", re.DOTALL)
"""A heading with a type: `root.a.b(FLOAT)` or `root.a.b:FLOAT`."""
_TAG = re.compile(r"(?:^|,)((?:[^,=\\]++|\\.)++)=((?:[^,\\]++|\\.?|,(?![^,=]++=))*)")
"""One of the tags that InfluxDB 1 writes into one cell: `host=a,room=hall`. Its client does not escape their commas."""
_ESCAPED = re.compile(r"\\([,= ])")


class Key(NamedTuple):
    """The device and the measurement that the cells of a row name, in stored form.

    Either is empty if it comes from the column's heading or the prefix instead.
    """

    device: str = ""
    measurement: str = ""


@dataclass(frozen=True, slots=True)
class ValueColumn:
    """A column with the values of one series, or of one series for each device or measurement that the rows name.

    Its names are in stored form.
    """

    place: int
    heading: str
    device: str
    measurement: str
    given: str
    """The type that an option or the heading gives; empty for none."""
    declared: str
    """The type that the file itself declares for the column, as Parquet does.

    Empty if the type is detected from the strings.
    """
    aliases: tuple[str, ...]
    """The names by which --types may call it."""

    def series_of(self, key: Key) -> str:
        return series_path(key.device or self.device, key.measurement or self.measurement)


@dataclass(frozen=True, slots=True)
class Columns:
    """The roles of a file's columns, by position: timestamps, devices, series names and values."""

    times: tuple[int, ...]
    devices: tuple[int, ...]
    series: tuple[int, ...]
    """The column that names the measurement, if there is one."""
    measured: tuple[ValueColumn, ...]
    unnamed: tuple[int, ...]
    """The columns without a heading, whose cells must be empty.

    A separator at the end of each line makes such a column.
    """
    prefix: str
    tag_list: int | None
    """The position among `devices` of a column that has several tags in each cell."""

    @classmethod
    def of(cls, layout: Layout, table: Table) -> Columns:
        """Find the role of each column of a table from its layout: timestamps, devices, series names or values.

        Raises `ValueRefused` or `PathIllegal` with the name of the column.
        """
        times = tuple(layout.place_of(name, "--time-column") for name in layout.time_columns)
        devices = tuple(layout.place_of(name, "--device-column") for name in layout.device_columns or ())
        series = tuple(layout.place_of(name, "--series-column") for name in [layout.series_column] if name)
        used = {*times, *devices, *series, *(layout.place_of(name, "--skip-column") for name in layout.skip_columns)}
        prefix = stored_path(layout.prefix)
        if prefix:
            check_device(f"{prefix}.device" if devices else prefix)
        rest = {place: heading for place, heading in enumerate(layout.headings) if place not in used}
        measured = tuple(
            _measured(layout, place, table.declared.get(place, ""), prefix, has_device=bool(devices))
            for place, heading in rest.items()
            if heading
        )
        if not measured:
            raise ValueRefused(f"{layout.file}: no column is left for values; it has {listed(layout.headings)}")
        if series and len(measured) > 1:
            found = listed([each.heading for each in measured])
            raise ValueRefused(
                f"--series-column needs one column of values, but {layout.file} has {found}; pass --skip-column"
            )
        # Devices may have a measurement with different types, each in a column of its own.
        names = [(each.series_of(Key()), each.given if devices else "") for each in measured]
        (name, count), *_ = Counter(names).most_common(1)
        if count > 1:
            last = [each for each, other in zip(measured, names, strict=True) if other == name][-1]
            raise ValueRefused(
                f"{layout.file}: two columns are the series '{shown(name[0].lstrip('.'))}'; pass "
                f"{layout.skipping(last.place)}, or other --names"
            )
        tag_list = next((at for at, place in enumerate(devices) if at and layout.headings[place] == "tags"), None)
        return cls(times, devices, series, measured, tuple(at for at in rest if not rest[at]), prefix, tag_list)

    def key_of(self, cells: Sequence[str]) -> Key:
        """Return the device and the measurement that a row names.

        `cells` are the row's cells in the device columns, and then in the series column. Raises `PathIllegal`.
        """
        names, measurement = list(cells[: len(self.devices)]), "".join(cells[len(self.devices) :])
        if (self.devices and not any(names)) or (self.series and not measurement):
            raise PathIllegal("it has no device" if self.devices and not any(names) else "it has no name of a series")
        if self.tag_list is not None:
            values = list(tags_in(names[self.tag_list]).values())
            names[self.tag_list : self.tag_list + 1] = values or [names[self.tag_list]]
        try:
            key = Key(self._device_path(names) if names else "", node_of(measurement))
            check_series(self.measured[0].series_of(key))
        except PathIllegal as error:
            raise PathIllegal(f"'{shown(' '.join(cells))}' cannot be the name of a device: {error.message}") from error
        return key

    def _device_path(self, names: Sequence[str]) -> str:
        """Build the path of a device from the names in a row.

        A single name may have several nodes, or be a whole path. If there are several device columns, each name is one
        node, and empty names are left out.
        """
        if len(self.devices) == 1 and names[0].startswith(WHOLE):
            return stored_path(names[0])
        if not self.prefix:
            raise PathIllegal("it is not a whole path, such as root.plant.press. Pass --prefix PATH, where it is")
        if len(self.devices) == 1:
            return stored_path(f"{self.prefix}.{names[0]}")
        return ".".join([self.prefix, *(node_of(name) for name in names if name)])


def tags_in(cell: str) -> dict[str, str]:
    """Split a cell of InfluxDB 1 into its tags. A tag that the series lacks has an empty value."""
    return {_ESCAPED.sub(r"\1", key): _ESCAPED.sub(r"\1", value) for key, value in _TAG.findall(cell)}


def is_series_heading(heading: str) -> bool:
    """True for a whole path or a heading with a type. IoTDB's tools write such headings."""
    return heading.startswith(WHOLE) or has_type(heading)


def has_type(heading: str) -> bool:
    return _TYPED.fullmatch(heading) is not None


def _measured(layout: Layout, place: int, declared: str, prefix: str, *, has_device: bool) -> ValueColumn:
    heading = layout.headings[place]
    found = _TYPED.fullmatch(heading)
    name, given = (found[1].rstrip(), found[2] or found[3]) if found else (heading, "")
    # A cell of a spreadsheet may have its heading on several lines.
    name = re.sub(r"[ \t]*\r?\n\s*", " ", name)
    column = f"{layout.file}: column '{shown(heading)}'"
    if has_device:
        device, measurement = "", stored_node(name)
    elif name.startswith(WHOLE):
        device, measurement = split_series(stored_path(name))
    elif prefix:
        device, measurement = prefix, stored_node(name)
    else:
        raise PathIllegal(
            f"{column} is not the path of a series, such as root.plant.press.temperature. Pass --prefix "
            "root.plant.press, or --prefix root.plant if a column names the device"
        )
    try:
        check_series(series_path(device or f"{prefix or ROOT}.device", measurement))
    except PathIllegal as error:
        raise PathIllegal(f"{column} cannot be the name of a series: {error.message}") from error
    if declared and declared not in STORED_AS:
        raise ValueRefused(
            f"{column} has values of type {shown(declared)}, which no series holds; pass {layout.skipping(place)}"
        )
    aliases = (name_of(measurement), name, heading, series_path(device, measurement))
    for alias in aliases:
        given = layout.types.get(alias, given)
    return ValueColumn(place, heading, device, measurement, given, declared, aliases)
