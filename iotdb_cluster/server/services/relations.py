"""Handles the client calls for tables without time and views. They are our extension of the interface."""

from iotdb_cluster.protocol.payloads.periods import decode_message
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.protocol.payloads.relations import DropRequest, FindRequest, StoreRequest
from iotdb_cluster.server.requests.relations import RelationRequests
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.server.services.peers.raft import ClusterPorts


class RelationService:
    def __init__(self, parts: ClusterPorts) -> None:
        self._parts = parts

    async def find(self, session_id: int, request: bytes, session: Session) -> bytes:
        return encode_record(await self._requests(session).find(decode_message(FindRequest, request)))

    async def store(self, session_id: int, request: bytes, session: Session) -> None:
        await self._requests(session).store(decode_message(StoreRequest, request))

    async def drop(self, session_id: int, request: bytes, session: Session) -> None:
        await self._requests(session).drop(decode_message(DropRequest, request))

    def _requests(self, session: Session) -> RelationRequests:
        return RelationRequests(self._parts.node, self._parts.writes.databases, session)
