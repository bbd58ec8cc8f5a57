"""Queries with time-weighted aggregates, over whatever the scenario has written, deleted and moved."""

import math
import random
import time
from dataclasses import dataclass, replace
from typing import Any

from tests.random_sql.cluster import NODES, Cluster, Refused
from tests.random_sql.database import Database, Mistake, Series
from tests.random_sql.oracle import FIRST_TIME, NUMBERS, end_of, starts_of
from tests.random_sql.queries import DIALECTS
from tests.random_sql.select import Windows
from tests.random_sql.steps import Wrong
from tests.random_sql.weighted_oracle import DAY, FUNCTIONS, Stretch, WeightedCall, agree

GAPS = (1, 3, 10, 25, None, None, 3 * DAY)
"""No value reaches from the times of a scenario to the present, so the clock does not matter."""


@dataclass(frozen=True)
class WeightedQuery:
    """ALIGN BY DEVICE of one measurement, which has one type in all devices. `bounds` compare the time."""

    dialect: str
    node: int
    devices: tuple[str, ...]
    data_type: str
    calls: tuple[WeightedCall, ...]
    bounds: tuple[tuple[str, int], ...]
    windows: Windows | None
    source: str = ""
    """A pattern for FROM that matches these devices, and no others with the series. Without it, they are listed."""

    def __str__(self) -> str:
        return f"{self.text}  -- {self.dialect}"

    @property
    def text(self) -> str:
        """The count at the end is an ordinary aggregate. It also keeps the 2020 dialect from leaving out a row."""
        items = [*map(str, self.calls), f"count({self.calls[0].measurement})"]
        where = " AND ".join(f"time {op} {at}" for op, at in self.bounds)
        words = [f"SELECT {', '.join(items)} FROM {self.source or ', '.join(self.devices)}", where and f"WHERE {where}"]
        return " ".join([*filter(None, words), str(self.windows or ""), "ALIGN BY DEVICE"])

    def apply(self, database: Database) -> None:
        for path in self._paths:
            if path not in database.series or database.series[path].data_type != self.data_type:
                raise Mistake(f"there is no series {path} of type {self.data_type}")

    def play(self, cluster: Cluster, database: Database) -> None:
        series = [database.series[path] for path in self._paths]
        numbers = [abs(value) for each in series for value in each.points.values() if not isinstance(value, str)]
        scale = max([1, *filter(math.isfinite, numbers)])
        try:
            rows = cluster.rows(self.text, self.node, self.dialect)
        except Refused as refusal:
            if "CAST(... AS DOUBLE)" in str(refusal) and self.data_type == "INT64" and scale >= 2**53:
                return
            raise
        found = [row[2:] if self.windows else row[1:] for row in rows]
        expected = [row for each in series for row in self._rows_of(each)]
        errors = [
            1e-12 * scale * (1 if call.function.endswith(("avg", "increase")) else call.hold) for call in self.calls
        ]
        pairs = zip(expected, found, strict=False)
        if len(expected) != len(found) or not all(all(map(agree, *pair, [*errors, 0], strict=False)) for pair in pairs):
            raise Wrong(f"expected {str(expected)[:1500]}\nfound    {str(found)[:1500]}")

    @property
    def _paths(self) -> list[str]:
        return [f"{device}.{self.calls[0].measurement}" for device in self.devices]

    def _rows_of(self, series: Series) -> list[list[Any]]:
        points, now = sorted(series.points.items()), time.time_ns() // 1_000_000
        whole = Stretch(FIRST_TIME, 2**63, FIRST_TIME, 2**63)
        for op, at in self.bounds:
            if op.startswith(">"):
                whole = whole.within(whole._replace(start=at, first=at + (op == ">")))
            else:
                whole = whole.within(whole._replace(end=at, last=at - (op == "<")))
        stretches = [whole]
        if self.windows:
            starts = starts_of(self.windows)
            stretches = [whole.within(Stretch.half_open(start, end_of(start, self.windows) + 1)) for start in starts]
        past = Stretch(FIRST_TIME, now, FIRST_TIME, now)
        return [
            [
                *(call.result(points, each.within(past)) for call in self.calls),
                sum(each.first <= at <= each.last for at in series.points),
            ]
            for each in stretches
        ]


def drawn_weighted(
    draw: random.Random, database: Database, times: list[int], windows: Windows, source: str = ""
) -> WeightedQuery:
    first = draw.choice(list(database.series.values()))
    kind = first.measurement, first.data_type
    devices = sorted(each.device for each in database.series.values() if (each.measurement, each.data_type) == kind)
    calls = dict.fromkeys(_call(draw, first) for _ in range(3))
    bounds = [(draw.choice(ops), at) for ops, at in zip(((">", ">="), ("<", "<=")), sorted(times), strict=True)]
    return WeightedQuery(
        draw.choice(DIALECTS),
        draw.randrange(NODES),
        tuple(devices),
        first.data_type,
        tuple(calls),
        tuple(each for each in bounds if draw.random() < 0.4),
        windows if draw.random() < 0.7 else None,
        source,
    )


def _call(draw: random.Random, series: Series) -> WeightedCall:
    function = draw.choice(FUNCTIONS) if series.data_type in NUMBERS else "time_in_state"
    call = WeightedCall(function, series.measurement, draw.choice(GAPS))
    if function.startswith("time_weighted"):
        call = replace(call, is_linear=draw.random() < 0.5)
    if function in ("time_weighted_sum", "time_in_state"):
        call = replace(call, unit=draw.choice((1, 1_000, 3_600_000)))
    if function == "increase":
        call = replace(call, may_restart=(choice := draw.random()) < 0.8, accepts_restarts=choice < 0.3)
    if series.data_type in ("INT32", "DOUBLE") and draw.random() < 0.4:
        call = replace(call, bad_value=draw.randint(-3, 3))
    if function == "time_in_state":
        states = {"TEXT": ("", "a", "é", "true", "5"), "BOOLEAN": (True, False)}.get(series.data_type, range(-3, 4))
        call = replace(call, state=draw.choice(states))
    return call
