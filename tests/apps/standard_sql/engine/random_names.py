"""Random queries in which names compete: aliases with the names of columns, USING, WITH and whole rows. And lists.

An alias may hide a column, or have another type than its use needs. So PostgreSQL refuses many of these queries.
"""

from datetime import timedelta

import pyarrow as pa

from iotdb_cluster.apps.standard_sql.engine import Parameter
from tests.apps.standard_sql.engine.random_queries import Queries

_NUMBERS = ["x", "n", "k"]
_NAMES = ["time", "line", "site", *_NUMBERS]
_JOINS = ["JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"]
_ONE_ORDER = "m.time, m.line, m.site"


class NameQueries(Queries):
    def __iter__(self):
        return self

    def __next__(self) -> str:
        forms = [self._sorted, self._grouped, self._renamed, self._correlated, self._using, self._using]
        return self._pick([*forms, self._with_names, self._whole_rows, self._united])()

    # -- parts ---------------------------------------------------------------------------------------------------------

    def _name(self, names=_NAMES) -> str:
        name = self._pick(names)
        return self._pick([name, name, name.upper(), f'"{name}"', f'"{name.title()}"', f'"{name.title()}"'])

    def _computed(self) -> str:
        number = self._pick(_NUMBERS)
        of_numbers = [f"-{number}", f"floor({number} / 10)", f"abs({number})", number]
        of_others = ["to_char(time, 'HH24:MI')", "date_trunc('day', time)", "upper(site)", "line", "time::date"]
        return self._pick(of_numbers + of_others)

    def _items(self, count: int = 2) -> tuple[str, list[str]]:
        """A list of selected expressions, and their aliases."""
        aliases = [self._name() for _ in range(count)]
        return ", ".join(f"{self._computed()} AS {alias}" for alias in aliases), aliases

    def _use(self, aliases: list[str]) -> str:
        """An alias, or a name that differs from it only in case, or any other name."""
        alias = self._pick(aliases)
        return self._pick([alias, alias, alias.strip('"').lower(), self._name()])

    def _sort_key(self, aliases: list[str]) -> str:
        name = self._use(aliases)
        key = self._pick([name, name, name, f"({name})", f"{name} IS NULL", f"-{name}", f"coalesce({name})"])
        return f"{key} {self._pick(['ASC', 'DESC'])}"

    def _small(self) -> str:
        """A relation whose columns have the names of `m`, but sometimes another case or type."""
        numbers = ["k", "k::bigint AS k", "k::numeric(9, 1) AS k", "k / 2.0 AS k", "k::float8 AS k", 'k AS "K"']
        times = ["time", "time", "time::date AS time", "time::timestamp AS time", 'time AS "Time"']
        items = self._some([self._pick(numbers), self._pick(times), "line", "site", 's AS "Line"'], 2, 4)
        return f"(SELECT {', '.join(items)} FROM e {self._where()} ORDER BY e.time, e.line LIMIT 12)"

    # -- queries -------------------------------------------------------------------------------------------------------

    def _sorted(self) -> str:
        items, aliases = self._items()
        key = self._use(aliases)
        order = f"{self._sort_key(aliases)}, {_ONE_ORDER}"
        return self._pick(
            [
                f"SELECT {items}, f FROM m {self._where()} ORDER BY {order} {self._limit()}",
                f"SELECT {items}, * FROM m {self._where()} ORDER BY {order} {self._limit()}",
                f"(SELECT {items} FROM m {self._where()}) ORDER BY {order} {self._limit()}",
                f"SELECT DISTINCT ON ({key}) {items}, f FROM m {self._where()} ORDER BY {key}, {order}",
                f"SELECT DISTINCT ON (line, site) {items} FROM m ORDER BY line, site, time DESC, {_ONE_ORDER}",
                f"SELECT {items}, rank() OVER (ORDER BY {self._sort_key(aliases)}) FROM m {self._where()}",
            ]
        )

    def _grouped(self) -> str:
        value, alias, total = self._computed(), self._name(), self._name()
        aliases = [alias, total]
        key = self._pick(["1", value, self._use(aliases), f"1, {self._use(aliases)}", f"ROLLUP ({self._use(aliases)})"])
        tested = self._pick([value, self._use(aliases), f"max({self._use(aliases)})"])
        having = self._pick(
            ["", f"HAVING {tested} > 1", f"HAVING {tested} IS NOT NULL", f"HAVING {tested}::text > '2'"]
        )
        order = self._pick(["", f"ORDER BY {self._sort_key(aliases)}, 1, 2 {self._limit()}"])
        aggregate = self._pick(["count(*)", "sum(k)", "max(time)", "sum(12 / k) FILTER (WHERE k <> 0)"])
        return (
            f"SELECT {value} AS {alias}, {aggregate} AS {total} FROM m {self._where()} GROUP BY {key} {having} {order}"
        )

    def _renamed(self) -> str:
        items, aliases = self._items(3)
        inner = self._pick([f"SELECT {items} FROM m", f"SELECT {items}, m.* FROM m", f"SELECT DISTINCT {items} FROM m"])
        listed = self._pick(["", "", f"({self._name()})", f"({self._name()}, {self._name()})"])
        used = self._pick(["", "q."]) + self._use(aliases)
        outer = self._pick([f"* FROM {{}} WHERE {used} IS NOT NULL", f"{used}, count(*) FROM {{}} GROUP BY 1"])
        return self._pick(
            [
                "SELECT " + outer.replace("{}", f"({inner} {self._where()}) q{listed}"),
                f"WITH q{listed} AS ({inner} {self._where()}) SELECT " + outer.replace("{}", "q"),
            ]
        )

    def _correlated(self) -> str:
        items, aliases = self._items()
        used = self._use(aliases)
        inner = f"(SELECT {items} FROM m WHERE k = 2 ORDER BY {_ONE_ORDER} LIMIT 5)"
        alias = self._pick(["q", "e", '"E"'])
        return self._pick(
            [
                f"SELECT time, (SELECT count(*) FROM {inner} {alias} WHERE {used}::text > e.k::text) FROM e",
                f"SELECT time, (SELECT max({used}::text || k) FROM {inner} {alias}) FROM e {self._where()}",
                f"SELECT k, q.* FROM e, LATERAL (SELECT {items} WHERE {used} IS NOT NULL) q {self._where('e.')}",
                f"SELECT time FROM e WHERE EXISTS (SELECT {items} FROM {inner} {alias} WHERE {used} IS NULL)",
            ]
        )

    def _using(self) -> str:
        left, right = self._some(["m", self._pick(["e", self._small()]), self._small()], 2, 2)
        names = ", ".join(self._some(["time", "line", "k", "site"], 1, 2))
        join = self._pick([f"{self._pick(_JOINS)} {right} b USING ({names})"] * 4 + [f"NATURAL JOIN {right} b"])
        if "(SELECT" not in left + right and "time" not in names:
            left = self._small()
        third = self._pick(["", "", f"{self._pick(_JOINS)} {self._small()} c USING ({self._pick(['k', 'time'])})"])
        source = self._pick(["{0} a {1} {2}"] * 3 + ["({0} a {1}) {2}", "({0} a {1}) j {2}"]).format(left, join, third)
        return self._pick(
            [
                f"SELECT * FROM {source}",
                f"SELECT * FROM {source} {self._where()}",
                f"SELECT k / 2, b.* FROM {source} WHERE k > -2",
                f"SELECT {names}, count(*) FROM {source} GROUP BY {names}",
                f"SELECT z / 2, count(*) FROM (SELECT * FROM {source}) q(z) GROUP BY 1",
            ]
        )

    def _with_names(self) -> str:
        first, second, read = (self._name(["m", "e"]) for _ in range(3))
        body = f"SELECT * FROM {self._name(['m', 'e'])} {self._where()}"
        counted = f"SELECT count(*), max(time) FROM {read} {self._where()}"
        return self._pick(
            [
                f"WITH {first} AS ({body}) {counted}",
                f"WITH {first} AS ({body}), {second} AS (SELECT * FROM {read} WHERE k > 0) {counted}",
                f"WITH {first} AS ({body}) SELECT * FROM (WITH {second} AS (TABLE {first}) {counted}) q, ({counted}) r",
            ]
        )

    def _whole_rows(self) -> str:
        partner = self._pick(
            [
                "e b ON b.time = m.time AND b.line = m.line",
                f"(SELECT time, k FROM e {self._where()}) b ON b.time = m.time",
                "LATERAL (SELECT k FROM e WHERE e.time = m.time) b ON true",
                "(VALUES ('a', 1, true), ('b', NULL, NULL), (NULL, NULL, NULL)) b(line, k, ok) USING (line)",
            ]
        )
        source = f"m {self._pick(_JOINS)} {partner}"
        row = self._pick(["b", "b", "b.*", "m"])
        test = f"{row} IS {self._pick(['', 'NOT '])}NULL"
        return self._pick(
            [
                f"SELECT m.site, count({row}), count(DISTINCT b) FROM {source} {self._where('m.')} GROUP BY 1",
                f"SELECT m.time, b.k FROM {source} WHERE {self._pick([test, f'NOT {test}'])}",
                f"SELECT count(*) FILTER (WHERE {test}) AS c, count(b) AS b FROM {source} HAVING count(b) >= 0",
                f"SELECT m.time, (b).k FROM {source} {self._where('m.')}",
                f"SELECT q::text FROM (SELECT time, s, ok, x, k FROM e {self._where()}) q",
            ]
        )

    def _united(self) -> str:
        value, first, second = self._computed(), self._name(), self._name()
        parts = [f"SELECT {value} AS {first}, -k AS {second} FROM {table} {self._where()}" for table in "me"]
        order = f"{self._use([first, second])} DESC, 1, 2"
        return f"{parts[0]} {self._pick(['UNION', 'UNION ALL', 'EXCEPT'])} {parts[1]} ORDER BY {order} {self._limit()}"

    def with_list(self) -> tuple[str, list[Parameter]]:
        """A query that compares with the members of its parameter, or with these members in another form."""
        hours = [self._pick(self._moments) + timedelta(hours=self._random.randint(-24, 24)) for _ in range(8)]
        hours = [each.replace(minute=0) for each in hours]
        times = ["time", "date_trunc('day', time)", "date_trunc('hour', time)", "time::date", "time::timestamp"]
        values, kind, members = self._pick(
            [
                (times, pa.date32(), [each.date() for each in hours[:2]]),
                (times, pa.timestamp("us"), [each.replace(tzinfo=None) for each in hours]),
                (times, pa.timestamp("us", "UTC"), hours),
                (["k", "n", "x", "f", "k / 2.0"], pa.int16(), [1, 2, -4]),
                (["k", "n", "x", "f", "k / 2.0"], pa.float64(), [0.5, 2.0, -4.25]),
            ]
        )
        members = self._pick([members, members, members, [*members, None], None])
        test = self._pick(["= ANY", "= ANY", "= SOME", "<> ALL", "<> ALL", "< ANY", ">= ALL"])
        array = "$1" if members else f"$1::{_POSTGRES_TYPES[kind]}[]"
        rows = f"VALUES (({array})[1]), (({array})[2])"
        value = self._pick(values)
        condition = self._pick(
            [
                *[f"{value} {test}({array})"] * 3,
                f"{value} {test}(SELECT unnest({array}))",
                f"{value} {test}({rows})",
                f"{value} {self._pick(['IN', 'NOT IN'])} ({rows})",
                f"{value} {self._pick(['IN', 'NOT IN'])} (({array})[1], ({array})[2])",
            ]
        )
        condition = self._pick([condition, condition, f"NOT ({condition})"])
        return f"SELECT site, count(*) FROM m WHERE {condition} GROUP BY 1", [Parameter(members, pa.list_(kind))]


_POSTGRES_TYPES = {
    pa.date32(): "date",
    pa.timestamp("us"): "timestamp",
    pa.timestamp("us", "UTC"): "timestamptz",
    pa.int16(): "smallint",
    pa.float64(): "float8",
}
