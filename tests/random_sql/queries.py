"""SELECTs with expressions, FILL, ORDER BY and tags, in both dialects, as our own client sends them.

`Query` has an oracle. `Consistent` needs none: it compares answers with each other.
"""

import math
import random
import statistics
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace
from fractions import Fraction
from typing import Any

from tests.random_sql.cluster import NODES, Cluster, Refused
from tests.random_sql.database import Database, Mistake
from tests.random_sql.expressions import Row, Term, Terms, name
from tests.random_sql.oracle import FIRST_TIME, LAST_TIME, as_float32, end_of, rank, starts_of
from tests.random_sql.select import Windows
from tests.random_sql.steps import Wrong

DIALECTS = ("current", "2020")
OF_TAGS = ("count", "sum", "avg", "min_value", "max_value", "extreme", "stddev")
FUNCTIONS = (*OF_TAGS, "first_value", "last_value", "max_by", "min_by", "mode")
OF_STRINGS = ("count", "first_value", "last_value", "mode")
ORDERS = ("", "TIME DESC", "DEVICE DESC", "DEVICE, TIME DESC", "TIME, DEVICE DESC", "TIME DESC, DEVICE")

Rows = list[list[Any]]
"""Each row has the time, the device or the tag, and then the cells."""


@dataclass(frozen=True)
class Tag:
    """Gives a series its tag `hall`."""

    path: str
    hall: str

    def __str__(self) -> str:
        return f"ALTER TIMESERIES {self.path} UPSERT TAGS(hall={self.hall})"

    def apply(self, database: Database) -> None:
        if self.path not in database.series:
            raise Mistake(f"there is no series {self.path}")
        database.series[self.path].hall = self.hall

    def play(self, cluster: Cluster, database: Database) -> None:
        cluster.session(0, "current").execute(str(self))


@dataclass(frozen=True)
class Query:
    """`items` are functions, or empty texts, with their arguments. `parts` is `DEVICE`, `TAGS` or empty."""

    dialect: str
    node: int
    devices: tuple[str, ...]
    types: tuple[tuple[str, str], ...]
    items: tuple[tuple[str, Term], ...]
    parts: str = ""
    where: Term | None = None
    windows: Windows | None = None
    fill: str = ""
    order: str = ""
    limit: tuple[int, int] | None = None
    source: str = ""
    """A pattern for FROM that matches just these devices. Without it, they are listed."""

    def __str__(self) -> str:
        return f"{self.text()}  -- {self.dialect}"

    def text(self, where: str = "{}") -> str:
        """The statement. `where` is a form around its condition."""
        items = [f"{each}({'time, ' * each.endswith('_by')}{term})" if each else str(term) for each, term in self.items]
        words = [f"SELECT {', '.join(items)} FROM {self.source or ', '.join(self.devices)}"]
        if self.where:
            words.append(f"WHERE {where.format(self.where)}")
        if self.parts == "TAGS":
            words.append(f"{self.windows}, TAGS(hall)" if self.windows else "GROUP BY TAGS(hall)")
        elif self.windows:
            words.append(str(self.windows))
        words += [f"FILL({self.fill})"] * bool(self.fill) + [f"ORDER BY {self.order}"] * bool(self.order)
        if self.limit:
            words.append(f"LIMIT {self.limit[0]} OFFSET {self.limit[1]}")
        return " ".join([*words, *["ALIGN BY DEVICE"] * (self.parts == "DEVICE")])

    def apply(self, database: Database) -> None:
        for measurement, data_type in self.types:
            found = database.series.get(f"{self.devices[0]}.{measurement}")
            if found is None or found.data_type != data_type:
                raise Mistake(f"{self.devices[0]} has no {measurement} of type {data_type}")

    def play(self, cluster: Cluster, database: Database) -> None:
        found = self.ask(cluster, database)
        if found is not None and not self.agree(expected := _answer(self, database), found, database):
            raise Wrong(f"expected {str(expected)[:1500]}\nfound    {str(found)[:1500]}")

    def ask(self, cluster: Cluster, database: Database, where: str = "{}") -> Rows | None:
        """The rows. None if the query is rightly refused, because it would round a large integer."""
        try:
            rows = cluster.rows(self.text(where), self.node, self.dialect)
        except Refused as refusal:
            has_sum = any(function in ("sum", "avg") for function, _ in self.items)
            if f"CAST(... AS {'DOUBLE' if has_sum else 'INT64'})" in str(refusal) and self._scale(database) >= 2**53:
                return None
            raise
        rows = [[0, *row] if self.items[0][0] and not self.windows else list(row) for row in rows]
        rows = rows if self.parts else [[time, self.devices[0], *cells] for time, *cells in rows]
        return sorted(rows, key=lambda row: row[:2]) if self.parts == "TAGS" else rows

    def agree(self, expected: Rows, found: Rows, database: Database) -> bool:
        """Stored values must be equal. The last digits of computed ones depend on the order of the steps."""
        is_exact = [True, True] + [
            (term.op == "name" or each in ("count", "max_by", "min_by"))
            and each not in ("sum", "avg", "stddev")
            and self.fill != "linear"
            for each, term in self.items
        ]
        error = 1e-6 * self._scale(database)

        def same(one: Any, other: Any, exact: bool) -> bool:
            if one is None or other is None or exact or isinstance(one, str | bool) or not math.isfinite(one):
                # Our client gives a FLOAT as the shortest decimal that means it.
                return rank(one) in (
                    rank(other),
                    isinstance(other, float) and abs(other) < 1e38 and rank(as_float32(other)),
                )
            return bool(abs(one - other) <= (1 if isinstance(other, int) else error))

        pairs = zip(expected, found, strict=False)
        return len(expected) == len(found) and all(all(map(same, *pair, is_exact, strict=False)) for pair in pairs)

    def _scale(self, database: Database) -> float:
        paths = [f"{device}.{each}" for device in self.devices for _, term in self.items for each in term.names]
        values = [value for path in paths if path in database.series for value in database.series[path].points.values()]
        return max([1, *(abs(value) for value in values if not isinstance(value, str) and math.isfinite(value))])


