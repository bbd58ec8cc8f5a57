"""Offers a parsed file of line protocol to the import in batches, which can be checked, written and compared."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import partial

import numpy as np

from iotdb_cluster.apps.import_export.importer.comparing.points import POINT, Points
from iotdb_cluster.apps.import_export.importer.lines.conversion import with_types_of_series
from iotdb_cluster.apps.import_export.importer.lines.fields import Targets
from iotdb_cluster.apps.import_export.importer.lines.line_file import LineFile
from iotdb_cluster.apps.import_export.importer.lines.parsed import Cells
from iotdb_cluster.apps.import_export.importer.parts import TimeFilter, Written
from iotdb_cluster.apps.import_export.importer.sources.table import BadRow
from iotdb_cluster.apps.line_protocol.parser import Batch
from iotdb_cluster.apps.line_protocol.text_parts import first_of_equal_parts
from iotdb_cluster.apps.line_protocol.values import add_reason
from iotdb_cluster.apps.line_protocol.writer import LineWriter, Outcome, check_permitted
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.tables.mixed_rows import MixedRows
from iotdb_cluster.collisions.suspect_times import SuspectTimes
from iotdb_cluster.columns.frames import Mask, ranges
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.shapes import Shapes
from iotdb_cluster.columns.values import Times
from iotdb_cluster.types.paths import name_of
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType


@dataclass(frozen=True, slots=True)
class LineSource:
    """A file of line protocol as a `Source`.

    It yields batches of lines, with values converted to the types of their series.
    """

    file: LineFile
    targets: Targets
    precision: Precision
    writer: LineWriter

    @property
    def size(self) -> int:
        return self.file.size

    def parts(self, on_bad: BadRow) -> Iterator[LinePart]:
        for cells in self.file.batches():
            kept = cells.where(self.targets.is_kept[cells.fields])
            excluded = (
                0 if kept is cells else len(np.setdiff1d(cells.lines, np.append(kept.lines, list(cells.refused))))
            )
            kept = with_types_of_series(kept, self.targets, self.precision)
            self.file.report(kept.origin, kept.refused, on_bad)
            yield LinePart(self, kept, excluded)


class LinePart:
    """A batch of consecutive lines of line protocol, ready to be checked or written. It implements `SourcePart`."""

    def __init__(self, source: LineSource, cells: Cells, excluded: int) -> None:
        self._source = source
        self._unit_ns = 10**9 // source.precision.per_second
        self._starts = cells.line_starts
        self.cells = cells
        self.times: Times = cells.times // self._unit_ns
        """The timestamp of each value, in the unit of the cluster."""
        self.row_count = len(self._starts)
        self.done = cells.origin.end
        self.excluded = excluded
        """The number of lines that have only skipped fields."""

    def mark(self, suspects: SuspectTimes, *, by_device: bool) -> None:
        """Report the timestamps of these lines to `suspects`, which looks for points that overwrite each other.

        They are reported per series, because an export has one field after the other. Tables report the timestamps of
        whole devices, so an import that also has tables passes `by_device`.
        """
        if self.row_count:
            targets = self._source.targets
            owners = (targets.devices if by_device else targets.series)[self.cells.fields]
            keys = targets.series[self.cells.fields]
            owner_of_key = np.zeros((keys.max() + 1, 1), np.intp)
            owner_of_key[keys, 0] = owners
            suspects.take(self.times, keys, owner_of_key, len(keys))

    def points(self, wanted: TimeFilter | None = None) -> Points:
        targets = self._source.targets
        cells = self.cells if wanted is None else self.cells.where(wanted(self.times))
        points = np.empty(len(cells.times), POINT)
        points["device"] = targets.devices[cells.fields]
        points["measurement"] = targets.measurements[cells.fields]
        points["time"], points["rest_ns"] = np.divmod(cells.times, self._unit_ns)
        points["type"] = targets.data_types[cells.fields]
        points["value"] = cells.numbers
        is_text = points["type"] == DataType.TEXT
        points["value"][is_text] = [hash(cells.texts[place]) for place in cells.numbers[is_text].tolist()]
        return points

    def rows_of_points(self) -> Positions:
        return np.arange(self.row_count).repeat(np.diff(self._starts, append=len(self.times)))

    def shifted(self, shifts: Times) -> LinePart:
        times = self.cells.times + shifts[self.rows_of_points()] * self._unit_ns
        return LinePart(self._source, replace(self.cells, times=times), self.excluded)

    def are_rounded(self) -> Mask:
        return np.zeros(len(self.times), np.bool_) if self.cells.is_rounded is None else self.cells.is_rounded

    def write(self, session: InternalSession, on_bad: BadRow) -> Written:
        """Write these lines as the gateway does.

        If the cluster refuses one value of a line, the other values are still stored.
        """
        if not self.row_count:
            return Written(0)
        cells, writer = self.cells, self._source.writer
        batch = Batch(self._rows(), cells.lines[self._starts].tolist(), {}, self.row_count)
        outcome = Outcome(refused_values=[])
        errors = writer.write_batch(session, cells.origin.database, batch, outcome)
        may_write = partial(writer.paths.may_write, session, cells.origin.database)
        check_permitted(list(errors.values()), self.row_count, may_write)
        if not outcome.refused and not outcome.refused_values:
            return Written(outcome.points)
        is_refused = np.isin(cells.lines, list(outcome.refused))
        for value in outcome.refused_values or ():
            place = value.rows.starts[value.row]
            is_refused[place] = True
            field = self._source.targets.fields[cells.fields[place]]
            add_reason(outcome.refused, value.line_number, name_of(field.name), value.error.message)
        new = {line: reason for line, reason in outcome.refused.items() if line not in cells.refused}
        self._source.file.report(cells.origin, new, on_bad)
        return Written(outcome.points, len(new), self.points().compress(is_refused))

    def _rows(self) -> MixedRows:
        cells, targets, starts = self.cells, self._source.targets, self._starts
        form_of = targets.form_of[cells.fields]
        is_used = np.bincount(form_of) > 0
        forms = [targets.forms[form] for form in np.flatnonzero(is_used).tolist()]
        form_of = (is_used.cumsum() - 1)[form_of]
        bounds = np.append(starts, len(form_of))
        # Lines with the same fields share a shape. They are compared as bytes, four for each field.
        samples, shape_of = first_of_equal_parts(form_of.astype(np.int32).data, bounds.astype(np.int32) * 4)
        widths = np.diff(bounds)[samples]
        shapes = Shapes(forms, form_of[ranges(starts[samples], widths)], np.append(0, widths.cumsum()))
        heads = targets.heads[cells.fields[starts]].tolist()
        return MixedRows(heads, self.times[starts], shapes, shape_of, starts, cells.numbers, cells.texts)
