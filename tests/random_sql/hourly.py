"""Long windows over dense data, with and without the hourly statistics of files.

Twin devices get the same points. One twin is flushed, so its files have statistics. The other stays in memory.
"""

import math
import random
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from tests.random_sql.cluster import NODES, Cluster
from tests.random_sql.database import Database
from tests.random_sql.steps import Wrong

MINUTE, HOUR, DAY = 60_000, 3_600_000, 86_400_000
BEGIN = 1_004_133_600_000
"""Midnight in the zone of the sessions, a day before its clocks go back. No time to live reaches so far."""
DAYS = 6
"""They reach into the next month."""
TYPES = {"i": "INT32", "l": "INT64", "f": "FLOAT", "d": "DOUBLE", "b": "BOOLEAN", "t": "TEXT"}
OF_ANY_TYPE = ("count", "min_time", "max_time")
OF_ANY_NUMBER = (*OF_ANY_TYPE, "min_value", "max_value", "extreme")
OF_SMALL_NUMBERS = (*OF_ANY_NUMBER, "sum", "avg", "avg")
FUNCTIONS = dict.fromkeys("ifd", OF_SMALL_NUMBERS) | dict.fromkeys("bt", OF_ANY_TYPE) | {"l": OF_ANY_NUMBER}
ODD = (math.nan, math.inf, -math.inf, 1 / 3)
DEVICES = ("p", "q")
QUESTIONS = 15
"""After the flush, and after each change."""


@dataclass(frozen=True)
class Hourly:
    """Writes twins below `database`, compares their answers between deletes and late points, and drops them."""

    database: str
    seed: int

    def __str__(self) -> str:
        return f"long windows over flushed and unflushed twins in {self.database}, drawn from seed {self.seed}"

    def apply(self, database: Database) -> None:
        pass

    def play(self, cluster: Cluster, database: Database) -> None:
        draw, session = random.Random(self.seed), cluster.session(0, "current")
        flushed, unflushed = twins = f"{self.database}.flushed", f"{self.database}.unflushed"
        tablets = [tablet for device in DEVICES for tablet in _tablets(draw, device)]
        for twin in twins:
            for device, *tablet in tablets:
                session.insert_tablet(f"{twin}.{device}", *tablet)
            if twin == flushed:
                session.execute(f"FLUSH {self.database}")
        for change in (None, _late_points(draw), _delete(draw)):
            if change is not None:
                for twin in twins:
                    session.execute(change.format(twin))
            for _ in range(QUESTIONS):
                query, node = _query(draw), draw.randrange(NODES)
                expected, found = (cluster.rows(query.format(twin), node, "current") for twin in (unflushed, flushed))
                _compare(query.format(flushed), expected, found)
        session.execute(f"DELETE TIMESERIES {flushed}.**, {unflushed}.**")


def _tablets(draw: random.Random, device: str) -> Iterator[tuple[Any, ...]]:
    """A row about every minute, with a pause. `d` and `t` lack some rows."""
    pause = BEGIN + draw.randrange(DAYS * DAY)
    times = [at + draw.choice((0, 0, 7, MINUTE - 1)) for at in range(BEGIN, BEGIN + DAYS * DAY, MINUTE)]
    times = [at for at in times if not pause <= at < pause + 5 * HOUR]
    level, walk = 5_000, []
    for _ in times:
        level += draw.randint(-20, 20)
        walk.append(level)
    decimals = [draw.choice(ODD) if draw.random() < 0.0003 else each / 100 for each in walk]
    large = [draw.choice((2**63 - 1, 2**53, 10_000 - 2**63)) - each % 10_000 for each in walk]
    columns = {"i": walk, "l": large, "f": decimals, "b": [each % 2 == 0 for each in walk]}
    yield device, list(columns), [TYPES[name] for name in columns], times, list(columns.values())
    kept = [at for at, time in enumerate(times) if time // HOUR % 7 and draw.random() < 0.8]
    some = [[decimals[at] for at in kept], [str(walk[at]) for at in kept]]
    yield device, ["d", "t"], [TYPES["d"], TYPES["t"]], [times[at] for at in kept], some


def _time(draw: random.Random) -> int:
    """Usually a whole hour."""
    return BEGIN + draw.randrange(DAYS * 24) * HOUR + draw.choice((0, 0, 0, 0, 0, HOUR // 2, 1))


def _late_points(draw: random.Random) -> str:
    """Some of them replace a point, and some lie between two."""
    rows = ", ".join(f"({time}, 1000000, 0.125)" for time in sorted({_time(draw) for _ in range(8)}))
    return f"INSERT INTO {{}}.p(time, i, d) VALUES {rows}"


def _delete(draw: random.Random) -> str:
    first, series = _time(draw), draw.choice(("p.*", "p.d", "q.f", "*.i"))
    return f"DELETE FROM {{}}.{series} WHERE time >= {first} AND time < {first + draw.choice((1, HOUR, DAY))}"


def _query(draw: random.Random) -> str:
    """A statement with `{}` in place of the twin."""
    names = draw.sample(list(TYPES), draw.choice((1, 3, len(TYPES), len(TYPES))))
    items = [f"{function}({name})" for name in names for function in sorted({*draw.choices(FUNCTIONS[name], k=2)})]
    if draw.random() < 0.2:
        items.append(f"last_value({names[0]})")  # Hours lack it, so this series is decoded beside the others.
    first, last = sorted(draw.choice((whole, _time(draw))) for whole in (BEGIN, BEGIN + DAYS * DAY))
    words = [f"SELECT {', '.join(items)} FROM {{}}.{draw.choice(('*', '*', *DEVICES))}"]
    length = draw.choice(("1d", "1d", "1h", "6h", "8h, 1d", "90m", "1mo", None))
    if length is None:
        return " ".join([*words, f"WHERE time >= {first} AND time < {last}"])
    if draw.random() < 0.2:
        words.append(f"WHERE time >= {_time(draw)}")
    return " ".join([*words, f"GROUP BY ([{first}, {last + HOUR}), {length})"])


def _compare(query: str, expected: list[tuple[Any, ...]], found: list[tuple[Any, ...]]) -> None:
    """The last digits of a sum depend on the order of its terms."""

    def agree(one: Any, other: Any) -> bool:
        if isinstance(one, float) and isinstance(other, float):
            return math.isclose(one, other, rel_tol=1e-11) or (math.isnan(one) and math.isnan(other))
        return bool(one == other)

    if len(expected) != len(found):
        raise Wrong(f"{query}\nexpected {len(expected)} rows, found {len(found)}")
    for one, other in zip(expected, found, strict=True):
        if len(one) != len(other) or not all(map(agree, one, other, strict=True)):
            raise Wrong(f"{query}\nwithout statistics {one}\nwith statistics    {other}")
