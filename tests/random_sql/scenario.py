"""A scenario made of one seed: series, writes, deletes and what happens to nodes, with questions in between."""

import random
from collections.abc import Iterator
from dataclasses import replace

from tests.random_sql.cluster import text_of
from tests.random_sql.database import WIDER, Database, Mistake, Value
from tests.random_sql.hourly import Hourly
from tests.random_sql.listing import Listing
from tests.random_sql.oracle import DAY, as_float32
from tests.random_sql.queries import Tag, drawn
from tests.random_sql.select import Between, Both, Compare, Condition, Either, FillRule, Item, Not, Select, Windows
from tests.random_sql.sentences import Sentences
from tests.random_sql.steps import (
    Ask,
    Command,
    Create,
    Delete,
    Drop,
    Expire,
    Grow,
    Restart,
    Sentence,
    Show,
    Spread,
    Step,
    Widen,
    Write,
)
from tests.random_sql.weighted import drawn_weighted

TYPES = ("BOOLEAN", "INT32", "INT64", "FLOAT", "DOUBLE", "TEXT")
FUNCTIONS = ("count", "sum", "avg", "min_time", "max_time", "min_value", "max_value", "first_value", "last_value")
MEASUREMENTS = ("s1", "s2", "s3", "value", "`motor-current`")
"""As statements write them."""
DEVICES = ("d1", "d2", "x.d3")
TEXTS = ("", "a", "b", "B", "é", "a b", "true", "5", "zz", "it's", "a\\b", "日本" * 100)
NODES = 3

ERAS = (0, 1_000_000_000_000, 4_000_000_000_000)
"""Where times lie: 1970, 2001 and 2096. A time to live ends between the first two, so the clock does not matter."""
BETWEEN_ERAS = 500_000_000_000
SPAN = 60
DAYS = 60
"""Behind the beginning of the second era, so many days have points now and then; the clocks change meanwhile."""
FIRST_TIME, LAST_TIME = -(2**63), 2**63 - 1

CHANGES = 12
QUESTIONS = 12
"""After each change, so many of a plain client of 2020, and as many of our own client."""
SENTENCES = 60


def scenario(seed: int, databases: tuple[str, ...]) -> list[Step]:
    """The same steps for the same seed, whatever the names of the databases are."""
    return list(_Scenario(seed, databases).steps())


