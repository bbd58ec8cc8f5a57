"""Writes query results as JSON, CSV or Arrow."""

import json
import math
from collections.abc import Iterator, Mapping
from operator import length_hint
from typing import Any

import pyarrow as pa
from starlette.responses import JSONResponse

from iotdb_cluster.apps.import_export.csv_output import csv_of, written_parts
from iotdb_cluster.client.result import Result
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.dates.datetimes import date_text

CSV = "text/csv"
ARROW = "application/vnd.apache.arrow.stream"
BLOB, DATE = "BLOB", "DATE"
AS_STRINGS = ("TEXT", "STRING", BLOB, DATE)
"""The types whose values are strings in JSON: a BLOB is `0xcafe`, and a DATE `2024-01-31`."""
JSON_MAX_BYTES = 16 * 1024 * 1024
JSON_STEP_SIZE = 20_000
"""The most values that are encoded in one call, and the most characters that these may have together."""

_dumps = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


class TooManyRows(RequestError):
    """The error for a result that has more rows than the request allows, or is larger than `JSON_MAX_BYTES`."""


def json_columns(result: Result, row_limit: int) -> tuple[str, str]:
    """Return the timestamps and the columns of a result as two JSON lists. Raises `TooManyRows`.

    NaN and infinities become null, because JSON cannot hold them. Without rows there are no columns, as in IoTDB.
    """
    times: list[str] = []
    columns: list[list[str]] = [[] for _ in result.columns]
    row_count = size = 0
    result.keeps_bytes = BLOB in result.type_names
    for page in result.pages():
        row_count += len(page)
        if row_count > row_limit:
            raise TooManyRows(
                f"the result has more than {row_limit} rows: use LIMIT, GROUP BY or a larger row_limit, or send the "
                f"header Accept with {CSV} or {ARROW}, which have no limit"
            )
        if result.has_time:
            times.append(json_items(page.times.tolist()))
            size += len(times[-1])
        for texts, column, type_name in zip(columns, page.columns, result.type_names, strict=True):
            texts.append(json_items(_json_values(column.to_list(), type_name, has_bytes=result.keeps_bytes)))
            size += len(texts[-1])
        if size > JSON_MAX_BYTES:
            raise TooManyRows(
                f"the result has more than {JSON_MAX_BYTES} bytes of JSON: use LIMIT, or send the header Accept with "
                f"{CSV} or {ARROW}, which have no limit"
            )
    return json_list(times), json_list(list(map(json_list, columns)) if row_count else [])


def _json_values(values: list[Any], type_name: str, *, has_bytes: bool) -> list[Any]:
    """Convert the values of a result column for `json.dumps`. Missing values, NaN and infinities become None."""
    if type_name in ("FLOAT", "DOUBLE"):
        return [value if value is not None and math.isfinite(value) else None for value in values]
    if type_name == DATE:
        return [None if value is None else date_text(value) for value in values]
    if has_bytes and type_name in AS_STRINGS:
        return [None if value is None else shown_bytes(value, type_name) for value in values]
    return values


def shown_bytes(value: str | bytes, type_name: str) -> str:
    """Convert a stored string or BLOB to a string for JSON.

    A string arrives with surrogates in place of the bytes that are not valid UTF-8.
    """
    stored = value.encode(errors="surrogateescape") if isinstance(value, str) else value
    return f"0x{stored.hex()}" if type_name == BLOB else stored.decode(errors="replace")


def csv_parts(result: Result, *, guard: bool = False) -> Iterator[bytes]:
    """Yield the result as CSV, page by page. Timestamps are in ISO 8601, so that `iotdb-cluster import` can read them.

    `guard` keeps a spreadsheet from evaluating strings as formulas.
    """
    schema, tables = tables_of(result, {BLOB: pa.string(), DATE: pa.string()})
    return csv_of(schema, tables, time_places=[0] if result.has_time else [], guard=guard)


def arrow_parts(result: Result) -> Iterator[bytes]:
    """Yield the result in Arrow's stream format, with one record batch for each page."""
    return written_parts(pa.ipc.new_stream, *tables_of(result, {BLOB: pa.binary()}))


def tables_of(result: Result, wanted: Mapping[str, pa.DataType]) -> tuple[pa.Schema, Iterator[pa.Table]]:
    """Return the Arrow schema of a result, and its pages as tables.

    `wanted` overrides the Arrow type for some IoTDB types, such as BLOB.
    """
    result.keeps_bytes = BLOB in result.type_names
    names = [""] * result.has_time + list(result.type_names)
    schema = pa.schema(
        [field.with_type(wanted.get(name, field.type)) for field, name in zip(result.schema, names, strict=True)]
    )

    def converted(column: pa.ChunkedArray, field: pa.Field, name: str) -> Any:
        if field.type == pa.binary():
            return column.cast(pa.binary())
        if name not in wanted and column.type == field.type:
            return column
        return pa.array(_json_values(column.to_pylist(), name, has_bytes=True), pa.string())

    return schema, (
        pa.table(list(map(converted, each.columns, schema, names, strict=True)), schema=schema)
        for each in result.tables()
    )


class LongJsonResponse(JSONResponse):
    """A response that is encoded in steps, because no other thread runs during one call of `json.dumps`."""

    def render(self, content: Any) -> bytes:
        return b"".join(map(str.encode, _json_pieces(content)))


def _json_pieces(content: Any) -> Iterator[str]:
    """Yield the JSON of an object, a list or a plain value, in short pieces."""
    if isinstance(content, dict):
        yield "{"
        for position, (key, value) in enumerate(content.items()):
            yield f"{',' if position else ''}{_dumps(key)}:"
            yield from _json_pieces(value)
        yield "}"
    elif isinstance(content, list):
        yield "["
        yield from _item_pieces(content)
        yield "]"
    elif isinstance(content, str):
        yield '"'
        for low in range(0, len(content), JSON_STEP_SIZE):
            yield _dumps(content[low : low + JSON_STEP_SIZE])[1:-1]
        yield '"'
    else:
        yield _dumps(content)


def _item_pieces(values: list[Any]) -> Iterator[str]:
    if values and isinstance(values[0], list):
        for position, inner in enumerate(values):
            yield "," if position else ""
            yield from _json_pieces(inner)
    elif len(values) <= JSON_STEP_SIZE and sum(map(length_hint, values)) <= JSON_STEP_SIZE:
        yield _dumps(values)[1:-1]
    elif len(values) == 1:
        yield from _json_pieces(values[0])
    else:
        middle = len(values) // 2
        yield from _item_pieces(values[:middle])
        yield ","
        yield from _item_pieces(values[middle:])


def json_items(values: list[Any]) -> str:
    """Return values as the items of a JSON list, without the brackets. Other threads can run meanwhile."""
    return "".join(_item_pieces(values))


def json_list(parts: list[str]) -> str:
    return f"[{','.join(parts)}]"
