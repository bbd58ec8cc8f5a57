"""Compares the files of an import with the cluster, without writing.

If the files have several values for a series and time, the last one counts.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import cached_property
from time import time_ns

import numpy as np

from iotdb_cluster.apps.import_export.importer.comparing.points import Points, last_points, no_points, value_text
from iotdb_cluster.apps.import_export.importer.comparing.read_back import MISSING, are_equal, read_back
from iotdb_cluster.apps.import_export.importer.importer import ImportJob
from iotdb_cluster.apps.import_export.importer.layout import printable
from iotdb_cluster.apps.import_export.importer.loader import BadRows
from iotdb_cluster.apps.import_export.importer.parts import Progress, all_parts
from iotdb_cluster.client.interactive.schema_lookup import SchemaLookup
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.plans import FOR_EVER
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.ttl_rules import expired_for

BATCH_POINTS = 250_000
EXAMPLES_MAX = 5
"""The most examples that are shown of missing points, and likewise of different and of rounded ones."""
_ROUNDED = MISSING - 1
"""Replaces the stored type of a point whose stored value is the rounded number of the file."""


@dataclass(slots=True)
class Verdict:
    """The result of a comparison, in numbers of distinct points. Points that only the cluster has do not count."""

    equal: int = 0
    missing: int = 0
    different: int = 0
    rounded: int = 0
    """The number of points that the cluster has as an import would write them, but rounded to the series' type."""
    expired: int = 0
    """The number of points that the cluster lacks, but that are older than their TTL.

    They do not count as `missing`.
    """
    examples: list[str] = field(default_factory=list)
    first_different: str = ""
    """The example of the first point that the cluster has with another value."""
    bad: BadRows = field(default_factory=lambda: BadRows(None))
    """The rows that an import would refuse before it sends them."""


def verify(
    job: ImportJob, session: InternalSession, on_progress: Callable[[Progress], None] = lambda at: None
) -> Verdict:
    """Compare the files of a job with the cluster, or raise its refusal."""
    return _Comparison(job, session, on_progress).run()


class _Comparison:
    """Reads the points of a job back from the cluster in batches, and counts how they compare."""

    def __init__(self, job: ImportJob, session: InternalSession, on_progress: Callable[[Progress], None]) -> None:
        self._job = job
        self._plan = job.accepted_plan()
        self._session = session
        self._on_progress = on_progress
        self._verdict = Verdict()

    def run(self) -> Verdict:
        for pairs in last_points(self._pairs_that_may_repeat(), self._plan.suspects.points_max, self._job.directory):
            self._count(pairs)
        return self._verdict

    def _pairs_that_may_repeat(self) -> Iterator[Points]:
        """Read all points back, and yield those that a later row may replace, each with its stored value.

        The others are counted at once.
        """
        for points, is_rounded in self._batches():
            pairs = read_back(self._session, self._with_real_names(points), self._plan.names)
            if is_rounded.any():
                pairs["stored_type"][is_rounded & are_equal(pairs)] = _ROUNDED
            may_repeat = self._plan.suspects.are_marked(pairs["time"]) & bool(self._plan.repeats.points)
            self._count(pairs.compress(~may_repeat))
            yield pairs.compress(may_repeat)

    def _with_real_names(self, points: Points) -> Points:
        """Replace aliases by the measurements that they stand for, because a scan knows no aliases."""
        if not (real_names := self._plan.types.real_names):
            return points
        names, renamed = self._plan.names, points.copy()
        _, firsts, series_of = np.unique(points[["device", "measurement"]], return_index=True, return_inverse=True)
        measurements = [
            real_names.get(names.series_of(point), names.texts[point["measurement"]]) for point in points[firsts]
        ]
        renamed["measurement"] = names.numbers_of(measurements)[series_of]
        return renamed

    def _batches(self) -> Iterator[tuple[Points, Mask]]:
        """Yield the points of the files, with a mask of those whose values the import rounds."""
        waiting, masks = [no_points()], [np.zeros(0, np.bool_)]
        rows = points = compared = 0
        for part, done, total in all_parts(self._plan.sources, self._verdict.bad):
            waiting.append(part.points())
            masks.append(part.are_rounded())
            rows += part.row_count
            points += len(waiting[-1])
            if points - compared >= BATCH_POINTS:
                yield np.concatenate(waiting), np.concatenate(masks)
                del waiting[1:], masks[1:]
                compared = points
            self._on_progress(Progress(done, total, rows, points))
        yield np.concatenate(waiting), np.concatenate(masks)

    def _count(self, pairs: Points) -> None:
        verdict = self._verdict
        is_rounded = pairs["stored_type"] == _ROUNDED
        rounded = pairs.compress(is_rounded)
        verdict.examples += map(self._example_of, rounded[: max(0, EXAMPLES_MAX - verdict.rounded)])
        verdict.rounded += len(rounded)
        unequal = pairs.compress(~are_equal(pairs) & ~is_rounded)
        verdict.equal += len(pairs) - len(unequal) - len(rounded)
        if not len(unequal):
            return
        different = unequal.compress(unequal["stored_type"] != MISSING)
        absent = unequal.compress(unequal["stored_type"] == MISSING)
        missing = absent.compress(~self._are_expired(absent))
        verdict.examples += map(self._example_of, missing[: max(0, EXAMPLES_MAX - verdict.missing)])
        verdict.examples += map(self._example_of, different[: max(0, EXAMPLES_MAX - verdict.different)])
        if len(different) and not verdict.different:
            verdict.first_different = self._example_of(different[0])
        verdict.missing += len(missing)
        verdict.different += len(different)
        verdict.expired += len(absent) - len(missing)

    def _are_expired(self, points: Points) -> Mask:
        precision = self._session.precision
        now = precision.from_ns(time_ns())
        limits = {
            rule: LEAST_TIME if ttl_ms == FOR_EVER else max(LEAST_TIME, now - ttl_ms * precision.per_ms)
            for rule, ttl_ms in self._ttl_rules.items()
        }
        devices, device_of = np.unique(points["device"], return_inverse=True)
        of_devices = [expired_for(self._plan.names.texts[device], limits) for device in devices.tolist()]
        is_expired: Mask = points["time"] < np.array(of_devices, np.int64)[device_of]
        return is_expired

    @cached_property
    def _ttl_rules(self) -> dict[str, int]:
        return SchemaLookup(self._session).ttl_rules()

    def _example_of(self, pair: np.void) -> str:
        where = printable(
            f"{path_text(self._plan.names.series_of(pair))} at {self._plan.format_time(int(pair['time']))}"
        )
        if pair["stored_type"] == MISSING:
            return f"{where}: missing"
        if DataType.TEXT in (pair["type"], pair["stored_type"]):
            return f"{where}: the cluster has another string"
        own = value_text(pair["value"], DataType(pair["type"]))
        if pair["stored_type"] == _ROUNDED:
            return f"{where}: rounded to {own} in the cluster"
        stored = value_text(pair["stored"], DataType(pair["stored_type"]))
        return f"{where}: {own} in the file, {stored} in the cluster"