@dataclass(frozen=True)
class Consistent:
    """Two checks that need no oracle, for a query with a condition."""

    query: Query

    def __str__(self) -> str:
        return f"consistent: {self.query}"

    def apply(self, database: Database) -> None:
        self.query.apply(database)

    def play(self, cluster: Cluster, database: Database) -> None:
        query = self.query
        pushed, tested = (query.ask(cluster, database, form) for form in ("{}", "CASE WHEN {} THEN true END"))
        if pushed is not None and tested is not None and not query.agree(pushed, tested, database):
            raise Wrong(f"with pushdown {str(pushed)[:1500]}\nwithout       {str(tested)[:1500]}")
        every = f"SELECT * FROM {query.devices[0]}"
        parts = [
            [row[0] for row in cluster.rows(every + condition.format(query.where), query.node, query.dialect)]
            for condition in ("", " WHERE {}", " WHERE NOT ({})", " WHERE ({}) IS NULL")
        ]
        if parts[0] != sorted(parts[1] + parts[2] + parts[3]):
            raise Wrong(f"the times of all rows, and where it is true, false and null, are {str(parts)[:3000]}")


def drawn(
    draw: random.Random, database: Database, times: list[int], windows: Windows, source: str = ""
) -> Query | Consistent:
    """A query of some devices whose measurements have the same types. A `source` matches all devices, which do."""
    of_device: dict[str, dict[str, str]] = {}
    for series in database.series.values():
        of_device.setdefault(series.device, {})[series.measurement] = series.data_type
    first = min(of_device) if source else draw.choice(list(of_device))
    types = of_device[first]
    terms, parts = Terms(draw, types, times), draw.choice(("", "DEVICE", "DEVICE", "TAGS"))
    parts = "DEVICE" if parts == "TAGS" and not terms.numbers else parts
    if parts == "TAGS":
        arguments = [name(draw.choice(terms.numbers))] * 3
    else:
        arguments = [terms.number() if terms.numbers else name(draw.choice(list(types))) for _ in range(3)]
    is_aggregated = parts == "TAGS" or (terms.numbers and draw.random() < 0.5)
    functions = (OF_TAGS if parts == "TAGS" else FUNCTIONS) if is_aggregated else ("",)
    chosen = [(draw.choice(functions), each) for each in arguments]
    if parts != "TAGS" and terms.strings and draw.random() < 0.5:
        chosen[-1] = draw.choice(OF_STRINGS) if is_aggregated else "", terms.string()
    items = tuple(dict.fromkeys(chosen))
    alike = [
        device
        for device, own in of_device.items()
        if device > first and all(own.get(each, types[each]) == types[each] for each in types)
        if parts == "DEVICE" or (parts == "TAGS" and arguments[0].names <= own.keys())
    ]
    devices = (first, *sorted(alike)[: None if source else 3])
    query = Query(draw.choice(DIALECTS), draw.randrange(NODES), devices, tuple(types.items()), items, parts)
    if parts and draw.random() < 0.8:
        query = replace(query, source=source)
    if is_aggregated and draw.random() < 0.7:
        query = replace(query, windows=windows)
    if query.windows or not is_aggregated:
        orders = ORDERS if parts == "DEVICE" else ORDERS[:2] if not parts else ORDERS[:1]
        query = replace(query, fill=draw.choice(("", "previous", "linear")), order=draw.choice(orders))
    if parts != "TAGS" and draw.random() < 0.3:
        query = replace(query, limit=(draw.randint(1, 20), draw.choice((1, 5))))
    if draw.random() < 0.3:
        return query
    query = replace(query, where=terms.condition())
    return Consistent(query) if draw.random() < 0.4 else query


def simpler(query: Query) -> Iterator[Query]:
    """The same query with one thing less."""
    for less in ({"limit": None}, {"order": ""}, {"fill": ""}, {"devices": query.devices[:1], "source": ""}):
        if replace(query, **less) != query:
            yield replace(query, **less)
    for at in range(len(query.items) if len(query.items) > 1 else 0):
        yield replace(query, items=query.items[:at] + query.items[at + 1 :])
    if query.where and query.where.op in ("AND", "OR", "NOT"):
        yield from (replace(query, where=term) for term in query.where.arguments)


