"""Tries to find another series for each value that its own series cannot take (docs/mqtt.md, "Second series").

A series has one type, and a path cannot be both a series and a device, but publishers follow neither rule. If a numeric
series receives the string "error", for example, the string goes to a *second series*: one with the same name and a
suffix for the value's type. If a device would lie below a series, that level of its path gets the suffix `_`. A *mark*
is a string such as `n/a`. It stands for a missing value, unless its series is TEXT, or a TEXT series exists to which
the strings of its series are diverted. A value that fits nowhere is reported as refused.

The subscriber's account may lack the right to read the schema, so the refusals of the cluster decide. Only units
(`units.py`) are remembered between batches. So several subscribers choose the same series, also after a restart, and a
repair by the user takes effect at once.
"""

from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from itertools import islice
from typing import Protocol

from iotdb_cluster.apps.line_protocol.parser import Batch
from iotdb_cluster.apps.line_protocol.values import add_reason
from iotdb_cluster.apps.mqtt.remarks import About, Remarks, series_text
from iotdb_cluster.apps.mqtt.units import SeriesUnits
from iotdb_cluster.apps.mqtt.values import Parsed, Point, Series, parse_string, points_of, rows_of, type_of
from iotdb_cluster.errors import ErrorKind, PathIllegal, RequestError, StatusCode
from iotdb_cluster.types import second_series
from iotdb_cluster.types.paths import MAX_LEVELS, check_series, name_of, nodes_of, series_path
from iotdb_cluster.types.schema import DataType

Write = Callable[[Sequence[Point]], Mapping[int, RequestError]]
"""A function that writes points, and returns the errors of the refused ones by position.

It raises errors that may be temporary.
"""

_Attempts = Generator[Point, RequestError | None, RequestError | None]
"""A generator that tries to store one refused value in other forms or series.

It yields each point to write, and receives the error of that write, or None. It returns an error if the value was
stored nowhere.
"""

_SUFFIXES = {
    DataType.DOUBLE: second_series.NUMBER,
    DataType.INT64: second_series.INTEGER,
    DataType.BOOLEAN: second_series.BOOLEAN,
    DataType.TEXT: second_series.TEXT,
}
_LEAST_LEVELS_OF_SERIES = 3
_GUESSES_MAX_COUNT = 50_000
"""The most alternative series that are tested for the type TEXT, for the strings such as `n/a` in one batch.

Such a string is stored only if its own series, or a series to which earlier strings were diverted, is TEXT. The limit
bounds the work. Beyond it, a string whose own series is not TEXT counts as a missing value.
"""


class FindTexts(Protocol):
    def __call__(self, points: Sequence[Point], *, is_guess: bool) -> list[tuple[str, str]]:
        """Return the device and name of each point whose series exists and is TEXT.

        With `is_guess`, the series are only candidates, so it is no error if the user may not write to them.
        """


