"""Legal requests for each entrance, each of which is extreme in one or two dimensions.

A *case* builds its request at any size. The work that the request asks for grows at most in proportion to that size, so
ten times the size should cost at most ten times as much. `test_growth.py` checks that by counting bytes, and
`python -m bench extremes` by measuring a real node.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from urllib.parse import urlencode

import numpy as np
import pyarrow as pa

from iotdb_cluster.client.session import Session
from tests.extremes import deletions, statements, writes
from tests.extremes.batches import BEGIN_MS, Batch, Shape
from tests.extremes.clients import (
    FINISHED,
    TIMEOUT_S,
    Request,
    Target,
    http_get,
    http_post,
    postgres_statement,
    thrift_call,
    thrift_statement,
)
from tests.extremes.messages import mqtt_messages
from tests.extremes.statements import Statement, each, nested
from tests.nodes.current_client import IDL

FACTOR = 10
_ROW_LIMIT = 100_000_000


@dataclass(frozen=True)
class Case:
    name: str
    usual: int
    build: Callable[[int, str, int], Request]
    """Makes the request for a size, the name of a new database, and a seed."""
    data: Callable[[int], Shape] | None = None
    """The rows that the database must have before the request of a size."""
    is_command: bool = False
    """A command has a process of its own, and nothing limits how many run at once."""

    def prepare(self, target: Target, size: int, database: str, seed: int) -> Request:
        """Write the rows that the request needs, and return the request."""
        if self.data is not None:
            _load(target, self.data(size), database)
        return self.build(size, database, seed)


def _load(target: Target, shape: Shape, database: str) -> None:
    """Write decimals, or strings if the shape has their length."""
    if shape.is_sparse:
        assert FINISHED == writes.records(Batch(shape, database, seed=0))(target)
        return
    batch = Batch(replace(shape, string_length=shape.string_length or 1), database, seed=0)
    values = pa.array(batch.values if shape.string_length else np.arange(len(batch.values)) + 0.5)
    count = len(batch.paths)
    columns = {
        "device": pa.DictionaryArray.from_arrays(np.repeat(np.arange(count), shape.rows), batch.paths),
        "time": np.tile(BEGIN_MS + np.arange(shape.rows), count),
    }
    columns |= zip(batch.names, map(values.take, np.tile(batch.cells.T, count)), strict=True)
    with Session(target.address, timeout_ms=1000 * TIMEOUT_S) as session:
        session.insert_table(pa.table(columns))


# ---- writes

SHAPES: Mapping[str, tuple[int, Callable[[int], Shape]]] = {
    "rows": (15_000, lambda n: Shape(rows=n, columns=2)),
    "rows with gaps": (2_000, lambda n: Shape(rows=n, columns=50, null_share=0.5)),
    "columns": (9_000, lambda n: Shape(rows=2, columns=n)),
    "sparse columns": (900, lambda n: Shape(rows=10 * n, columns=n, is_sparse=True)),
    "devices": (10_000, lambda n: Shape(devices=n)),
    "devices with own columns": (900, lambda n: Shape(devices=n, columns=n, is_sparse=True)),
    "databases": (100, lambda n: Shape(databases=n)),
    "depth": (6, lambda n: Shape(devices=3_000, depth=n)),
    "length of devices' names": (190, lambda n: Shape(devices=10_000, device_name_length=n)),
    "length of columns' names": (190, lambda n: Shape(columns=10_000, column_name_length=n)),
    "length of one string": (2_500_000, lambda n: Shape(string_length=n)),
    "length of strings": (2_500, lambda n: Shape(rows=1_000, string_length=n)),
}
"""The dimensions of a batch: the usual size of each, and the shape for a size."""

_SPARSE = {"sparse columns", "devices with own columns"}
_OF_DEVICES = {"devices", "devices with own columns", "databases", "depth", "length of devices' names"}
_OF_MANY_SERIES = {"depth", "length of devices' names", "length of columns' names"}
_OF_VALUES = {"rows", "rows with gaps", "length of one string", "length of strings"}


@dataclass(frozen=True)
class _Entrance:
    encode: writes.Encoder
    lacks: set[str]
    """The dimensions that its requests cannot have."""
    usual: Mapping[str, int]
    """The dimensions whose usual size is not that of `SHAPES`."""


_ENTRANCES = {
    "records": _Entrance(writes.records, set(), {}),
    "string records": _Entrance(writes.string_records, set(), {}),
    "records of 2020": _Entrance(writes.records_2020, set(), {}),
    "tablets": _Entrance(writes.tablets, _SPARSE, {"rows": 200_000, "rows with gaps": 10_000}),
    "tablet of 2020": _Entrance(writes.tablet_2020, _SPARSE | _OF_DEVICES | {"rows with gaps"}, {"rows": 200_000}),
    "new series": _Entrance(
        writes.new_series, _SPARSE | _OF_VALUES | _OF_MANY_SERIES, {"columns": 500, "devices": 500}
    ),
    "INSERT": _Entrance(
        writes.insert_statement,
        _SPARSE | _OF_DEVICES,
        {
            "rows": 3_500,
            "rows with gaps": 250,
            "columns": 4_000,
            "length of one string": 400_000,
            "length of strings": 400,
        },
    ),
    "lines": _Entrance(writes.lines, {"databases"}, {}),
    "compressed lines": _Entrance(writes.compressed_lines, set(SHAPES) - _OF_VALUES, {}),
    "REST tablet": _Entrance(writes.rest_tablet, _SPARSE | _OF_DEVICES, {"rows": 100_000, "rows with gaps": 7_000}),
    "REST records": _Entrance(writes.rest_records, set(), {}),
    "console import": _Entrance(writes.csv_upload, set(SHAPES) - {"rows", "columns", "devices"}, {"columns": 1_000}),
}
_COMMANDS = {
    "import of CSV": _Entrance(writes.csv_file, _SPARSE | {"databases"}, {"rows": 100_000, "columns": 3_000}),
    "import of JSON": _Entrance(writes.json_file, {"databases"}, {"columns": 900}),
    "import of Parquet": _Entrance(writes.parquet_file, _SPARSE | {"databases"}, {"rows": 100_000, "columns": 2_000}),
    "import of lines": _Entrance(writes.line_file, {"databases"}, {}),
    "MQTT": _Entrance(
        mqtt_messages,
        {"databases"},
        {
            "rows": 5_000,
            "columns": 900,
            "devices": 5_000,
            "length of columns' names": 9,
            "length of one string": 90_000,
        },
    ),
}


def write_case(name: str, usual: int, encode: writes.Encoder, shape: Callable[[int], Shape]) -> Case:
    return Case(name, usual, lambda size, database, seed: encode(Batch(shape(size), database, seed)))


def _write_cases() -> Iterator[Case]:
    for name, entrance in (_ENTRANCES | _COMMANDS).items():
        for dimension, (usual, shape) in SHAPES.items():
            if dimension not in entrance.lacks:
                case = write_case(f"{name}: {dimension}", entrance.usual.get(dimension, usual), entrance.encode, shape)
                yield replace(case, is_command=name in _COMMANDS)


# ---- statements

Sender = Callable[[str, str], Request]
"""Makes a request of the name of a database and a statement."""


def over_thrift(database: str, sql: str) -> Request:
    return thrift_statement(sql)


def _over_rest(database: str, sql: str) -> Request:
    return http_post("/rest/v2/query", {"sql": sql, "row_limit": _ROW_LIMIT})


def _over_rest_as_csv(database: str, sql: str) -> Request:
    return http_post("/rest/v2/query", {"sql": sql}, {"Accept": "text/csv"})


def _in_console(database: str, sql: str) -> Request:
    return http_post("/api/sql", sql.encode())


def _standard_over_http(database: str, sql: str) -> Request:
    return http_post(f"/api/standard_sql?database={database}", {"sql": sql, "row_limit": _ROW_LIMIT})


def statement_case(name: str, send: Sender, statement: Statement) -> Case:
    def build(size: int, database: str, seed: int) -> Request:
        return send(database, statement.text(size).replace("{db}", database))

    return Case(name, statement.usual, build, statement.data)


_OF_RESULTS = ("rows", "columns", "devices", "string length", "constant's length", "computed columns")
"""The dimensions in which the gateway, too, has more to do."""


def _statement_cases() -> Iterator[Case]:
    for dimension, statement in (statements.QUERIES | statements.CHANGES).items():
        yield statement_case(f"SQL: {dimension}", over_thrift, statement)
    for dimension, statement in statements.STANDARD_QUERIES.items():
        yield statement_case(f"standard SQL: {dimension}", postgres_statement, statement)
    for dimension in _OF_RESULTS:
        for name, send in {
            "REST query": _over_rest,
            "REST query as CSV": _over_rest_as_csv,
            "console": _in_console,
        }.items():
            yield statement_case(f"{name}: {dimension}", send, statements.QUERIES[dimension])
        if statement := statements.STANDARD_QUERIES.get(dimension):
            yield statement_case(f"standard SQL over HTTP: {dimension}", _standard_over_http, statement)


# ---- other calls


def _fleet(devices: int) -> Shape:
    return Shape(devices=devices)


def _series(count: int, database: str) -> list[str]:
    return [f"root.{database}.d{number}.s0" for number in range(count)]


def _raw_query(count: int, database: str, seed: int) -> Request:
    request = IDL.TSRawDataQueryReq(0, _series(count, database), 1_000, 0, 2 * BEGIN_MS, 1)
    return thrift_call("executeRawDataQueryV2", request)


def _last_query(count: int, database: str, seed: int) -> Request:
    return thrift_call("executeLastDataQueryV2", IDL.TSLastDataQueryReq(0, _series(count, database), 1_000, 0, 1))


def _deletion(count: int, database: str, seed: int) -> Request:
    return thrift_call("deleteData", IDL.TSDeleteDataReq(0, _series(count, database), 0, BEGIN_MS))


def _inserts(count: int, database: str, seed: int) -> Request:
    inserts = [f"INSERT INTO root.{database}.d0(time, s0) VALUES ({BEGIN_MS + at}, 1.5)" for at in range(count)]
    return thrift_call("executeBatchStatement", IDL.TSExecuteBatchStatementReq(0, inserts))


def _tagged_series(count: int, database: str, seed: int) -> Request:
    tags = {f"k{number}": f"v{number}" for number in range(count)}
    return thrift_call("createTimeseries", IDL.TSCreateTimeseriesReq(0, f"root.{database}.d0.s0", 4, 0, 0, tags=tags))


def _tag_keys(count: int, database: str, seed: int) -> Request:
    return http_post(f"/write?db={database}", each("m,k#=a v=1.5", count, "\n").encode())


def _measurements(count: int, database: str, seed: int) -> Request:
    return http_post(f"/write?db={database}", each("m#,k=a v=1.5", count, "\n").encode())


def _influx_databases(count: int, database: str, seed: int) -> Request:
    body = urlencode({"q": each(f"CREATE DATABASE {database}_#", count, ";")}).encode()
    return http_post("/query", body, {"Content-Type": "application/x-www-form-urlencoded"})


def _panel(count: int, database: str, seed: int) -> Request:
    body = {"expression": ["*"], "prefixPath": [f"root.{database}.*"], "startTime": 0, "endTime": 2 * BEGIN_MS}
    return http_post("/grafana/v1/query/expression", body)


def _nested_json(depth: int, database: str, seed: int) -> Request:
    rows = (f'{{"time": {BEGIN_MS + at}, "v": {nested("""{"k": @}""", depth, "1.5")}}}\n' for at in range(10_000))
    return writes.file_import("jsonl", "".join(rows).encode(), "--prefix", f"root.{database}.d0")


def _other_cases() -> Iterator[Case]:
    yield Case("raw query: paths", 190, _raw_query, _fleet)
    yield Case("last query: paths", 2_000, _last_query, _fleet)
    yield Case("deleteData: paths", 2_000, _deletion, _fleet)
    for then, build in {
        "reads": deletions.with_reads,
        "query": deletions.with_query,
        "pipe": deletions.with_pipe,
    }.items():
        for dimension, shape in {"sparse columns": deletions.sparse_device, "devices": deletions.sparse_fleet}.items():
            yield Case(f"DELETE by value and {then}: {dimension}", 200, build, shape, is_command=then == "pipe")
    yield Case("batch of statements: rows", 1_000, _inserts)
    yield Case("new series: tags", 40_000, _tagged_series)
    yield Case("lines: tag keys", 2_000, _tag_keys)
    yield Case("lines: measurements", 5_000, _measurements)
    yield Case("InfluxQL: databases", 90, _influx_databases)
    yield Case("Grafana: devices", 3_000, _panel, _fleet)
    yield Case("Grafana: rows", 90_000, _panel, lambda n: Shape(rows=n, columns=4))
    yield Case("metrics: devices", 900, lambda _, name, __: http_get(f"/metrics/series?path=root.{name}.**"), _fleet)
    yield Case("import of JSON: nesting", 4, _nested_json, is_command=True)


CASES = {case.name: case for cases in (_write_cases, _statement_cases, _other_cases) for case in cases()}
