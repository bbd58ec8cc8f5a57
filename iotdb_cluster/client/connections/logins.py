"""The logged-in connections of a session: to one node, and with `direct` to the leaders of the written devices."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from time import monotonic
from typing import TYPE_CHECKING, Any

from iotdb_cluster.client.connections.failover import OVERLOAD_WAIT_SHARE, Address, Failover
from iotdb_cluster.client.connections.routes import RouteFinder, Routes
from iotdb_cluster.client.connections.statuses import check
from iotdb_cluster.errors import (
    ClusterError,
    DefaultPasswordRefused,
    MalformedInput,
    OutcomeUnknown,
    RequestError,
    Unreachable,
)
from iotdb_cluster.protocol.rpc.caller import ThriftClient, liveness_at
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.tls import Tls
from iotdb_cluster.types.client_kinds import CHECKS_TIME_UNITS, CLIENT_KIND, ELAPSED_TIMES, GUARDED, ClientKind
from iotdb_cluster.types.dialect import (
    DEFAULT_PASSWORD_REFUSED,
    NODE_FORMAT,
    PROGRESS_NOTES,
    SQL,
    WAIT_MAX,
    SqlDialect,
)
from iotdb_cluster.types.identity import address_text
from iotdb_cluster.types.precision import Precision

if TYPE_CHECKING:
    from iotdb_cluster.types.status.report import Report

SERVICE = "ClientExtension"
"""The Thrift service of the client port. It has the calls of IoTDB's `TSIService`, and those that this project adds."""
PROTOCOL_V1 = 0
CLOSE_TIMEOUT_MS = 1_000
REPORT_TIMEOUT_MS = 1_000
LAYOUT_TIMEOUT_MS = 3_000
"""The timeout for fetching the status report that lists the databases. It leaves time to skip one silent node."""


@dataclass(slots=True)
class Account:
    """The credentials and settings that a session sends to a node at each new login."""

    user: str
    password: str
    time_zone: str
    dialect: SqlDialect = SqlDialect.V2020
    kind: ClientKind = ClientKind.INTERNAL
    tls: Tls | None = None
    configuration: Mapping[str, str] = field(default_factory=dict)
    """More entries for `openSession`."""
    consistency: str | None = None
    """The level of the last SET CONSISTENCY LEVEL. None leaves it to the node's setting."""
    has_elapsed_times: bool = False
    """True if the node should take the written timestamps as they are, even if they look like those of another unit."""


@dataclass(frozen=True, slots=True)
class Login:
    """A connection to one node, with the id of the session that is logged in over it."""

    address: Address
    client: ThriftClient
    session_id: int
    precision: Precision = Precision.MS
    """The unit of the cluster's times."""
    node_format: int | None = None
    """The newest format that the node reads, even if its cluster uses an earlier one. Nodes before 0.7.0 name none."""

    checks_time_units: bool = False
    """True if all nodes of the cluster refuse writes in a wrong unit. Delete when the minimum format is 14."""

    @property
    def progressed_at_s(self) -> float:
        return self.client.progressed_at_s

    def allow_progress_until(self, latest_s: float) -> None:
        self.client.allow_progress_until(latest_s)

    def close(self) -> None:
        """Close the connection; a second time does nothing."""
        self.client.close()


