"""Gives each row its timestamp: the one in its message, or else the time at which the message arrived."""

import re
from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence
from datetime import UTC, datetime, timedelta, tzinfo

import numpy as np
import pyarrow as pa

from iotdb_cluster.apps.import_export.importer.cells.dates import ORDERS
from iotdb_cluster.apps.import_export.importer.cells.time_patterns import has_year, in_basic_codes, strptime_pattern
from iotdb_cluster.apps.import_export.importer.cells.times import EXCEL, UNITS, TimeReader, is_pattern
from iotdb_cluster.apps.import_export.importer.layout import shown
from iotdb_cluster.apps.import_export.importer.times.time_columns import Content, content_of
from iotdb_cluster.apps.mqtt.message import Message
from iotdb_cluster.apps.mqtt.remarks import About, Remarks
from iotdb_cluster.client.encoding.time_texts import format_timestamp
from iotdb_cluster.client.tables.local_times import is_skipped, offset_before_gap
from iotdb_cluster.client.tables.time_units import SECONDS, unit_of
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.values import Times
from iotdb_cluster.errors import CommandRefused, ValueRefused
from iotdb_cluster.types.dates.digit_dates import digit_date_format
from iotdb_cluster.types.messages.wording import duration_in_words
from iotdb_cluster.types.precision import FIRST_SET_TIME_S, GREATEST_TIME, LEAST_TIME, Precision

_LEAST_EPOCH = 10**8
"""The smallest number that is taken for a Unix timestamp.

A smaller one is before 1974 in any unit, and is probably the sensor's uptime.
"""
_NUMBER = re.compile(r"\d{1,19}(\.\d{1,20})?")
_ISO_DATE = re.compile(r"\d{4}-\d\d-\d\d|\d{8}T\d{4}")
_CLEAR_DATE = re.compile(r"\d{4}([./_: ])\d\d?\1\d|\d\d?\. ?\d\d?\. ?\d{4}|\d\d?[-./ ][A-Za-z]{3,9}[-./ ]\d\d")
"""Matches the other dates whose order is certain from a single one, such as `14.03.2024` and `14-Mar-24`."""
_MAY_BE_MOMENT = re.compile(r".{6,30}\d[:._-]\d\d.{0,40}")
_FOUR_MORE_DIGITS = re.compile(r"\D\d{4}|\d{15}")
"""Matches each date with digits below the millisecond, and some others."""
_RECENT_S = 366 * 86_400
"""How far a number since 1970 may be from the arrival of its message to count as a time under any key."""
_FIRST_LIKELY_S = int(datetime(2001, 1, 1, tzinfo=UTC).timestamp())
"""The earliest plausible timestamp, in seconds. A clock that was never set starts in 1970, 1980 or 2000."""
_AHEAD_S = 60
_FAR_AHEAD_S = 30 * 86_400
"""The seconds by which a timestamp must lie in the future to count as wrong.

Forecasts and prices are for the next few days, and a wrong time zone shifts a timestamp by less than a day.
"""
_BRIDGED_STEP_S = 10
"""The largest backward step of this machine's clock, in seconds, after which arrival timestamps still rise.

After a larger step, they go back with the clock.
"""
_GETS_ARRIVAL = "so the values get the time of their arrival"
_ANY_MOMENT = datetime(2001, 2, 3, 4, 5, 6, tzinfo=UTC)
_NAIVE_1970 = datetime(1970, 1, 1)  # noqa: DTZ001 - local times have no zone


def checked_time_format(given: str) -> str:
    """Return a `--time-format` in basic codes. Refuses an invalid one, with which no message would have a timestamp."""
    try:
        form = in_basic_codes(given)
    except ValueRefused as error:
        raise CommandRefused(error.message) from error
    if "%" in form and not has_year(form):
        raise CommandRefused(
            f"--time-format {given!r}: has no year. Pass a format with %Y, or --time-key '', which stores the time of "
            "arrival"
        )
    if is_pattern(form) and not _is_valid_pattern(strptime_pattern(form)):
        known = ", ".join([*ORDERS, *UNITS, EXCEL])
        raise CommandRefused(f"--time-format {given!r}: pass one of {known}, or codes such as %d.%m.%Y %H:%M:%S")
    return form


def _is_valid_pattern(pattern: str) -> bool:
    try:
        datetime.strptime(_ANY_MOMENT.strftime(pattern), pattern)  # noqa: DTZ007 - the result is not used
    except ValueError, re.error:
        return False
    return "%" in pattern


