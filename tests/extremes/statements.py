"""Statements that are extreme in one dimension, in IoTDB's SQL and in standard SQL, and the data that they read.

`{db}` stands for the name of the database. Its device is `d0`, or `d0`, `d1` and so on, with the series `s0`, `s1` and
so on.
"""

from collections.abc import Callable
from typing import NamedTuple

from tests.extremes.batches import BEGIN_MS, Shape


class Statement(NamedTuple):
    usual: int
    """The usual size. Ten times as much should be near a limit, or beyond it."""
    text: Callable[[int], str]
    data: Callable[[int], Shape]


def each(template: str, count: int, separator: str = ", ") -> str:
    """Repeat a template, with its number in the place of `#`."""
    return separator.join(template.replace("#", str(number)) for number in range(count))


def nested(template: str, count: int, innermost: str) -> str:
    """Put a template into its own `@` again and again."""
    before, after = template.split("@")
    return before * count + innermost + after * count


def _long(_: int) -> Shape:
    return Shape(rows=100_000)


def _strings(_: int) -> Shape:
    return Shape(rows=100_000, string_length=40)


def _one_string(_: int) -> Shape:
    return Shape(string_length=40)


def _wide(columns: int) -> Shape:
    return Shape(rows=20, columns=columns)


def _fleet(devices: int) -> Shape:
    return Shape(devices=devices, rows=5, columns=2)


_D, _ALL = "root.{db}.d0", "root.{db}.*"


def _windows(count: int) -> str:
    return f"GROUP BY ([{BEGIN_MS}, {BEGIN_MS + count}), 1ms)"


