"""The logged-in connections of a session: to one node, and with `direct` to the leaders of the written devices."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from time import monotonic
from typing import Any, TypeVar

from iotdb_cluster.client.failover import Address, Failover
from iotdb_cluster.client.statuses import check
from iotdb_cluster.errors import ClusterError, MalformedInput, OutcomeUnknown, RequestError, Unreachable
from iotdb_cluster.rpc.caller import ThriftClient, liveness_at
from iotdb_cluster.tls import Tls
from iotdb_cluster.types.dialect import NOT_CHOSEN, SQL, SqlDialect
from iotdb_cluster.types.identity import NodeId, Term
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.report import Report
from iotdb_cluster.wire import structs

SERVICE = "ClientExtension"
"""Has the calls of `TSIService`, which every server knows, and those of this project."""
PROTOCOL_V1 = 0
CLOSE_TIMEOUT_MS = 1_000
REPORT_TIMEOUT_MS = 1_000
ROUTES_FOR_S = 10.0
"""Leaders change without notice, so the nodes are asked again after this time."""
SILENT_FOR_S = 60.0
"""A node that did not answer is not asked again for this time, because each question holds up the caller."""

T = TypeVar("T")


@dataclass(slots=True)
class Account:
    """User name and password, and the time zone, the SQL dialect and TLS for each new login."""

    user: str
    password: str
    time_zone: str
    dialect: SqlDialect | None = SqlDialect.V2020
    """None if the user has chosen none. Then that of 2020 applies, and the node warns of differences."""
    tls: Tls | None = None
    configuration: Mapping[str, str] = field(default_factory=dict)
    """More entries for `openSession`."""


@dataclass(frozen=True, slots=True)
class Login:
    """A connection with its session."""

    address: Address
    client: ThriftClient
    session_id: int
    precision: Precision = Precision.MS
    """The unit of the cluster's times."""

    def allow_progress_until(self, latest_s: float) -> None:
        self.client.allow_progress_until(latest_s)

    def close(self) -> None:
        """Close the connection; a second time does nothing."""
        self.client.close()


class Routes:
    """The client port of the leader of each device, at the time of the reports.

    An outdated route only costs time, because every node forwards calls to the leader.
    """

    def __init__(self, reports: Mapping[Address, Report]) -> None:
        address_of = {report.node.identifier: address for address, report in reports.items()}
        leaders: dict[NodeId, tuple[Term, NodeId]] = {}
        for report in reports.values():
            for group in report.groups:
                if group.header is not None and group.leader is not None:
                    heard = (group.term, group.leader)
                    leaders[group.header] = max(heard, leaders.get(group.header, heard))
        self._addresses = {header: address_of.get(leader) for header, (_, leader) in leaders.items()}
        self._newest = max(reports.values(), key=lambda report: report.age, default=None)

    def leader_of(self, device: str) -> Address | None:
        """The client port of the leader for a device; None if it is not known."""
        header = self._newest.header_of(device) if self._newest else None
        return None if header is None else self._addresses.get(header)