def form_of(time: object) -> str | None:
    """Guess the format of a timestamp in JSON, as the `form` of a `TimeReader`.

    Return None if the value looks like neither a date nor a Unix timestamp.
    """
    if isinstance(time, str):
        if _ISO_DATE.match(time):
            return "ymd"
        if _CLEAR_DATE.match(time):
            return "ymd" if time[:4].isdecimal() else "dmy"
        # A float would round the last digits of a date with milliseconds, and could make 60 of its 59 seconds.
        time = int(time.partition(".")[0]) if _NUMBER.fullmatch(time) else time
    if (type(time) is int or type(time) is float) and time >= _LEAST_EPOCH:
        # A date with only its hour, such as 2025100912, could as well be seconds since 1970.
        is_date = SECONDS.stop <= time <= GREATEST_TIME and digit_date_format(int(time))
        return "ymd" if is_date else unit_of(time)
    return None


def is_clearly_time(value: object, arrival_s: int) -> bool:
    """True for a date with a time of day, and for a number since 1970 that is close to the arrival of its message."""
    form = form_of(value)
    if form in UNITS:
        return abs(float(str(value)) / UNITS[form] - arrival_s) < _RECENT_S
    return (form is not None or isinstance(value, str)) and _is_moment(str(value))


def _is_moment(text: str) -> bool:
    if not (text.isascii() and (text.isdecimal() or _ISO_DATE.match(text) or _MAY_BE_MOMENT.fullmatch(text))):
        return False
    return content_of(pa.array([text]), "") is Content.MOMENT


