"""A manifest is the plain list of a group's content. Snapshots, moves and backups carry one.

Layout: one line of JSON with format, version, CRC-32 and length of the rest, then one JSON object.

Version 1 lists the series itself, and has the names and data files of format 1. `jobs/format_1.py` converts it.
Version 3 is the root of a catalog, which only a store's own directory has (`catalog.py`).
"""

import base64
import json
import re
import zlib
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import product
from operator import attrgetter
from typing import Any

from iotdb_cluster.columns.widening import WideKeys, WidenedSeries, wide_keys
from iotdb_cluster.errors import MalformedInput, RequestError, UnknownVersion
from iotdb_cluster.storage.timeseries.changed_ranges import ChangedRanges
from iotdb_cluster.storage.timeseries.device_expiry import DeviceExpiry
from iotdb_cluster.storage.timeseries.epochs import Epoch
from iotdb_cluster.storage.timeseries.memory.deletions import NOTHING_DELETED, Deletion
from iotdb_cluster.storage.timeseries.parquet.file_facts import FileFacts
from iotdb_cluster.storage.timeseries.parquet.series_range import SeriesRange, series_range
from iotdb_cluster.storage.timeseries.schema.file import SCHEMA_PREFIX, SchemaMark, decoded_runs, runs_of, series_change
from iotdb_cluster.storage.timeseries.schema.tree import Series, SeriesRun, schema_of
from iotdb_cluster.storage.timeseries.watches import Watch, WatchedSeries, Watches
from iotdb_cluster.types.backlog import Backlog
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.format_1 import old_split, respelled
from iotdb_cluster.types.formats import FORMAT_2, NEWEST_FORMAT, Feature, supports
from iotdb_cluster.types.identity import BEFORE_FIRST, EntryId
from iotdb_cluster.types.incarnations import OLD_INCARNATION, Incarnation
from iotdb_cluster.types.lost_files import FileLoss
from iotdb_cluster.types.paths import check_database, check_pattern
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.schema import Compression, DataType, Encoding, Measurement
from iotdb_cluster.types.span_lists import SpanList
from iotdb_cluster.types.spans import MarkedSpan

MANIFEST_FILE = "manifest"
MANIFEST_FORMAT = "iotdb-cluster manifest"
_INCARNATION_KEY = "generation"
"""The key under which manifests store the incarnation of a database."""

MANIFEST_VERSION = 2
CATALOG_VERSION = 3
CHECK_BLOCK_BYTES = 1 << 20
"""A file has a checksum for each block of this size, so that damage can be located."""
_HEAD_MAX_BYTES = 256
_SAME_LIST = "same"
"""What a deletion has in place of its time ranges if the deletion with a list before it has the same ones."""
_LISTED_DELETION = re.compile(
    rb'(\[\d+, "root(?:[^"\\]|\\.)*+", -?\d+, -?\d+, (?:null|\[[\d, ]*+\]), \[\], )(\[[^\]]*+\])'
)
"""Matches the JSON of a deletion up to its list of time ranges, and that list. It cannot begin inside a string."""


@dataclass(frozen=True, slots=True)
class DataFile:
    """The entry of a data file in the manifest.

    `version` orders the files of a database: at equal times, the greater one counts. `clean` is the number of the
    last deletion that was applied before the file was written. Files with equal content have the same `digest` of 16
    bytes, also on other nodes.
    """

    name: str
    database: str
    version: int
    clean: int
    rows: int
    min_time: int
    max_time: int
    size: int
    digest: bytes
    block_checks: tuple[int, ...]
    facts: FileFacts | None = field(default=None, compare=False)
    """What compaction must know about the file's content. Only a catalog stores it.

    A file from a plain manifest has None until a background job has read its index.
    """
    series: SeriesRange | None = None
    """The least and greatest device and measurement in the file. None before format 10: it may have any series."""
    is_tile: bool = False
    """True for a *tile*, one of the files into which old history is cut by series. A tile always has `series`."""

    @property
    def is_surveyed(self) -> bool:
        return self.facts is not None and self.facts.deleted is not None

    @property
    def deleted_share(self) -> float:
        """About what share of the file is deleted, as far as that was counted."""
        if self.facts is None or self.facts.deleted is None:
            return 0
        return min(1, self.facts.deleted.rows / self.rows)

    @property
    def deleted_bytes(self) -> int:
        return round(self.size * self.deleted_share)

    @property
    def directory_path(self) -> str:
        """Path inside the group's directory."""
        return f"{self.database}/{self.name}"

    def with_clean(self, clean: int) -> DataFile:
        """Return the entry with another `clean`, the number of the last deletion that was applied to the file.

        This is needed, for example, when deletions are renumbered. If the number is the same, no copy is made.
        """
        return self if self.clean == clean else replace(self, clean=clean)


