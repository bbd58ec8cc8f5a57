"""Random queries of the tables of `random_rows`. Their results do not depend on the order in which rows are read."""

import re
from datetime import datetime, timedelta
from random import Random

from tests.apps.standard_sql.engine.random_rows import SPAN

POSTGRES_FUNCTIONS = """
    CREATE FUNCTION time_bucket(width interval, t timestamptz) RETURNS timestamptz
    RETURN date_bin(width, t, '2000-01-03 00:00Z')
"""

_ZONES = ["UTC", "Europe/Berlin", "Asia/Kathmandu", "Australia/Lord_Howe"]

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
        forms += [self._joined_groups, self._joined_groups, self._joined_newest, self._partners, self._wrapped]
        return self._pick([*forms, self._windows, self._first_rows, self._first_buckets, self._subqueries])()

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

    def _on_values(self, of: str) -> str:
        operator = self._pick(["<", "<=", ">", ">=", "=", "<>"])
        number = of + self._pick("xxfnk")
        constants = ["0", "2", "-3", "2.5", "-0.25", "'4'", "24", "990", "1e1", "3::float8", "(1 + 1)", "NULL"]
        first, second = self._some(constants, 2, 2)
        negation = self._pick(["", "NOT "])
        return self._pick(
            [
                f"{number} {operator} {first}",
                f"{number} {operator} {first}",
                f"{first} {operator} {number}",
                f"{number} {negation}BETWEEN {first} AND {second}",
                f"{number} {negation}IN ({first}, {second})",
                f"{of}x {operator} '{self._pick(['NaN', 'Infinity', '-Infinity'])}'",
                f"{of}n {operator} {2**60 + 500}",
                f"{of}s {operator} '{self._pick(['on', '', 'Ü'])}'",
                f"{of}ok IS {negation}{self._pick(['TRUE', 'FALSE'])}",
                f"{of}ok {operator} {self._pick(['true', 'false'])}",
                f"{of}{self._pick(COLUMNS[3:])} IS {negation}NULL",
            ]
        )

    def _on_bucket(self, of: str) -> str:
        operator = self._pick(["<", "<=", ">", ">=", "=", "="])
        unit = self._pick(["hour", "day", "week", "month"])
        instant = f"({self._time()})::timestamptz"
        return self._pick(
            [
                f"{of}time::date {operator} {self._time()}",
                f"date({of}time) IN (({self._time()})::date, {instant}::date)",
                f"date_trunc('{unit}', {of}time) {operator} date_trunc('{unit}', {instant})",
                f"time_bucket('7 hours', {of}time) {operator} {self._time()}",
                f"extract(epoch from {of}time) {operator} extract(epoch from {instant})",
                f"{of}time AT TIME ZONE '{self._pick(_ZONES)}' {operator} {instant}{self._pick(['', '::timestamp'])}",
                f"{of}time {self._pick('+-')} {self._interval()} {operator} {instant}",
                f"{instant} - {of}time {operator} {self._interval()}",
                f"({of}time::timestamp + {self._interval()})::date {operator} {instant}::date",
                f"floor(extract(epoch from {of}time) / -60) {operator} floor(extract(epoch from {instant}) / -60)",
                f"({of}time, {of}k) {self._pick(['<', '>='])} ({instant}, 2)",
                f"({self._pick([instant, 'NULL'])} IS NULL OR {self._on_time(of)})",
            ]
        )

    def _interval(self) -> str:
        return f"interval '{self._pick(['20 minutes', '90 minutes', '6 hours', '1 day', '1 month'])}'"

    def _limit(self) -> str:
        count = self._pick([1, 2, 3, 7, 30])
        return self._pick([f"LIMIT {count}", f"LIMIT {count} OFFSET 2", f"FETCH FIRST {count} ROWS ONLY"])

    def _condition(self, of: str = "") -> str:
        simple = [self._on_time, self._on_time, self._on_tags, self._on_tags, self._on_rows]
        simple += [self._on_values, self._on_values, self._on_bucket]
        first, second = self._pick(simple)(of), self._pick(simple)(of)
        return self._pick([first] * 8 + [f"({first} OR {second})", f"NOT ({first})", f"NOT ({first} AND {second})"])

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
                f"date_trunc('{unit}', time - {self._interval()})",
                f"to_char(time, '{self._pick(['YYYY-MM-DD', 'DD HH24:MI', 'HH24'])}')",
                f"date_trunc('{unit}', time::timestamp)",
                "(time AT TIME ZONE 'Asia/Kathmandu')::date",
            ]
        )

    def _aggregate(self, *, of_one_device: bool) -> str:
        number, field = self._pick("xxfnk"), self._pick(COLUMNS[3:])
        simple = [f"{self._pick(['sum', 'avg', 'min', 'max'])}({number})"] * 6
        simple += [f"count({field})", "min(time)", "max(time)", "count(DISTINCT site)", "max(line)"]
        simple += [f"sum({self._pick('xnk')}) / nullif(count({field}), 0)", "max(time) - min(time)"]
        simple += ["count(*)", "count(*)", f"count(*) FILTER (WHERE {self._condition()})"]
        simple += [f"avg(CASE WHEN {self._on_tags('')} THEN {number} END)"]
        if of_one_device:
            simple += [f"first({field}, time)", f"last({field}, time)"] * 2
        others = ["max(s)", "bool_or(ok)", "stddev(f)", f"count(DISTINCT {field})", "sum(k * 2)"]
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

    def _first_rows(self) -> str:
        direction = self._pick(["ASC", "DESC"])
        items, ties = self._pick([("time", ""), (self._pick([*COLUMNS, "*"]), ", line, site")])
        return f"SELECT {items} FROM m {self._where()} ORDER BY time {direction}{ties} {self._limit()}"

    def _first_buckets(self) -> str:
        bucket = self._pick([self._bucket()] * 9 + ["time"])
        site = self._pick(["", "", ", site"])
        having = self._pick([""] * 9 + ["HAVING max(x) > 10"])
        order = f"{self._pick(['1', 'b'])} {self._pick(['ASC', 'DESC'])}{site}"
        return (
            f"SELECT {bucket} AS b{site}, {self._aggregate(of_one_device=False)} AS a FROM m {self._where()} "
            f"GROUP BY 1{site} {having} ORDER BY {order} {self._limit()}"
        )

    def _subqueries(self) -> str:
        edge = f"SELECT {self._pick(['min', 'max'])}(time) AS t FROM {self._pick('me')} {self._where()}"
        number = self._pick("xfnk")
        side = self._pick(["", "LEFT", "RIGHT"])
        groups = f"SELECT line, {self._pick(['sum(k)', 'count(*) OVER ()'])} FROM m {self._where()} GROUP BY 1"
        same_line = f"m.line = e.line AND {self._condition('m.')}"
        return self._pick(
            [
                f"SELECT * FROM m WHERE time = ({edge})",
                f"SELECT e.time, g.* FROM e {side} JOIN ({groups}) g ON e.line = g.line {self._where('e.')}",
                f"SELECT site, sum(n) FROM m WHERE line IN (SELECT DISTINCT line FROM m {self._where()}) GROUP BY 1",
                f"SELECT count(*), max(x) FROM m WHERE time > ({edge}) - interval '3 hours' AND {self._condition()}",
                f"WITH edge AS ({edge}) SELECT time, site FROM m WHERE time <= (SELECT t FROM edge)",
                f"SELECT time, site FROM m WHERE {number} = (SELECT max({number}) FROM m {self._where()})",
                f"SELECT time, k FROM e WHERE time >= (SELECT max(time) - interval '9 hours' FROM m WHERE {same_line})",
                f"SELECT line, (SELECT count(*) + sum(k) FROM m WHERE {same_line}) FROM e GROUP BY line",
                (
                    "SELECT * FROM (SELECT DISTINCT line FROM e) e LEFT JOIN LATERAL "
                    f"(SELECT time, x FROM m WHERE {same_line} ORDER BY time DESC, site LIMIT 1) newest ON true"
                ),
            ]
        )

    def _join(self) -> str:
        kind = self._pick(["JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"])
        right = self._pick(["e", "e", "m", f"(SELECT * FROM e {self._where()})"])
        more = [self._condition(self._pick(["a.", "b."])) for _ in range(self._pick([0, 1, 2]))]
        more += self._pick([[], ["a.line = b.line"], ["b.site = a.site"]])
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
                f"SELECT m.time, site, line AS line, {fields} FROM m {self._where('m.')}",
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
                f"SELECT time FROM ({inner}) t {self._where('t.')} ORDER BY time DESC {self._limit()}",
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

    def _machines(self) -> str:
        """A small relation with the columns `name`, `hall` and `t`. Its names may repeat, or be null."""
        return self._pick(
            [
                f"(SELECT line AS name, site AS hall, min(time) AS t FROM e {self._where()} GROUP BY 1, 2)",
                f"(SELECT line AS name, s AS hall, time AS t FROM e {self._where()} ORDER BY time, line, site LIMIT 4)",
                "(SELECT line AS name, max(s) AS hall, max(time) AS t FROM m GROUP BY 1)",
                (
                    f"(SELECT * FROM (VALUES ('a', 'x', ({self._time()})::timestamptz), ('a', 'y', NULL), "
                    f"('c', 'y', ({self._time()})::timestamptz), ('q', NULL, 'infinity')) v(name, hall, t))"
                ),
                f"(SELECT 'b' AS name, 'x' AS hall, ({self._time()})::timestamptz AS t)",
            ]
        )

    def _with_machines(self, *conditions: str) -> str:
        kind = self._pick(["JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"])
        tables = self._some(["m", f"{self._machines()} d"], 2, 2)
        more = self._pick([[], [], [self._condition("m.")], ["hall <> 'x'"]])
        return f"{tables[0]} {kind} {tables[1]} ON {' AND '.join(['line = name', *conditions, *more])}"

    def _joined_groups(self) -> str:
        keys = self._some(["hall", "name", "site", self._bucket()], 0)
        aggregates = [self._aggregate(of_one_device=False) for _ in range(self._pick([1, 2]))]
        aggregates += self._some(["count(*)", "count(hall)", "max(hall)", "sum(k) FILTER (WHERE hall = 'y')"], 0, 1)
        group = f"GROUP BY {', '.join(str(at + 1) for at in range(len(keys)))}" if keys else ""
        return f"SELECT {', '.join([*keys, *aggregates])} FROM {self._with_machines()} {self._where()} {group}"

    def _joined_newest(self) -> str:
        keys = ", ".join(self._some(["line", "site", "hall"]))
        order = f"time {self._pick(['DESC', 'DESC', 'ASC'])}, line, site"
        source = f"{self._with_machines()} {self._where()}"
        numbered = (
            f"SELECT {keys}, time, x, row_number() OVER (PARTITION BY {keys} ORDER BY {order}) AS r FROM {source}"
        )
        return self._pick(
            [
                f"SELECT DISTINCT ON ({keys}) {keys}, x FROM {source} ORDER BY {keys}, {order}",
                f"WITH z AS ({numbered}) SELECT * FROM z WHERE r {self._pick(['= 1', '<= 3', '< 3', 'IN (1, 4)'])}",
                f"SELECT time, x FROM {source} ORDER BY {order} {self._limit()}",
            ]
        )

    def _partners(self) -> str:
        link = self._pick(
            [
                "time = t",
                f"time BETWEEN t - {self._interval()} AND t",
                f"time >= t AND time < t + {self._interval()}",
                f"t {self._pick('<>')} time + {self._interval()}",
                "date_trunc('hour', time) = date_trunc('hour', t)",
                f"time <= coalesce(t, {self._time()})",
            ]
        )
        edge = f"SELECT {self._pick(['min', 'max'])}(time) FROM {self._pick('me')} q WHERE q.line = m.line"
        start = f"({self._time()})::timestamptz"
        partners = f"FROM {self._machines()} d WHERE line = name AND {link}"
        hours = f"generate_series({start}, {start} + interval '5 hours', interval '1 hour') t"
        return self._pick(
            [
                f"SELECT time, site, k, hall FROM {self._with_machines(link)} {self._where()}",
                f"SELECT time, site, k, hall FROM {self._with_machines()} WHERE {link}",
                f"WITH d AS {self._machines()} SELECT count(*), (SELECT count(*) FROM d) FROM m, d WHERE {link}",
                f"SELECT hall, (SELECT sum(k) FROM m WHERE line = name AND {link}) FROM {self._machines()} d",
                f"SELECT time, k FROM m WHERE {self._pick(['', '', 'NOT'])} EXISTS (SELECT * {partners})",
                f"SELECT t, count(*), max(x) FROM {hours} LEFT JOIN m ON {link} GROUP BY 1",
                f"SELECT * FROM m WHERE time {self._pick(['=', '>=', '<'])} ({edge} AND {self._condition('q.')})",
                f"SELECT * FROM m WHERE (line, time) IN (SELECT name, t FROM {self._machines()} d)",
            ]
        )

    def _wrapped(self) -> str:
        fields = ", ".join(COLUMNS[3:])
        inner = self._pick(
            [
                f"SELECT m.* FROM {self._with_machines()} {self._where()}",
                f"SELECT time, hall AS line, site, {fields} FROM {self._with_machines()}",
                "SELECT * FROM m ORDER BY time",
                f"SELECT time, line, coalesce(site, 'ulm') AS site, {fields} FROM m {self._where()}",
                f"SELECT date_trunc('hour', time) AS time, line, site, {fields} FROM m GROUP BY 1, 2, 3, {fields}",
            ]
        )
        # Python cannot read the infinite time of a machine.
        machines = f"{self._machines()} d {self._pick(['JOIN', 'LEFT JOIN'])} v ON line = name"
        return self._pick(
            [
                f"SELECT line, {self._aggregate(of_one_device=False)} FROM ({inner}) v {self._where()} GROUP BY 1",
                f"WITH v AS ({inner}) SELECT name, hall, v.* FROM {machines} {self._where('v.')}",
                f"WITH v AS ({inner}), w AS (SELECT * FROM v {self._where()}) SELECT * FROM w {self._where()}",
            ]
        )
