"""A scenario of many similar devices in a spread database. Its queries are bound to samples, and run on batches."""

import random
from collections.abc import Iterator

from tests.random_sql.cluster import NODES
from tests.random_sql.database import Database, Value
from tests.random_sql.queries import Tag, drawn
from tests.random_sql.select import Windows
from tests.random_sql.steps import Command, Create, Delete, Spread, Step, Write
from tests.random_sql.weighted import drawn_weighted

DEVICES = 120
"""So many that a single measurement has enough series for a statement to be bound to samples."""
TYPES = {"i": "INT32", "d": "DOUBLE", "t": "TEXT", "b": "BOOLEAN"}
KINDS = ("idtb", "idtb", "idtb", "dt", "ti", "d")
"""The measurements that a device may have. The first device has all of them."""
VALUES: dict[str, tuple[Value, ...]] = {
    "i": tuple(range(-9, 10)),
    "d": (*(quarter / 4 for quarter in range(-12, 13)), float("nan")),
    "t": ("", "a", "b", "B", "é", "a b", "zz"),
    "b": (True, False),
}
SPAN = 40
ROUNDS = 3
QUESTIONS = 50
"""After each round of writes."""


def fleet_scenario(seed: int, databases: tuple[str, ...]) -> list[Step]:
    """The same steps for the same seed, whatever the names of the databases are."""
    database = Database(databases)
    steps = []
    for step in _steps(random.Random(f"{seed}/fleet"), database, databases[0]):
        step.apply(database)
        steps.append(step)
    return steps


def _steps(draw: random.Random, database: Database, name: str) -> Iterator[Step]:
    yield Spread(name, NODES)
    kinds = {f"{name}.d{number:03}": draw.choice(KINDS) if number else KINDS[0] for number in range(DEVICES)}
    for device, kind in kinds.items():
        yield from (Create(f"{device}.{measurement}", TYPES[measurement]) for measurement in kind)
        if draw.random() < 0.3:
            yield Tag(f"{device}.{kind[0]}", draw.choice("ns"))
    for number in range(ROUNDS):
        for device in draw.sample(list(kinds), DEVICES * 2 // 3):
            yield _write(draw, device, kinds[device])
        if number < ROUNDS - 1:
            yield Command("flush")
        yield Delete(f"{name}.*.{draw.choice('idt')}", *sorted(draw.randrange(SPAN) for _ in range(2)))
        for _ in range(QUESTIONS):
            length = draw.randint(1, 20)
            windows = Windows(0, draw.randint(1, SPAN), length, draw.choice((length, draw.randint(1, 20))), open=True)
            times = [draw.randrange(SPAN) for _ in range(3)]
            if draw.random() < 0.2:
                yield drawn_weighted(draw, database, times[:2], windows, source=f"{name}.*")
            else:
                yield drawn(draw, database, times, windows, source=f"{name}.*")


def _write(draw: random.Random, device: str, kind: str) -> Write:
    names = draw.sample(kind, draw.randint(1, len(kind)))
    times = sorted(draw.sample(range(SPAN), draw.randint(1, 12)))
    rows = tuple((time, tuple(draw.choice(VALUES[name]) for name in names)) for time in times)
    return Write(device, tuple((name, TYPES[name]) for name in names), rows, "tablet")