OLDEST_FIRST = attrgetter("version", "name")
"""The sort key that puts data files from oldest to newest. At equal timestamps, the later file's point counts."""


@dataclass(frozen=True, slots=True)
class DatabaseContent:
    """One database: files sorted by version and name, and series in the order of creation.

    The series are here only if the manifest names no schema file, as in a backup or in content that is sent to another
    node. Points up to `expired` have expired: existing ones are deleted, and new ones are refused.
    """

    path: str
    runs: tuple[SeriesRun, ...] = ()
    files: tuple[DataFile, ...] = ()
    expired: int = NOTHING_DELETED
    device_expiry: DeviceExpiry = field(default_factory=DeviceExpiry)
    changes: ChangedRanges = field(default_factory=ChangedRanges)
    incarnation: Incarnation = OLD_INCARNATION
    losses: tuple[FileLoss, ...] = ()
    watches: Watches = field(default_factory=Watches)
    least_run_index: int = 0

    def lost_since(self, other: DatabaseContent) -> list[MarkedSpan]:
        """Return the time ranges of the file losses that this content records, and `other` does not."""
        return [span for loss in self.losses if loss not in other.losses for span in loss.spans]

    @property
    def widened(self) -> WidenedSeries:
        of_device: dict[str, WideKeys] = {}
        for run in self.runs:
            if keys := wide_keys(run.measurements):
                of_device |= {device: keys | of_device.get(device, keys) for device in run.devices}
        return WidenedSeries(of_device)

    @property
    def series(self) -> tuple[Series, ...]:
        """All series, sorted by device and name.

        Listing many takes seconds, so the runtime's thread uses `runs` instead.
        """
        each = (pair for run in self.runs for pair in enumerate(product(run.devices, run.measurements), run.created))
        ordered = sorted(each, key=lambda pair: (pair[1][0], pair[1][1].name))
        return tuple([Series(schema_of(*series), created) for created, series in ordered])


