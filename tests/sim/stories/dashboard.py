"""A dashboard that refreshes between all steps of a story. So each step meets windows that the nodes remember."""

from dataclasses import dataclass, replace
from itertools import cycle
from random import Random

from iotdb_cluster.types.devices import Aggregation, DeviceScan, MeasurementTest, Partial, PartialFunction, RowChoice
from iotdb_cluster.types.paths import stored_path
from iotdb_cluster.types.schema import DataType
from tests.sim.stories.model import HOUR_MS, TICKS, time_of
from tests.sim.stories.questions import compare
from tests.sim.stories.values import TYPES

_ROWS = Partial(PartialFunction.COUNT)
_COLUMNS = [(name, DataType[data_type]) for name in "stuv" for data_type in TYPES]
_LAST_VALUES = tuple(Partial(PartialFunction.LAST, column) for column in _COLUMNS)
_COUNTS = tuple(Partial(PartialFunction.COUNT, column) for column in _COLUMNS)
"""A panel asks for all columns that a story can have, so its question stays the same when the schema changes."""


@dataclass(frozen=True)
class Panel:
    """Aggregates each device of a database by window, as the PostgreSQL port asks for it."""

    partials: tuple[Partial, ...] = (_ROWS, *_LAST_VALUES)
    width: int = HOUR_MS
    origin: int = 0
    needs: str | None = None
    """Only the rows with a value of this measurement count."""

    def scan(self, devices, first, last):
        paths = list(map(stored_path, devices))
        condition = ((MeasurementTest(self.needs),),) if self.needs else ()
        aggregation = Aggregation(range(len(devices)), self.partials, self.width, self.origin)
        return DeviceScan(paths, None, first, last, RowChoice.ALL, condition=condition, aggregation=aggregation)

    def expected(self, all_series, first, last):
        rows = {}
        for series in all_series:
            device = stored_path(series.device)
            for time, value in series.points.items():
                if first <= time <= last:
                    rows.setdefault((device, time), {})[series.measurement, DataType[series.data_type]] = value
        results = {}
        for (device, time), row in sorted(rows.items()):
            if self.needs in (None, *(name for name, _ in row)):
                for partial in self.partials:
                    if partial.series is None or partial.series in row:
                        value = 1 if partial.function is PartialFunction.COUNT else row[partial.series]
                        self._add(results, device, time, partial, value)
        return results

    def found(self, blocks):
        results = {}
        for block in blocks:
            devices = [device for device, count in zip(block.devices, block.counts, strict=True) for _ in range(count)]
            for partial in self.partials:
                column = block.columns.get(partial.column)
                for row, value in enumerate([] if column is None else column.values.tolist()):
                    if column.valid is None or column.valid[row]:
                        self._add(results, devices[row], int(block.times[row]), partial, value)
        return results

    def _add(self, results, device, time, partial, value):
        """Rows and pages come in order of time."""
        key = device, time - (time - self.origin) % self.width, partial.column[0]
        if partial.function is PartialFunction.COUNT:
            value += results.get(key, 0)
        results[key] = value.decode() if isinstance(value, bytes) else value


_MAIN = Panel()
_OTHERS = (
    replace(_MAIN, partials=_COUNTS),
    replace(_MAIN, width=2 * HOUR_MS),
    replace(_MAIN, origin=1),
    replace(_MAIN, needs="s"),
)
"""Each differs from the main panel in one respect. They take turns, so they also meet several changes at once."""


class Dashboard:
    def __init__(self, seed):
        self._random = Random(seed)
        self._others = cycle(_OTHERS)

    def refresh(self, run):
        first = time_of(self._random.choice((0, self._random.randrange(TICKS // 8))))
        last = time_of(self._random.choice((TICKS - 1, self._random.randrange(TICKS // 8, TICKS))))
        for panel in (next(self._others), _MAIN):
            for database in sorted(run.model.databases):
                all_series = run.model.below(database)
                scan = panel.scan(sorted({series.device for series in all_series}), first, last)
                node = self._random.choice(run.cluster.askable)
                found = panel.found(run.cluster.session(node).query_devices(scan))
                question = f"a panel of {database} from {first} to {last} at {node.place}"
                compare(question, panel.expected(all_series, first, last), found)
