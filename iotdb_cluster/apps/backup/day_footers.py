"""Builds the footer of a published day, which tells `import` the tag keys and the original types of its series.

Numbers of different types share a column, and a DATE looks like an INT32. A footer names only the series that have
values in its file. So a new series need not be added to the footers of other days.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from iotdb_cluster.cluster.metagroup.databases.tag_keys import TagKeys
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.schema import DataType, LogicalType, TimeseriesSchema
from iotdb_cluster.types.series_footer import SeriesFooter

SeriesType = DataType | LogicalType


class DayFooters:
    """Builds the Parquet footers for the published days of one database."""

    def __init__(self, series: Iterable[TimeseriesSchema], tag_keys: TagKeys) -> None:
        self._tag_keys = tag_keys
        self._types: dict[str, dict[str, SeriesType]] = {}
        """The type of each series, by measurement and then by device."""
        self._distinct_types: dict[str, set[SeriesType]] = {}
        for one in series:
            self._add_type(*split_series(one.path), one.logical_type or one.data_type)

    def remember(self, earlier: SeriesFooter) -> None:
        """Add the tag keys and series types from the footer of a published file whose expired rows are kept.

        The cluster may no longer have the series of these rows.
        """
        self._tag_keys = self._tag_keys.after_claims(sorted(earlier.tag_keys))
        for (device, measurement), kind in earlier.types.items():
            self._add_type(device, measurement, kind)

    def footer_of(self, table: Any, columns: Mapping[str, tuple[str, SeriesType]]) -> SeriesFooter:
        """Return the footer for an Arrow table: its devices' tag keys, and the series whose type the column hides.

        `columns` maps each column name to its measurement, and to the type that a reader would infer from the
        column.
        """
        footer = SeriesFooter(self._tag_keys.entries_for(table["device"].unique().to_pylist()))
        for name, (measurement, apparent) in columns.items():
            if self._distinct_types.get(measurement, set()) <= {apparent}:
                continue
            for device in table["device"].filter(table[name].is_valid()).unique().to_pylist():
                kind = self._types[measurement].get(device, apparent)
                if kind is not apparent:
                    footer.types[device, measurement] = kind
        return footer

    def _add_type(self, device: str, measurement: str, kind: SeriesType) -> None:
        self._types.setdefault(measurement, {}).setdefault(device, kind)
        self._distinct_types.setdefault(measurement, set()).add(kind)