@dataclass(frozen=True, slots=True)
class Manifest:
    """The state of a data group up to the log entry `covered`. Databases are sorted by path, deletions by number.

    `context` holds the bytes that the store's owner saves for the same entry, such as the group's membership and slot
    states. Each `next_` field is the first number that was not used yet. `schema` is the file with the series; None if
    `databases` has them. The files pulled for `ended_moves` are no longer needed, unless they are named here.
    """

    covered: EntryId = BEFORE_FIRST
    context: bytes = b""
    databases: tuple[DatabaseContent, ...] = ()
    deletions: tuple[Deletion, ...] = ()
    next_file: int = 1
    next_version: int = 1
    next_deletion: int = 1
    next_created: int = 1
    ended_moves: tuple[int, ...] = ()
    schema: SchemaMark | None = None
    version: int = MANIFEST_VERSION
    format: int = FORMAT_2
    """A format that the cluster had reached when this was written.

    The default is not stored. It stands for a manifest from before format 4, or for a mere list of files, as in a move.
    """
    recent_deletions: tuple[Deletion, ...] = ()
    """The latest deletions, even if no file needs them any more. They hide nothing.

    A replica that has missed a deletion can apply it to its own files, instead of fetching all files that the deletion
    has changed.
    """
    epochs: Mapping[str, tuple[Epoch, ...]] = field(default_factory=dict, hash=False)
    """For each database, which log entries have changed which time ranges (`epochs.py`).

    Log indexes are valid only in this group, so a move does not take the epochs along.
    """
    awaited: EntryId | None = None
    """The committed log entry that a partly copied store still has to reach. None for a complete store.

    The time ranges of such a store are in the states of different entries, from `covered` up to this one, whose schema
    it has. Nobody may read the store, and nothing may be applied to it, until a copy replaces its content.
    """

    @property
    def files(self) -> tuple[DataFile, ...]:
        return tuple(file for database in self.databases for file in database.files)

    @property
    def paths(self) -> list[str]:
        """The paths of its files in the group's directory, including the schema file."""
        return [*(file.directory_path for file in self.files), *([] if self.schema is None else [self.schema.name])]

    def encode(self) -> bytes:
        """Encode the manifest. Equal manifests give equal bytes."""
        return framed(self.version, self.json_pieces())

    @classmethod
    def decode(cls, data: bytes) -> Manifest:
        """Decode the result of `encode`. Raise `UnknownVersion`, or `MalformedInput` with the offset of the damage."""
        version, body = unframed(data)
        if version == CATALOG_VERSION:
            raise MalformedInput("offset 0: the root of a catalog, which lacks its files")
        with decoding_json(body_offset(data)):
            return manifest_from_json(json.loads(body), version)

    def json_pieces(self) -> Iterator[str]:
        """Yield the JSON in pieces, one for each database, so that no piece blocks other threads for long."""
        head = {
            "covered": [self.covered.term, self.covered.index],
            "context": base64.b64encode(self.context).decode("ascii"),
            "next": [self.next_file, self.next_version, self.next_deletion, self.next_created],
        }
        yield json.dumps(head)[:-1] + ', "deletions": ['
        yield from _deletion_pieces(self.deletions, shares_lists=supports(self.format, Feature.SHARED_TIME_LISTS))
        fixed: dict[str, Any] = {"ended_moves": list(self.ended_moves)}
        if self.recent_deletions:
            fixed["recent_deletions"] = [deletion_json(deletion) for deletion in self.recent_deletions]
        if self.epochs:
            fixed["epochs"] = dict(sorted(self.epochs.items()))
        if self.awaited is not None:
            fixed["awaited"] = [self.awaited.term, self.awaited.index]
        if self.schema is not None:
            mark = self.schema
            fixed["schema"] = [mark.name, mark.size, mark.crc32, mark.compact_bytes]
        if self.format != FORMAT_2:
            fixed["format"] = self.format
        yield "], " + json.dumps(fixed)[1:-1] + ', "storage_groups": ['
        for number, database in enumerate(self.databases):
            yield (",\n" if number else "\n") + json.dumps(_database_json(database, self.version))
        yield "]}\n"


def framed(version: int, pieces: Iterable[str]) -> bytes:
    """Return the bytes of a manifest: a line with the version and the checksum, followed by these pieces of JSON."""
    # Before format 14, a long list of time ranges may be repeated thousands of times, so it is copied only once.
    body = list(map(cache(str.encode), pieces))
    crc32 = 0
    for piece in body:
        crc32 = zlib.crc32(piece, crc32)
    head = {"format": MANIFEST_FORMAT, "version": version, "crc32": crc32, "bytes": sum(map(len, body))}
    return b"".join([json.dumps(head).encode("ascii"), b"\n", *body])


def body_offset(data: bytes) -> int:
    """Return where the JSON after the first line of an encoded manifest begins."""
    return data.index(b"\n") + 1


def unframed(data: bytes) -> tuple[int, bytes]:
    """Check the first line of an encoded manifest, and return its version and the JSON that follows.

    The JSON repeats no list of time ranges, whatever the format of the manifest. Raise `UnknownVersion`, or
    `MalformedInput` with the offset of the damage.
    """
    line, newline, _ = data[: _HEAD_MAX_BYTES + 1].partition(b"\n")
    if not newline:
        raise MalformedInput("offset 0: not a manifest")
    body = memoryview(data)[len(line) + 1 :]
    try:
        head = json.loads(line)
        stated = (head["format"], head["version"], head["crc32"], head["bytes"])
    except (ValueError, KeyError, TypeError) as error:
        raise MalformedInput("offset 0: not a manifest") from error
    version = stated[1]
    if stated[0] != MANIFEST_FORMAT or type(version) is not int or version < 1:
        raise MalformedInput("offset 0: not a manifest")
    if version > CATALOG_VERSION:
        if _names_known_format(bytes(body)):
            raise MalformedInput(f"offset 0: its format has no manifests of version {version}")
        raise UnknownVersion(f"a manifest of version {version}")
    if stated[2:] != (zlib.crc32(body), len(body)):
        raise MalformedInput(f"offset {len(line) + 1}: the checksum or length is wrong")
    return version, _with_shared_lists(body)


