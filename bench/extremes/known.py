"""Requests that have once exhausted or stalled a node, and large batches that must still be accepted."""

from dataclasses import replace
from typing import NamedTuple

from iotdb_cluster.types.schema import DataType
from tests.extremes import writes
from tests.extremes.batches import Batch, Shape
from tests.extremes.cases import CASES, Case, over_thrift, statement_case
from tests.extremes.clients import (
    FINISHED,
    Ending,
    Outcome,
    Request,
    Target,
    command_outcome,
    run_program,
    thrift_statement,
)
from tests.extremes.statements import Statement, each, nested


class Known(NamedTuple):
    """A case at the size `case.usual`."""

    case: Case
    must_finish: bool = False
    at_once: int = 1
    with_restart: bool = False


def _generated(name: str, size: int) -> Case:
    return replace(CASES[name], name=f"{name}, {size:,}", usual=size)


def _write(name: str, encode: writes.Encoder, **dimensions: float) -> Case:
    shape = Shape(**dimensions, number_type=DataType.DOUBLE)
    return Case(name, 1, lambda _, database, seed: encode(Batch(shape, database, seed)))


def _import(name: str, encode: writes.Encoder, **dimensions: float) -> Case:
    return replace(_write(name, encode, **dimensions), is_command=True)


def _configuration(name: str, text: str) -> Case:
    def read(target: Target) -> Outcome:
        (target.directory / "iotdb-cluster.yaml").write_text(f"{text}\n")
        return command_outcome(*run_program(["--folder", "--conf", str(target.directory)], "iotdb_cluster"))

    return Case(f"configuration: {name}", 1, lambda *_: read, is_command=True)


def _attributes(count: int, database: str, seed: int) -> Request:
    def send(target: Target) -> Outcome:
        for number in range(count):
            text = f"{number}".ljust(4_000_000, "x")
            sql = f"ALTER TIMESERIES root.{database}.d0.s{number} UPSERT ATTRIBUTES(note='{text}')"
            if (outcome := thrift_statement(sql)(target)).ending is not Ending.FINISHED:
                return outcome
        return FINISHED

    return send


_REPLACEMENTS = Statement(
    8,
    lambda n: (
        f"""SELECT {nested("replace(@, 'a', 'aaaaaaaaaa')", n, f"concat(s0, '{'a' * 40}')")} FROM root.{{db}}.d0"""
    ),
    lambda _: Shape(string_length=1),
)
_ALIASES = "a0: &a0 x\n" + "".join(f"a{n + 1}: &a{n + 1} [{each(f'*a{n}', 10)}]\n" for n in range(7))

KNOWN = [
    Known(_generated("SQL: pairs of columns", 1_600), must_finish=True),
    *(Known(_generated("SQL: computed columns", size), must_finish=True) for size in (140, 1_400)),
    *(Known(_generated("SQL: constant's length", size), must_finish=True) for size in (3_000, 30_000)),
    Known(_generated("SQL: joined constant's length", 40_000), must_finish=True),
    Known(statement_case("SQL: eight nested replacements", over_thrift, _REPLACEMENTS)),
    Known(_write("records: 10,000 devices of 62 levels", writes.records, devices=10_000, depth=60)),
    Known(_write("records: 60,000 devices of 62 levels", writes.records, devices=60_000, depth=60), with_restart=True),
    Known(Case("SQL: 250 attributes of 4 MB", 250, _attributes, lambda n: Shape(columns=n)), with_restart=True),
    Known(_write("lines: 30,000 fields", writes.lines, columns=30_000), must_finish=True),
    Known(_write("lines: 300,000 fields", writes.lines, columns=300_000)),
    Known(_write("lines: 2 million fields in 30 MB", writes.lines, columns=2_100_000)),
    Known(_write("REST tablet: 990,000 columns", writes.rest_tablet, columns=990_000)),
    Known(
        _write("REST tablet: 39,000 rows, half null", writes.rest_tablet, rows=39_000, columns=100, null_share=0.5),
        must_finish=True,
        at_once=4,
    ),
    Known(_write("tablet: 5,000 columns", writes.tablets, columns=5_000), must_finish=True),
    Known(_write("tablet: 50,000 columns", writes.tablets, columns=50_000), must_finish=True),
    Known(_write("tablet: 490,000 columns", writes.tablets, columns=490_000)),
    Known(
        _write("tablet: 1 million short strings", writes.tablets, rows=10_000, columns=100, string_length=2),
        must_finish=True,
    ),
    Known(_write("tablet: 11 million short strings", writes.tablets, rows=110_000, columns=100, string_length=1)),
    Known(_write("records: 20,000 devices", writes.records, devices=20_000), must_finish=True),
    Known(_write("records: 195,000 devices", writes.records, devices=195_000), must_finish=True),
    *(Known(_generated("records: databases", size)) for size in (1_000, 10_000)),
    *(Known(_generated("standard SQL: listed values", size), must_finish=True) for size in (1_500, 15_000)),
    Known(_generated("standard SQL: listed values", 150_000)),
    Known(_generated("standard SQL: repeated string", 50_000_000)),
    *(
        Known(
            _import(f"import of JSON: {keys:,} keys", writes.json_file, rows=rows, columns=keys, is_sparse=True),
            must_finish=True,
        )
        for rows, keys in ((10_000, 999), (100_000, 9_990))
    ),
    *(
        Known(_import(f"import of CSV: {count:,} columns", writes.csv_file, rows=20, columns=count), must_finish=True)
        for count in (1_000, 10_000, 99_000)
    ),
    Known(_configuration("2,000 nested lists", f"seed_nodes: {nested('[@]', 2_000, 'x')}")),
    Known(_configuration("seven levels of aliases", f"{_ALIASES}seed_nodes: *a7")),
    Known(_write("tablet: 50 MB", writes.tablets, rows=570_000, columns=10), must_finish=True, at_once=4),
    Known(_write("lines: 150,000", writes.lines, devices=100, rows=1_500, columns=10), must_finish=True, at_once=4),
    Known(_write("tablet: 10,000 series", writes.tablets, rows=100, columns=10_000), must_finish=True, at_once=4),
]
