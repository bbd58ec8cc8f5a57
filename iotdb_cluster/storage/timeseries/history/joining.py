"""Joins periods of several replicas into the content of one store (docs/internals/storage.md, "Copies").

A *period* is a set of data files whose time ranges overlap, with the deletions that affect them.

Versions of files and numbers of deletions are valid in one store only. Versions need no translation, because they
order only files with common times, and those always come from one replica. Each deletion is restricted to the times
of the files that it came with, and gets a new number. `tests/models/partial_copy.py` searches these rules.
"""

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import groupby

from iotdb_cluster.storage.timeseries.history.periods import Period, clipped
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME


@dataclass(frozen=True, slots=True)
class ChosenPeriod:
    """A period (set of overlapping files) that a copy takes into the store's new content.

    `origin` identifies the replica that it comes from. The deletions of one origin are numbered in one sequence.
    """

    period: Period
    origin: object


def joined(chosen: Iterable[ChosenPeriod], first_number: int) -> tuple[list[DataFile], list[Deletion]]:
    """Combine periods (sets of overlapping files) from several replicas into the files and deletions of one database.

    A query sees the same points in each period as before. The periods must have no common time. The deletions get the
    numbers from `first_number` on.
    """
    ordered = sorted(chosen, key=lambda each: each.period.first)
    runs = [[each.period for each in run] for _, run in groupby(ordered, key=lambda each: each.origin)]
    files: list[DataFile] = []
    deletions: list[Deletion] = []
    first = LEAST_TIME
    for run in runs:
        assert first <= run[0].first, "periods of two replicas overlap"
        last = GREATEST_TIME if run is runs[-1] else run[-1].last
        run_files, run_deletions = _renumbered(run, first, last, first_number + len(deletions))
        files += run_files
        deletions += run_deletions
        first = last + 1
    files.sort(key=lambda file: (file.version, file.name))
    return files, deletions


def _renumbered(
    run: Sequence[Period], first: int, last: int, first_number: int
) -> tuple[list[DataFile], list[Deletion]]:
    """Renumber the deletions of one replica's adjacent periods from `first_number` on, and adapt their files to that.

    The deletions are also clipped, so that they affect no time before `first` or after `last`.
    """
    needed = dict.fromkeys(deletion for period in run for deletion in period.deletions)
    before = sorted(needed, key=lambda deletion: deletion.number)
    numbers = [deletion.number for deletion in before]
    files = [
        file.with_clean(first_number - 1 + bisect_right(numbers, file.clean)) for period in run for file in period.files
    ]
    return files, [clipped(deletion, first, last, number) for number, deletion in enumerate(before, first_number)]