def _with_shared_lists(body: memoryview) -> bytes:
    """Replace each list of time ranges that repeats the one before it by `_SAME_LIST`.

    Format 13 repeats a list for each series. That can take hundreds of megabytes, and many times as much once parsed.
    """
    previous = b""

    def shared(match: re.Match[bytes]) -> bytes:
        nonlocal previous
        head, steps = match.groups()
        is_repeated = steps == previous
        previous = steps
        return head + (json.dumps(_SAME_LIST).encode() if is_repeated else steps)

    return _LISTED_DELETION.sub(shared, body)


@contextmanager
def decoding_json(offset: int = 0) -> Iterator[None]:
    """Turn the usual errors that JSON of the wrong shape causes into `MalformedInput`."""
    try:
        yield
    except (ValueError, KeyError, TypeError, IndexError, RecursionError, RequestError) as error:
        raise MalformedInput(f"offset {offset}: {error}") from error


def _names_known_format(body: bytes) -> bool:
    """Tell whether the JSON of a manifest names a format that this release reads.

    No checksum covers the version of a manifest. But a later version would come with a later format, so a known format
    shows that the version is damaged.
    """
    try:
        return whole_number(json.loads(body)["format"]) <= NEWEST_FORMAT
    except ValueError, KeyError, TypeError, RecursionError:
        return False


def save_manifest(disk: Disk, directory: str, manifest: Manifest) -> None:
    """Replace the manifest of a group's directory durably."""
    disk.write_durably(f"{directory}/{MANIFEST_FILE}", manifest.encode())


def file_json(file: DataFile) -> list[Any]:
    numbers = file.version, file.clean, file.rows, file.min_time, file.max_time, file.size
    entry = [file.name, *numbers, file.digest.hex(), file.block_checks]
    return entry if file.series is None else [*entry, file.series, int(file.is_tile)]


def _database_json(database: DatabaseContent, version: int) -> dict[str, Any]:
    found: dict[str, Any] = {"path": database.path, "files": list(map(file_json, database.files))}
    if version == 1:
        found["devices"] = _devices_json(database.series)
    elif database.runs:
        found["series"] = [series_change(database.path, *run) for run in database.runs]
    if database.expired != NOTHING_DELETED:
        found["expired"] = database.expired
    if database.changes != ChangedRanges() or database.device_expiry.times:
        found["marks"] = [*database.changes.backlog, sorted(database.device_expiry.times.items())]
    if database.device_expiry.number:
        found["refused"] = [database.device_expiry.number, sorted(database.device_expiry.refused.items())]
    if database.incarnation != OLD_INCARNATION:
        found[_INCARNATION_KEY] = database.incarnation
    if database.losses:
        found["lost"] = [[loss.id.hex(), [[span.first, span.last] for span in loss.spans]] for loss in database.losses]
    if database.watches.running:
        found["watches"] = list(map(_watch_json, database.watches.running))
    if database.watches.sealed_by:
        found["sealed_by"] = database.watches.sealed_by
    if database.least_run_index:
        found["least_run_index"] = database.least_run_index
    return found


def _watch_json(watch: Watch) -> list[Any]:
    return [watch.token, watch.series.paths, watch.first, watch.last, sorted(watch.written)]


