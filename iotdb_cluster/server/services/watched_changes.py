"""Handles the calls of `iotdb-cluster rename` and `restore --merge`, which change databases that are in use.

They write and delete under watches (`storage/timeseries/watches.py`). Only the main account may make these calls.
"""

from collections.abc import Sequence
from typing import cast

from iotdb_cluster.clock import Deadline
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.periods import decode_message
from iotdb_cluster.protocol.payloads.plans import decode_plan, target_of
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.protocol.payloads.renames import RenameRequest
from iotdb_cluster.server.requests.audit import audited
from iotdb_cluster.server.requests.permissions import Permissions
from iotdb_cluster.server.requests.renames import RenameStep
from iotdb_cluster.server.requests.series_copies import create_copies
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.server.services.peers.raft import ClusterPorts
from iotdb_cluster.types import paths
from iotdb_cluster.types.plans import CreateSeriesPlan, PlanKind


class WatchedChangeService:
    def __init__(self, parts: ClusterPorts) -> None:
        self._parts = parts
        self._node = parts.node
        self._context = parts.node.context

    def _admitted(self, session: Session) -> Deadline:
        """Check that the user is the main account. Return the call's deadline."""
        Permissions(self._node, session).require_all()
        return Deadline.after(self._context.clock, self._context.settings.connection_time_out_ms)

    async def rename_step(self, session_id: int, request: bytes, session: Session) -> bytes:
        self._admitted(session)
        step = RenameStep(self._node, self._parts.writes, decode_message(RenameRequest, request))
        return encode_record(await step.respond(session))

    async def merge_schema(
        self,
        session_id: int,
        database: str,
        plans: Sequence[bytes],
        limit: int | None,
        is_dry_run: bool,
        session: Session,
    ) -> list[str]:
        """Create a database and its series for the merge of a backup, as far as they are missing.

        A dry run only checks the request and the user.

        `limit` is the most data groups for a new database. Series whose path is taken are left out. Returns the paths
        of the series that are created without their alias, because another series has that name.
        """
        deadline = self._admitted(session)
        await self._node.cluster.catch_up(deadline)
        paths.check_database(database)
        if any(target_of(plan) != (PlanKind.CREATE_SERIES, database) for plan in plans):
            raise MalformedInput("a merge creates series of its database")
        if is_dry_run:
            return []
        with audited("MergeBackup", database, session.user, session.login.address):
            if database not in self._node.cluster.ready_state().databases:
                await self._parts.writes.databases.create_copy(database, deadline, limit)
                await self._node.cluster.catch_up(deadline)
            creations = [cast(CreateSeriesPlan, decode_plan(plan)) for plan in plans]
            return await create_copies(self._node, database, creations, deadline)