class Logins:
    """Holds the logged-in connections of one session, and chooses the connection for each call.

    Only one thread may use it at a time, but any thread may call `cancel`.

    With `direct`, calls for a device go to its leader first, if that is known. Each leader has its own login,
    except the node that the session uses anyway. Each `Failover` may then be used by another thread.
    """

    def __init__(
        self,
        addresses: Sequence[Address],
        account: Account,
        timeout_ms: int,
        *,
        direct: bool,
        limits_only_silence: bool = False,
    ) -> None:
        self._addresses = addresses
        self._account = account
        self._timeout_ms = timeout_ms
        self.is_direct = direct
        self._limits_only_silence = limits_only_silence
        self._any = Failover(addresses, self._log_in, timeout_ms, limits_only_silence=limits_only_silence)
        self._for_reports = Failover(addresses, self._log_in, min(timeout_ms, LAYOUT_TIMEOUT_MS))
        """A separate connection for status reports, because a timeout ends a login together with its open queries."""
        self._finder = RouteFinder(addresses, self._ask_layout, self._ask_node)
        self._by_leader: dict[Address, Failover[Login]] = {}
        self._precision: Precision | None = None
        self._checks_time_units: bool | None = None

    @property
    def address(self) -> Address:
        """The node that calls go to first."""
        return self._any.address

    @property
    def knows_precision(self) -> bool:
        """True if `precision` needs no login."""
        return self._precision is not None

    @property
    def precision(self) -> Precision:
        """The unit of the cluster's times, which never changes. The first call logs in."""
        if self._precision is None:
            self._precision = self._any.run(lambda login, timeout_ms: login.precision, repeatable=True)
        return self._precision

    @property
    def checks_time_units(self) -> bool:
        """Whether the first login found that all nodes check time units. Delete when the minimum format is 14."""
        if self._checks_time_units is None:
            self._checks_time_units = self._any.run(lambda login, timeout_ms: login.checks_time_units, repeatable=True)
        return self._checks_time_units

    def failover_for(self, device: str | None = None) -> Failover[Login]:
        """Return the connection for a call. With `direct`, the rows of a device go to its leader first, if known."""
        if device is None or not self.is_direct:
            return self._any
        return self._failover_at(self._routes().leader_of(device))

    def failovers_for(self, blocks: Sequence[Sequence[str]]) -> list[list[Failover[Login]]]:
        """Return the connection to each device's leader, for several blocks given as sorted lists of devices.

        A device gets the same connection in all blocks. If its leader is unknown, that is the connection to the nodes
        that the user has given.
        """
        leaders = list(map(self._routes().leaders_of, blocks))
        failovers = {leader: self._failover_at(leader) for leader in set[Address | None]().union(*leaders)}
        return [list(map(failovers.__getitem__, own)) for own in leaders]

    def close(self) -> None:
        """Log out on all connections, and close them."""
        for failover in self._failovers():
            if failover.connection is not None:
                _log_out(failover.connection, failover.connection.client)
            failover.close()

    def drop(self) -> None:
        """Close the connections without a logout."""
        for failover in self._failovers():
            failover.close()

    def cancel(self) -> None:
        """Try to end the sessions and their queries on the nodes. Any thread may call this.

        This takes new connections, because one that waits for an answer cannot carry another call.
        """
        for login in [failover.connection for failover in self._failovers()]:
            if login is None:
                continue
            with (
                suppress(ClusterError),
                ThriftClient(
                    login.address, SERVICE, connect_timeout_ms=CLOSE_TIMEOUT_MS, tls=self._account.tls
                ) as other,
            ):
                _log_out(login, other)

    # -- inside --------------------------------------------------------------------------------------------------------

    def _failovers(self) -> list[Failover[Login]]:
        return [self._any, self._for_reports, *self._by_leader.values()]

    def _routes(self) -> Routes:
        if self._finder.refresh():
            # Calls that switched to another node return to the leader.
            for failover in self._by_leader.values():
                failover.reset()
        return self._finder.routes

    def _failover_at(self, leader: Address | None) -> Failover[Login]:
        """Return the connection that tries `leader` first, and then the nodes that the user has given.

        Without a leader, it tries only the given nodes. A connection that has moved on to another node stays there
        until the routes are refreshed.
        """
        if leader is None:
            self._finder.note_miss()
            return self._any
        if leader == self._any.address:
            return self._any
        if leader not in self._by_leader:
            others = [address for address in self._addresses if address != leader]
            self._by_leader[leader] = Failover(
                [leader, *others],
                self._log_in_for_leader,
                self._timeout_ms,
                limits_only_silence=self._limits_only_silence,
            )
        if self._by_leader[leader].address != leader:
            self._finder.note_miss()
        return self._by_leader[leader]

    def _ask_layout(self) -> tuple[Address, Report]:
        from iotdb_cluster.types.status.report import Report

        def attempt(login: Login, timeout_ms: int) -> tuple[Address, Report]:
            answer = login.client.call("report", (login.session_id,), min(timeout_ms, REPORT_TIMEOUT_MS))
            return login.address, Report.from_json(answer.json)

        return self._for_reports.run(attempt, repeatable=True)

    def _ask_node(self, address: Address) -> Report:
        from iotdb_cluster.types.status.report import Report

        with ThriftClient(address, SERVICE, connect_timeout_ms=REPORT_TIMEOUT_MS, tls=self._account.tls) as client:
            return Report.from_json(client.call("health", (False,), REPORT_TIMEOUT_MS).json)

    def _log_in_for_leader(self, address: Address, timeout_ms: int) -> Login:
        """Log in for writes that should go to a leader: at that leader, or at a fallback node that the user has given.

        If the user has not given the address, the password is sent there only if the node belongs to the same cluster,
        and any failure is raised as `Unreachable`, which passes the call on to the user's nodes.
        """
        if address in self._addresses:
            return self._log_in(address, timeout_ms, has_others=True)
        try:
            if self._ask_node(address).cluster_id != self._finder.routes.cluster_id:
                raise Unreachable(f"{address_text(address)} is a node of another cluster")
            return self._log_in(address, timeout_ms, has_others=True)
        except RequestError as error:
            raise Unreachable(error.message) from error

    def _log_in(self, address: Address, timeout_ms: int, *, has_others: bool = False) -> Login:
        account = self._account
        client = ThriftClient(address, SERVICE, connect_timeout_ms=timeout_ms, tls=account.tls)
        try:
            request = structs.TSOpenSessionReq(
                client_protocol=PROTOCOL_V1,
                username=account.user,
                password=account.password,
                configuration={
                    SQL: account.dialect.on_wire,
                    WAIT_MAX: f"{self._timeout_ms * OVERLOAD_WAIT_SHARE:.0f}",
                    NODE_FORMAT: "",
                    PROGRESS_NOTES: "",
                    CLIENT_KIND: account.kind.value,
                    **({GUARDED: ""} if account.kind is ClientKind.TOOL else {}),
                    **({ELAPSED_TIMES: ""} if account.has_elapsed_times else {}),
                    **account.configuration,
                },
            )
            answer = _retryable(lambda: client.call("openSession", (request,), timeout_ms))
            if DEFAULT_PASSWORD_REFUSED in (answer.configuration or {}):
                raise DefaultPasswordRefused(answer.status.statusType.message)
            check(answer.status)
            zone = structs.TSSetTimeZoneReq(sessionId=answer.sessionId, timeZone=account.time_zone)
            asked_at_s = monotonic()
            check(_retryable(lambda: client.call("setTimeZone", (zone,), timeout_ms)))
            round_trip_s = monotonic() - asked_at_s
            if account.consistency is not None:
                _set_consistency(client, answer.sessionId, account.consistency, timeout_ms)
            precision = _precision_of(answer)
        except ClusterError:
            client.close()
            raise
        # A silent node may only be busy. To give it up early helps only if there is another one.
        if has_others or len(self._addresses) > 1:
            client.is_alive = liveness_at(address, SERVICE, "getProperties", account.tls, round_trip_s)
        return Login(
            address,
            client,
            answer.sessionId,
            precision,
            _format_of(answer),
            CHECKS_TIME_UNITS in (answer.configuration or {}),
        )