class StatedTimes:
    """Collects the timestamps that messages state, and parses all those of one format at once."""

    def __init__(self, zone: tzinfo, precision: Precision, *, is_zone_given: bool) -> None:
        self._zone = zone
        self._is_zone_given = is_zone_given
        self._precision = precision
        self._by_form: defaultdict[str | None, dict[int, str]] = defaultdict(dict)

    def add(self, row: int, form: str | None, time: object) -> None:
        text = str(time)
        self._by_form[form][row] = text if text.isascii() else ascii(text)

    def read(self, arrivals: Times) -> tuple[Times, Mask, dict[int, str]]:
        """Parse the collected timestamps. Return each row's time, a mask of the readable ones, and hints by row.

        `arrivals` has the arrival time of each row. A row gets a hint if its time cannot be read, or is a local time
        that does not exist.
        """
        times, is_read, notices = arrivals.copy(), np.zeros(len(arrivals), np.bool_), {}
        for form, texts in self._by_form.items():
            rows = np.fromiter(texts, np.intp, len(texts))
            if form is not None:
                times[rows], is_bad, skipped = self._read(form, list(texts.values()), arrivals[rows])
                is_read[rows] = ~is_bad
                for place, winter in skipped.items():
                    row = int(rows[place])
                    notices[row] = (
                        f"the local time '{shown(texts[row])}' does not exist, because the clocks skip it. "
                        f"If the device has no summer time, pass --time-zone={winter}"
                    )
            for row in rows[~is_read[rows]].tolist():
                notices[row] = (
                    f"'{shown(texts[row])}' cannot be read as a time, {_GETS_ARRIVAL}; see --time-format, --time-zone "
                    "and --time-key"
                )
        return times, is_read, notices

    def rests_ns(self, row_count: int) -> Times:
        """Return the nanoseconds that the cluster's unit cuts off from each row's timestamp, or 0 if it has none."""
        rests_ns = np.zeros(row_count, np.int64)
        for form, texts in self._by_form.items():
            if form is not None and self._may_have_rests(form, texts.values()):
                reader = TimeReader(self._zone, form, Precision.NS, is_zone_given=self._is_zone_given)
                times_ns, is_bad, _ = reader.read_local([pa.array(list(texts.values()), pa.string())])
                rests_ns[list(texts)] = np.where(is_bad, 0, times_ns % self._precision.unit_ns)
        return rests_ns

    def _may_have_rests(self, form: str, texts: Iterable[str]) -> bool:
        """Return False for common timestamps that the cluster's unit holds exactly, to save parsing them again."""
        if form in UNITS:
            return UNITS[form] > self._precision.per_second or not all(map(str.isdecimal, texts))
        return any(map(_FOUR_MORE_DIGITS.search, texts)) or is_pattern(form)

    def _read(self, form: str, texts: Sequence[str], arrivals: Times) -> tuple[Times, np.ndarray, dict[int, str]]:
        """Parse timestamps of one format, and return them with a mask of the unreadable ones.

        The third result lists the local times that do not exist because summer time begins, by position. Each has the
        UTC offset of winter time, for a hint to the user.
        """
        reader = TimeReader(self._zone, form, self._precision, is_zone_given=self._is_zone_given)
        times, is_bad, is_local = reader.read_local([pa.array(texts, pa.string())])
        if self._zone is UTC:
            return times, is_bad, {}
        times, skipped = times.copy(), {}
        for row in np.flatnonzero(is_local).tolist():
            moment = _NAIVE_1970 + timedelta(seconds=int(times[row]) // self._precision.per_second)
            if is_skipped(moment, self._zone):
                skipped[row] = offset_before_gap(round(moment.replace(tzinfo=self._zone).timestamp()), self._zone)
            times[row] = self._from_local(int(times[row]), int(arrivals[row]))
        return times, is_bad, skipped

    def _from_local(self, local: int, arrival: int) -> int:
        """Convert a local time to UTC. If it occurs twice in autumn, choose the one nearer to the message's arrival.

        The order of the messages cannot decide between the two, because the broker may deliver old messages again.
        """
        per_second = self._precision.per_second
        moment = _NAIVE_1970 + timedelta(seconds=local // per_second)
        offsets = [self._zone.utcoffset(moment.replace(fold=fold)) or timedelta() for fold in (0, 1)]
        candidates = [local - offset // timedelta(seconds=1) * per_second for offset in offsets]
        return min(candidates, key=lambda time: abs(time - arrival))


class TimeCheck:
    """Finds implausible timestamps, which come from devices whose clock is not set or is wrong."""

    def __init__(self, precision: Precision, *, takes_any_time: bool) -> None:
        self._precision = precision
        self._takes_any_time = takes_any_time

    def doubts(self, times: Times, arrivals: Times, is_stated: Mask) -> Iterator[tuple[int, About, str]]:
        """Yield each row with a doubtful timestamp, with the kind and text of a notice.

        A timestamp with the kind `WRONG_TIME` must not be stored. One that is only a little in the future may be. With
        `takes_any_time`, nothing is yielded.
        """
        if self._takes_any_time:
            return
        per_second = self._precision.per_second
        # While this machine's clock is not set, every right time would seem far ahead.
        is_ahead = (times > arrivals + _AHEAD_S * per_second) & (arrivals >= FIRST_SET_TIME_S * per_second)
        is_far_ahead = is_ahead & (times > arrivals + _FAR_AHEAD_S * per_second)
        is_wrong = (times < _FIRST_LIKELY_S * per_second) | is_far_ahead
        for row in np.flatnonzero(is_stated & (is_wrong | is_ahead)).tolist():
            time = format_timestamp(int(times[row]), UTC, self._precision)
            if is_wrong[row]:
                advice = "set the clock of the device, or pass --any-time if such times are right"
                yield row, About.WRONG_TIME, f"the time {time} is unlikely, {_GETS_ARRIVAL}; {advice}"
            else:
                advice = "check the clock of the device, and --time-zone"
                yield row, About.TIME_AHEAD, f"the time {time} is in the future; {advice}"


class OwnClockCheck:
    """Adds a notice when the clock of this machine is not set, or was set back."""

    def __init__(self) -> None:
        self._last_ns = 0

    def check(self, messages: Sequence[Message], remarks: Remarks) -> None:
        if not messages:
            return
        arrivals_ns = np.array([message.arrived_ns for message in messages], np.int64)
        steps_ns = np.diff(arrivals_ns, prepend=self._last_ns)
        self._last_ns = messages[-1].arrived_ns
        if arrivals_ns.min() < FIRST_SET_TIME_S * 10**9:
            text = "the clock of this machine is not set, so values without a timestamp get a wrong time; run NTP"
            remarks.note(int(arrivals_ns.argmin()), About.OWN_CLOCK, "not set", text)
        elif steps_ns.min() < -_BRIDGED_STEP_S * 10**9:
            step = duration_in_words(int(-steps_ns.min()) // 10**9 * 1_000)
            text = (
                f"the clock of this machine was set back by {step}, and arrival times follow it; "
                "earlier values without a timestamp may now lie in the future"
            )
            remarks.note(int(steps_ns.argmin()), About.OWN_CLOCK, step, text)


class ArrivalTimes:
    """Gives timestamps to values whose message has none, based on the time of their arrival.

    The timestamps of each series rise strictly, so that no point overwrites the one before it. They go back only if
    this machine's clock is set back by more than `_BRIDGED_STEP_S`.
    """

    def __init__(self, precision: Precision) -> None:
        self._bridged_step = _BRIDGED_STEP_S * precision.per_second
        self._now = LEAST_TIME
        """The latest arrival time so far. After a small backward step of the clock, it stands still for a while."""
        self._last: dict[Hashable, int] = {}

    def next_time(self, series: Iterable[Hashable], arrival: int) -> int:
        """Return the timestamp for a row with values of these series, whose message arrived at `arrival`.

        It is the arrival time, raised if needed to lie after the last timestamp given to any of these series. After a
        small backward step of the clock, the latest arrival time so far is used instead. After a large one, the earlier
        timestamps are forgotten. Rows must come in the order of their arrival.
        """
        if arrival < self._now - self._bridged_step:
            self._now = arrival
            self._last.clear()
        self._now = time = max(self._now, arrival)
        series = list(series)
        for each in series:
            time = max(time, self._last.get(each, time - 1) + 1)
        self._last.update(dict.fromkeys(series, time))
        return time

    def forget_past(self) -> None:
        """Forget the last timestamp given to each series if it lies before the latest arrival, to free memory.

        Such a timestamp is no longer needed, because the next value of the series gets a later one anyway.
        """
        self._last = {series: time for series, time in self._last.items() if time >= self._now}
