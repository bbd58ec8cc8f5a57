"""The series and columns of a query after binding."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.paths import nodes_of, series_path, split_series
from iotdb_cluster.types.patterns import is_wildcard
from iotdb_cluster.types.schema import ALIAS, DataType, LogicalType, TimeseriesSchema


@value
class KnownSeries:
    """A series and the data group that holds it."""

    schema: TimeseriesSchema
    group: GroupId

    @property
    def path(self) -> str:
        return self.schema.path

    @property
    def data_type(self) -> DataType:
        return self.schema.data_type

    def named_as(self, pattern: str) -> str:
        """Return the path of the series, with the alias as its last node if `pattern` ends in that alias."""
        device, name = split_series(self.path)
        last = nodes_of(pattern)[-1]
        is_alias = last != name and (ALIAS, last) in self.schema.props
        return series_path(device, last) if is_alias else self.path


Catalog = Mapping[str, Sequence[KnownSeries]]
"""The matching series of each pattern, in the order of creation or in the order that the dialect demands."""


BOUND_MATCHES = 4_000
"""The maximum number of series that a statement may match and still be cached."""


@value
class OutputColumn:
    """A column of a query's result: its label and its type."""

    label: str
    data_type: DataType
    logical_type: LogicalType | None = None

    @property
    def type_name(self) -> str:
        """Return the name of the type as current clients know it."""
        return (self.logical_type or self.data_type).name


class Unmatched(NamedTuple):
    """A name or a path of a statement, given as the patterns that it is part of. None of these matches a series."""

    patterns: tuple[str, ...]
    is_series_name: bool
    """True if it ends in a name without wildcards, and so says that such a series exists."""
    is_alias: bool = False
    """True if a column of the query has this name."""

    @classmethod
    def of_name(cls, *patterns: str) -> Unmatched:
        return cls(patterns, not is_wildcard(split_series(patterns[0])[1]))