def manifest_from_json(found: dict[str, Any], version: int) -> Manifest:
    term, index = found["covered"]
    numbers = [whole_number(number) for number in found["next"]]
    databases = tuple(_database(database, version) for database in found["storage_groups"])
    if [database.path for database in databases] != sorted({database.path for database in databases}):
        raise ValueError("databases that are not in ascending order")
    return Manifest(
        covered=EntryId(whole_number(term), whole_number(index)),
        context=base64.b64decode(found["context"], validate=True),
        databases=databases,
        deletions=tuple(_deletions(found["deletions"], version)),
        next_file=numbers[0],
        next_version=numbers[1],
        next_deletion=numbers[2],
        next_created=numbers[3],
        ended_moves=tuple(whole_number(move) for move in found.get("ended_moves", ())),
        schema=_schema(found["schema"]) if "schema" in found else None,
        awaited=EntryId(*map(whole_number, found["awaited"])) if "awaited" in found else None,
        version=version,
        format=whole_number(found.get("format", FORMAT_2)),
        recent_deletions=tuple(_deletions(found.get("recent_deletions", ()), version)),
        epochs={path: tuple(map(_epoch, entries)) for path, entries in dict(found.get("epochs", ())).items()},
    )


def _database(found: dict[str, Any], version: int) -> DatabaseContent:
    path = _text(found["path"])
    check_database(respelled(path) if version == 1 else path)
    runs = _runs_of_devices(found["devices"]) if version == 1 else decoded_runs(path, found.get("series", ()))
    files = tuple(file_from_json(path, entry) for entry in found["files"])
    changes, device_expiry = _marks(*found["marks"]) if "marks" in found else (ChangedRanges(), DeviceExpiry())
    if "refused" in found:
        number, refused = found["refused"]
        device_expiry = DeviceExpiry(device_expiry.times, _path_times(refused), whole_number(number))
    expired = whole_number(found.get("expired", NOTHING_DELETED))
    incarnation = whole_number(found.get(_INCARNATION_KEY, OLD_INCARNATION))
    losses = tuple(_loss(*entry) for entry in found.get("lost", ()))
    watches = Watches(tuple(_watch(*entry) for entry in found.get("watches", ())), _text(found.get("sealed_by", "")))
    run_index = whole_number(found.get("least_run_index", 0))
    return DatabaseContent(path, runs, files, expired, device_expiry, changes, incarnation, losses, watches, run_index)


def _watch(token: Any, paths: Any, first: Any, last: Any, written: Any) -> Watch:
    series = WatchedSeries(tuple(map(_text, paths)))
    return Watch(_text(token), series, whole_number(first), whole_number(last), frozenset(map(_text, written)))


def _epoch(entry: list[Any]) -> Epoch:
    last_index, spans = entry
    return Epoch(whole_number(last_index), tuple((whole_number(first), whole_number(last)) for first, last in spans))


def _loss(digest: Any, spans: Any) -> FileLoss:
    return FileLoss(
        bytes.fromhex(digest), tuple(MarkedSpan(whole_number(first), whole_number(last)) for first, last in spans)
    )


def _marks(number: Any, taken: Any, waiting: Any, expired: Any) -> tuple[ChangedRanges, DeviceExpiry]:
    """Decode the key `marks`, which holds both the changed ranges and the expired times of devices."""
    spans = [
        tuple(MarkedSpan(whole_number(a), whole_number(b), _text(path)) for a, b, path in each)
        for each in (taken, waiting)
    ]
    return ChangedRanges(Backlog(whole_number(number), *spans)), DeviceExpiry(_path_times(expired))


def _path_times(pairs: Any) -> dict[str, int]:
    return {_text(path): whole_number(time) for path, time in pairs}


def _devices_json(series: Iterable[Series]) -> dict[str, list[list[Any]]]:
    """Encode series as version 1 lists them: `[name, type, encoding, compression, created]`, grouped by device."""
    devices: dict[str, list[list[Any]]] = {}
    for each in series:
        device, name = old_split(each.schema.path)
        kinds = each.schema.data_type, each.schema.encoding, each.schema.compression
        devices.setdefault(device, []).append([name, *map(int, kinds), each.created])
    return devices


def _runs_of_devices(devices: Any) -> tuple[SeriesRun, ...]:
    return runs_of(
        (
            whole_number(created),
            device,
            Measurement(_text(name), DataType(kind), Encoding(encoding), Compression(packing)),
        )
        for device, entries in dict(devices).items()
        for name, kind, encoding, packing, created in entries
    )


