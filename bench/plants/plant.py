"""The plants: their series, their values, and the files in which a node keeps them."""

from dataclasses import dataclass, replace
from itertools import accumulate, pairwise

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
END_MS = 20_480 * DAY_MS
"""Every history ends before this midnight, whatever its age."""

DATABASE = "root.plant"
LINE = f"{DATABASE}.line"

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
    """True for random walks, which need their real size on the disk. Otherwise the values rise steadily."""
    row_group_rows: int | None = None
    """Replaces the length that a node would choose."""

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
        rows = np.arange(begin_ms, end_ms, self.step_ms) % self.period_ms // self.step_ms
        hundredths = 100 * (device * self.fields + np.arange(self.fields))[:, None]
        if not self.is_noisy:
            return (hundredths + rows) / 100
        steps = np.random.default_rng(device).normal(0, 50, (self.fields, self.period_ms // self.step_ms)).round()
        return (hundredths + steps.cumsum(axis=1).take(rows, axis=1)) / 100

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
"""A's number of series as 25 controllers. Before format 9, it has 25 files for each of A's."""

B = replace(UNJOINED_B, name="B", files_ms=(DAY_MS,), row_group_rows=28_800)
"""The same once its partitions are joined. With a node's row groups, five years of footers would take over 100 GB."""

C = Plant("C", devices=200, fields=10, step_ms=10_000, files_ms=(DAY_MS,))

PLANTS = {plant.name: plant for plant in (A, B, UNJOINED_B, C)}
