"""Logins, statements and writes: the part that all client interfaces share."""

import re
from collections.abc import Awaitable, Mapping, Sequence
from functools import partial
from typing import cast

import numpy as np

from iotdb_cluster.cluster.controllers.own_node import OwnNode
from iotdb_cluster.errors import DefaultPasswordRefused, NotReady, RequestError
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.requests.account_checks import AccountChecks
from iotdb_cluster.server.requests.ingest.layout import RowBlocks, with_exact_texts
from iotdb_cluster.server.requests.ingest.parts import region_numbers
from iotdb_cluster.server.requests.ingest.prepared_writes import PreparedPlan, PreparedWrites
from iotdb_cluster.server.requests.ingest.time_units import TimeUnitCheck, have_usual_times
from iotdb_cluster.server.requests.logins import Logins, WrongLogin
from iotdb_cluster.server.requests.permissions import Permissions, permitted_rows
from iotdb_cluster.server.requests.refusals import record_causes, record_failed_login, record_refused_login
from iotdb_cluster.server.requests.sessions import Caller, Session, Sessions
from iotdb_cluster.server.requests.statements.executor import Statements
from iotdb_cluster.server.requests.writes import Writes
from iotdb_cluster.sql.rules import rules_at_login
from iotdb_cluster.types.block import database_runs
from iotdb_cluster.types.client_kinds import kind_at_login, states_its_times
from iotdb_cluster.types.dates.time_zones import normalised
from iotdb_cluster.types.dialect import (
    ENDS_WITH_PASSWORD,
    KEEP_ALL,
    KEEP_LAST,
    PROGRESS_NOTES,
    REMOTE_CLIENT,
    SQL,
    WAIT_MAX,
    ClientProtocol,
)
from iotdb_cluster.types.identity import GroupId, host_of
from iotdb_cluster.types.processes.gateway_proof import forwarded_address
from iotdb_cluster.types.status.refused_writes import ONLY_WRITES, REPORTS_REFUSALS

Address = tuple[str, int]

_MILLISECONDS = re.compile("[0-9]{1,12}")


