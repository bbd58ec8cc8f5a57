"""Brings a copy for analysts up to date (docs/analyse.md).

    DATABASE/date=YYYY-MM-DD/data.parquet   a day; replaced by one rename, so no reader counts a row twice
    .published/DATABASE                     the record of what the days were made from

A day is made again if a data file or a deletion that concerns it is new or gone. It is replaced only if it differs.
"""

import filecmp
import hashlib
import json
import shutil
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from typing import Any

from iotdb_cluster.backup.day_files import FIRST_DAY, LAST_DAY, DayFormat, by_day, directory_of
from iotdb_cluster.backup.parts import OfferedPart, Part
from iotdb_cluster.backup.places import Place
from iotdb_cluster.backup.progress import Progress
from iotdb_cluster.backup.rows import final_rows, interleaved
from iotdb_cluster.backup.sources import RunningCluster
from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.logstore.disk import RealDisk
from iotdb_cluster.timeseries.memory.deletions import Span, spans_without
from iotdb_cluster.timeseries.parquet.manifest import DataFile

RECORDS = ".published"
DAY_FILE = "data.parquet"
WINDOW_BYTES = 256 << 20
"""About so many bytes of data files are in the temporary directory at a time."""
_PART = f"{RECORDS}/part"
_ALL_DAYS = (FIRST_DAY, LAST_DAY)
_Input = tuple[OfferedPart, DataFile]


@dataclass(frozen=True, slots=True)
class Record:
    """`inputs` has the days of each data file, by a digest of the file, its deletions and the schema.

    `stale` has the days that a run has begun to change. `nodes` has data groups, each with the replica that was read.
    """

    cluster: str = ""
    nodes: list[tuple[int, int]] = field(default_factory=list)
    inputs: dict[str, Span] = field(default_factory=dict)
    days: list[int] = field(default_factory=list)
    stale: list[Span] = field(default_factory=lambda: [_ALL_DAYS])


def read_records(place: Place) -> dict[str, Record]:
    """The record of each published database. With a damaged record, all days are made again."""
    records = {}
    for name in (name for name in place.sizes(RECORDS) if name.startswith("root.") and name.endswith(".json")):
        try:
            found = dict(json.loads(place.read(f"{RECORDS}/{name}")))
            found.pop("node", None)  # earlier releases named one replica
            record = Record(**found)
        except (ValueError, TypeError):
            record = Record()
        records[name.removesuffix(".json")] = record
    return records