class _Scenario:
    def __init__(self, seed: int, databases: tuple[str, ...]) -> None:
        self._seed = seed
        self._draw = random.Random(seed)
        self._database = Database(databases)
        self._groups = databases
        self._devices = tuple(f"{group}.{device}" for group in databases for device in DEVICES)
        self._eras = ERAS if self._draw.random() < 0.4 else ERAS[:1]
        self._has_event = self._draw.random()
        self._is_flushed = self._draw.random() < 0.25
        """True if there is a new file after each change, so that files are merged, too."""
        self._has_extremes = self._draw.random() < 0.2
        self._bulk = self._draw.choice((*[0] * 28, 5_000, 70_000))
        """Rows of one large write: more than a batch or a row group takes."""
        self._spreads = random.Random(f"{seed}/spread")
        self._widenings = random.Random(f"{seed}/widen")
        self._is_spread = seed % 2 == 0

    def steps(self) -> Iterator[Step]:
        if self._is_spread:
            yield self._applied(Spread(self._groups[0], NODES))
        for step in self._series():
            yield self._applied(step)
        for number in range(CHANGES):
            for step in self._change(number):
                try:
                    yield self._applied(step)
                except Mistake:
                    continue
            if self._is_flushed:
                yield Command("flush")
            if self._draw.random() < 0.5:
                yield Show(self._listing(), self._draw.randrange(NODES))
            for _ in range(QUESTIONS):
                yield Ask(self._select(), self._draw.randrange(NODES), self._draw.choice((1, 3, 10_000, 10_000)))
                yield self._query()
        if self._seed % 3 == 1:
            yield Hourly(self._groups[0], self._seed)
        # At the end, since nobody knows what they leave behind.
        sentences = Sentences(self._draw, tuple(self._database.series), self._groups)
        for _ in range(SENTENCES):
            yield Sentence(sentences.next(), self._draw.randrange(NODES))

    def _applied(self, step: Step) -> Step:
        step.apply(self._database)
        return step

    # ---- series, and what changes them

    def _series(self) -> Iterator[Step]:
        of_name = {name: self._draw.choice(TYPES) for name in MEASUREMENTS}
        for device in self._devices:
            for name in MEASUREMENTS:
                if self._draw.random() < 0.5:
                    data_type = of_name[name] if self._draw.random() < 0.9 else self._draw.choice(TYPES)
                    yield Create(f"{device}.{name}", data_type)
                    if self._draw.random() < 0.4:
                        yield Tag(f"{device}.{name}", self._draw.choice("ns"))
        if not self._database.series:
            yield Create(f"{self._devices[0]}.{MEASUREMENTS[0]}", "INT64")

    def _change(self, number: int) -> Iterator[Step]:
        draw = self._draw
        if number == CHANGES // 2:
            # Starting a node takes longer than everything else.
            if self._has_event < 0.15:
                yield Restart(draw.randrange(NODES))
            elif self._has_event > 0.95:
                yield Grow()
        # After a node was added, the slot of a name may be moving, and then ALTER is refused.
        if self._is_spread and self._spreads.random() < 0.4 and (self._has_event <= 0.95 or number < CHANGES // 2):
            yield Spread(self._spreads.choice(self._groups), self._spreads.randint(1, NODES))
        if number >= 2 and self._widenings.random() < 0.3:
            yield from self._widen()
        kind = draw.random()
        if number < 2 or kind < 0.6:
            for _ in range(draw.randint(1, 4)):
                yield self._write()
        elif kind < 0.75:
            yield Command(draw.choice(("flush", "flush", f"flush {draw.choice(self._groups)}", "merge")))
        elif kind < 0.87:
            yield Delete(self._pattern(), draw.choice((None, self._time())), draw.choice((None, self._time())))
        elif kind < 0.92:
            path = draw.choice(list(self._database.series))
            yield Drop(path)
            yield Create(path, draw.choice(TYPES))
        else:
            yield Expire(draw.choice(self._groups), draw.choice((None, BETWEEN_ERAS)))

    def _widen(self) -> Iterator[Step]:
        """Mostly of a narrow series with points: alone, or with its namesakes in all devices."""
        draw = self._widenings
        every = list(self._database.series.values())
        chosen = draw.choice(every + 20 * [series for series in every if series.data_type in WIDER and series.points])
        data_type = draw.choice(TYPES + 10 * WIDER.get(chosen.data_type, ()))
        namesakes = [series for series in every if series.measurement == chosen.measurement]
        for series in draw.choice(([chosen], namesakes)):
            yield Widen(series.path, data_type, draw.randrange(NODES))

    def _write(self) -> Step:
        draw = self._draw
        device = draw.choice([series.device for series in self._database.series.values()])
        known = [series for series in self._database.series.values() if series.device == device]
        written = draw.sample(known, draw.randint(1, len(known)))
        types = tuple((series.measurement, series.data_type) for series in written)
        if self._bulk:
            first, count, self._bulk = draw.choice(self._eras), self._bulk, 0
            times = list(range(first, first + count))
        else:
            times = [self._time() for _ in range(draw.randint(1, 12))]
        rows = tuple((at, tuple(self._value(data_type) for _, data_type in types)) for at in times)
        way = draw.choice(("tablet", "rows", "INSERT", "sparse")) if len(rows) < 100 else "tablet"
        if way == "INSERT" and any(at < 0 or float("-inf") in values for at, values in rows):
            way = "rows"  # INSERT has no word for them
        return Write(device, types, rows, way)

    def _time(self) -> int:
        if self._has_extremes and self._draw.random() < 0.1:
            return self._draw.choice((FIRST_TIME, FIRST_TIME + 1, -1, LAST_TIME - 1, LAST_TIME))
        era = self._draw.choice(self._eras)
        if era == ERAS[1] and self._draw.random() < 0.3:
            era += self._draw.randint(0, DAYS) * DAY
        return era + self._draw.randint(-5, SPAN)

    def _value(self, data_type: str) -> Value:
        draw = self._draw
        match data_type:
            case "BOOLEAN":
                return draw.random() < 0.5
            case "TEXT":
                return draw.choice(TEXTS)
            case "INT32" | "INT64":
                limit = 2 ** (31 if data_type == "INT32" else 63)
                large = (-limit, limit - 1, *((2**53 + 1, 2**53 + 3) if data_type == "INT64" else ()))
                return draw.choice(large) if draw.random() < 0.04 else draw.randint(-9, 9)
        if draw.random() < 0.1:
            return draw.choice((float("nan"), float("inf"), float("-inf"), -0.0, as_float32(1e30), as_float32(0.1)))
        return draw.randint(-36, 36) / 4

    # ---- questions

    def _listing(self) -> Listing:
        kind = self._draw.choice(
            ("SHOW TIMESERIES", "SHOW DEVICES", "SHOW CHILD PATHS", "COUNT TIMESERIES", "COUNT NODES")
        )
        has_level = kind == "COUNT NODES" or (kind == "COUNT TIMESERIES" and self._draw.random() < 0.5)
        return Listing(kind, self._pattern(), self._draw.randint(0, 5) if has_level else None)

    def _pattern(self) -> str:
        """A path from root: a series, something above it, or with a `*` in it."""
        nodes = self._draw.choice(list(self._database.series)).split(".")
        nodes = nodes[: self._draw.randint(2, len(nodes))]
        if self._draw.random() < 0.2:
            nodes[self._draw.randrange(1, len(nodes))] = "*"
        return ".".join(nodes)

    def _select(self) -> Select:
        draw = self._draw
        by_device = draw.random() < 0.25
        prefixes, suffixes = self._paths(by_device=by_device)
        has_functions = draw.random() < 0.55
        # TEXT and BOOLEAN have no sum: most questions leave it to a few.
        functions = FUNCTIONS if draw.random() < 0.4 else FUNCTIONS[:1] + FUNCTIONS[3:]
        items = tuple(Item(path, draw.choice(functions) if has_functions else "") for path in suffixes)
        if draw.random() < 0.01:
            items = (*items, Item(suffixes[0], "" if has_functions else "count"))
        apart = not by_device and draw.random() < (0.01 if has_functions else 0.3)
        select = Select(items, prefixes, by_device=by_device, aligned=not apart)
        if draw.random() < 0.15:
            select = replace(select, series_limit=draw.randint(1, 3), series_offset=draw.choice((0, 0, 0, 1, 2)))
        if draw.random() < 0.15:
            where = Compare("time", "=", str(self._time()))
            return replace(select, where=where, fill=tuple(self._fill_rule() for _ in range(draw.randint(1, 4))))
        if not has_functions and draw.random() < 0.15:
            select = replace(select, last=True, aligned=True, by_device=False)
            if draw.random() < 0.5:
                op = draw.choice(("<", "<=", ">", ">=", "="))
                return replace(select, where=Compare("time", op, str(self._time())))
        if draw.random() < 0.5 and not select.last:
            select = replace(select, where=self._condition(prefixes, 3))
        if draw.random() < 0.3:
            select = replace(select, limit=draw.randint(1, 20), offset=draw.choice((0, 1, 5, 30)))
        if has_functions and draw.random() < 0.5:
            windows = self._windows()
            select = replace(select, windows=windows)
            if windows.unit == "ms" and not by_device and draw.random() < 0.1:
                # Windows up to the end of time: only those that are wanted may be made.
                windows = replace(windows, end=draw.choice((ERAS[2] + SPAN, LAST_TIME)))
                select = replace(select, windows=windows, limit=10, offset=draw.choice((0, 1_000_000, 2**31 - 1)))
        return select

    def _query(self) -> Step:
        draw, start = self._draw, self._draw.choice(self._eras)
        length, step = draw.randint(1, 20), draw.randint(1, 20)
        windows = Windows(start, start + draw.randint(1, SPAN), length, draw.choice((length, step)), open=True)
        if start == ERAS[1] and draw.random() < 0.7:
            unit, factor = ("h", 8) if length % 3 == 0 else ("d", 1)
            length, step = draw.choice(((1, 1), (7, 7), (1, 3), (2, 1)))
            windows = Windows(start, start + DAYS * DAY, factor * length, factor * step, open=True, unit=unit)
        if draw.random() < 0.2:
            return drawn_weighted(draw, self._database, [self._time() for _ in range(2)], windows)
        return drawn(draw, self._database, [self._time() for _ in range(3)], windows)

    def _paths(self, *, by_device: bool) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """FROM paths, and paths to stand behind them; mostly such that each pair meets a series."""
        draw = self._draw
        known = [path.split(".") for path in self._database.series]
        nodes = draw.choice(known)
        cut = len(nodes) - 1 if draw.random() < 0.6 else draw.randint(1, len(nodes) - 1)
        prefix = nodes[:cut]
        behind = [other[cut:] for other in known if other[:cut] == prefix]
        suffixes = [nodes[cut:], *(draw.choice(behind) for _ in range(draw.choice((0, 0, 1, 1, 2, 4))))]
        if by_device and draw.random() < 0.98:
            suffixes = [suffix[:1] for suffix in suffixes]
        prefixes = [prefix]
        if draw.random() < 0.3:
            others = [other[:cut] for other in known if other[cut : cut + len(suffixes[0])] == suffixes[0]]
            prefixes += [draw.choice(others or known) for _ in range(draw.randint(1, 2))]
        return self._starred(prefixes, first=1), self._starred(suffixes, first=0)

    def _starred(self, paths: list[list[str]], first: int) -> tuple[str, ...]:
        """The paths as texts; now and then a node is a `*`, or unknown."""
        draw = self._draw
        found = []
        for path in paths:
            nodes = list(path)
            if len(nodes) > first and draw.random() < 0.15:
                nodes[draw.randrange(first, len(nodes))] = "*" if draw.random() < 0.95 else "none"
            found.append(".".join(nodes))
        return tuple(found)

    def _windows(self) -> Windows:
        draw = self._draw
        start = max(0, self._time())
        if self._has_extremes and draw.random() < 0.2:
            length = draw.choice((LAST_TIME // 3, LAST_TIME))
            return Windows(draw.choice((0, start)), LAST_TIME, length, length)
        if len(self._eras) > 1 and draw.random() < 0.3:
            length = draw.choice((1, 1, 7))
            end = ERAS[1] + draw.randint(1, DAYS) * DAY
            return Windows(ERAS[1], end, length, length + draw.choice((0, 0, 2)), open=draw.random() < 0.3, unit="d")
        length = draw.randint(1, 30)
        step = length + draw.choice((0, 0, 1, 10)) - (draw.random() < 0.02)
        end = min(LAST_TIME, max(0, start + draw.randint(-2, 2 * SPAN)))
        return Windows(start, end, length, max(1, step), open=draw.random() < 0.3)

    def _fill_rule(self) -> FillRule:
        draw = self._draw
        data_type = draw.choice(TYPES).lower()
        if draw.random() < 0.5:
            return FillRule(data_type, "previous", draw.choice((None, None, 1, 10)))
        if data_type in ("boolean", "text") and draw.random() < 0.9:
            return FillRule(data_type, "previous")
        bounds = draw.choice(((None, None), (1, 20), (20, 1), (50, 50)))
        return FillRule(data_type, "linear", *bounds)

    def _condition(self, prefixes: tuple[str, ...], depth: int) -> Condition:
        draw = self._draw
        kind = draw.random() if depth else 1.0
        if kind < 0.1:
            return Not(self._condition(prefixes, depth - 1))
        if kind < 0.4:
            join = Both if kind < 0.25 else Either
            return join(self._condition(prefixes, depth - 1), self._condition(prefixes, depth - 1))
        op = draw.choice(("=", "!=", "<", "<=", ">", ">="))
        is_between = draw.random() < 0.1
        if draw.random() < 0.35:
            first, last = str(self._time()), str(self._time())
            return Between("time", first, last) if is_between else Compare("time", op, first)
        below = [series for prefix in prefixes for series in self._database.matching(prefix)]
        series = draw.choice(below or list(self._database.series.values()))
        cut = len(prefixes[0].split("."))
        path = ".".join(series.path.split(".")[cut:])
        if not path or draw.random() < 0.1:
            path = series.path
        data_type = series.data_type if draw.random() < 0.97 else draw.choice(TYPES)
        if is_between:
            return Between(path, self._constant(data_type), self._constant(data_type))
        return Compare(path, op, self._constant(data_type))

    def _constant(self, data_type: str) -> str:
        value = self._value(data_type)
        if isinstance(value, float) and value in (float("inf"), float("-inf")):
            value = 1.5
        return text_of(value)
