"""A Parquet file, or a directory of them, read in pieces of a few megabytes."""

import shlex
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import pyarrow as pa
import pyarrow.parquet

from iotdb_cluster.apps.import_export.importer.cells.values import cell_text
from iotdb_cluster.apps.import_export.importer.layout import STORED_AS, printable, shown
from iotdb_cluster.apps.import_export.importer.sources.containers import Input, data_files_below
from iotdb_cluster.apps.import_export.importer.sources.memory_limit import limited_memory
from iotdb_cluster.apps.import_export.importer.sources.parquet_batches import (
    READ_BYTES,
    ParquetLimitExceeded,
    batches_of,
)
from iotdb_cluster.apps.import_export.importer.sources.table import BadRow, Batch
from iotdb_cluster.client.tables.arrow import data_type_of, is_bytes, is_text, type_name_of
from iotdb_cluster.errors import MalformedInput, ValueRefused
from iotdb_cluster.types.series_footer import DamagedFooter, SeriesFooter

_MEMORY_PER_FILE_BYTE = 10
"""A large file may take more memory, because Arrow holds a buffer, a page and a dictionary for each of its columns."""
_REMEDY = "write it again with smaller rows or row groups"


class ParquetTable:
    """A Parquet file or a directory of them, as a `Table` with typed columns.

    Directories such as `machine=press` give their files one more column.
    """

    unit = "row"
    declared: Mapping[int, str]

    def __init__(self, source: Input) -> None:
        self._source = source
        self._paths = _files_in(source) if source.path.is_dir() else [source.path]
        self.size = 0
        self.footer = SeriesFooter()
        self._metadata: Any = None
        """The parsed footer, if there is only one file. With thousands of columns, each copy takes much memory."""
        schemas = []
        for path in self._paths:
            with self._opened(path) as file:
                self.size += file.metadata.num_rows
                self.footer.add(SeriesFooter.of(file.metadata))
                schemas.append(_schema_of(file, self._partition(path)))
            name, count = max(Counter(schemas[-1].names).items(), key=lambda item: item[1], default=("", 0))
            if count > 1:
                raise ValueRefused(
                    f"{source.name}: has {count} columns called '{shown(name)}'; write it again with different names"
                )
        with self._refusing(source.path):
            self.schema = pa.unify_schemas(schemas, promote_options="permissive") if schemas[1:] else schemas[0]
        self.differing = _differing_columns(schemas)
        self.headings: list[str] = self.schema.names
        self.declared = {place: kind for place, field in enumerate(self.schema) if (kind := _type_of(field))}

    def batches(self, on_bad: BadRow) -> Iterator[Batch]:
        done = 0
        for path in self._paths:
            with self._opened(path) as file:
                partition = self._partition(path)
                batches = batches_of(path, file)
                while (batch := self._within_limit(path, partial(next, batches, None))) is not None:
                    found = {
                        name: pa.repeat(pa.scalar(text, pa.string()), len(batch)) for name, text in partition.items()
                    }
                    found |= zip(batch.schema.names, batch.columns, strict=True)
                    columns = [
                        plain_column(found.get(field.name, pa.nulls(len(batch))), field.type) for field in self.schema
                    ]
                    yield Batch(columns, done + len(batch), partial(_record, columns, done))
                    done += len(batch)

    def _partition(self, path: Path) -> dict[str, str | None]:
        levels = [part.partition("=") for part in path.relative_to(self._source.path).parts[:-1] if "=" in part]
        return {key: None if text == "__HIVE_DEFAULT_PARTITION__" else unquote(text) for key, _, text in levels}

    @contextmanager
    def _opened(self, path: Path) -> Iterator[Any]:
        opening = partial(
            pa.parquet.ParquetFile, path, metadata=self._metadata, buffer_size=READ_BYTES, pre_buffer=False
        )
        with self._refusing(path), self._within_limit(path, opening) as file:
            if len(self._paths) == 1:
                self._metadata = file.metadata
            yield file

    def _within_limit[T](self, path: Path, read: Callable[[], T]) -> T:
        """Run one step of reading under a limit on memory, because Arrow trusts the sizes that a file declares."""
        with limited_memory(self._name_of(path), _REMEDY, _MEMORY_PER_FILE_BYTE * path.stat().st_size):
            return read()

    def _name_of(self, path: Path) -> str:
        return self._source.name if path == self._source.path else str(path)

    @contextmanager
    def _refusing(self, path: Path) -> Iterator[None]:
        name = self._name_of(path)
        try:
            yield
        except ParquetLimitExceeded as error:
            raise ValueRefused(f"{name}: {error}; {_REMEDY}") from error
        except (pa.ArrowException, OSError, UnicodeError, DamagedFooter) as error:
            raise MalformedInput(
                f"{name}: is not a Parquet file that can be read: {printable(str(error)[:200])}"
            ) from error


