"""Defines the layout of a backup (docs/internals/formats.md): its generations, and the data files that they share.

    generations/NUMBER-TIME         what one run has saved
    files/DATABASE/DIGEST.parquet   the data files of a replica, unchanged
    generations/NUMBER-TIME.restore-TOKEN   an empty marker: a restore of this generation has begun, and not ended

A generation is written last, and never changes. So a run that is cut off leaves only files that nothing names.
"""

import base64
import hashlib
import json
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import MAXYEAR, MINYEAR, UTC, datetime
from operator import index

from iotdb_cluster.apps.backup.parts import ALL_BUCKETS, BackupPart, uncovered
from iotdb_cluster.apps.backup.places import Place, open_place
from iotdb_cluster.apps.backup.saved_files import FILES, SavedFiles
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import CommandRefused, Corruption, MalformedInput, RequestError, UnknownVersion
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile, Manifest
from iotdb_cluster.system.option_defaults import DECODED_MAX_MB
from iotdb_cluster.types.buckets import BUCKETS
from iotdb_cluster.types.formats import release_too_old
from iotdb_cluster.types.paths import check_database
from iotdb_cluster.types.periods import Checksum
from iotdb_cluster.version import VERSION

FORMAT, FORMAT_VERSION = "iotdb-cluster backup", 2
GENERATIONS = "generations"
_NAME = re.compile(r"\d{6,}-\d{8}T\d{6}Z", re.ASCII)
_DATA_FILE = re.compile(rf"{FILES}/root\.[^/]+/[0-9a-f]{{32}}\.parquet(\.part)?")
_MARKER = re.compile(rf"({_NAME.pattern})\.restore-\w+")
_TIME = "%Y%m%dT%H%M%SZ"
_OTHER_GENERATIONS = "the other generations do not depend on it: --list shows them, and 'restore --at N' takes one"


@dataclass(frozen=True, slots=True)
class BackupGeneration:
    """One generation of a backup: the cluster's metadata and the lists of files that one run of `backup` has saved.

    The metadata in `state` may name databases whose data the run did not find, and which `databases` therefore
    lacks.
    """

    name: str
    state: MetaState
    databases: Mapping[str, Sequence[BackupPart]]
    tested: frozenset[bytes] = frozenset()
    """The `record_key` of each file of this generation that this run or an earlier one has decoded without a fault."""

    @property
    def files(self) -> list[DataFile]:
        return [file for parts in self.databases.values() for part in parts for file in part.content.files]

    @property
    def nodes(self) -> dict[int, int]:
        """For each data group, the node whose replica supplied the files."""
        found, group_of = self.databases.items(), self.state.group_of_bucket
        return {group_of(path, min(part.buckets)): part.node for path, parts in found for part in parts}

    @property
    def missing(self) -> list[str]:
        """A description of each database, or part of a database, that this generation lacks."""
        found = [path for path in self.state.databases if path not in self.databases]
        for path, parts in self.databases.items():
            left = Counter(self.state.group_of_bucket(path, bucket) for bucket in sorted(uncovered(parts)))
            for group, count in left.items():
                where = f" (data group {group})" * self.state.slot_map.is_spread(path)
                found.append(f"{count} of the {BUCKETS} buckets of {path}{where}")
        return found

    def encode(self) -> bytes:
        """Encode the generation as a line of JSON with the version and a checksum, followed by one JSON object.

        Without sharded databases, it has version 1, so that the previous release can restore it during an upgrade.
        """
        is_spread = any(part.buckets != ALL_BUCKETS for parts in self.databases.values() for part in parts)
        version, databases = 2 if is_spread or self.state.slot_map.spread else 1, dict[str, object]()
        for path, parts in self.databases.items():
            entries = [[part.node, part.content.encode().decode(), sorted(part.buckets)] for part in parts]
            databases[path] = entries[0][:2] if version == 1 else entries
        found: dict[str, object] = {
            "state": base64.b64encode(encode_state(self.state)).decode(),
            "databases": databases,
        }
        checksums = {path: list(map(_checksums_json, parts)) for path, parts in self.databases.items()}
        recent = {path: list(map(_recent_deletions_text, parts)) for path, parts in self.databases.items()}
        # Only the next backup uses these two, and only a cluster of format 9 has them.
        for key, by_database in (("checksums", checksums), ("recent_deletions", recent)):
            if any(map(any, by_database.values())):
                found[key] = by_database
        if self.tested:
            found["tested"] = sorted(key.hex() for key in self.tested)
        body = json.dumps(found)
        head = {"format": FORMAT, "version": version, "release": VERSION, "sha256": _digest(body.encode())}
        return f"{json.dumps(head)}\n{body}".encode()

    @classmethod
    def decode(cls, name: str, data: bytes, where: str) -> BackupGeneration:
        """Decode and validate the file of a generation. Raises `Corruption` or `ReleaseTooOld`."""
        line, _, body = data.partition(b"\n")
        release = None
        try:
            head = json.loads(line)
            release = head["release"]
            if head["format"] == FORMAT and head["version"] > FORMAT_VERSION:
                raise UnknownVersion(f"a backup of version {head['version']}")
            if head["format"] != FORMAT or head["sha256"] != _digest(body):
                raise MalformedInput("its checksum is wrong")
            found = json.loads(body)
            state = decode_state(base64.b64decode(found["state"]))
            databases = {
                path: [_part(*entry)] if head["version"] == 1 else [_part(*each) for each in entry]
                for path, entry in found["databases"].items()
            }
            for path, listed in found.get("checksums", {}).items():
                databases[path] = [_with_checksums(*pair) for pair in zip(databases[path], listed, strict=True)]
            for path, listed in found.get("recent_deletions", {}).items():
                databases[path] = [_with_recent_deletions(*pair) for pair in zip(databases[path], listed, strict=True)]
            _check(state, databases)
            return cls(name, state, databases, frozenset(map(bytes.fromhex, found.get("tested", ()))))
        except UnknownVersion as error:
            raise release_too_old(f"{where} has {error.message}", release) from error
        except (RequestError, ValueError, LookupError, TypeError, AttributeError, RecursionError) as error:
            why = error.message if isinstance(error, RequestError) else "it is not a generation of a backup"
            raise Corruption(where, 0, why, _OTHER_GENERATIONS) from error


