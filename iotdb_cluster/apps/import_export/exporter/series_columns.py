"""Finds the series in the columns of a result, for the formats that another database loads."""

from contextlib import suppress
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.client.result import TIME
from iotdb_cluster.client.tables.arrow import type_name_of
from iotdb_cluster.errors import CommandRefused, PathIllegal
from iotdb_cluster.sql.names import current_path_text, path_text
from iotdb_cluster.types.paths import ROOT, split_series, stored_node, stored_path

DEVICE = "Device"
"""The heading of the column of devices in the result of a query with ALIGN BY DEVICE."""


class SeriesColumn(NamedTuple):
    """A column of a result that holds the values of series. Its names have their stored form."""

    place: int
    device: str
    """Empty if each row names its device."""
    measurement: str
    type_name: str


def is_by_device(schema: pa.Schema) -> bool:
    return bool(schema.names[:2] == [TIME, DEVICE] and schema.field(1).type == pa.string())


def path_in(text: str) -> str | None:
    """Convert a path from a result to its stored form. Returns None for anything else, such as an expression."""
    with suppress(PathIllegal):
        path = stored_path(text)
        if path.startswith(f"{ROOT}.") and text in (path_text(path), current_path_text(path)):
            return path
    return None


def series_columns(schema: pa.Schema, form: str) -> list[SeriesColumn]:
    """List the columns of a result that hold values.

    Raises `CommandRefused` if the rows have no time, or if a column is no series. `form` names the file format in that
    message. In a result with ALIGN BY DEVICE, any heading counts as the name of a measurement.
    """
    if schema.names[:1] != [TIME]:
        raise CommandRefused(f"{form} has a time in each row; this result has none")
    has_devices = is_by_device(schema)
    columns = []
    for place in range(2 if has_devices else 1, len(schema)):
        heading = schema.field(place).name
        type_name = type_name_of(schema.field(place))
        if has_devices:
            columns.append(SeriesColumn(place, "", stored_node(heading.removesuffix(f"({type_name})")), type_name))
        elif path := path_in(heading):
            columns.append(SeriesColumn(place, *split_series(path), type_name))
        else:
            raise CommandRefused(
                f"{form} has only series, and the column {heading!r} is none: name it with AS, and add ALIGN BY DEVICE"
            )
    return columns


def date_texts(numbers: pa.Array) -> pa.Array:
    """Convert the numbers of a DATE series to strings: 20240131 becomes 2024-01-31."""
    digits = pc.utf8_lpad(numbers.cast(pa.string()), 8, "0")
    return pc.replace_substring_regex(digits, r"(\d\d)(\d\d)$", r"-\1-\2")


def concatenated(*parts: pa.Array | str) -> pa.Array:
    """Join strings row by row. A row is null if one of its parts is."""
    return pc.binary_join_element_wise(*parts, "")
