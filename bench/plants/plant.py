"""The plants: their series, their values, and the files in which a node keeps them."""

from dataclasses import dataclass, replace
from itertools import accumulate, pairwise

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

MINUTE_MS = 60_000
HOUR_MS = 60 * MINUTE_MS
DAY_MS = 24 * HOUR_MS
END_MS = 20_480 * DAY_MS
"""Every history ends before this midnight, whatever its age."""

DATABASE = "root.plant"
LINE = f"{DATABASE}.line"

COUNTER = 0
STATE = 1
LEVEL = 3
"""Questions ask for these fields of one device: a meter that restarts with each period, four states, and a walk."""

_STATE_ROWS = 60

Times = NDArray[np.int64]
Values = NDArray[np.float64]


@dataclass(frozen=True, slots=True)
class Plant:
    """Devices that write all their fields at a fixed rate. Their values repeat after `period_ms`."""

    name: str
    devices: int
    fields: int
    step_ms: int
    files_ms: tuple[int, ...]
    """The times that the files of an old partition cover, one after the other. A node would not merge them."""
    has_own_names: bool = False
    """True if no two devices share the name of a field. Then each device has its own files."""
    is_noisy: bool = False
    """True for random walks, which need their real size on the disk. Otherwise only the asked fields have noise."""
    reports_by_exception: bool = False
    """True if each point has a random time within its step. Then the fields of a device share hardly any row."""

    @property
    def asked_device(self) -> int:
        return min(7, self.devices - 1)

    @property
    def asked_path(self) -> str:
        return f"{LINE}.{self.device_name(self.asked_device)}"

    @property
    def period_ms(self) -> int:
        """Whole hours, because files have statistics for each hour, and whole partitions."""
        return int(np.lcm(HOUR_MS, sum(self.files_ms)))

    @property
    def file_spans(self) -> list[tuple[int, int]]:
        """Where the files of a period begin and end."""
        lengths = self.files_ms * (self.period_ms // sum(self.files_ms))
        return list(pairwise(accumulate(lengths, initial=0)))

    @property
    def files_per_day(self) -> int:
        return len(self.kinds()) * len(self.file_spans) * DAY_MS // self.period_ms

    @property
    def points_per_day(self) -> int:
        return self.devices * self.fields * DAY_MS // self.step_ms

    def device_name(self, device: int) -> str:
        return f"d{device:03}"

    def field_names(self, device: int) -> list[str]:
        """They are sorted."""
        prefix = f"p{device:02}_" if self.has_own_names else ""
        return [f"{prefix}s{field:03}" for field in range(self.fields)]

    def kinds(self) -> list[range]:
        """The devices that share files."""
        if self.has_own_names:
            return [range(device, device + 1) for device in range(self.devices)]
        return [range(self.devices)]

    def values(self, device: int) -> Values:
        """One period of a device, by field and row, with two decimals."""
        return self.values_between(device, 0, self.period_ms)

    def values_between(self, device: int, begin_ms: int, end_ms: int) -> Values:
        """The rows of a device from `begin_ms` up to `end_ms`, by field and row."""
        return np.stack([self.series_values(device, field, begin_ms, end_ms) for field in range(self.fields)])

    def series_values(self, device: int, field: int, begin_ms: int, end_ms: int) -> Values:
        """The values of one series. Both times are multiples of the step."""
        return self._repeated(self._hundredths(device, field) / 100, begin_ms, end_ms)

    def points(self, device: int, field: int, begin_ms: int, end_ms: int) -> tuple[Times, Values]:
        """The same with their times."""
        times = np.arange(begin_ms, end_ms, self.step_ms)
        if self.reports_by_exception:
            delays = np.random.default_rng([device, field, 1]).integers(0, self.step_ms, self.period_ms // self.step_ms)
            times += self._repeated(delays, begin_ms, end_ms)
        return times, self.series_values(device, field, begin_ms, end_ms)

    def _repeated(self, period: NDArray, begin_ms: int, end_ms: int) -> NDArray:
        first = begin_ms // self.step_ms % len(period)
        return np.resize(period, first + (end_ms - begin_ms) // self.step_ms)[first:]

    def _hundredths(self, device: int, field: int) -> NDArray:
        """One period of a series. Values without noise rise steadily, and take hardly any room."""
        rows = self.period_ms // self.step_ms
        start = 100 * (device * self.fields + field)
        is_asked = device == self.asked_device and field <= LEVEL
        if not (is_asked or self.is_noisy):
            return np.arange(start, start + rows)
        random = np.random.default_rng([device, field])
        if is_asked and field == COUNTER:
            return random.integers(0, 100, rows).cumsum()
        if is_asked and field == STATE:
            return 100 * random.integers(0, 4, rows)[np.arange(rows) // _STATE_ROWS]
        return start + random.normal(0, 50, rows).round().cumsum()

    def table(self, devices: range, begin_ms: int, values: Values) -> pa.Table:
        """Rows for `Session.insert_table`. `values` are by device, field and row."""
        rows = values.shape[2]
        names = pa.array(map(self.device_name, devices))
        device_of_row = np.repeat(np.arange(len(devices), dtype=np.int32), rows)
        keys = {
            "device": pa.DictionaryArray.from_arrays(device_of_row, names),
            "time": np.tile(begin_ms + self.step_ms * np.arange(rows), len(devices)),
        }
        fields = {name: values[:, field].ravel() for field, name in enumerate(self.field_names(devices[0]))}
        return pa.table(keys | fields)


A = Plant("A", devices=500, fields=10, step_ms=1_000, files_ms=(HOUR_MS, HOUR_MS // 2))

UNJOINED_B = replace(A, name="unjoined-B", devices=25, fields=200, has_own_names=True)
"""A's number of series as 25 controllers. Its flushes make 25 files for each of A's."""

B = replace(UNJOINED_B, name="B", files_ms=(DAY_MS,))
"""The same once 0.8.0 has joined its partitions."""

C = Plant("C", devices=200, fields=10, step_ms=10_000, files_ms=(DAY_MS,))

D = Plant("D", devices=1, fields=400, step_ms=30_000, files_ms=(DAY_MS,), is_noisy=True, reports_by_exception=True)
"""A controller whose tags report by exception, each with the timestamp of its change."""

E = replace(A, name="E", step_ms=MINUTE_MS, files_ms=(4 * DAY_MS,))
"""A's series with a point a minute."""

PLANTS = {plant.name: plant for plant in (A, B, UNJOINED_B, C, D, E)}
