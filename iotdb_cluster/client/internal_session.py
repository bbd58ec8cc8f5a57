"""The session of the product's own clients: the commands, the gateway, the PostgreSQL port, MQTT and pipes."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Any

import numpy as np

from iotdb_cluster.client.base_session import BaseSession
from iotdb_cluster.client.calls.device_calls import DeviceBlock
from iotdb_cluster.client.calls.job_calls import report_job
from iotdb_cluster.client.calls.relation_calls import RelationCalls
from iotdb_cluster.client.calls.row_calls import check_all_written
from iotdb_cluster.client.calls.series_check import SeriesCheck
from iotdb_cluster.client.connections.failover import Failover
from iotdb_cluster.client.connections.logins import Login
from iotdb_cluster.client.tables.mixed_rows import DeviceColumns, MixedRows, rows_of_columns
from iotdb_cluster.collisions.stored_points import StoredPoints
from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.tls import Tls
from iotdb_cluster.types.client_kinds import ClientKind
from iotdb_cluster.types.devices import STRONG_READS, DeviceScan, RowChoice
from iotdb_cluster.types.dialect import ENDS_WITH_PASSWORD, REMOTE_CLIENT
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.status.jobs import JobStatus
from iotdb_cluster.types.status.moved_values import MovedValues
from iotdb_cluster.types.status.refused_writes import CAUSE_MAX_CHARACTERS, ONLY_WRITES, REPORTS_REFUSALS

Route = Failover[Login]
"""The connection to a node. If that node cannot be reached, calls go to one of the session's other nodes."""

_NOT_FORWARDED: Mapping[str, str] = MappingProxyType({})


