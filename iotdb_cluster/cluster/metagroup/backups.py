"""What the meta log records of backups and restores: BACKUP entries, and the state that they build.

A database that is being restored has a claim on its path, but is not one of the cluster's databases. So no query
finds it, and no client writes to it, until the restore has finished. DROP DATABASE can still remove it.
"""

from dataclasses import dataclass, replace
from typing import NamedTuple

from iotdb_cluster.cluster.metagroup.accounts import Accounts
from iotdb_cluster.cluster.metagroup.databases.tag_keys import TagKeys
from iotdb_cluster.errors import ChangeRunning, MalformedInput
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob, each, i64, read_all, text
from iotdb_cluster.types.paths import is_prefix


class RestoreUnfinished(ChangeRunning):
    """Raised if a restore has claimed the path of a new database. The request had no effect, and may succeed later."""


class BackupMade(NamedTuple):
    time_ms: int


class RestoreBegun(NamedTuple):
    """A log entry that reserves `path` for a database that is being restored.

    `source` has the form `origin#attempt`. The origin names the backup and the database from which the points come (see
    `Origin`), and the attempt tells the runs of one restore apart.
    """

    path: str
    source: str


class RestoreDone(NamedTuple):
    path: str
    source: str
    ttl_ms: int | None
    tag_keys: TagKeys


class AccountsRestored(NamedTuple):
    accounts: Accounts


BackupStep = BackupMade | RestoreBegun | RestoreDone | AccountsRestored


def encode_step(step: BackupStep) -> bytes:
    """Encode an event of a backup or restore as the body of a BACKUP entry: a byte for its type, then its fields."""
    match step:
        case BackupMade(time_ms):
            return b"\1" + i64(time_ms)
        case RestoreBegun(path, source):
            return b"\2" + text(path) + text(source)
        case RestoreDone(path, source, ttl_ms, tag_keys):
            return b"\3" + text(path) + text(source) + i64(-1 if ttl_ms is None else ttl_ms) + blob(tag_keys.encode())
        case AccountsRestored(accounts):
            return b"\4" + blob(accounts.encode())


def decode_step(body: bytes) -> BackupStep:
    """Decode the body of a BACKUP entry. Raises `MalformedInput`."""
    return read_all(_read_step, "BACKUP", body)


def _read_step(reader: PayloadReader) -> BackupStep:
    match reader.u8():
        case 1:
            return BackupMade(reader.i64())
        case 2:
            return RestoreBegun(reader.text(), reader.text())
        case 3:
            path, source, ttl_ms = reader.text(), reader.text(), reader.i64()
            return RestoreDone(path, source, None if ttl_ms < 0 else ttl_ms, TagKeys.decode(reader.blob()))
        case 4:
            return AccountsRestored(Accounts.decode(reader.blob()))
        case number:
            raise MalformedInput(f"{number} is not a step of a backup or restore")


class Origin(NamedTuple):
    """The source of a restored database: the cluster that was backed up, which of its backups, and which database."""

    cluster: str
    generation: str
    database: str

    def __str__(self) -> str:
        return " ".join(self)

    @classmethod
    def parse(cls, text: str) -> Origin:
        cluster, _, rest = text.partition(" ")
        generation, _, database = rest.partition(" ")
        return cls(cluster, generation, database)


class Restore(NamedTuple):
    path: str
    source: str
    is_done: bool

    @property
    def origin(self) -> str:
        """The backup and database that are restored: `source` without the `#attempt` at its end.

        Another attempt with the same origin may take over an unfinished restore.
        """
        return self.source.partition("#")[0]


@dataclass(frozen=True, slots=True)
class Backups:
    """The meta group's record of the last backup and of the restores, which are sorted by path.

    The record of a finished restore stays until its database is dropped, so that a repeated restore skips that
    database.
    """

    last_made_ms: int = 0
    restores: tuple[Restore, ...] = ()

    def restore_of(self, path: str) -> Restore | None:
        return next((each for each in self.restores if each.path == path), None)

    def unfinished_near(self, path: str) -> Restore | None:
        """Return an unfinished restore whose database equals, contains or lies below `path`, or None."""
        unfinished = (each for each in self.restores if not each.is_done)
        return next((each for each in unfinished if is_prefix(each.path, path) or is_prefix(path, each.path)), None)

    def with_restore(self, path: str, restore: Restore | None) -> Backups:
        others = [each for each in self.restores if each.path != path]
        return replace(self, restores=tuple(sorted(others if restore is None else [*others, restore])))

    def encode(self) -> bytes:
        restores = each(self.restores, lambda one: text(one.path) + text(one.source) + bytes((one.is_done,)))
        return i64(self.last_made_ms) + restores

    @classmethod
    def read(cls, reader: PayloadReader) -> Backups:
        return cls(reader.i64(), reader.each(lambda: Restore(reader.text(), reader.text(), reader.boolean()), 9))
