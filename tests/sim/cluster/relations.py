"""A world in which a table without time is replaced and dropped while it is read, and while nodes join and leave."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from random import Random
from unittest.mock import patch

from iotdb_cluster.cluster.metagroup import member, relations
from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.protocol.payloads import relations as requests
from iotdb_cluster.protocol.payloads.periods import decode_message
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.protocol.payloads.relations import DropRequest, FindRequest, FoundRelations, StoreRequest
from iotdb_cluster.types.devices import STRONG_READS
from iotdb_cluster.types.relations import ColumnType, Relation, RelationColumn, RelationKind
from tests.sim.cluster.clients import NO_EFFECT, Client
from tests.sim.cluster.growth import MovingWorld
from tests.sim.cluster.spreading import OWN_CLIENT

PIECE_BYTES = 16
TABLE = Relation("root.lists", "machines", RelationKind.TABLE, columns=(RelationColumn("id", ColumnType.BIGINT),))
SHARE_OF_DROPS = 0.2

_PASSING = {*NO_EFFECT, StatusCode.TIME_OUT}


@contextmanager
def small_pieces() -> Iterator[None]:
    """A few bytes make several log entries, and a snapshot with a table is saved in the background."""
    with (
        patch.object(requests, "PIECE_BYTES", PIECE_BYTES),
        patch.object(relations, "PIECE_BYTES", PIECE_BYTES),
        patch.object(member, "QUICK_SNAPSHOT_BYTES", 0),
    ):
        yield


class RelationWorld(MovingWorld):
    """One client changes the table, and repeats each call until it is acknowledged. Another client reads it.

    A read must find one whole version, which is not older than the last acknowledged one (invariant 41).
    """

    def __init__(self, seed: str, show: Callable[[str], None] | None = None) -> None:
        super().__init__(seed, show)
        self.versions = [b""]
        """The rows after each change that has begun. They are empty while there is no table."""
        self.acknowledged = 0
        self._is_fighting = False
        self._writer = self._own_client("writer")
        self._reader = self._own_client("reader")

    def _own_client(self, name: str) -> Client:
        client = self.connect_client(name, Random(f"{self.seed}/{name}"))
        client.configuration = {**OWN_CLIENT, STRONG_READS: "true"}
        return client

    def _choose_releases(self, random: Random) -> None:
        """All nodes have this release, because an earlier format has no tables."""

    def fight(self) -> None:
        self._is_fighting = True
        self._busy_clients += 2
        self._writer.run(self._change(), self._client_done)
        self._reader.run(self._read(), self._client_done)
        super().fight()
        self._is_fighting = False

    def read_widely(self) -> None:
        super().read_widely()
        problems: list[str] = []

        async def read() -> None:
            if not await self._check():
                problems.append("30: the table cannot be read")

        with self.clients_at(self.members()[0][0]):
            self._finish(self._reader, read, problems)

    async def _change(self) -> None:
        random = self._writer.random
        while self._is_fighting:
            token = len(self.versions)
            if self.versions[-1] and random.random() < SHARE_OF_DROPS:
                rows = b""
                calls = [("dropRelation", DropRequest(token, TABLE.database, TABLE.name, TABLE.kind))]
            else:
                rows = random.randbytes(random.randint(8, 4 * PIECE_BYTES))
                replaces = bool(self.versions[-1])
                calls = [
                    ("storeRelation", StoreRequest(token, TABLE, replaces, len(rows), at, rows[at : at + PIECE_BYTES]))
                    for at in range(0, len(rows), PIECE_BYTES)
                ]
            self.versions.append(rows)
            for method, request in calls:
                if not await self._send(method, request):
                    return
            self.acknowledged = token
            await self._writer.sleep(random.randint(0, self.short_ms // 2))

    async def _send(self, method: str, request: StoreRequest | DropRequest) -> bool:
        while self._is_fighting:
            answer = await self._writer.call_in_session(method, encode_record(request))
            self.trace.note("writer", method, request.token, str(answer))
            if not isinstance(answer, Exception):
                return True
            if not isinstance(answer, RequestError) or answer.code not in _PASSING:
                self.violated(f"41: {request} is refused: {answer}")
                break
            await self._writer.sleep(self.short_ms // 8)
        return False

    async def _read(self) -> None:
        while self._is_fighting:
            await self._check()
            await self._reader.sleep(self._reader.random.randint(1, self.short_ms // 4))

    async def _check(self) -> bool:
        """False if the read was not answered."""
        oldest = self.acknowledged
        request = encode_record(FindRequest(TABLE.database, TABLE.name))
        answer = await self._reader.call_in_session("findRelations", request)
        if isinstance(answer, Exception) and getattr(answer, "code", None) != StatusCode.PATH_NOT_EXIST_ERROR:
            return False
        rows = b"" if isinstance(answer, Exception) else decode_message(FoundRelations, answer).rows
        if rows not in self.versions[oldest:]:
            self.violated(f"41: a read has found {rows!r}, but not one of {self.versions[oldest:]}")
        return True
