"""One pass over parsed lines that collects what the import must know and show before it writes."""

from collections import Counter
from dataclasses import replace
from typing import Any

import numpy as np

from iotdb_cluster.apps.import_export.importer.comparing.points import value_text
from iotdb_cluster.apps.import_export.importer.fates import Fate, account_of, with_excluded
from iotdb_cluster.apps.import_export.importer.layout import Layout, printable
from iotdb_cluster.apps.import_export.importer.lines.fields import TYPE_NAMES
from iotdb_cluster.apps.import_export.importer.lines.line_parts import LinePart, LineSource
from iotdb_cluster.apps.import_export.importer.series.rounding import doubt_on_rounded
from iotdb_cluster.apps.import_export.importer.summary import PREVIEW_CHARACTERS, PREVIEW_ROWS
from iotdb_cluster.client.encoding.time_texts import format_timestamp
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.types.paths import name_of, path_above
from iotdb_cluster.types.schema import DataType


class LineSurvey:
    """What one pass has found about a file of line protocol: its rows, time range, fields and refusals."""

    def __init__(self, source: LineSource) -> None:
        self.source = source
        self.rows = 0
        self.first = 2**63 - 1
        self.last = -(2**63)
        self._fates = Counter(source.file.fates)
        self._used_fields = np.zeros(0, np.int64)
        self._first_refusal = ""
        self._rounded: Counter[str] = Counter()
        """The number of values that each FLOAT series rounds."""
        self._first_rows: list[tuple[str, str, dict[str, str]]] = []
        """The first rows for the preview, as strings: the time, the measurement with its tags, and the fields."""

    def format_time(self, time: int) -> str:
        return format_timestamp(time, zone_of(self.source.file.layout.time_zone), self.source.precision)

    def take(self, part: LinePart) -> None:
        cells = part.cells
        self.rows += part.row_count
        self.first = int(part.times.min(initial=self.first))
        self.last = int(part.times.max(initial=self.last))
        self._used_fields = np.flatnonzero(np.bincount(np.append(self._used_fields, cells.fields)))
        self._fates.update({Fate.REFUSED: len(cells.refused), Fate.EXCLUDED: part.excluded})
        if cells.refused and not self._first_refusal:
            self._first_refusal = "line {}: {}".format(*min(cells.refused.items()))
        if cells.is_rounded is not None:
            targets = self.source.targets
            is_unasked_float = (targets.data_types == DataType.FLOAT) & ~targets.is_given
            fields = cells.fields[cells.is_rounded & is_unasked_float[cells.fields]]
            for field, count in zip(*np.unique(fields, return_counts=True), strict=True):
                self._rounded[targets.fields[field].series] += int(count)
        if wanted := PREVIEW_ROWS - len(self._first_rows):
            self._first_rows += [self._shown_row(part, start) for start in cells.line_starts[:wanted].tolist()]

    def summarise(self) -> Layout:
        """Make a copy of the file's layout with everything filled in."""
        file, targets = self.source.file, self.source.targets
        layout = replace(file.layout, rows=self.rows, notes=list(map(printable, [*file.layout.notes, *self._notes()])))
        layout.doubts = [doubt_on_rounded(self._rounded)] if self._rounded else []
        stored = file.row_count - self._fates[Fate.REFUSED] - self._fates[Fate.EXCLUDED]
        layout.lines = with_excluded(self._fates + Counter({Fate.STORED: stored}), layout.emptied_lines)
        layout.account = account_of(layout.lines, "line", "to store")
        types: dict[str, set[str]] = {}
        for number in self._used_fields.tolist():
            types.setdefault(name_of(targets.fields[number].name), set()).add(TYPE_NAMES[targets.types[number]])
        layout.column_types = {name: sorted(names) for name, names in types.items()}
        layout.headings = [*types, *layout.skip_columns]
        if self.rows:
            layout.first, layout.last = self.format_time(self.first), self.format_time(self.last)
            layout.devices = len(np.unique(targets.devices[self._used_fields]))
            layout.below = path_text(path_above(f"{path}.device" for path in file.databases.values()))
            layout.preview = self._preview()
        return layout

    def _notes(self) -> list[str]:
        notes = [f"the first refusal is in {self._first_refusal}"] if self._first_refusal else []
        if len(self.source.file.times.guessed_units_ns) > 1:
            notes.append("the timestamps are read in several units, by their size")
        return notes

    def _shown_row(self, part: LinePart, start: int) -> tuple[str, str, dict[str, str]]:
        cells, targets = part.cells, self.source.targets
        line = cells.where(cells.lines == cells.lines[start])
        values = {}
        for field, number in zip(line.fields.tolist(), line.numbers.tolist(), strict=True):
            data_type = DataType(targets.data_types[field])
            text = cells.texts[number].decode() if data_type is DataType.TEXT else value_text(number, data_type)
            values[name_of(targets.fields[field].name)] = text[:PREVIEW_CHARACTERS]
        return self.format_time(int(part.times[start])), targets.heads[line.fields[0]], values

    def _preview(self) -> dict[str, list[Any]]:
        names = list(dict.fromkeys(name for _, _, values in self._first_rows for name in values))
        rows = [[time, head, *(values.get(name, "") for name in names)] for time, head, values in self._first_rows]
        return {"columns": ["Time", "Measurement and tags", *names], "rows": rows}
