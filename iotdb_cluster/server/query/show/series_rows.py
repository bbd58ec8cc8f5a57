"""Builds the rows of SHOW TIMESERIES, either one series at a time, or for whole devices a column at a time."""

import json
from collections.abc import Sequence

import numpy as np

from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.columns.frames import Column, ranges
from iotdb_cluster.columns.values import TIME, object_array
from iotdb_cluster.server.query.answer import column_of_cells
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.server.query.show.columns import Heading, Row
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.storage.timeseries.schema.listing import Listed
from iotdb_cluster.storage.timeseries.schema.tree import schema_of
from iotdb_cluster.types.hash_order import in_hash_order
from iotdb_cluster.types.paths import ROOT, node_of, series_path
from iotdb_cluster.types.schema import ALIAS, ATTRIBUTE, TAG, DataType, Properties, TimeseriesSchema


class SeriesRows:
    """Describes series according to one state of the meta group."""

    def __init__(self, state: MetaState, rules: Rules) -> None:
        self._state = state
        self._text = rules.path_text

    def row(self, schema: TimeseriesSchema) -> Row:
        alias = dict(schema.props).get(ALIAS)
        return {
            "path": self._text(schema.path),
            "alias": alias and self._text(node_of(alias)),
            "database": self._text(self._state.database_of(schema.path) or ""),
            "type": schema.type_name,
            "stored_type": schema.data_type.name,
            "encoding": schema.encoding.name,
            "compression": schema.compression.name,
            "tags": self._tags(schema),
            "attributes": _labels(schema, ATTRIBUTE),
            "view_type": "BASE",
        }

    def of_runs(self, headings: Sequence[Heading], runs: Sequence[Listed]) -> Rows:
        """Return the rows of all series in `runs`, each of which is a device with a list of its measurements.

        Devices of one database with the same measurements differ only in their paths and tags, so the other cells are
        computed once.
        """
        shared: list[Row] = []
        names: list[bytes] = []
        starts: dict[tuple[int, str | None], int] = {}
        begins: list[int] = []
        for run in runs:
            key = id(run.run), self._state.database_of(run.path)
            if key not in starts:
                starts[key] = len(shared)
                shared += [self.row(schema_of(run.path, each)) for each in run.run]
                names += [self._encoded(series_path(ROOT, each.name))[len(ROOT) :] for each in run.run]
            begins.append(starts[key])
        counts = np.array([run.matches for run in runs], np.int64)
        row_of = ranges(np.array(begins, np.int64), counts)
        columns: list[Column] = []
        for heading in headings:
            if heading.fact == "path":
                devices = object_array([self._encoded(run.path) for run in runs])
                columns.append(Column(devices.repeat(counts) + object_array(names)[row_of]))
            elif heading.fact == "tags" and self._state.tag_keys.entries:
                columns.append(column_of_cells([tags for run in runs for tags in self._tags_of(run)], DataType.TEXT))
            else:
                columns.append(column_of_cells([row.get(heading.fact) for row in shared], DataType.TEXT).where(row_of))
        return Rows(np.zeros(len(row_of), TIME), tuple(columns))

    def _encoded(self, path: str) -> bytes:
        return self._text(path).encode("utf-8", "surrogateescape")

    def _tags(self, schema: TimeseriesSchema) -> str | None:
        return _labels(self._state.tag_keys.with_tags(schema), TAG)

    def _tags_of(self, run: Listed) -> list[str | None]:
        """Return the tags of each series of one listed device, as JSON.

        They are computed once for each set of properties, because the series of a device mostly share theirs.
        """
        known: dict[Properties, str | None] = {}
        for each in run.run:
            if each.props not in known:
                known[each.props] = self._tags(schema_of(run.path, each))
        return [known[each.props] for each in run.run]


def _labels(schema: TimeseriesSchema, kind: str) -> str | None:
    """Return the tags or attributes of a series as JSON, or None if it has none."""
    found = {key.removeprefix(kind): value for key, value in schema.props if key.startswith(kind)}
    if not found:
        return None
    ordered = {key: found[key] for key in in_hash_order(found, size=1)}
    return json.dumps(ordered, ensure_ascii=False, separators=(",", ":"))
