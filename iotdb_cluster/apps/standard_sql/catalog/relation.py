"""A table of the catalog. Its rows are built anew for each statement, from what the user may see."""

from collections.abc import Callable, Iterable, Mapping

import pyarrow as pa

from iotdb_cluster.apps.standard_sql.catalog.context import Context

Row = Mapping[str, object]
Rows = Callable[[Context], Iterable[Row]]

INTEGER, TEXT, BOOLEAN = pa.int32(), pa.string(), pa.bool_()
INTEGERS, TEXTS = pa.list_(INTEGER), pa.list_(TEXT)

_TYPES_OF_DEFAULTS: dict[type, pa.DataType] = {bool: BOOLEAN, int: INTEGER, float: pa.float32(), str: TEXT}


class Relation:
    """The definition of a catalog table: its columns, and a function that produces its rows.

    Each keyword in `columns` gives the default value for rows that omit the column, or an Arrow type if the default is
    null. Without `rows`, the table is always empty.
    """

    def __init__(self, rows: Rows | None = None, /, **columns: object) -> None:
        self._rows = rows
        self._columns = columns

    @property
    def is_always_empty(self) -> bool:
        return self._rows is None

    def table(self, context: Context) -> pa.Table:
        rows = [] if self._rows is None else list(self._rows(context))
        arrays = {}
        for name, given in self._columns.items():
            default, kind = (
                (None, given) if isinstance(given, pa.DataType) else (given, _TYPES_OF_DEFAULTS[type(given)])
            )
            arrays[name] = pa.array([row.get(name, default) for row in rows], kind)
        return pa.table(arrays)


def one_row(context: Context) -> list[Row]:
    """Return a single row without values, for a catalog table whose only row consists of the default values of its
    columns."""
    return [{}]