def _part(node: int, content: str, buckets: Iterable[int] = ALL_BUCKETS) -> BackupPart:
    return BackupPart(node, MoveContent.decode(content.encode()), frozenset(map(index, buckets)))


def _checksums_json(part: BackupPart) -> list[list[int]]:
    return [[first, checksum.points, checksum.total] for first, checksum in sorted(part.checksums.items())]


def _with_checksums(part: BackupPart, listed: Iterable[Sequence[int]]) -> BackupPart:
    return replace(part, checksums={index(first): Checksum(index(n), index(total)) for first, n, total in listed})


def _recent_deletions_text(part: BackupPart) -> str:
    return Manifest(deletions=part.recent_deletions).encode().decode() if part.recent_deletions else ""


def _with_recent_deletions(part: BackupPart, text: str) -> BackupPart:
    return replace(part, recent_deletions=Manifest.decode(text.encode()).deletions) if text else part


def _check(state: MetaState, databases: Mapping[str, Sequence[BackupPart]]) -> None:
    """Raise `RequestError` unless the saved data of each database is consistent with the saved cluster metadata.

    A correct checksum of the generation's file does not prove this consistency.
    """
    if state.table is None or not state.is_bootstrapped:
        raise MalformedInput("it has no cluster")
    for path, parts in databases.items():
        for part in parts:
            if type(part.node) is not int or not part.buckets or not part.buckets <= ALL_BUCKETS:
                raise MalformedInput(f"a part of {path} has a wrong node or wrong buckets")
            if any(other != path for other in part.content.paths):
                raise MalformedInput(f"a part of {path} has another database")
    for path in {*state.databases, *databases}:
        check_database(path)
        if not all(0 <= slot < len(state.table.owners) for slot in state.slot_map.slots_of(path)):
            raise MalformedInput(f"{path} has a slot that its cluster lacks")


def _digest(body: bytes) -> str:
    return hashlib.sha256(body).hexdigest()


def time_of(name: str) -> datetime:
    """Return the time at which the backup run began, from the name of its generation."""
    return datetime.strptime(name.partition("-")[2], _TIME).replace(tzinfo=UTC)


