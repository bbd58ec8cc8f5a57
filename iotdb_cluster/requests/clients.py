"""Logins, statements and writes: the part that all client interfaces share."""

from collections.abc import Mapping
from functools import cache

import numpy as np

from iotdb_cluster.columns.blocks import ENDS
from iotdb_cluster.controllers.own_node import OwnNode
from iotdb_cluster.errors import NotReady, RequestError
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.requests.ingest.layout import RowBlocks, with_exact_texts
from iotdb_cluster.requests.ingest.router import with_likely_times
from iotdb_cluster.requests.logins import Logins
from iotdb_cluster.requests.permissions import Permissions, permitted_rows
from iotdb_cluster.requests.sessions import Caller, Session, Sessions
from iotdb_cluster.requests.statements.executor import Statements
from iotdb_cluster.requests.writes import Writes
from iotdb_cluster.types.block import database_runs
from iotdb_cluster.types.dialect import ClientProtocol
from iotdb_cluster.types.gateway_proof import forwarded_address
from iotdb_cluster.types.identity import GroupId, host_of
from iotdb_cluster.types.time_zones import normalised

Address = tuple[str, int]


class Clients:
    """One object serves all clients of a node. Thread-safe."""

    def __init__(self, node: NodeParts, writes: Writes, own: OwnNode, gateway_key: str = "") -> None:
        """Only a gateway with `gateway_key` may name the address of its client."""
        self._gateway_key = gateway_key
        self._own = own
        self.node = node
        self.writes = writes
        settings = node.context.settings
        self.sessions = Sessions(
            node.context.clock,
            accounts=lambda: node.cluster.state.accounts,
            time_zone=normalised(settings.time_zone),
            idle_ms=settings.session_idle_ms,
        )
        self.statements = Statements(node, writes, self.sessions)
        self._logins = Logins(node.context, node.cluster)
        self._knows_accounts = False
        """True once this node has caught up with the meta group. Before, it may not know a new password."""

    async def log_in(
        self,
        caller: Caller,
        username: str | None,
        password: str | None,
        configuration: Mapping[str, str],
        dialect: ClientProtocol,
    ) -> Session:
        """Open a session; raises `WrongLogin`."""
        cluster = self.node.cluster
        if not self._knows_accounts:
            if cluster.state.table is None and self._own.waits_for:
                waits_for = " and ".join(self._own.waits_for)
                raise NotReady(f"this node has no cluster yet: it waits for {waits_for}")
            cluster.ready_state()
            await cluster.catch_up(self.node.context.write_deadline())
            self._knows_accounts = True
        address = forwarded_address(configuration, self._gateway_key) or host_of(caller.name)
        return self.sessions.open(caller, await self._logins.check(address, username or "", password or ""), dialect)

    async def insert_rows(self, rows: RowBlocks, session: Session) -> dict[int, RequestError]:
        """Write the rows that the user may write. Returns the errors of the others, and of values that did not fit."""
        rows = with_exact_texts(rows, session.rules, self.node.cluster.state.format)
        permitted = permitted_rows(with_likely_times(rows, self.node.precision), Permissions(self.node, session))
        return await self.writes.of(session).insert_rows(permitted, self.node.context.write_deadline())

    def other_leaders(self, rows: RowBlocks) -> list[Address | None]:
        """The node where the next write to a device is faster, for each written part of a request. None: this node."""
        found: list[Address | None] = [None] * rows.count
        state, table = self.node.cluster.ready_state(), self.node.cluster.ready_table()
        other_leader = cache(self._other_leader)
        for each in rows.blocks:
            ends, devices = np.frombuffer(each.block.row_ends, ENDS), each.block.devices
            for database, begin, end in database_runs(devices, state.database_of):
                step = 1 if table.slot_map.is_spread(database or "") else end - begin
                for low in range(begin, end, step) if database else ():
                    if leader := other_leader(table.region_of(database or "", devices[low]).group):
                        for part in set(each.rows[ends[low - 1] if low else 0 : ends[low + step - 1]].tolist()):
                            found[part] = leader
        return found

    def _other_leader(self, group: GroupId) -> Address | None:
        """The client address of the node that took the last write to a data group. None if it was this node."""
        leader, context = self.node.group_client.last_leader(group), self.node.context
        if leader is None or leader == context.me.identifier:
            return None
        node, port = context.address_book.find(leader), context.address_book.client_port_of(leader)
        return None if node is None or port is None else (node.ip, port)