QUERIES = {
    "rows": Statement(300_000, lambda _: f"SELECT * FROM {_D}", lambda n: Shape(rows=n, columns=2)),
    "sorted rows": Statement(300_000, lambda _: f"SELECT s0 FROM {_D} ORDER BY s0", lambda n: Shape(rows=n)),
    "columns": Statement(5_000, lambda _: f"SELECT * FROM {_D}", _wide),
    "aggregated columns": Statement(5_000, lambda _: f"SELECT avg(*), max_value(*) FROM {_D}", _wide),
    "filled columns": Statement(2_000, lambda _: f"SELECT avg(*) FROM {_D} {_windows(200)} FILL(LINEAR)", _wide),
    "last of columns": Statement(5_000, lambda _: f"SELECT LAST * FROM {_D}", _wide),
    "devices": Statement(5_000, lambda _: f"SELECT * FROM {_ALL}", _fleet),
    "aligned devices": Statement(5_000, lambda _: f"SELECT * FROM {_ALL} ORDER BY time ALIGN BY DEVICE", _fleet),
    "devices by level": Statement(5_000, lambda _: f"SELECT avg(s0) FROM {_ALL} {_windows(100)}, LEVEL=1", _fleet),
    "tested devices": Statement(1_000, lambda _: f"SELECT s0 FROM {_ALL} WHERE s1 > 0", _fleet),
    "listed series": Statement(5_000, lambda _: "SHOW TIMESERIES root.{db}.**", _fleet),
    "paths": Statement(60, lambda n: f"SELECT s0 FROM {each('root.{db}.d#', n)}", _fleet),
    "wildcards": Statement(
        6, lambda n: f"SELECT s0 FROM root.{{db}}{'.**' * n}", lambda _: Shape(devices=300, depth=60)
    ),
    "pairs of columns": Statement(
        160, lambda _: f"SELECT * - * FROM {_D}", lambda n: Shape(rows=70_000, columns=round(n**0.5))
    ),
    "triples of columns": Statement(
        20_000, lambda _: f"SELECT * + * + * FROM {_D}", lambda n: _wide(round(n ** (1 / 3)))
    ),
    "computed columns": Statement(140, lambda n: f"SELECT {each('s0*#.5', n)} FROM {_D}", _long),
    "differences": Statement(70, lambda n: f"SELECT {each('diff(s0+#)', n)} FROM {_D}", _long),
    "computed aggregates": Statement(70, lambda n: f"SELECT {each('avg(s0+#)', n)} FROM {_D}", _long),
    "sort keys": Statement(70, lambda n: f"SELECT s0 FROM {_D} ORDER BY {each('s0+#', n)} LIMIT 5", _long),
    "terms": Statement(15, lambda n: f"SELECT {each('s0*#.5', n, '+')} FROM {_D}", _long),
    "conditions": Statement(80, lambda n: f"SELECT s0 FROM {_D} WHERE {each('s0+1=#', n, ' OR ')}", _long),
    "branches": Statement(80, lambda n: f"SELECT CASE {each('WHEN s0=# THEN #', n, ' ')} END FROM {_D}", _long),
    "listed values": Statement(280, lambda n: f"SELECT s0 FROM {_D} WHERE s0 IN ({each('#.5', n)})", _long),
    "nested functions": Statement(12, lambda n: f"SELECT {nested('abs(@+1)', n, 's0')} FROM {_D}", _long),
    "windows": Statement(500_000, lambda n: f"SELECT count(s0) FROM {_D} {_windows(n)}", _long),
    "overlapping windows": Statement(
        2_000,
        lambda n: f"SELECT avg(s0), stddev(s0) FROM {_D} GROUP BY ([{BEGIN_MS}, {BEGIN_MS + 50_000}), {n}ms, 1ms)",
        _long,
    ),
    "constant's length": Statement(3_000, lambda n: f"SELECT CASE WHEN s0>0 THEN '{'x' * n}' END FROM {_D}", _long),
    "joined constant's length": Statement(4_000, lambda n: f"SELECT concat(s0, '{'x' * n}') FROM {_D}", _strings),
    "joined strings": Statement(100, lambda n: f"SELECT concat({each('s0', n + 1)}) FROM {_D}", _strings),
    "replacement's length": Statement(3_000, lambda n: f"SELECT replace(s0, 'a', '{'x' * n}') FROM {_D}", _strings),
    "aggregated strings": Statement(
        3_000,
        lambda n: f"SELECT count(concat(s0, '{'x' * n}')) FROM {_D}",
        lambda _: Shape(rows=20_000, string_length=40),
    ),
    "alias's length": Statement(
        200, lambda n: f"SELECT s0 AS {'x' * n} FROM {_ALL} ALIGN BY DEVICE", lambda _: _fleet(2_000)
    ),
    "label's length": Statement(
        20_000, lambda n: f"SELECT concat(*, '{'x' * n}') FROM {_D}", lambda _: Shape(columns=5_000, string_length=5)
    ),
    "string length": Statement(
        250_000, lambda _: f"SELECT s0, upper(s0) FROM {_D}", lambda n: Shape(rows=20, string_length=n)
    ),
    "filled string's length": Statement(
        100_000,
        lambda _: f"SELECT last_value(s0) FROM {_D} {_windows(50_000)} FILL(PREVIOUS)",
        lambda n: Shape(string_length=n),
    ),
    "pattern's length": Statement(500, lambda n: f"SELECT s0 FROM {_D} WHERE s0 LIKE '{'%a' * n}'", _strings),
    "expression's length": Statement(
        500, lambda n: f"SELECT s0 FROM {_D} WHERE s0 REGEXP '{each('a#b', n, '|')}'", _strings
    ),
}
"""Statements of IoTDB's SQL that return rows."""

