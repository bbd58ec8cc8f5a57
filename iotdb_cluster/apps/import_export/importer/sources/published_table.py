"""Reads the files of `publish` as the series that they were made from (docs/analyse.md, "Columns").

A published file is laid out for analysts: tags are columns, names may have a suffix, and series of different types
share a column. Its metadata says how to undo that.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.import_export.importer.cells.values import cast_or_none
from iotdb_cluster.apps.import_export.importer.columns import has_type
from iotdb_cluster.apps.import_export.importer.layout import STORED_AS, Layout, shown
from iotdb_cluster.apps.import_export.importer.sources.parquet_table import ParquetTable
from iotdb_cluster.apps.import_export.importer.sources.table import BadRow, Batch, ignore_row
from iotdb_cluster.client.encoding.pages import plain_floats
from iotdb_cluster.columns.arrow_arrays import ARROW
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.paths import name_of, stored_node
from iotdb_cluster.types.series_footer import MEASUREMENT, TAG

_DEVICE, _TIME, _DATE = "device", "time", "date"


class _Share(NamedTuple):
    """The devices whose series in a published column have the type `type_name`, which is not the type of the column."""

    place: int
    type_name: str
    devices: pa.Array


def is_published(table: ParquetTable, layout: Layout) -> bool:
    """True for files of `publish`, unless the options give their columns another meaning."""
    has_form = table.headings[:2] == [_DEVICE, _TIME] and table.schema.field(0).type == pa.string()
    has_marks = any(MEASUREMENT in (field.metadata or {}) for field in table.schema)
    has_other_devices = layout.device_columns is not None and list(layout.device_columns) != [_DEVICE]
    return bool(has_form and has_marks and not (layout.names or layout.series_column or has_other_devices))


class PublishedTable:
    """The files of `publish` as a `Table`.

    A column that holds series of several types is split into one column for each type, unless --types names that
    column. A type gets its own column only if it holds all values of its series. The constructor also sets the time,
    device and skipped columns of the layout.
    """

    def __init__(self, files: ParquetTable, layout: Layout) -> None:
        if files.differing:
            raise ValueRefused(
                f"{layout.file}: its files differ in the column '{shown(min(files.differing))}'. Pass the directory of "
                "each database, or the files themselves, as in copy/root.plant/*/*.parquet"
            )
        self._files = files
        self.size = files.size
        self.unit = files.unit
        self.footer = files.footer
        skipped = {layout.place_of(name, "--skip-column") for name in layout.skip_columns}
        fields = {place: field for place, field in enumerate(files.schema) if place not in skipped}
        nodes = {place: node for place, field in fields.items() if (node := _measurement_of(field))}
        # A type in the options holds for the whole column.
        self._shares = self._find_shares({at: node for at, node in nodes.items() if name_of(node) not in layout.types})

        headings = list(files.headings)
        declared = dict(files.declared)
        for place, node in nodes.items():
            if place in declared and (stored_node(headings[place]) != node or has_type(headings[place])):
                headings[place] = f"{path_text(node)}({declared[place]})"
        for share in self._shares:
            declared[len(headings)] = share.type_name
            headings.append(f"{path_text(nodes[share.place])}({share.type_name})")
        self.declared: Mapping[int, str] = declared
        layout.headings = headings
        layout.time_columns = layout.time_columns or [_TIME]
        layout.device_columns = [_DEVICE]
        extras = [place for place, field in fields.items() if field.name == _DATE or TAG in (field.metadata or {})]
        layout.skip_columns = [*layout.skip_columns, *map(layout.name_of, extras)]

    def batches(self, on_bad: BadRow) -> Iterator[Batch]:
        for batch in self._files.batches(on_bad):
            columns = list(batch.columns)
            for share in self._shares:
                is_own = pc.is_in(columns[0], share.devices)
                values = columns[share.place]
                columns[share.place] = pc.if_else(is_own, None, values)
                own_values = pc.if_else(is_own, values, None)
                converted = _converted(own_values, share.type_name)
                columns.append(own_values if converted is None else converted)
            # The stored form of a path may end with a blank, which the import would strip.
            devices = columns[0].dictionary_encode()
            columns[0] = pa.array(map(path_text, devices.dictionary.to_pylist()), pa.string()).take(devices.indices)
            yield replace(batch, columns=columns)

    def _find_shares(self, nodes: Mapping[int, str]) -> list[_Share]:
        """Find the devices whose series have another type than their column, according to the footers.

        A type is kept only if it holds all values that these devices have in the column.

        An archive may have the points of a deleted series beside those of a new one with a narrower type.
        """
        noted: dict[str, dict[str, list[str]]] = {}
        for (device, node), kind in self.footer.types.items():
            noted.setdefault(node, {}).setdefault(kind.name, []).append(device)
        candidates = [
            _Share(place, type_name, pa.array(devices))
            for place, node in nodes.items()
            for type_name, devices in noted.get(node, {}).items()
        ]
        fitting: dict[int, bool] = {}
        for batch in self._files.batches(ignore_row) if candidates else ():
            for number, share in enumerate(candidates):
                values = batch.columns[share.place].filter(pc.is_in(batch.columns[0], share.devices)).drop_null()
                if len(values) and fitting.get(number, True):
                    fitting[number] = _converted(values, share.type_name) is not None
        return [share for number, share in enumerate(candidates) if fitting.get(number)]


def _measurement_of(field: pa.Field) -> str:
    """Return the measurement of a column, or "" if it has none or if somebody has renamed the column since."""
    node: str = (field.metadata or {}).get(MEASUREMENT, b"").decode(errors="replace")
    name = name_of(node)
    has_suffix = field.name.startswith(tuple(f"{name}_{type_name}" for type_name in STORED_AS))
    return node if field.name == name or has_suffix else ""


def _converted(values: pa.Array, type_name: str) -> pa.Array | None:
    """Convert published values back to the type of their series. None if that would change one of them."""
    kind = ARROW[STORED_AS[type_name]]
    if values.type == kind or (values.type, kind) == (pa.binary(), pa.string()):
        return values
    if values.type not in (pa.int64(), pa.float64()) or kind in (pa.bool_(), pa.string()):
        return None
    converted = cast_or_none(values, kind)
    if converted is None or kind != pa.float32():
        return converted
    # A FLOAT was published as the DOUBLE that is written alike.
    is_same = pc.or_(pc.equal(plain_floats(converted), values), pc.is_nan(values))
    return converted if pc.all(is_same, min_count=0).as_py() else None
