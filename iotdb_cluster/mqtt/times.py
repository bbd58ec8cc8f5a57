"""Gives each row its time: the one in its message, or else that of its arrival."""

import re
from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence
from datetime import UTC, datetime, timedelta, timezone, tzinfo

import numpy as np
import pyarrow as pa

from iotdb_cluster.columns.values import Times
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.import_export.importer.cells.dates import ORDERS
from iotdb_cluster.import_export.importer.cells.times import EXCEL, UNITS, TimeReader, is_pattern, unit_of
from iotdb_cluster.import_export.importer.layout import shown
from iotdb_cluster.mqtt.message import BadMessage
from iotdb_cluster.types.precision import LEAST_TIME, Precision

_LEAST_EPOCH = 10**8
"""A smaller number is before 1974 in any unit. It is rather the time since the sensor started."""
_NUMBER = re.compile(r"\d{1,19}(\.\d{1,20})?")
_ISO_DATE = re.compile(r"\d{4}-\d\d-\d\d")
_OTHER_ZONE = timezone(timedelta(hours=1))
_ANY_MOMENT = datetime(2001, 2, 3, 4, 5, 6, tzinfo=UTC)
_NAIVE_1970 = datetime(1970, 1, 1)  # noqa: DTZ001 - local times have no zone


def check_time_format(form: str) -> None:
    """Raise `CommandRefused` for a format that reads no time. It would make every message a bad one, and lose it."""
    if is_pattern(form) and not _is_valid_pattern(form):
        known = ", ".join([*ORDERS, *UNITS, EXCEL])
        raise CommandRefused(f"--time-format {form!r}: pass one of {known}, or codes such as %d.%m.%Y %H:%M:%S")


def _is_valid_pattern(pattern: str) -> bool:
    try:
        datetime.strptime(_ANY_MOMENT.strftime(pattern), pattern)  # noqa: DTZ007 - the result is not used
    except (ValueError, re.error):
        return False
    return "%" in pattern


def form_of(time: object) -> str:
    """The `form` of a `TimeReader` for a time in JSON; raises `BadMessage` if the time does not show it."""
    if type(time) is str:
        if _ISO_DATE.match(time):
            return "ymd"
        time = float(time) if _NUMBER.fullmatch(time) else time
    if (type(time) is int or type(time) is float) and time >= _LEAST_EPOCH:
        return unit_of(time)
    raise BadMessage(
        f"the time '{shown(str(time))}' is neither ISO 8601 nor a number since 1970: pass --time-format or --time-key"
    )


class StatedTimes:
    """Collects the times that messages state, and reads all of one form at once."""

    def __init__(self, zone: tzinfo, precision: Precision) -> None:
        self._zone = zone
        self._precision = precision
        self._by_form: defaultdict[str, dict[int, str]] = defaultdict(dict)

    def add(self, row: int, form: str, text: str) -> None:
        self._by_form[form][row] = text

    def fill_in(self, times: Times) -> dict[int, str]:
        """Replace the arrival time of each added row by its stated time. Returns the rows that have none, with why."""
        refused = {}
        for form, texts in self._by_form.items():
            rows = np.fromiter(texts, np.intp, len(texts))
            times[rows], is_bad = self._read(form, list(texts.values()), times[rows])
            for row in rows[is_bad].tolist():
                refused[row] = f"'{shown(texts[row])}' is not a time that the cluster can store"
        return refused

    def _read(self, form: str, texts: Sequence[str], arrivals: Times) -> tuple[Times, np.ndarray]:
        column = pa.array(texts, pa.string())
        reader = TimeReader(UTC, form, self._precision)
        times, is_bad = reader.read(column)
        if not reader.is_local or self._zone is UTC:
            return times, is_bad
        times = times.copy()
        # The times without an offset are those that depend on the zone.
        elsewhere, _ = TimeReader(_OTHER_ZONE, form, self._precision).read(column)
        for row in np.flatnonzero((times != elsewhere) & ~is_bad).tolist():
            times[row] = self._from_local(int(times[row]), int(arrivals[row]))
        return times, is_bad

    def _from_local(self, local: int, arrival: int) -> int:
        """When the clocks are set back, an hour comes twice. Take the time that is nearer to the arrival.

        The order of messages would not tell, because the broker may deliver them again.
        """
        per_second = self._precision.per_second
        moment = _NAIVE_1970 + timedelta(seconds=local // per_second)
        offsets = [self._zone.utcoffset(moment.replace(fold=fold)) or timedelta() for fold in (0, 1)]
        candidates = [local - offset // timedelta(seconds=1) * per_second for offset in offsets]
        return min(candidates, key=lambda time: abs(time - arrival))


class ArrivalTimes:
    """Makes the arrival times of each series rise strictly, so that no point overwrites the one before it."""

    def __init__(self) -> None:
        self._now = LEAST_TIME
        """The latest arrival. It stands still while the clock of the machine is set back."""
        self._last: dict[Hashable, int] = {}

    def next_time(self, series: Iterable[Hashable], arrival: int) -> int:
        """The time of a row with values of these series."""
        self._now = time = max(self._now, arrival)
        series = list(series)
        for each in series:
            time = max(time, self._last.get(each, time - 1) + 1)
        self._last.update(dict.fromkeys(series, time))
        return time

    def forget_past(self) -> None:
        """Free the memory of the series whose next arrival is certainly later than their last time."""
        self._last = {series: time for series, time in self._last.items() if time >= self._now}
