"""Checks that a cluster holds exactly the points that were sent, by reading every one of them."""

import re
from collections.abc import Iterable, Iterator
from functools import cache

import numpy as np

from bench.writers import NAMES, ROWS, Tablet
from iotdb_cluster.client.session import Session
from iotdb_cluster.columns.sparse import cells_of
from iotdb_cluster.types.paths import node_of

_Point = tuple[str, str, int, object]
"""A device, a measurement, a timestamp in milliseconds, and a value."""

_FIELD = re.compile(r'([^,=]+)=(?:"([^"]*)"|([0-9]+)i|([^,]+))')


def check_points(session: Session, database: str, bodies: Iterable[bytes]) -> None:
    """The lines must be those of `collectors`."""
    compare(session, database, _sent(database, bodies))


def check_tablets(session: Session, database: str, tablets: Iterable[Tablet]) -> None:
    points = (
        (f"root.{database}.d{tablet.device}", name, time_ms, value)
        for tablet in tablets
        for name, values in zip(NAMES, tablet.values.tolist(), strict=True)
        for time_ms, value in zip(range(tablet.first_ms, tablet.first_ms + ROWS), values, strict=True)
    )
    compare(session, database, points)


def compare(session: Session, database: str, points: Iterable[_Point]) -> None:
    """Compare the number of points and the sum of their hashes."""
    sent, stored = _checksum(points), _checksum(stored_points(session, database))
    if sent != stored:
        raise AssertionError(f"root.{database} has {stored[0]} points, which differ from the {sent[0]} that were sent")


def _checksum(points: Iterable[_Point]) -> tuple[int, int]:
    hashes = np.fromiter(map(hash, points), np.int64)
    return len(hashes), int(hashes.sum())


def _sent(database: str, bodies: Iterable[bytes]) -> Iterator[_Point]:
    for body in bodies:
        for line in body.decode().splitlines():
            head, _, rest = line.partition(" ")
            fields, _, time_ns = rest.rpartition(" ")
            device, time_ms = _device_of(database, head), int(time_ns) // 10**6
            for name, text, whole, decimal in _FIELD.findall(fields):
                yield device, name, time_ms, float(decimal) if decimal else int(whole) if whole else text.encode()


@cache
def _device_of(database: str, head: str) -> str:
    measurement, *tags = head.split(",")
    values = [value.replace("\\=", "=") for _, value in sorted(tag.split("=", 1) for tag in tags)]
    return ".".join(["root", database, *map(node_of, [measurement, *values])])


def stored_points(session: Session, database: str) -> Iterator[_Point]:
    for block in session.scan(f"root.{database}.**"):
        devices = np.array(block.devices, object).repeat(block.counts)
        for _, cells in cells_of(block.columns, len(block)):
            names = map(cells.names.__getitem__, cells.columns.tolist())
            yield from zip(
                devices[cells.rows], names, block.times[cells.rows].tolist(), cells.values.tolist(), strict=True
            )
