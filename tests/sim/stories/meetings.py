"""Records which kinds of events have met on the same data, and in which order.

The *same data* is one hour of one series, from its first point on. An event is a step that has changed these points, or
work that the product has really done at their times. So a step without an effect counts for nothing.
"""

from collections import Counter, defaultdict
from contextlib import ExitStack, contextmanager
from itertools import combinations, permutations, product
from unittest.mock import patch

from iotdb_cluster.server.query.scan.summaries.reader import SummaryReader
from iotdb_cluster.storage.timeseries.jobs.compaction import CompactionJob
from iotdb_cluster.storage.timeseries.store_jobs import StoreJobs
from iotdb_cluster.storage.timeseries.store_moves import StoreMoves
from tests.sim.stories.model import HOURS, database_of, hour_of

WORK = (
    *("flush", "merge", "split", "rewrite", "fold", "reclaim", "ordering", "summary"),
    *("copy", "copy in steps", "repair", "WrongValue", "move", "Restart", "PowerCut", "Restore"),
)
"""The events besides the steps of users. A new kind of job needs its name here, and a line in `Meetings.watching`."""


class Meetings:
    """The events of one story."""

    def __init__(self):
        self._events = defaultdict(list)
        """By series and hour."""

    def note_change(self, kind, places):
        for place in places:
            self._events[place].append(kind)

    def note(self, kind, database=None, hours=range(HOURS)):
        """Note work on some hours of a database, or on all data."""
        assert kind in WORK, kind
        for (path, hour), events in self._events.items():
            if hour in hours and database in (None, database_of(path)) and events[-1] != kind:
                events.append(kind)

    def triples(self):
        """Each order of three different kinds that some data has seen, with any others between them."""
        found = set()
        for events in set(map(tuple, self._events.values())):
            for place, middle in enumerate(events):
                found.update(product(set(events[:place]), [middle], set(events[place + 1 :])))
        return {triple for triple in found if len(set(triple)) == 3}

    @contextmanager
    def watching(self):
        observers = (
            (StoreJobs, "_finish_flush", self._flushed),
            (StoreJobs, "finish_compaction", self._compacted),
            (StoreJobs, "begin_reclaim", self._reclaiming),
            (StoreJobs, "_finish_install", self._installed),
            (StoreMoves, "install", self._moved),
            (SummaryReader, "visible", self._summary_read),
        )
        with ExitStack() as stack:
            for owner, name, observer in observers:
                stack.enter_context(patch.object(owner, name, _observed(getattr(owner, name), observer)))
            yield

    def note_files(self, kind, files):
        for file in files:
            self.note(kind, file.database, range(hour_of(file.min_time), hour_of(file.max_time) + 1))

    def _flushed(self, result, jobs, task, owners):
        self.note_files("flush", [file for file in task.catalog.files if file.version == task.version])

    def _compacted(self, result, jobs, task, owner):
        if task.catalog is not None:
            self.note_files(_kind_of(task.choice), task.choice.files)

    def _reclaiming(self, job, *_):
        if isinstance(job, CompactionJob):
            self.note_files("reclaim", job._task.choice.files)

    def _installed(self, result, jobs, task):
        self.note_files("copy" if task.catalog.root.awaited is None else "copy in steps", task.catalog.files)

    def _moved(self, result, moves, number, content, *_):
        self.note_files("move", [file for database in content.databases for file in database.files])

    def _summary_read(self, visible, reader, summary):
        if visible is not None:
            self.note_files("summary", reader._reader.timeline.files.between(summary.index.first, summary.index.last))


def _observed(method, observer):
    def call(*arguments, **options):
        result = method(*arguments, **options)
        observer(result, *arguments)
        return result

    return call


def _kind_of(choice):
    if choice.makes_tiles:
        return "ordering"
    if choice.is_split:
        return "split"
    if choice.is_fold:
        return "fold"
    return "merge" if choice.flushes > 1 else "rewrite"


def report(triples, kinds):
    """Lines that say how many of the possible triples have met, and where the others are."""
    possible = list(permutations(kinds, 3))
    missing = [triple for triple in possible if triple not in triples]
    yield f"{len(possible) - len(missing):,} of {len(possible):,} ordered triples have met on the same data"
    by_kind = Counter(kind for triple in missing for kind in triple)
    of_each = 3 * len(possible) // len(kinds)
    yield "missing, by kind: " + ", ".join(f"{kind} {count / of_each:.0%}" for kind, count in by_kind.most_common())
    pairs = {pair for triple in triples for pair in combinations(triple, 2)}
    for first in kinds:
        if never := [second for second in kinds if second != first and (first, second) not in pairs]:
            yield f"never after {first}: {', '.join(never)}"