def _schema(entry: list[Any]) -> SchemaMark:
    name, size, crc32, compact_bytes = entry
    if "/" in name or not name.startswith(SCHEMA_PREFIX):
        raise ValueError(f"{name!r} is not the name of a schema file")
    return SchemaMark(_text(name), whole_number(size), whole_number(crc32), whole_number(compact_bytes))


def _deletion_pieces(deletions: Iterable[Deletion], *, shares_lists: bool) -> Iterator[str]:
    """Yield the JSON of the items of a list of deletions, in pieces."""
    previous: SpanList | None = None
    steps = ""
    for at, deletion in enumerate(deletions):
        entry = deletion_json(deletion)
        separator = ", " if at else ""
        if deletion.listed is None:
            yield separator + json.dumps(entry)
            continue
        if deletion.listed != previous:
            previous = deletion.listed
            steps = json.dumps(previous.steps())
        elif shares_lists:
            steps = json.dumps(_SAME_LIST)
        yield from (separator + json.dumps(entry[:-1])[:-1] + ", ", steps, "]")


def deletion_json(deletion: Deletion) -> list[Any]:
    """Return the entry of a deletion in a manifest, but with a digest in place of its list of time ranges."""
    entry: list[Any] = [deletion.number, deletion.path, deletion.until]
    buckets = None if deletion.buckets is None else sorted(deletion.buckets)
    if deletion.listed is not None:
        return [*entry, deletion.since, buckets, sorted(deletion.exceptions), deletion.listed.digest.hex()]
    if deletion.exceptions:
        return [*entry, deletion.since, buckets, sorted(deletion.exceptions)]
    if buckets is not None:
        return [*entry, deletion.since, buckets]
    return entry if deletion.since == LEAST_TIME else [*entry, deletion.since]


def _deletions(entries: Iterable[list[Any]], version: int) -> Iterator[Deletion]:
    spans: SpanList | None = None
    for entry in entries:
        if len(entry) != 7:
            yield _deletion(entry, version)
            continue
        *head, steps = entry
        if spans is None or steps != _SAME_LIST:
            spans = SpanList.of_steps(list(map(whole_number, steps)))
        yield _deletion(head, version, spans)


def _deletion(entry: list[Any], version: int, spans: SpanList | None = None) -> Deletion:
    number, path, until, *more = entry
    check_pattern(respelled(_text(path)) if version == 1 else _text(path))
    exceptions = frozenset(map(_text, more.pop() if len(more) == 3 else ()))
    listed = more.pop() if len(more) == 2 else None
    buckets = None if listed is None else frozenset(map(whole_number, listed))
    (since,) = more or [LEAST_TIME]
    return Deletion(whole_number(number), path, whole_number(until), whole_number(since), buckets, exceptions, spans)


def file_from_json(database: str, entry: list[Any], facts: FileFacts | None = None) -> DataFile:
    """Decode the entry of a data file from the JSON of a manifest. Raise `ValueError` or `TypeError` if it is invalid.

    A node's start runs this for each file, so it tests the types of all numbers at once.
    """
    name, version, clean, rows, min_time, max_time, size, digest, checks, *more = entry
    if "/" in _text(name) or name.startswith("."):
        raise ValueError(f"{name!r} is not the name of a data file")
    if set(map(type, (version, clean, rows, min_time, max_time, size, *checks))) != {int}:
        raise ValueError(f"the entry of {name} has something else in place of a whole number")
    digest = bytes.fromhex(digest)
    names, is_tile = more or ((), False)
    series = series_range(*names) if more else None
    numbers = version, clean, rows, min_time, max_time, size
    return DataFile(name, database, *numbers, digest, tuple(checks), facts, series, bool(is_tile))


def whole_number(value: object) -> int:
    if type(value) is not int:
        raise ValueError(f"{value!r} is not a whole number")
    return value


def _text(value: object) -> str:
    if type(value) is not str:
        raise ValueError(f"{value!r} is not a text")
    return value
