"""The fields that the lines of an import have, and the series that each of them goes to."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.apps.import_export.importer.comparing.points import Names
from iotdb_cluster.apps.import_export.importer.devices.collector_paths import CollectorPaths
from iotdb_cluster.apps.import_export.importer.layout import STORED_AS
from iotdb_cluster.apps.line_protocol.parser import head_of
from iotdb_cluster.client.tables.mixed_rows import Field, MixedRows
from iotdb_cluster.columns.blocks import Positions
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.numbering import Coded
from iotdb_cluster.columns.widening import are_rounded
from iotdb_cluster.types.paths import name_of, series_path
from iotdb_cluster.types.schema import DataType, LogicalType, properties_of

TYPE_NAMES = tuple(STORED_AS)


@dataclass(slots=True)
class LineField:
    """One field of one measurement and set of tags, with one type of values."""

    database: str
    head: str
    """The measurement and the tags, as they are written."""
    name: str
    """The name of the field, in stored form."""
    type_name: str
    is_beyond_double: bool = False
    """True if a DOUBLE would round one of the field's integers."""
    device: str = ""
    """Empty until `find_devices` has run, and for a field that is left out."""

    @property
    def series(self) -> str:
        return series_path(self.device, self.name)


class LineFields:
    """Numbers the fields of all files, in the order in which they first occur."""

    def __init__(self) -> None:
        self.all: list[LineField] = []
        self._numbers: dict[tuple[str, str, Field], int] = {}

    def take(self, database: str, rows: MixedRows) -> tuple[Positions, NDArray[np.int64], NDArray[np.int64]]:
        """Register the fields that some rows use.

        Returns three arrays with an item for each value: its row, the position of its field in `all`, and the value
        itself as `MixedRows.numbers` encodes it.
        """
        forms = rows.shapes.fields
        row_of, form_of, positions = rows.shapes.cells(rows.shape_of, rows.starts)
        heads = Coded.of(rows.devices)
        pairs = pa.array(heads.codes[row_of] * len(forms) + form_of).dictionary_encode()
        distinct = [
            self._number_of(database, heads.values[pair // len(forms)], forms[pair % len(forms)])
            for pair in pairs.dictionary.to_numpy().tolist()
        ]
        fields = np.array(distinct, np.int64)[pairs.indices.to_numpy()]
        numbers = rows.numbers[positions]
        is_integer = np.array([form.data_type is DataType.INT64 for form in forms], np.bool_)[form_of]
        for field in np.unique(fields[is_integer][are_rounded(Column(numbers[is_integer]))]).tolist():
            self.all[field].is_beyond_double = True
        return row_of, fields, numbers

    def _number_of(self, database: str, head: str, form: Field) -> int:
        number = self._numbers.setdefault((database, head, form), len(self.all))
        if number == len(self.all):
            self.all.append(LineField(database, head, form.name, "TIMESTAMP" if form.props else form.data_type.name))
        return number

    def find_devices(self, paths: CollectorPaths, skipped: Collection[str]) -> None:
        """Give each field its device, unless its name is `skipped`."""
        by_database: dict[str, list[LineField]] = {}
        for field in self.all:
            if name_of(field.name) not in skipped:
                by_database.setdefault(field.database, []).append(field)
        for database, fields in by_database.items():
            devices = paths.devices_of_fields(database, [(head_of(field.head), field.name) for field in fields])
            for field, device in zip(fields, devices, strict=True):
                field.device = device


class Targets:
    """The series and types in which the fields of line protocol are stored. Each array has one item per field."""

    def __init__(self, fields: list[LineField], types: Mapping[str, str], given: Collection[str], names: Names) -> None:
        """Build the arrays.

        `types` has the type of each series, and `given` has the series whose type an option names.
        """
        paths = [field.series for field in fields]
        stored = [types.get(path, field.type_name) for path, field in zip(paths, fields, strict=True)]
        self.fields = fields
        self.is_kept = np.array([bool(field.device) for field in fields], np.bool_)
        self.is_given = np.array([path in given for path in paths], np.bool_)
        self.heads = np.array([field.head for field in fields], object)
        self.series = Names().numbers_of(paths)
        self.devices = names.numbers_of(field.device for field in fields)
        self.measurements = names.numbers_of(field.name for field in fields)
        self.own_types = np.array([TYPE_NAMES.index(field.type_name) for field in fields], np.intp)
        self.types = np.array(list(map(TYPE_NAMES.index, stored)), np.intp)
        """The type of each field's series, as a position in `TYPE_NAMES`.

        `own_types` has the type in the file in the same form.
        """
        self.data_types = np.array([STORED_AS[name] for name in stored], np.int8)
        forms: dict[tuple[str, str], int] = {}
        self.form_of = np.array(
            [forms.setdefault((field.name, name), len(forms)) for field, name in zip(fields, stored, strict=True)],
            np.intp,
        )
        self.forms = [_form_of(*form) for form in forms]
        """The distinct pairs of a field's name and the type of its series.

        `form_of` has each field's position in this list.
        """


def _form_of(name: str, type_name: str) -> Field:
    kind = LogicalType.__members__.get(type_name, STORED_AS[type_name])
    return Field(name, STORED_AS[type_name], properties_of(kind, aligned=False))