def _files_in(source: Input) -> list[Path]:
    if (source.path / ".published").is_dir():
        example = f"{shlex.quote(str(source.path))}/root.*"
        raise ValueRefused(f"{source.name}: is a copy of publish; name its databases, as in {example}")
    paths = data_files_below(source.path)
    for path in paths:
        with path.open("rb") as file:
            if file.read(4) != b"PAR1":
                raise ValueRefused(
                    f"{source.name}: is a directory with other files than Parquet, such as {printable(path.name)}; "
                    f"name the files, as in {shlex.quote(str(source.path))}/*.csv"
                )
    if not paths:
        raise ValueRefused(f"{source.name}: is a directory without Parquet files")
    return paths


def _schema_of(file: Any, partition: dict[str, str | None]) -> pa.Schema:
    """Return the columns of a file, including those of its partition.

    Spark and Impala write timestamps as INT96, which is UTC although it has no zone.
    """
    in_utc = {column.path for column in file.schema if column.physical_type == "INT96"}
    fields = [each.with_type(pa.timestamp("ns", "UTC")) if each.name in in_utc else each for each in file.schema_arrow]
    fields = [each.with_type(each.type.value_type) if pa.types.is_dictionary(each.type) else each for each in fields]
    return pa.schema([*fields, *[(key, pa.string()) for key in partition if key not in file.schema_arrow.names]])


def _differing_columns(schemas: Sequence[pa.Schema]) -> set[str]:
    """List the columns whose type or metadata is not the same in all files that have them."""
    firsts: dict[str, pa.Field] = {}
    fields = (field for schema in schemas for field in schema)
    return {
        field.name for field in fields if not field.equals(firsts.setdefault(field.name, field), check_metadata=True)
    }


def _is_number_as_text(kind: pa.DataType) -> bool:
    """Tell whether an Arrow type (decimal or uint64) has numbers that may not fit a series.

    They are read as strings, and their digits decide the type, as in a text file.
    """
    return bool(pa.types.is_decimal(kind) or pa.types.is_uint64(kind))


def _type_of(field: pa.Field) -> str:
    """Name the type of a column's series, or return "" if its values decide.

    For a type that no series can hold, such as a list or a struct, it is the name of the type in Arrow.
    """
    kind = field.type
    if _is_number_as_text(kind) or pa.types.is_null(kind):
        return ""
    if pa.types.is_temporal(kind):
        return "TIMESTAMP" if pa.types.is_timestamp(kind) else "DATE" if pa.types.is_date(kind) else "TEXT"
    try:
        stored = data_type_of(field.name, kind)
    except ValueRefused:
        return str(kind)
    return type_name_of(field) if STORED_AS.get(type_name_of(field)) is stored else stored.name


def plain_column(column: pa.Array, kind: pa.DataType) -> pa.Array:
    """Convert the many types of Arrow to the few that the import knows. Lists and structs are not read."""
    if pa.types.is_nested(getattr(kind, "storage_type", kind)):
        return pa.nulls(len(column), pa.string())
    column = column.cast(kind)
    if is_bytes(kind):
        return column.cast(pa.binary())
    is_span = pa.types.is_time(kind) or pa.types.is_duration(kind)
    if is_text(kind) or pa.types.is_null(kind) or is_span or _is_number_as_text(kind):
        column = column.cast(pa.string())
    if column.type == pa.string():
        # Arrow takes the file's word that its strings are UTF-8.
        column.validate(full=True)
    return column


def _record(columns: Sequence[pa.Array], before: int, row: int) -> tuple[int, list[str]]:
    return before + row + 1, [cell_text(column, row) for column in columns]