CHANGES = {
    "copied rows": Statement(
        200_000, lambda _: f"SELECT s0 INTO root.{{db}}.copy(s0) FROM {_D}", lambda n: Shape(rows=n)
    ),
    "copied devices": Statement(3_000, lambda _: f"SELECT * INTO root.{{db}}.copy.${{2}}(::) FROM {_ALL}", _fleet),
    "deletion in devices": Statement(5_000, lambda _: f"DELETE FROM {_ALL}.s0 WHERE time <= {BEGIN_MS}", _fleet),
    "deletion in columns": Statement(5_000, lambda _: f"DELETE FROM {_D}.* WHERE time <= {BEGIN_MS}", _wide),
    "deleted devices": Statement(5_000, lambda _: "DELETE TIMESERIES root.{db}.**", _fleet),
    "deleted columns": Statement(5_000, lambda _: f"DELETE TIMESERIES {_D}.s1*", _wide),
    "tags": Statement(140, lambda n: f"ALTER TIMESERIES {_D}.s0 UPSERT TAGS({each('k#=v#', n)})", _one_string),
    "attribute's length": Statement(
        400_000, lambda n: f"ALTER TIMESERIES {_D}.s0 UPSERT ATTRIBUTES(k='{'x' * n}')", _one_string
    ),
}
"""Statements of IoTDB's SQL that change something."""

STANDARD_QUERIES = {
    "rows": Statement(50_000, lambda _: "SELECT * FROM d0", lambda n: Shape(rows=n, columns=2)),
    "sorted rows": Statement(
        300_000, lambda _: "SELECT s0 FROM d0 ORDER BY s0, time OFFSET 1000000000", lambda n: Shape(rows=n)
    ),
    "columns": Statement(1_000, lambda _: "SELECT * FROM d0", _wide),
    "computed columns": Statement(140, lambda n: f"SELECT {each('s0*#.5', n)} FROM d0 LIMIT 5000", _long),
    "aggregates": Statement(140, lambda n: f"SELECT {each('avg(s0+#)', n)} FROM d0", _long),
    "listed values": Statement(15_000, lambda n: f"SELECT count(*) FROM d0 WHERE s0 IN ({each('#', n, ',')})", _long),
    "elements of an array": Statement(
        9_000, lambda n: f"SELECT count(*) FROM d0 WHERE s0 = ANY('{{{each('#', n, ',')}}}')", _long
    ),
    "listed rows": Statement(5_000, lambda n: f"SELECT count(*) FROM (VALUES {each('(#)', n)}) AS t(n)", _one_string),
    "conditions": Statement(200, lambda n: f"SELECT count(*) FROM d0 WHERE {each('s0+1=#', n, ' OR ')}", _long),
    "branches": Statement(200, lambda n: f"SELECT max(CASE {each('WHEN s0=# THEN #', n, ' ')} END) FROM d0", _long),
    "nested functions": Statement(10, lambda n: f"SELECT max({nested('abs(@+1)', n, 's0')}) FROM d0", _long),
    "nested subqueries": Statement(
        8, lambda n: f"SELECT max(s0) FROM {nested('(SELECT s0+1 AS s0 FROM @) t', n, 'd0')}", _long
    ),
    "unions": Statement(20, lambda n: each("SELECT max(s0)+# FROM d0", n, " UNION ALL "), _long),
    "joins": Statement(4, lambda n: f"SELECT count(*) FROM d0 {each('JOIN d0 t# USING (time)', n, ' ')}", _long),
    "statements": Statement(200, lambda n: each("SELECT #", n, ";"), _one_string),
    "constant's length": Statement(90_000, lambda n: f"SELECT s0 || '{'x' * n}' FROM d0 LIMIT 5000", _strings),
    "repeated string": Statement(5_000_000, lambda n: f"SELECT repeat(s0, {n}) FROM d0", _one_string),
    "repeated strings": Statement(2_000, lambda n: f"SELECT repeat(s0, {n}) FROM d0 LIMIT 5000", _strings),
    "padded string": Statement(100_000_000, lambda n: f"SELECT length(lpad(s0, {n}, 'x')) FROM d0", _one_string),
    "aggregated strings": Statement(
        100, lambda n: f"SELECT length(string_agg(repeat(s0, {n}), ',')) FROM d0", _strings
    ),
    "generated rows": Statement(
        5_000_000, lambda n: f"SELECT count(DISTINCT n) FROM generate_series(1, {n}) AS t(n)", _one_string
    ),
    "string length": Statement(
        250_000, lambda _: "SELECT s0, upper(s0) FROM d0", lambda n: Shape(rows=20, string_length=n)
    ),
}