# ---- the oracle


def _answer(query: Query, database: Database) -> Rows:
    parts: dict[str, list[list[Row] | None]] = {}
    """For each device or tag, and each item: the rows that count, or None if a series is missing."""
    for device in _devices_in_order(query, database):
        own = {each.measurement: each for each in database.series.values() if each.device == device}
        has = [term.names <= own.keys() for _, term in query.items]
        names = {each for (_, term), is_there in zip(query.items, has, strict=True) if is_there for each in term.names}
        read = [own[each] for each in names | (query.where.names if query.where else set()) if each in own]
        rows: list[Row] = [
            {"time": time, **{each.measurement: each.points[time] for each in read if time in each.points}}
            for time in sorted({time for each in read for time in each.points})
        ]
        rows = [row for row in rows if query.where is None or query.where.value(row, query.dialect)]
        if any(has):
            known = parts.setdefault(own[min(names)].hall if query.parts == "TAGS" else device, [None] * len(has))
            known[:] = [
                [*(before or ()), *rows] if is_there else None for before, is_there in zip(known, has, strict=True)
            ]
    found: Rows = []
    for label, inputs in parts.items():
        cells = _rows_of(query, label, inputs)
        found += _filled(cells, query)
    for key in reversed(("TIME, DEVICE" if query.parts == "TAGS" else query.order).split(", ")):
        if key:
            found.sort(key=lambda row, key=key: row[key.startswith("DEVICE")], reverse=key.endswith("DESC"))
    return found[query.limit[1] :][: query.limit[0]] if query.limit else found


def _devices_in_order(query: Query, database: Database) -> list[str]:
    """In the 2020 dialect, the devices of a pattern come in the order in which the selected paths meet them."""
    if not query.source or query.dialect != "2020":
        return list(query.devices)
    names = [name for _, term in query.items for name in term.names_in_order]
    return list(dict.fromkeys(each for name in names for each in query.devices if f"{each}.{name}" in database.series))


def _rows_of(query: Query, label: str, inputs: list[list[Row] | None]) -> Rows:
    items, windows = list(zip(query.items, inputs, strict=True)), query.windows
    if not query.items[0][0]:
        every = next(rows for rows in inputs if rows is not None)
        found = [
            [row["time"], label, *[None if own is None else _cell(term, row, query) for (_, term), own in items]]
            for row in every
        ]
    else:
        spans = (
            [(at, at, end_of(at, windows)) for at in starts_of(windows)] if windows else [(0, FIRST_TIME, LAST_TIME)]
        )
        found = [
            [time, label, *[_aggregate(*item, own, first, last, query) for item, own in items]]
            for time, first, last in spans
        ]
    drops_empty = query.dialect == "2020" and not windows
    return [row for row in found if not drops_empty or any(cell is not None for cell in row[2:])]


def _cell(term: Term, row: Row, query: Query) -> Any:
    value = term.value(row, query.dialect)
    return value if value is None or isinstance(value, str) or term.op == "name" else float(value)


def _aggregate(function: str, term: Term, rows: list[Row] | None, first: int, last: int, query: Query) -> Any:
    if rows is None:
        return None
    points = [(row["time"], _cell(term, row, query)) for row in rows if first <= int(row["time"]) <= last]
    points = [point for point in points if point[1] is not None]
    values = [value for _, value in points]
    if function == "count" or not values:
        return len(values) if function == "count" else 0.0 if (function, query.dialect) == ("sum", "2020") else None
    if function == "mode":
        counts = Counter(map(rank, values))
        return max(values, key=lambda value: counts[rank(value)])
    if function in ("first_value", "last_value"):
        return values[0 if function == "first_value" else -1]
    numbers = [point for point in points if not math.isnan(point[1])]
    ranked = numbers if numbers and query.dialect == "current" else points
    least, greatest = (choose(ranked, key=lambda point: rank(point[1])) for choose in (min, max))
    if function == "stddev" and len(values) > 1:
        return statistics.stdev(values) if all(map(math.isfinite, values)) else math.nan
    total = sum(map(float, values))
    return {
        "sum": total, "avg": total / len(values),
        "min_value": least[1], "max_value": greatest[1], "min_by": least[0], "max_by": greatest[0],
        "extreme": least[1] if abs(least[1]) > abs(greatest[1]) else greatest[1], "stddev": None,
    }[function]  # fmt: skip


def _filled(rows: Rows, query: Query) -> Rows:
    for place in range(2, 2 + len(query.items)) if query.fill else ():
        known = [at for at, row in enumerate(rows) if row[place] is not None]
        for before, after in zip(known, [*known[1:], len(rows)], strict=False):
            for at in range(before + 1, after):
                if query.fill == "previous":
                    rows[at][place] = rows[before][place]
                elif after < len(rows) and not isinstance(rows[before][place], str | bool):
                    (start, low), (end, high) = sorted((rows[each][0], rows[each][place]) for each in (before, after))
                    value = low + (high - low) * Fraction(rows[at][0] - start, end - start)
                    rows[at][place] = int(value) if isinstance(low, int) else value
    return rows
