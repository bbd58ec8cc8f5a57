"""The points of all formats in one form, in which they are compared with each other and with the cluster."""

import tempfile
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.collisions.finding import Keys, find_replaced
from iotdb_cluster.collisions.suspect_times import hashed
from iotdb_cluster.columns.values import DECIMALS, NATIVE
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.schema import DataType

POINT = np.dtype(
    [("device", "i4"), ("measurement", "i4"), ("time", "i8"), ("value", "i8"), ("rest_ns", "i4"), ("type", "i1")]
)
"""The numpy record of one point.

`Names` numbers its device and its measurement. `value` is a fingerprint: an integer that is equal for equal values of
the `DataType` in `type`.

`rest_ns` is what the cluster's unit has cut off the timestamp of a line, or else `OF_TABLE`.
"""
OF_TABLE = -1

type Points = NDArray[Any]
"""Records that have at least the fields of `POINT`."""

BUCKET_POINTS = 500_000
_BUCKETS_MAX = 4_096


class Names:
    """Numbers the devices and the measurements of an import."""

    def __init__(self) -> None:
        self.texts: list[str] = []
        self._numbers: dict[str, int] = {}

    def number_of(self, name: str) -> int:
        if name not in self._numbers:
            self._numbers[name] = len(self.texts)
            self.texts.append(name)
        return self._numbers[name]

    def numbers_of(self, names: Iterable[str]) -> NDArray[np.intp]:
        return np.fromiter(map(self.number_of, names), np.intp)

    def series_of(self, point: np.void) -> str:
        return series_path(self.texts[point["device"]], self.texts[point["measurement"]])


def no_points() -> Points:
    return np.zeros(0, POINT)


def value_text(fingerprint: int, data_type: DataType) -> str:
    """Format the number or the boolean that a fingerprint (the value's encoding as a 64-bit integer) stands for."""
    bits = np.int64(fingerprint)
    return str((bits.view(np.float64) if data_type in DECIMALS else bits).astype(NATIVE[data_type])).lower()


def series_numbers(points: Points) -> Keys:
    """Return a number for each point that stands for its series."""
    numbers: Keys = points["device"].astype(np.int64) << 32 | points["measurement"]
    return numbers


def last_points(
    batches: Iterable[Points],
    count_max: int,
    directory: Path,
    on_repeats: Callable[[Points, int], None] = lambda points, replaced: None,
) -> Iterator[Points]:
    """Yield the last point of each series and time, in batches.

    `on_repeats` gets the points that share a series and time, and the number of those that are left out.

    To bound the memory, the points are spread over temporary files by their hash, and each file is sorted alone.
    `count_max` is an upper bound on the number of points, which decides the number of files.
    """
    buckets = min(_BUCKETS_MAX, count_max // BUCKET_POINTS + 1)
    record = POINT
    with tempfile.TemporaryDirectory(dir=directory) as temporary:
        for batch in filter(len, batches):
            record = batch.dtype
            # Reducing each batch keeps a bucket small even if all rows have the same time.
            points = _reduced(batch, on_repeats)
            places = hashed(points["time"] + points["device"]) % buckets
            order = np.argsort(places, kind="stable")
            used, begins = np.unique(places[order], return_index=True)
            for place, part in zip(used.tolist(), np.split(points.take(order), begins[1:]), strict=True):
                with Path(temporary, str(place)).open("ab") as file:
                    file.write(part.tobytes())
        for path in sorted(Path(temporary).iterdir()):
            yield _reduced(np.fromfile(path, record), on_repeats)


def _reduced(points: Points, on_repeats: Callable[[Points, int], None]) -> Points:
    order, is_replaced = find_replaced(points["time"], points["device"], points["measurement"])
    points = points.take(order)
    if not is_replaced.any():
        return points
    on_repeats(points.compress(is_replaced | np.roll(is_replaced, 1)), int(is_replaced.sum()))
    return points.compress(~is_replaced)
