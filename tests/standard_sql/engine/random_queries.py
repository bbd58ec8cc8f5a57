"""Random queries of the tables of `random_rows`. Their results do not depend on the order in which rows are read."""

import re
from datetime import datetime, timedelta
from random import Random

from tests.standard_sql.engine.random_rows import SPAN

POSTGRES_FUNCTIONS = """
    CREATE FUNCTION time_bucket(width interval, t timestamptz) RETURNS timestamptz
    RETURN date_bin(width, t, '2000-01-03 00:00Z')
"""

COLUMNS = ["time", "line", "site", "x", "f", "n", "k", "ok", "s"]


def for_postgres(sql: str) -> str:
    """The query without `first` and `last`, which PostgreSQL lacks."""
    for name, order in (("first", "ASC"), ("last", "DESC")):
        form = rf"(array_agg(\1 ORDER BY time {order}) FILTER (WHERE \1 IS NOT NULL))[1]"
        sql = re.sub(rf"\b{name}\((\w+), time\)", form, sql)
    return sql


class Queries:
    def __init__(self, random: Random, moments: list[datetime]) -> None:
        self._random = random
        self._moments = moments
        self._pick = random.choice

    def next(self) -> str:
        forms = [self._rows, self._groups, self._groups, self._groups, self._newest, self._join, self._nested]
        return self._pick([*forms, self._windows])()

    # -- parts ---------------------------------------------------------------------------------------------------------

    def _some(self, items: list[str], least: int = 1, most: int = 3) -> list[str]:
        return self._random.sample(items, self._random.randint(least, min(most, len(items))))

    def _time(self) -> str:
        quarters = SPAN // timedelta(minutes=15)
        moment = self._pick(self._moments) + timedelta(minutes=15 * self._random.randint(-quarters, quarters))
        moment += timedelta(microseconds=self._pick([0, 0, 0, 1, -1, 500, -1000, 123_456_789]))
        local = f"{moment:%Y-%m-%d %H:%M:%S.%f}"
        return self._pick(
            [
                f"'{moment.isoformat()}'",
                f"'{moment.isoformat()}'",
                f"'{local}'",
                f"timestamp '{local}'",
                f"date '{moment:%Y-%m-%d}'",
                f"to_timestamp({int(moment.timestamp())})",
                f"timestamptz '{moment.isoformat()}' - interval '90 minutes'",
            ]
        )

    def _on_time(self, of: str) -> str:
        operator = self._pick(["<", "<=", ">", ">=", ">=", "=", "<>"])
        return self._pick(
            [
                f"{of}time {operator} {self._time()}",
                f"{self._time()} {operator} {of}time",
                f"{of}time BETWEEN {self._time()} AND {self._time()}",
                f"{of}time >= {self._time()} AND {of}time < {self._time()}",
            ]
        )

    def _on_tags(self, of: str) -> str:
        conditions = ["line = 'a'", "line <> 'b'", "line IS NULL", "line IS NOT NULL", "site IN ('ulm', 'linz')"]
        conditions += ["site LIKE '%z'", "line NOT IN ('a', 'c')", "site ~ '^[gl]'", "line = ANY('{b,d}')"]
        return of + self._pick([*conditions, "line IS DISTINCT FROM 'a'", "line <> ALL(ARRAY[]::text[])"])

    def _on_rows(self, of: str) -> str:
        conditions = ["x > 0", "x IS NULL", "x = 'NaN'", "k IN (1, 2)", "n < 500", "ok", "s LIKE 'a\\_%'", "f <= 2.5"]
        calendar = [f"extract(hour from {of}time) < 12", f"{of}time::date <> ({self._time()})::date"]
        return self._pick([*[of + each for each in conditions], *calendar])

    def _condition(self, of: str = "") -> str:
        simple = [self._on_time, self._on_time, self._on_tags, self._on_tags, self._on_rows]
        first, second = self._pick(simple)(of), self._pick(simple)(of)
        return self._pick([first] * 8 + [f"({first} OR {second})", f"NOT ({first})"])

    def _where(self, *qualifiers: str) -> str:
        conditions = [self._condition(self._pick(qualifiers or [""])) for _ in range(self._pick([0, 1, 1, 2, 3]))]
        return f"WHERE {' AND '.join(conditions)}" if conditions else ""

    def _bucket(self) -> str:
        unit = self._pick(["minute", "hour", "hour", "day", "day", "week", "month"])
        width = self._pick(["10 minutes", "1 hour", "7 hours", "1 day", "90 seconds"])
        seconds = self._pick([300, 3600, 5400, 86400])
        return self._pick(
            [
                f"date_trunc('{unit}', time)",
                f"date_trunc('{unit}', time)",
                f"date_trunc('{unit}', time, 'Europe/Berlin')",
                f"date_bin('{width}', time, ({self._time()})::timestamptz)",
                f"date_bin('{width}', time, '2000-01-01')",
                f"time_bucket('{width}', time)",
                f"floor(extract(epoch from time) / {seconds}) * {seconds}",
                f"extract({self._pick(['hour', 'dow', 'day', 'minute'])} from time)",
                "time::date",
            ]
        )

    def _aggregate(self, *, of_one_device: bool) -> str:
        number, field = self._pick("xxfnk"), self._pick(COLUMNS[3:])
        simple = [f"{self._pick(['sum', 'avg', 'min', 'max'])}({number})"] * 6
        simple += [f"count({field})", "min(time)", "max(time)", "count(DISTINCT site)", "max(line)"]
        simple += [f"sum({self._pick('xnk')}) / nullif(count({field}), 0)", "max(time) - min(time)"]
        if of_one_device:
            simple += [f"first({field}, time)", f"last({field}, time)"] * 2
        others = ["count(*)", "max(s)", "bool_or(ok)", "stddev(f)", f"count(DISTINCT {field})", "sum(k * 2)"]
        others += ["percentile_cont(0.3) WITHIN GROUP (ORDER BY k)", "count(x) FILTER (WHERE ok)", "count(line)"]
        return self._pick(simple if self._random.random() < 0.9 else others)

    # -- queries -------------------------------------------------------------------------------------------------------

    def _rows(self) -> str:
        items = [*COLUMNS, "*", "k / 2", "x - f", "coalesce(s, line)", self._bucket()]
        return f"SELECT {', '.join(self._some(items))} FROM {self._pick('mme')} {self._where()}"

    def _groups(self) -> str:
        keys = self._some(["line", "site", self._bucket(), self._bucket()], 0)
        if keys and self._random.random() < 0.1:
            return f"SELECT DISTINCT {', '.join(keys)} FROM m {self._where()}"
        of_one_device = {"line", "site"} <= set(keys)
        aggregates = [f"{self._aggregate(of_one_device=of_one_device)} AS a{at}" for at in range(self._pick([1, 2, 4]))]
        positions = ", ".join(str(at + 1) for at in range(len(keys)))
        group = f"GROUP BY {positions}" if keys else ""
        having = self._pick(["", "", "", "HAVING count(x) > 1", "HAVING max(x) > 10"])
        return f"SELECT {', '.join([*keys, *aggregates])} FROM {self._pick('mmme')} {self._where()} {group} {having}"

    def _newest(self) -> str:
        keys = ", ".join(self._some(["line", "site"]))
        order = f"time {self._pick(['DESC', 'DESC', 'DESC', 'ASC'])}, line, site"
        columns, where = ", ".join(self._some(COLUMNS, 2, 5)), self._where()
        number = f"row_number() OVER (PARTITION BY {keys} ORDER BY {order})"
        return self._pick(
            [
                f"SELECT DISTINCT ON ({keys}) {columns} FROM m {where} ORDER BY {keys}, {order}",
                f"SELECT DISTINCT ON (line, site) * FROM m {where} ORDER BY line, site, time DESC",
                f"SELECT {columns} FROM m {where} ORDER BY {order} LIMIT {self._pick([1, 1, 3])}",
                f"SELECT * FROM (SELECT {columns}, {number} AS r FROM m {where}) t WHERE r = {self._pick([1, 1, 2])}",
            ]
        )

    def _join(self) -> str:
        kind = self._pick(["JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"])
        right = self._pick(["e", "e", "m", f"(SELECT * FROM e {self._where()})"])
        more = [self._condition(self._pick(["a.", "b."])) for _ in range(self._pick([0, 1, 2]))]
        on = self._pick([f"ON {' AND '.join(['a.time = b.time', *more])}"] * 3 + ["USING (time)", "USING (time, site)"])
        third = self._pick(["", "", "", f"{self._pick(['JOIN', 'LEFT JOIN', 'RIGHT JOIN'])} e c ON c.time = b.time"])
        where = self._where("a.", "b.")
        if on.startswith("USING") and not third and self._random.random() < 0.5:
            where = f"WHERE {self._on_time('')}"
        return f"SELECT a.time, a.line, a.x, b.time, b.site, b.k FROM m a {kind} {right} b {on} {third} {where}"

    def _nested(self) -> str:
        fields = ", ".join(COLUMNS[3:])
        inner = self._pick(
            [
                f"SELECT * FROM m {self._where()}",
                f"SELECT time, site AS line, line AS site, {fields} FROM m {self._where()}",
                f"SELECT time + interval '1 hour' AS time, line, site, {fields} FROM m",
                "SELECT * FROM m ORDER BY time, line, site LIMIT 300",
                "SELECT DISTINCT ON (line, site) * FROM m ORDER BY line, site, time DESC",
                "SELECT * FROM m UNION ALL SELECT * FROM e",
            ]
        )
        columns = ", ".join(self._some(COLUMNS))
        return self._pick(
            [
                f"SELECT {columns} FROM ({inner}) t {self._where()}",
                f"SELECT line, count(*), max(x) FROM ({inner}) t {self._where()} GROUP BY 1",
                f"WITH t AS ({inner}) SELECT {columns} FROM t {self._where()}",
                f"WITH t AS ({inner}) SELECT k FROM t {self._where()} EXCEPT ALL SELECT k FROM t {self._where()}",
                f"SELECT {columns} FROM m WHERE k > (SELECT avg(k) FROM e {self._where()})",
                f"SELECT time, (SELECT max(k) FROM m WHERE m.line = e.line AND m.time = e.time) FROM e {self._where()}",
                f"SELECT {columns} FROM m WHERE time IN (SELECT time FROM e {self._where()})",
            ]
        )

    def _windows(self) -> str:
        device = "PARTITION BY line, site ORDER BY time"
        value = self._pick(
            [
                f"x - lag(x) OVER ({device})",
                f"extract(epoch from lead(time) OVER ({device}) - time)",
                f"avg(f) OVER ({device} ROWS 3 PRECEDING)",
                f"sum(n) OVER ({device} RANGE interval '2 hours' PRECEDING)",
                f"rank() OVER (PARTITION BY {self._bucket()} ORDER BY x DESC)",
            ]
        )
        return f"SELECT time, site, v FROM (SELECT *, {value} AS v FROM m {self._where()}) t {self._where()}"