def _set_consistency(client: ThriftClient, session_id: int, level: str, timeout_ms: int) -> None:
    statement = f"SET CONSISTENCY LEVEL {level}"
    request = structs.TSExecuteStatementReq(sessionId=session_id, statement=statement, statementId=0)
    check(_retryable(lambda: client.call("executeStatement", (request,), timeout_ms)).status)


def _precision_of(answer: Any) -> Precision:
    """Return the unit of the cluster's timestamps from the response to a login, or milliseconds if it names none."""
    name = (answer.configuration or {}).get("timestamp_precision", Precision.MS.value)
    try:
        return Precision(name)
    except ValueError:
        raise MalformedInput(f"the server counts time in {name!r}, which this version does not know") from None


def _format_of(answer: Any) -> int | None:
    """Return the newest format version that a node names in its response to a login, if it names one."""
    with suppress(ValueError):
        return int((answer.configuration or {}).get(NODE_FORMAT, ""))
    return None


def _log_out(login: Login, client: ThriftClient) -> None:
    """End a session. If this call fails, the session ends with its connection."""
    with suppress(ClusterError):
        client.call("closeSession", (structs.TSCloseSessionReq(sessionId=login.session_id),), CLOSE_TIMEOUT_MS)


def _retryable[T](call: Callable[[], T]) -> T:
    """Run a call that only creates or changes a session, and turn a lost response into `Unreachable`.

    Such a call may safely be repeated at the next node.
    """
    try:
        return call()
    except OutcomeUnknown as error:
        raise Unreachable(error.message) from error