class Placement:
    """Stores the values of one batch that the cluster has refused, in another form or in another series.

    A value may need several attempts. Each write request has the next attempt of all values that are left.
    """

    def __init__(self, prefix: str, write: Write, remarks: Remarks, units: SeriesUnits) -> None:
        self._prefix_levels = len(nodes_of(prefix))
        self._write = write
        self._remarks = remarks
        self._units = units

    def without_other_units(self, batch: Batch, with_units: Sequence[tuple[Point, str]]) -> Batch:
        """Return the rows in which each number whose series has another unit is a string of its second series.

        `with_units` has the numbers of the batch that had a unit, as in `Decoded`.
        """
        self._units.learn(with_units)
        strings: dict[Point, Point] = {}
        for point, unit in with_units:
            if conflict := self._units.conflict(point, unit):
                second = strings[point._replace(spelling="")] = _in_second_series(point.as_string())
                self._remarks.withdraw_unit(name_of(point.name), unit)
                self._tell(point, second, conflict)
        if not strings:
            return batch
        points = [strings.get(point, point) for point in points_of(batch.rows, batch.line_numbers)]
        return Batch(rows_of(points), [point.position for point in points], {}, len(points))

    def place(self, refused: Sequence[tuple[Point, RequestError]]) -> list[Point]:
        """Try to store each refused value elsewhere, and return the points that were written.

        A value that fits nowhere is reported to the user as refused.
        """
        self._units.learn((point, parsed.unit) for point, error in refused if (parsed := _number_in(point, error)))
        written: list[Point] = []
        running: list[tuple[_Attempts, RequestError | None]] = [(self._attempts(*each), None) for each in refused]
        while True:
            following = [(each, point) for each, outcome in running if (point := _next_point(each, outcome))]
            if not following:
                return written
            errors = self._write_legal([point for _, point in following])
            written += [point for at, (_, point) in enumerate(following) if at not in errors]
            running = [(attempts, errors.get(at)) for at, (attempts, _) in enumerate(following)]

    def place_marks(self, marks: Sequence[Point], find_texts: FindTexts) -> list[Point]:
        """Write the missing-value marks, such as `n/a`, whose series is TEXT, and return the points written.

        In such a series, "none" may mean that a fault has ended. If the series of a mark is not TEXT, the mark goes to
        an existing TEXT series to which refused strings of that series may have gone. The other marks are dropped.
        """
        found = self.find_places(marks, find_texts)
        strings = [
            mark._replace(device=place[0], name=place[1])
            for mark in marks
            if (place := found.get((mark.device, mark.name)))
        ]
        errors = self._write(strings) if strings else {}
        for at, error in errors.items():
            add_reason(self._remarks.refused, strings[at].position, name_of(strings[at].name), error.message)
        return [each for at, each in enumerate(strings) if at not in errors]

    def find_places(self, marks: Sequence[Point], find_texts: FindTexts) -> dict[Series, Series]:
        """Return the existing TEXT series that takes the marks of each series, where there is one."""
        examples = {(each.device, each.name): each for each in marks}
        own = [each for each in examples.values() if not _fault_of(each)]
        found = {series: series for series in find_texts(own, is_guess=False)}
        others = ((each, other) for each in own if each[1:3] not in found for other in self._other_places(each))
        guesses = {
            (other.device, other.name): ((each.device, each.name), other)
            for each, other in islice(others, _GUESSES_MAX_COUNT)
            if not _fault_of(other)
        }
        for other in find_texts([point for _, point in guesses.values()], is_guess=True):
            found.setdefault(guesses[other][0], other)
        return found

    def _write_legal(self, points: Sequence[Point]) -> dict[int, RequestError]:
        """Write the points whose paths are legal, and return the errors of all refused points by position.

        The suffix of an alternative series can make a path too long. Only that one value must be lost then, not the
        whole request.
        """
        errors: dict[int, RequestError] = {at: error for at, each in enumerate(points) if (error := _fault_of(each))}
        places = [at for at in range(len(points)) if at not in errors]
        if places:
            errors |= {places[at]: error for at, error in self._write([points[at] for at in places]).items()}
        return errors

    def _other_places(self, point: Point) -> Iterator[Point]:
        """Yield a copy of the point for each other series to which refused strings of its series may have gone."""
        yield _in_second_series(point)
        nodes = nodes_of(point.device)
        for count in range(max(self._prefix_levels + 1, _LEAST_LEVELS_OF_SERIES), len(nodes) + 1):
            yield point._replace(device=_beside(nodes, count))

    def _attempts(self, sent: Point, refusal: RequestError) -> _Attempts:
        point, error = sent, refusal
        for _ in range(MAX_LEVELS):
            if (left := (yield from self._at_device(point, error))) is None:
                return None
            if (device := self._device_beside(point.device, left)) is None:
                break
            point = point._replace(device=device)
            if (outcome := (yield point)) is None:
                self._tell(sent, point, left.message)
                return None
            error = outcome
        add_reason(self._remarks.refused, sent.position, name_of(sent.name), refusal.message)
        return refusal

    def _at_device(self, point: Point, refusal: RequestError) -> _Attempts:
        """Try to store a refused value as another type, and then in a series whose name has a suffix for its type.

        Both attempts stay at the same device. For example, a number is written as a string, in case its series is
        TEXT.
        """
        if not _is_wrong_type(refusal) and not _has_series_below(refusal):
            return refusal
        is_kept, cause = False, refusal.message
        if _is_wrong_type(refusal) and not isinstance(point.value, str):
            # A TEXT series takes every value. Nobody knows whether its strings were meant, so the number is kept, too.
            is_kept = (yield point.as_string()) is None
        elif parsed := _number_in(point, refusal):
            self._remarks.notices.pop((About.NUMBER_IN_STRING, series_path(point.device, point.name)), None)
            self._units.learn([(point, parsed.unit)])
            if conflict := self._units.conflict(point, parsed.unit):
                cause = conflict
            else:
                self._remarks.note_unit(point.position, name_of(point.name), parsed.unit)
                point = point._replace(value=parsed.value, spelling=str(point.value))
                if (yield point) is None:
                    return None
        second = _in_second_series(point)
        error = yield second
        if error is not None and _is_wrong_type(error) and not is_kept and not isinstance(point.value, str):
            second = _in_second_series(point.as_string())
            error = yield second
        if error is None:
            self._tell(point, second, cause)
        return None if is_kept else error

    def _device_beside(self, device: str, error: RequestError) -> str | None:
        """Return another path for a device that the cluster has refused because it lies below a series.

        The level that is the series gets the suffix `_`, so `root.a.b.c` becomes `root.a.b_.c` if `root.a.b` is a
        series. Returns None if `error` has another cause, or if that level belongs to the prefix.
        """
        if error.series_above is None:
            return None
        levels = len(nodes_of(error.series_above))
        return _beside(nodes_of(device), levels) if levels > self._prefix_levels else None

    def _tell(self, sent: Point, stored: Point, cause: str) -> None:
        own, other = series_text(sent.device, sent.name), series_text(stored.device, stored.name)
        self._remarks.note(sent.position, About.OTHER_SERIES, other, f"{other} takes values of {own} ({cause})")


def _fault_of(point: Point) -> PathIllegal | None:
    try:
        check_series(series_path(point.device, point.name))
    except PathIllegal as error:
        return error
    return None


def _beside(nodes: Sequence[str], count: int) -> str:
    """Join the levels `nodes` to a path, with `_` appended to level number `count`, counted from 1."""
    return ".".join([second_series.with_suffix(".".join(nodes[:count]), "_"), *nodes[count:]])


def _next_point(attempts: _Attempts, outcome: RequestError | None) -> Point | None:
    try:
        return attempts.send(outcome)
    except StopIteration:
        return None


def _is_wrong_type(error: RequestError) -> bool:
    return error.code == StatusCode.METADATA_ERROR


def _number_in(point: Point, refusal: RequestError) -> Parsed | None:
    """Return the number or boolean in a string that its series has refused because of its type."""
    return parse_string(point.value) if isinstance(point.value, str) and _is_wrong_type(refusal) else None


def _has_series_below(error: RequestError) -> bool:
    return error.code == StatusCode.PATH_ALREADY_EXIST_ERROR and error.kind is not ErrorKind.BELOW_SERIES


def _in_second_series(point: Point) -> Point:
    return point._replace(name=second_series.with_suffix(point.name, _SUFFIXES[type_of(point.value)]))