class Clients:
    """Handles logins, statements and writes for all client interfaces of a node. Any thread may call it."""

    def __init__(self, node: NodeParts, writes: Writes, own: OwnNode, gateway_key: str = "") -> None:
        """Set up the shared state of all clients.

        Only a gateway with `gateway_key` may name the address of its client.
        """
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
        self.account_checks = AccountChecks(node, self.sessions)
        self.statements = Statements(node, writes, self.sessions)
        self.prepared_writes = PreparedWrites(node.cluster, self.account_checks.allows_write_at_once)
        self._logins = Logins(node.context, node.cluster, node.group_client)
        self._knows_accounts = False
        """True once this node has heard from the meta group since its start, and the cluster is set up."""

    async def log_in(
        self,
        caller: Caller,
        username: str | None,
        password: str | None,
        configuration: Mapping[str, str],
        protocol: ClientProtocol,
    ) -> Session:
        """Open a session; raises `WrongLogin` or `DefaultPasswordRefused`.

        If the accounts cannot be confirmed, the session is opened all the same, and `AccountChecks` limits it.
        """
        await self._learn_accounts()
        gateways_client = forwarded_address(configuration, self._gateway_key)
        address = gateways_client or host_of(caller.name)
        try:
            if ONLY_WRITES in configuration and not username:
                raise WrongLogin("the write has no user name")  # This is no guess, so it needs no hash and no delay.
            is_confirmed = await self.account_checks.before_login()
            login = await self._logins.check(address, username or "", password or "", is_confirmed=is_confirmed)
            if REMOTE_CLIENT in configuration or not caller.is_from_this_machine():
                self._logins.refuse_default_password(login, password or "")
        except DefaultPasswordRefused as refusal:
            if ONLY_WRITES in configuration:
                record_refused_login(self.node, username or "", address, refusal.message)
            raise
        except WrongLogin:
            if ONLY_WRITES in configuration:
                record_failed_login(self.node, username or "", address)
            raise
        session = self.sessions.open(caller, login, rules_at_login(protocol, configuration.get(SQL)), protocol)
        session.password = password or ""
        session.has_current_password = lambda: self._logins.is_current(login, session.password)
        session.kind = kind_at_login(protocol, configuration)
        session.is_of_gateway = gateways_client is not None
        session.checks_time_units = session.kind.refuses_slips and not states_its_times(configuration)
        is_current = not session.rules.has_2020_syntax
        session.refuses_late_times = session.checks_time_units or (session.kind.refuses_slips and is_current)
        session.keeps_last = KEEP_LAST in configuration
        session.keeps_all = KEEP_ALL in configuration
        session.is_confirmed = is_confirmed
        session.ends_with_password = ENDS_WITH_PASSWORD in configuration
        is_limited = not Permissions(self.node, session).is_unlimited
        session.depends_on_accounts = is_limited or session.ends_with_password or not is_confirmed
        session.reports_refusals = REPORTS_REFUSALS in configuration
        caller.reads_progress_notes = PROGRESS_NOTES in configuration
        session.is_before_0_8 = not caller.reads_progress_notes
        wait_ms = configuration.get(WAIT_MAX, "")
        if _MILLISECONDS.fullmatch(wait_ms) and (ticket := self.node.context.admission.ticket):
            ticket.wait_max_s = int(wait_ms) / 1000
        return session

    def report_refusal(self, session: Session, causes: Sequence[str], forwarded: Mapping[str, str]) -> None:
        """Record a write that a gateway has refused, for SHOW REFUSED WRITES.

        `forwarded` may name the address of the gateway's own client. That address is used only if `forwarded` proves
        that the caller has the gateway key. Otherwise the session's address is recorded.
        """
        address = forwarded_address(forwarded, self._gateway_key) or session.login.address
        record_causes(self.node, session, address, list(causes))

    async def has_default_password(self, caller: Caller) -> bool:
        """True if the caller can log in as `root` with the password `root`."""
        await self._learn_accounts()
        await self.account_checks.before_login()
        return caller.is_from_this_machine() and self._logins.has_default_password(host_of(caller.name))

    async def _learn_accounts(self) -> None:
        cluster = self.node.cluster
        if not self._knows_accounts:
            if cluster.state.table is None and self._own.waits_for:
                waits_for = " and ".join(self._own.waits_for)
                raise NotReady(f"this node has no cluster yet: it waits for {waits_for}")
            cluster.ready_state()
            deadline = self.node.context.write_deadline()
            if cluster.member is not None and not cluster.member.raft.has_heard_leader:
                await cluster.catch_up(deadline)
            await cluster.wait_until_set_up(self.node.context.clock, deadline)
            self._knows_accounts = True

    async def insert_rows(self, rows: RowBlocks, session: Session) -> dict[int, RequestError]:
        """Write the rows that the user may write.

        Return the errors of refused rows and values, by position in the request.
        """
        rows = with_exact_texts(rows, session.rules)
        permissions = Permissions(self.node, session)
        permitted = permitted_rows(rows, permissions)
        if len(permitted.refusals) > len(rows.refusals):
            await permissions.confirm()
            permitted = permitted_rows(rows, permissions)
        if not have_usual_times(permitted, self.node.precision):
            permitted = await self.time_unit_check(session).checked(permitted)
        return await self.writes.of(session).insert_rows(permitted, self.node.context.write_deadline())

    def time_unit_check(self, session: Session) -> TimeUnitCheck:
        return TimeUnitCheck(self.node, session, partial(self.statements.new_context, session, is_change=True))

    def insert_prepared(self, plan: PreparedPlan, session: Session) -> Awaitable[dict[int, RequestError]]:
        """Write a request that fits a prepared write of the session's user, with the same result as `insert_rows`."""
        return self.writes.of(session).insert_prepared(plan, self.node.context.write_deadline())

    def other_leaders(self, rows: RowBlocks) -> list[Address | None]:
        """Return, for each row or tablet of a request, the address of the node that would write it faster, or None.

        That node is the last known leader of the device's data group. None means this node, or that none is known.
        """
        state, table = self.node.cluster.ready_state(), self.node.cluster.ready_table()
        if rows.count == 1 and len(rows.blocks) == 1:
            # A row or a tablet has one device. Arrays would take longer than the rest of its routing.
            device = rows.blocks[0].block.devices[0]
            database = state.database_of(device)
            return [None if database is None else self.other_leader(table.region_of(database, device).group)]
        leaders_by_database: dict[str, list[Address | None]] = {}
        found = np.full(rows.count, None)
        for each in rows.blocks:
            devices = each.block.devices
            for database, low, high in database_runs(devices, state.database_of):
                if database is None:
                    continue
                if database not in leaders_by_database:
                    regions = table.regions_of(database)
                    leaders_by_database[database] = [self.other_leader(region.group) for region in regions]
                leaders = leaders_by_database[database]
                if any(leaders):
                    numbers = np.frombuffer(region_numbers(table, database, devices[low:high]), np.uint8)
                    positions, counts = each.rows_of_devices(low, high)
                    found[positions] = np.fromiter(leaders, object)[numbers.repeat(counts)]
        return cast(list[Address | None], found.tolist())

    def other_leader(self, group: GroupId) -> Address | None:
        """Return the client address of a data group's last known leader, or None if that is this node or unknown."""
        leader, context = self.node.group_client.last_leader(group), self.node.context
        if leader is None or leader == context.me.identifier:
            return None
        node, port = context.address_book.find(leader), context.address_book.client_port_of(leader)
        return None if node is None or port is None else (node.ip, port)
