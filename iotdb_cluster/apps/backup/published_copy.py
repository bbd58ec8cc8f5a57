"""The layout of a copy for analysts (docs/analyse.md).

    DIRECTORY/date=YYYY-MM-DD/data.parquet              a day; replaced by one rename, so no reader counts a row twice
    _outside_calendar/DIRECTORY.{before,after}.parquet  the points before the year 1, and after the year 9999
    _before_loss/ID/...                                 some days, as they were before the cluster lost a data file
    .published/loss-ID                                  exists once these days are saved
    .published/DIRECTORY.json                           the record of what the days were made from
    .published/keep-expired                             exists if the copy keeps expired points

DIRECTORY is the path of the database. If another one differs from it only in case, `..2` or a higher number follows.
"""

import filecmp
import json
import re
import shutil
import unicodedata
from collections.abc import Iterable
from contextlib import closing
from dataclasses import asdict, dataclass, field
from itertools import chain, count
from pathlib import Path

from iotdb_cluster.apps.backup.day_files import AFTER_CALENDAR, BEFORE_CALENDAR, OUTSIDE_CALENDAR, day_of, directory_of
from iotdb_cluster.apps.backup.places import Place
from iotdb_cluster.apps.backup.published_devices import PublishedDevice
from iotdb_cluster.apps.backup.published_periods import PublishedPeriod, PublishedPeriods
from iotdb_cluster.types.lost_files import FileLoss
from iotdb_cluster.types.spans import Span

RECORDS = ".published"
DAY_FILE = "data.parquet"
ALL_DAYS = (BEFORE_CALENDAR, AFTER_CALENDAR)
_SET_ASIDE = "_outside_calendar"
_BEFORE_LOSS = "_before_loss"
_KEEP_EXPIRED = "keep-expired"
_PART = f"{RECORDS}/part"
_NUMBER = re.compile(r"\.\.\d+\Z")
"""Matches the suffix, such as `..2`, of a numbered directory.

No database path ends like this, because its levels are never empty.
"""


@dataclass(frozen=True, slots=True)
class Record:
    """The record of the data files from which a database's published day files were made.

    The next run of `publish` compares it with the cluster to find the days that have changed.
    """

    cluster: str = ""
    nodes: list[tuple[int, int]] = field(default_factory=list)
    """Pairs of a data group and the node whose replica was read."""
    inputs: dict[str, Span] = field(default_factory=dict)
    """The first and last day of each data file, keyed by a digest of the file and its deletions."""
    days: list[int] = field(default_factory=list)
    stale: list[Span] = field(default_factory=lambda: [ALL_DAYS])
    """The ranges of days that may be out of date, because a run has begun to change them."""
    columns: str = ""
    """A digest of the columns. In a record from before release 0.8, it also covers all tags and widened series."""
    expired: dict[str, int] = field(default_factory=dict)
    """The timestamp up to which the copy keeps expired points, by device or pattern."""
    devices: dict[str, PublishedDevice] | None = None
    """The tag digest and the days of each published device. None in a record from before release 0.8."""
    periods: PublishedPeriods = field(default_factory=dict)