class InternalSession(BaseSession):
    """A session with the login options and calls that users' programs do not get.

    We promise programs only what the manual shows, and it does not show this class. So its methods may change with any
    release, and a new internal call belongs here.

    Unlike `Session`, it issues no `DataWarning`, and checks neither its rows nor for other threads.
    """

    _forwarded = _NOT_FORWARDED

    def __init__(self, *arguments: Any, kind: ClientKind = ClientKind.INTERNAL, **options: Any) -> None:
        """Create a session with the arguments of `Session`.

        `kind` decides which slips the node refuses. A program that passes on the requests of users must name it.
        """
        super().__init__(*arguments, **options)
        self._account.kind = kind

    # -- login ---------------------------------------------------------------------------------------------------------

    def set_login_options(
        self,
        *,
        forwarded: Mapping[str, str] = _NOT_FORWARDED,
        reports_refusals: bool = False,
        only_writes: bool = False,
        has_strong_reads: bool = False,
        ends_with_password: bool = False,
        is_remote: bool = False,
    ) -> None:
        """Replace the options of all later logins.

        - `forwarded` names the client for which this session acts, as `forwarded_for` returns it.
        - With `reports_refusals`, the node neither lists nor counts refused writes. The caller uses `report_refusal`.
        - With `only_writes`, the node lists a failed login as a refused write.
        - With `has_strong_reads`, the node's default level of consistency does not apply.
        - With `ends_with_password`, the node ends the session when the user's password changes.
        - With `is_remote`, the session acts for a client on another machine, so the default password is refused.
        """
        configuration = dict(forwarded)
        if reports_refusals:
            configuration[REPORTS_REFUSALS] = "true"
        if only_writes:
            configuration[ONLY_WRITES] = "true"
        if has_strong_reads:
            configuration[STRONG_READS] = "true"
        if ends_with_password:
            configuration[ENDS_WITH_PASSWORD] = "true"
        if is_remote:
            configuration[REMOTE_CLIENT] = "true"
        self._forwarded = forwarded
        self._account.configuration = configuration

    def set_timeout(self, timeout_ms: int) -> None:
        """Replace the timeout of all later calls that go to the session's usual node."""
        self._logins.failover_for().timeout_ms = timeout_ms

    @property
    def open_login(self) -> Login | None:
        """The connection to the session's usual node, or None if the next call must log in first."""
        return self._logins.failover_for().connection

    def set_tls(self, tls: Tls | None) -> None:
        """Replace the TLS settings of all later logins."""
        self._account.tls = tls

    # -- routes --------------------------------------------------------------------------------------------------------

    def write_to_leaders(self, *, is_wanted: bool) -> None:
        """Turn on or off the option `direct`, which sends rows straight to the leaders of their data groups."""
        self._logins.is_direct = is_wanted

    @property
    def default_route(self) -> Route:
        """The connection for the calls that concern no device."""
        return self._logins.failover_for()

    def routes_of(self, devices: Sequence[str]) -> Sequence[Route]:
        """Return for each of these sorted devices a connection that tries its group's leader first, if known."""
        (routes,) = self._logins.failovers_for([devices])
        return routes

    # -- calls ---------------------------------------------------------------------------------------------------------

    @property
    def relations(self) -> RelationCalls:
        """The calls for tables without time, and for views."""

        def call(method: str, request: bytes) -> Any:
            def attempt(login: Login, timeout_ms: int) -> Any:
                return login.client.call(method, (login.session_id, request), timeout_ms)

            return self._logins.failover_for().run(attempt, repeatable=True)

        return RelationCalls(call)

    def tag_keys(self, path: str = ROOT, keys: Sequence[str] = ()) -> dict[str, list[tuple[str, ...]]]:
        """Return the tag keys that name the levels of device paths, by the path above those devices.

        After a collector has written `press,line=a,site=ulm`, `root.plant.press` has the keys `line` and `site`. `keys`
        are proposed for the devices below `path`. They are ignored if `path` has a list of that length already.
        """
        found: dict[str, list[tuple[str, ...]]] = {}
        for each in self._call("tagKeys", lambda session_id: (session_id, path, list(keys))).found:
            found.setdefault(each.path, []).append(tuple(each.keys))
        return found

    def claim_tag_keys(
        self,
        database: str,
        claims: Sequence[tuple[str, Sequence[str]]],
        known_version: int,
        *,
        takes_additions: bool = False,
    ) -> structs.ClaimedTagKeys:
        """Propose and fetch the tag keys of many paths of a database in one call, as `tag_keys` does for one path.

        Writers of line protocol use this. See `claimTagKeys` in the IDL.
        """
        wanted = [structs.PathKeys(path=path, keys=keys) for path, keys in claims]
        arguments = database, wanted, known_version, takes_additions
        answer: structs.ClaimedTagKeys = self._call("claimTagKeys", lambda session_id: (session_id, *arguments))
        return answer

    def find_recordings(self, devices: Sequence[str]) -> list[str]:
        """Return those of some devices whose stored points count from zero. See `findRecordings` in the IDL."""
        if not self.nodes_check_time_units:  # Delete when the minimum format is 14.
            return []
        found: list[str] = self._call("findRecordings", lambda at: (at, devices), check_answer=lambda answer: None)
        return found

    def insert_columns(
        self, groups: Sequence[DeviceColumns] | MixedRows, *, tag_keys_version: int | None = None
    ) -> None:
        """Write rows of many devices that are in columns already, in as few calls as possible.

        For each series and time, the last row counts. Raises `RowsRefused` with the rows that were not written, or were
        written only in part. Rows are numbered across all groups.

        `tag_keys_version` is for writers of line protocol, whose devices follow from a response to `claim_tag_keys`.
        Unless a node confirms that version, it writes nothing, and `TagKeysChanged` is raised.
        """
        if not len(groups):
            return
        rows = groups if isinstance(groups, MixedRows) else rows_of_columns(groups)
        if rows.shapes.widths.all():
            refused = self._insert_mixed(rows, tag_keys_version)
        else:
            sent = np.flatnonzero(rows.shapes.widths[rows.shape_of] > 0)
            errors = self._insert_mixed(rows.take(sent), tag_keys_version)
            refused = {int(sent[place]): error for place, error in errors.items()}
        check_all_written(refused, len(rows))

    def report_job(self, status: JobStatus, *, within_ms: int | None = None) -> None:
        """Enter or renew a job in the cluster's list. `client.jobs.JobReporter` calls this at the right times.

        `within_ms` replaces `timeout_ms`.
        """
        report_job(self._logins, status, within_ms)

    def query_devices(
        self, scan: DeviceScan, note_version: Callable[[int | None], None] = lambda version: None
    ) -> Iterator[DeviceBlock]:
        """Read the rows or partial aggregates of any number of distinct devices. Paths and names are in stored form.

        After each page, even an empty one, `note_version` gets the `own_schema_version` of its database, or None.
        """
        return self._devices.query(scan, note_version)

    def scan_pages(
        self, devices: Sequence[str], measurements: Sequence[str] | None, first: int | None, last: int | None
    ) -> Iterator[DeviceBlock]:
        """Read the same rows as `scan`, in a block for each response.

        A block may have `SparseColumns` with far more cells than fit into memory, so the caller must go by its points.
        """
        return self._devices.scan_pages(devices, measurements, first, last, RowChoice.WITH_VALUES)

    def series_check(self, devices: Sequence[str]) -> SeriesCheck:
        """Return the check that a reader of these devices needs if it joins the results of several requests."""
        return SeriesCheck(self._devices, devices)

    def read_stored(self, stored: StoredPoints) -> None:
        """Add the stored points around a collision, as far as this session may see them."""
        self._read_stored(stored)

    def own_schema_version(self, pattern: str) -> int:
        """Return a number like `schema_version` that rarely changes because of other databases.

        Unlike `schema_version`, it may differ between nodes.
        """
        return self._devices.own_version(pattern)

    def may_maintain(self) -> bool:
        """True if the user may see and stop the queries of all users."""
        return bool(self._call("mayMaintain", lambda at: (at,), check_answer=lambda answer: None))

    def report_refusal(self, causes: Sequence[str], code: StatusCode = RequestError.code) -> None:
        """Add an entry to SHOW REFUSED WRITES. A failure is only logged, so that it cannot hide the refusal itself."""
        shown = [cause[:CAUSE_MAX_CHARACTERS].encode(errors="replace").decode() for cause in causes]
        self._report("reportRefusal", shown, dict(self._forwarded), int(code))

    def report_moves(self, moved: MovedValues) -> None:
        """Tell a node for `status` that values have moved. A failure is only logged, because the values are stored."""
        self._report("reportMoves", moved.count, moved.farthest_ns, moved.refused)

    def _report(self, method: str, *arguments: object) -> None:
        try:
            self._call(method, lambda at: (at, *arguments), check_answer=lambda answer: None)
        except RequestError as error:
            # Most commands never log, and start faster without structlog.
            import structlog

            structlog.get_logger().debug("report_failed", method=method, reason=error.message)


class TransferSession(InternalSession):
    """A session for programs that choose the size of their calls themselves, such as `import`.

    Its `timeout_ms` limits the time without progress, and not a whole call. So it also works over a slow network.
    """

    _limits_only_silence = True