class Logins:
    """The logins of one session, for one thread at a time; only `cancel` may be called from others.

    With `direct`, calls for a device go to its leader first, over a login of their own.
    """

    def __init__(self, addresses: Sequence[Address], account: Account, timeout_ms: int, *, direct: bool) -> None:
        self._addresses = addresses
        self._account = account
        self._timeout_ms = timeout_ms
        self._direct = direct
        self._any = Failover(addresses, self._log_in, timeout_ms)
        self._routes = Routes({})
        self._routes_until_s = 0.0
        self._silent_until_s: dict[Address, float] = {}
        self._by_leader: dict[Address, Failover[Login]] = {}
        self._precision: Precision | None = None

    @property
    def address(self) -> Address:
        """The node that calls go to first."""
        return self._any.address

    @property
    def precision(self) -> Precision:
        """The unit of the cluster's times, which never changes. The first call logs in."""
        if self._precision is None:
            self._precision = self._any.run(lambda login, timeout_ms: login.precision, repeatable=True)
        return self._precision

    def failover_for(self, device: str | None = None) -> Failover[Login]:
        """The connection for a call. For the rows of a device, its leader is tried first."""
        if device is None or not self._direct:
            return self._any
        now_s = monotonic()
        if now_s >= self._routes_until_s:
            self._routes_until_s = now_s + ROUTES_FOR_S
            self._learn_routes()
        leader = self._routes.leader_of(device)
        if leader is None:
            return self._any
        if leader not in self._by_leader:
            others = [address for address in self._addresses if address != leader]
            self._by_leader[leader] = Failover([leader, *others], self._log_in, self._timeout_ms)
        return self._by_leader[leader]

    def close(self) -> None:
        """Log out everywhere."""
        for failover in self._failovers():
            if failover.connection is not None:
                _log_out(failover.connection, failover.connection.client)
            failover.close()

    def drop(self) -> None:
        """Close the connections without a logout."""
        for failover in self._failovers():
            failover.close()

    def cancel(self) -> None:
        """End the sessions and their queries; from any thread.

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
        return [self._any, *self._by_leader.values()]

    def _learn_routes(self) -> None:
        """Ask every node for the leaders of its groups. Skip nodes that do not answer."""
        reports: dict[Address, Report] = {}
        for address in self._addresses:
            if monotonic() < self._silent_until_s.get(address, 0.0):
                continue
            try:
                reports[address] = self._report_of(address)
            except RequestError:
                self._silent_until_s[address] = monotonic() + SILENT_FOR_S
        self._routes = Routes(reports)
        # Calls that switched to another node return to the leader.
        for failover in self._by_leader.values():
            failover.reset()

    def _report_of(self, address: Address) -> Report:
        login = self._log_in(address, REPORT_TIMEOUT_MS)
        try:
            answer = login.client.call("report", (login.session_id,), REPORT_TIMEOUT_MS)
            return Report.from_json(answer.json)
        finally:
            _log_out(login, login.client)
            login.close()

    def _log_in(self, address: Address, timeout_ms: int) -> Login:
        account = self._account
        client = ThriftClient(address, SERVICE, connect_timeout_ms=timeout_ms, tls=account.tls)
        try:
            request = structs.TSOpenSessionReq(
                client_protocol=PROTOCOL_V1,
                username=account.user,
                password=account.password,
                configuration={
                    SQL: account.dialect.on_wire if account.dialect else NOT_CHOSEN,
                    **account.configuration,
                },
            )
            answer = _retryable(lambda: client.call("openSession", (request,), timeout_ms))
            check(answer.status)
            zone = structs.TSSetTimeZoneReq(sessionId=answer.sessionId, timeZone=account.time_zone)
            asked_at_s = monotonic()
            check(_retryable(lambda: client.call("setTimeZone", (zone,), timeout_ms)))
            round_trip_s = monotonic() - asked_at_s
            precision = _precision_of(answer)
        except ClusterError:
            client.close()
            raise
        # A silent node may only be busy. To give it up early helps only if there is another one.
        if len(self._addresses) > 1:
            client.is_alive = liveness_at(address, SERVICE, "getProperties", account.tls, round_trip_s)
        return Login(address, client, answer.sessionId, precision)


def _precision_of(answer: Any) -> Precision:
    """The unit of the cluster's times. A server that names none counts in milliseconds."""
    name = (answer.configuration or {}).get("timestamp_precision", Precision.MS.value)
    try:
        return Precision(name)
    except ValueError:
        raise MalformedInput(f"the server counts time in {name!r}, which this version does not know") from None


def _log_out(login: Login, client: ThriftClient) -> None:
    """End a session. If this call fails, the session ends with its connection."""
    with suppress(ClusterError):
        client.call("closeSession", (structs.TSCloseSessionReq(sessionId=login.session_id),), CLOSE_TIMEOUT_MS)


def _retryable(call: Callable[[], T]) -> T:
    """A call that only makes or changes a session. Without an answer it may be repeated at the next node."""
    try:
        return call()
    except OutcomeUnknown as error:
        raise Unreachable(error.message) from error
