"""Where the points of a backup or a published copy come from, and the first such source: a running cluster."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from time import sleep
from typing import Any, Protocol, TypeVar

from iotdb_cluster.client.failover import parse_address
from iotdb_cluster.client.logins import Account, Login, Logins
from iotdb_cluster.client.statuses import is_transient
from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.datagroup.held_slots import slots_in
from iotdb_cluster.errors import MalformedInput, RequestError, SlotMoving, StatusCode
from iotdb_cluster.metagroup.state import MetaState
from iotdb_cluster.partition.slots import slot_of
from iotdb_cluster.payloads.snapshots import decode_data_snapshot
from iotdb_cluster.pending import drive
from iotdb_cluster.timeseries.jobs.move_content import MoveContent, move_content_of
from iotdb_cluster.timeseries.jobs.snapshots import decode_snapshot
from iotdb_cluster.timeseries.parquet.manifest import Manifest, SealedFile
from iotdb_cluster.transfer.pull import pull_file
from iotdb_cluster.types.disk import Disk

T = TypeVar("T")

CALL_TIMEOUT_MS = 60_000
READ_TIMEOUT_MS = 10_000
"""After that time, another replica is asked."""
ATTEMPTS = 8
"""How often a database is offered again, because a node failed or its slot moved."""


@dataclass(frozen=True, slots=True)
class Database:
    """One database after one entry of its group's log. `node` is the replica that has these files."""

    path: str
    content: MoveContent
    node: int
    read: Callable[[SealedFile, int], bytes]
    """Returns some bytes of a file from an offset on."""

    def pull(
        self, file: SealedFile, disk: Disk, path: str, on_bytes: Callable[[int], None] = lambda count: None
    ) -> None:
        """Make a verified copy of one of its files."""

        async def read(offset: int) -> bytes:
            chunk = self.read(file, offset)
            on_bytes(len(chunk))
            return chunk

        drive(pull_file(disk, file, path, read), MonotonicClock())


class Source(Protocol):
    state: MetaState
    """The databases, their times to live and tag keys, and the accounts."""

    def use(self, path: str, work: Callable[[Database], T]) -> T | None:
        """Call `work` with a database, again if its replica fails meanwhile. None if the source lacks it."""

    def has_dropped(self, path: str) -> bool:
        """True if a database of `state` is gone by now."""


class Calls(Protocol):
    """The administrator's calls at the client ports of a cluster. All of them may be repeated."""

    def call(self, method: str, *arguments: Any, timeout_ms: int = CALL_TIMEOUT_MS) -> Any:
        """Call with the session's id before the arguments. Other nodes are tried until the time is over."""

    def pause(self, seconds: float) -> None: ...


class ClusterCalls:
    """Implements `Calls`. After the first call, it also uses the nodes that were not named."""

    def __init__(self, addresses: Iterable[tuple[str, int]], account: Account) -> None:
        self._addresses, self._account = list(addresses), account
        self._logins = Logins(self._addresses, account, CALL_TIMEOUT_MS, direct=False)
        others = map(parse_address, self.call("backupCatalog").nodes)
        self.close()
        self._logins = Logins(list(dict.fromkeys([*self._addresses, *others])), account, CALL_TIMEOUT_MS, direct=False)

    def call(self, method: str, *arguments: Any, timeout_ms: int = CALL_TIMEOUT_MS) -> Any:
        def attempt(login: Login, left_ms: int) -> Any:
            return login.client.call(method, (login.session_id, *arguments), left_ms)

        return self._logins.failover_for().run(attempt, repeatable=True, patient=True, timeout_ms=timeout_ms)

    def pause(self, seconds: float) -> None:
        sleep(seconds)

    def close(self) -> None:
        self._logins.close()


def state_of(calls: Calls) -> MetaState:
    return MetaState.from_snapshot(calls.call("backupCatalog").state)


@dataclass(frozen=True, slots=True)
class _Offer:
    """The store of one replica, and where its files are there."""

    node: int
    manifest: Manifest
    paths: Mapping[str, str]

    def serves(self, database: str) -> bool:
        return slots_in(self.manifest.context).state_of(slot_of(database)).is_serving


class RunningCluster:
    """Implements `Source`. Each database has everything that was acknowledged before this object was made.

    `preferred` names the replica to ask first for each database.
    """

    def __init__(self, calls: Calls, preferred: Mapping[str, int]) -> None:
        self._calls = calls
        self._preferred = dict(preferred)
        self.state = state_of(calls)
        self._offers: list[_Offer] = []
        """One offer serves all databases of its group, so that the group flushes only once."""

    def use(self, path: str, work: Callable[[Database], T]) -> T:
        for attempt in range(1, ATTEMPTS):
            try:
                return work(self._database(path))
            except RequestError as error:
                # An offer ends with its node, or when it was not read for long.
                is_gone = error.code in (StatusCode.PATH_NOT_EXIST_ERROR, StatusCode.STORAGE_ENGINE_ERROR)
                if not (is_gone or is_transient(error) or isinstance(error, MalformedInput)):
                    raise
                for failed in [offer for offer in self._offers if offer.serves(path)]:
                    self._offers.remove(failed)
                    self._preferred[path] = -failed.node
                self._calls.pause(attempt / 4)
        return work(self._database(path))

    def has_dropped(self, path: str) -> bool:
        return path not in state_of(self._calls).storage_groups

    def _database(self, path: str) -> Database:
        offer = next((each for each in self._offers if each.serves(path)), None) or self._new_offer(path)
        if not offer.serves(path):
            raise SlotMoving(f"{path} moves to other nodes")
        return Database(path, move_content_of(offer.manifest, [path]), offer.node, partial(self._read, offer))

    def _new_offer(self, path: str) -> _Offer:
        answer = self._calls.call("backupOffer", path, self._preferred.get(path, 0))
        image = decode_data_snapshot(answer.snapshot)
        paths = {"/".join(file.path.split("/")[-2:]): file.path for _, slot in image.slots for file in slot.files}
        self._offers.append(_Offer(answer.node, decode_snapshot(image.extension), paths))
        return self._offers[-1]

    def _read(self, offer: _Offer, file: SealedFile, offset: int) -> bytes:
        path = offer.paths[file.folder_path]
        chunk: bytes = self._calls.call("backupRead", offer.node, path, offset, timeout_ms=READ_TIMEOUT_MS)
        return chunk