def _is_name(name: str) -> bool:
    try:
        # The first and the last year of the calendar cannot be shown in every time zone.
        return _NAME.fullmatch(name) is not None and MINYEAR < time_of(name).year < MAXYEAR
    except ValueError:
        return False


def number_of(name: str) -> int:
    return int(name.partition("-")[0])


def archived(content: MoveContent) -> MoveContent:
    """Return a list of data files (`content`) with each file renamed after its digest, as in a backup.

    Equal files get equal names.
    """
    groups = [
        replace(group, files=tuple(replace(file, name=f"{file.digest.hex()}.parquet") for file in group.files))
        for group in content.databases
    ]
    return replace(content, databases=tuple(groups))


class Archive:
    def __init__(self, place: Place, decoded_max_mb: int = DECODED_MAX_MB) -> None:
        self.place = place
        self.files = SavedFiles(place, decoded_max_mb)
        self.copied_bytes = 0

    def names(self) -> list[str]:
        """Return the names of the backup's generations, oldest first."""
        return sorted(filter(_is_name, self.place.sizes(GENERATIONS)), key=number_of)

    def chosen(self, at: str | None) -> str:
        """Return the name of the generation that `at` names or numbers, or of the newest one if `at` is None.

        Raises `CommandRefused` if there is no such generation.
        """
        names = self.names()
        if not names:
            raise CommandRefused(f"{self.place.name} has no complete backup")
        found = [name for name in names if at in (None, name, name.partition("-")[0], str(number_of(name)))]
        if not found:
            raise CommandRefused(f"--at {at}: there is no such generation. 'backup {self.place.name} --list' shows all")
        return found[-1]

    def load(self, name: str) -> BackupGeneration:
        path = f"{GENERATIONS}/{name}"
        return BackupGeneration.decode(name, self.place.read(path), f"{self.place.name}/{path}")

    def next_name(self, now: datetime) -> str:
        return f"{max(map(number_of, self.names()), default=0) + 1:06d}-{now.astimezone(UTC):{_TIME}}"

    def save(self, generation: BackupGeneration) -> None:
        self.place.write(f"{GENERATIONS}/{generation.name}", generation.encode())

    def readable(self, on_damage: Callable[[Corruption], None]) -> Iterator[BackupGeneration]:
        """Yield the undamaged generations, newest first, and call `on_damage` for each damaged one."""
        for name in reversed(self.names()):
            try:
                yield self.load(name)
            except Corruption as damage:
                on_damage(damage)

    def markers(self) -> dict[str, str]:
        """Return the backup generations that restores have marked as in use, each with the path of one marker file."""
        found = filter(None, map(_MARKER.fullmatch, self.place.sizes(GENERATIONS)))
        return {marker[1]: f"{GENERATIONS}/{marker[0]}" for marker in found}

    def add_marker(self, name: str, token: str) -> bool:
        """Create the marker file that keeps a backup generation from being pruned during a restore.

        `token` identifies the restore. Returns False if the generation had this marker already.
        """
        if _marker(name, token) in self.place.sizes(GENERATIONS):
            return False
        self.place.add_marker(f"{GENERATIONS}/{_marker(name, token)}")
        return True

    def remove_marker(self, name: str, token: str) -> None:
        self.place.remove_marker(f"{GENERATIONS}/{_marker(name, token)}")

    def remove_files_except(self, generations: Iterable[BackupGeneration]) -> None:
        # The digest alone decides. If a file system ignores case, it may list a directory in another spelling.
        needed = {file.name for generation in generations for file in generation.files}
        for path in filter(_DATA_FILE.fullmatch, sorted(self.place.files_below(FILES))):
            if path.rpartition("/")[2] not in needed:
                self.place.remove(path)


def _marker(name: str, token: str) -> str:
    return f"{name}.restore-{token}"


@contextmanager
def open_archive(name: str, *, to_write: bool, decoded_max_mb: int = DECODED_MAX_MB) -> Iterator[Archive]:
    """Open the backup in a directory or an S3 bucket.

    A backup has all points and the password hashes. So when a directory is opened for writing, the backup in it is
    restricted to its owner, if the file system supports that. The permissions of a bucket are left as they are.
    """
    with open_place(name, "a backup", (FILES, GENERATIONS), to_write=to_write, is_private=True) as place:
        yield Archive(place, decoded_max_mb)