class PublishedCopy:
    def __init__(self, place: Place) -> None:
        self.place = place
        self.records: dict[str, Record] = {}
        """The record of each published database, by its path."""
        self._directories: dict[str, str] = {}
        names = place.sizes(RECORDS)
        self.keeps_expired = _KEEP_EXPIRED in names
        for name in names:
            if name.startswith("root.") and name.endswith(".json"):
                directory = name.removesuffix(".json")
                database = _NUMBER.sub("", directory)
                self._directories[database] = directory
                self.records[database] = _decoded_record(place.read(f"{RECORDS}/{name}"))

    def set_keeps_expired(self, *, keeps: bool) -> None:
        """Store in the published copy whether it keeps expired points (`--keep-expired`).

        If the choice were not stored, one run without the option would delete points that no cluster has any more.
        """
        if keeps and not self.keeps_expired:
            self.place.write(f"{RECORDS}/{_KEEP_EXPIRED}", b"")
        if self.keeps_expired and not keeps:
            self.place.remove(f"{RECORDS}/{_KEEP_EXPIRED}")
        self.keeps_expired = keeps

    def directory_of(self, database: str) -> str:
        """Return the name of a database's directory in the copy.

        The name differs from all others on any file system, including that of an analyst who downloads the copy.
        """
        if database not in self._directories:
            taken = set(map(_folded, self._directories.values()))
            choices = chain([database], (f"{database}..{number}" for number in count(2)))
            self._directories[database] = next(each for each in choices if _folded(each) not in taken)
        return self._directories[database]

    def has_name_like(self, database: str, others: Iterable[str]) -> bool:
        """Tell whether a database's directory has a name that one of some other databases would want."""
        return _folded(self.directory_of(database)) in map(_folded, others)

    def path_of(self, database: str, day: int) -> str:
        directory = self.directory_of(database)
        if day in OUTSIDE_CALENDAR:
            return f"{_SET_ASIDE}/{directory}.{'before' if day == BEFORE_CALENDAR else 'after'}.parquet"
        return f"{directory}/{directory_of(day)}/{DAY_FILE}"

    def days_of(self, database: str) -> set[int]:
        """Return the days for which the copy has a file of this database."""
        present = self.place.files_below(self.directory_of(database)) | self.place.files_below(_SET_ASIDE)
        days = {*OUTSIDE_CALENDAR, *(day_of(path.split("/")[1]) for path in present)}
        return {day for day in days if day is not None and self.path_of(database, day) in present}

    def save(self, database: str, record: Record) -> None:
        self.place.write(f"{RECORDS}/{self.directory_of(database)}.json", json.dumps(asdict(record)).encode())
        self.records[database] = record

    def replace_day(self, database: str, day: int, new: Path) -> bool:
        """Replace the file of a day with `new`. Return False, and change nothing, if it already has the same bytes."""
        place, path = self.place, self.path_of(database, day)
        place.fetch(path)
        if place.disk.exists(path) and filecmp.cmp(place.disk.root / path, new, shallow=False):
            place.release(path)
            return False
        self._put(new, path)
        return True

    def knows(self, loss: FileLoss) -> bool:
        return _marker_of(loss) in self.place.sizes(RECORDS)

    def save_before_loss(self, database: str, days: Iterable[int], loss: FileLoss) -> str:
        """Copy the published files of these days to a directory that no later run changes, and return its path.

        The cluster has lost a data file (`loss`), so these files may be the last copy of its points. No published day
        may change until this call has finished.
        """
        directory = f"{_BEFORE_LOSS}/{loss.id.hex()}"
        for day in days:
            path = self.path_of(database, day)
            self.place.fetch(path)
            self._put(self.place.disk.root / path, f"{directory}/{path}")
            self.place.release(path)
        self.place.write(f"{RECORDS}/{_marker_of(loss)}", b"")
        return directory

    def _put(self, file: Path, path: str) -> None:
        place = self.place
        with file.open("rb") as source, closing(place.disk.append(_PART, truncate_to=0)) as part:
            shutil.copyfileobj(source, part)
            part.sync()
        place.disk.rename(_PART, path)
        place.store(path)

    def remove_day(self, database: str, day: int) -> None:
        path = self.path_of(database, day)
        if day in OUTSIDE_CALENDAR:
            self.place.remove(path)
        else:
            self.place.remove_directory(path.rpartition("/")[0])

    def remove(self, database: str) -> None:
        for day in self.days_of(database).intersection(OUTSIDE_CALENDAR):
            self.remove_day(database, day)
        directory = self.directory_of(database)
        if self.place.sizes(directory):
            self.place.remove_directory(directory)
        self.place.remove(f"{RECORDS}/{directory}.json")
        del self.records[database], self._directories[database]


def _marker_of(loss: FileLoss) -> str:
    return f"loss-{loss.id.hex()}"


def _folded(name: str) -> str:
    """Normalize a name, so that names which a file system may confuse become equal.

    File systems may ignore case, and macOS also ignores how an accent is encoded.
    """
    return unicodedata.normalize("NFD", name).upper().casefold()


def _decoded_record(data: bytes) -> Record:
    """Decode the record of what a published database was made from.

    Damaged data gives an empty record, so that all days are written again.
    """
    try:
        found = dict(json.loads(data))
        found.pop("node", None)  # Earlier releases named one replica.
        loose = Record(**found)
        return Record(
            cluster=str(loose.cluster),
            nodes=[(int(group), int(node)) for group, node in loose.nodes],
            inputs={digest: (int(first), int(last)) for digest, (first, last) in loose.inputs.items()},
            days=[int(day) for day in loose.days],
            stale=[(int(first), int(last)) for first, last in loose.stale],
            columns=str(loose.columns),
            expired={rule: int(time) for rule, time in loose.expired.items()},
            devices=None if loose.devices is None else _decoded_devices(loose.devices),
            periods={buckets: list(map(_decoded_period, listed)) for buckets, listed in loose.periods.items()},
        )
    except ValueError, TypeError, AttributeError, OverflowError, RecursionError:
        return Record()


def _decoded_devices(found: dict[str, PublishedDevice]) -> dict[str, PublishedDevice]:
    return {
        device: PublishedDevice(str(digest), int(first), int(last)) for device, (digest, first, last) in found.items()
    }


def _decoded_period(found: PublishedPeriod) -> PublishedPeriod:
    first, last, points, total = found
    if points is None or total is None:
        return PublishedPeriod(int(first), int(last))
    return PublishedPeriod(int(first), int(last), int(points), int(total))