@dataclass(frozen=True, slots=True)
class Publisher:
    source: RunningCluster
    place: Place
    records: dict[str, Record]
    scratch: RealDisk
    progress: Progress

    def publish(self, path: str) -> tuple[int, int]:
        """Returns how many days of a database have changed, and how many it has."""
        if self.records.get(path, Record()).cluster not in ("", self._cluster):
            raise CommandRefused(f"{self.place.name}/{path} is the copy of another cluster: choose a new directory")
        changed: set[str] = set()
        self.source.use_together(path, partial(self._update, changed, path))
        return len(changed), len(self.records[path].days)

    def remove_dropped(self) -> Iterator[str]:
        """Remove the copies of the databases that this cluster no longer has."""
        for path, record in self.records.items():
            if record.cluster == self._cluster and path not in self.source.state.databases:
                if self.place.sizes(path):
                    self.place.remove_directory(path)
                self.place.remove(f"{RECORDS}/{path}.json")
                yield path

    @property
    def _cluster(self) -> str:
        return self.source.state.cluster_id.hex()

    def _update(self, changed: set[str], path: str, parts: Sequence[OfferedPart]) -> None:
        before = self.records.get(path, Record())
        series = (one.schema for part in parts for group in part.content.databases for one in group.series)
        form = DayFormat(series, self.source.state.precision)
        days_of = {(part, file): form.days_of(file) for part in parts for file in part.content.files}
        inputs = {_input_digest(*each, form): days for each, days in days_of.items()}
        directories = {name for name in self.place.sizes(path) if name.startswith("date=")}
        present = self.place.files_below(path)
        lost = [(day, day) for day in before.days if f"{path}/{directory_of(day)}/{DAY_FILE}" not in present]
        differing = [(inputs | before.inputs)[key] for key in inputs.keys() ^ before.inputs.keys()]
        stale = spans_without(spans_without((first, last) for first, last in [*before.stale, *lost, *differing]))
        self._save(path, replace(before, cluster=self._cluster, stale=stale))

        windows = _windows(stale, days_of)
        self.progress.begin(path, sum(file.rows for _, files in windows for _, file in files))
        made: set[int] = set()
        self.scratch.remove_directory("files")  # another replica has other files under the same names
        for days, files in windows:
            streams = [
                self._rows(part, f"files/{number}", path, files, form.times_of(days))
                for number, part in enumerate(parts)
            ]
            rows = streams[0] if len(streams) == 1 else interleaved(streams, form.rows_in_memory)
            for day, tables in by_day(rows, form, self.scratch.root / "spill"):
                made.add(day)
                if self._replace(f"{path}/{directory_of(day)}/{DAY_FILE}", form, tables):
                    changed.add(directory_of(day))
            self.progress.advance(sum(file.rows for _, file in files))

        kept = made | {day for day in before.days if not any(first <= day <= last for first, last in stale)}
        for name in sorted(directories - set(map(directory_of, kept))):
            self.place.remove_directory(f"{path}/{name}")
            changed.add(name)
        self._save(path, Record(self._cluster, sorted(self.source.preferred.items()), inputs, sorted(kept), []))

    def _save(self, path: str, record: Record) -> None:
        self.place.write(f"{RECORDS}/{path}.json", json.dumps(asdict(record)).encode())
        self.records[path] = record

    def _rows(self, part: OfferedPart, root: str, path: str, inputs: list[_Input], span: Span) -> Iterator[DeviceRows]:
        """Pull the files of one part among `inputs`, and remove its other ones."""
        directory, files = f"{root}/{path}", [file for owner, file in inputs if owner is part]
        for name in set(self.scratch.list_directory(directory)) - {file.name for file in files}:
            self.scratch.remove(f"{directory}/{name}")
        for file in files:
            part.pull(file, self.scratch, f"{directory}/{file.name}")
        return final_rows(self.scratch, root, files, part.content.deletions, span, part.buckets)

    def _replace(self, path: str, form: DayFormat, tables: Iterable[Any]) -> bool:
        """Returns False if the day's file has these rows already."""
        place, new = self.place, self.scratch.root / DAY_FILE
        with new.open("wb") as file:
            form.write(tables, file)
        place.fetch(path)
        if place.disk.exists(path) and filecmp.cmp(place.disk.root / path, new, shallow=False):
            place.release(path)
            return False
        with new.open("rb") as source, closing(place.disk.append(_PART, truncate_to=0)) as part:
            shutil.copyfileobj(source, part)
            part.sync()
        place.disk.rename(_PART, path)
        place.store(path)
        return True


def _input_digest(part: Part, file: DataFile, form: DayFormat) -> str:
    """The version is part of it, because a later file may repeat an earlier one, and overwrite others."""
    hiding = [
        (each.path, each.since, each.until, sorted(each.buckets or ()))
        for each in part.content.deletions
        if each.hides_in(file.clean, file.min_time, file.max_time)
    ]
    return hashlib.sha256(
        repr((file.digest, file.version, sorted(part.buckets), hiding, form.schema.names, form.schema.types)).encode()
    ).hexdigest()[:32]


def _windows(stale: Sequence[Span], days_of: dict[_Input, Span]) -> list[tuple[Span, list[_Input]]]:
    """Divide the stale days into spans, each with the files that it needs."""
    windows = []
    for first, last in stale:
        files = sorted(
            (file for file, days in days_of.items() if days[0] <= last and first <= days[1]), key=days_of.__getitem__
        )
        starts, size = [first], 0
        for file in files:
            if size > WINDOW_BYTES and days_of[file][0] > starts[-1]:
                starts.append(days_of[file][0])
                size = 0
            size += file[1].size
        for start, end in zip(starts, [*starts[1:], last + 1], strict=True):
            needed = [file for file in files if days_of[file][0] < end and start <= days_of[file][1]]
            windows.append(((max(start, FIRST_DAY), min(end - 1, LAST_DAY)), needed))
    return windows
