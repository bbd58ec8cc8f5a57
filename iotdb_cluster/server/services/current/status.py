"""Builds the statuses for current clients.

The same status code means different things in IoTDB 0.10, in 0.13, and since 1.0.
"""

from collections.abc import Sequence
from typing import NamedTuple

from iotdb_cluster.cluster.replication.waiting import Outcome
from iotdb_cluster.errors import (
    AliasExists,
    NoLeader,
    NoSuchRollup,
    NotReady,
    RequestError,
    RollupExists,
    SeriesExists,
    SqlError,
    StatusCode,
    StorageGroupExists,
    StorageGroupsBelow,
    Unsupported,
)
from iotdb_cluster.protocol.wire import structs_v3 as structs
from iotdb_cluster.server.query.context import QueryKilled
from iotdb_cluster.server.query.cursors import NoSuchQuery
from iotdb_cluster.server.services.part_messages import part_messages
from iotdb_cluster.types.dialect import ClientProtocol

SUCCESS = 200
REDIRECTION_RECOMMEND = 400
"""The status code for a success with advice to write to another node, the leader. So no error may have this code."""


class Codes(NamedTuple):
    """The status codes that one error has for clients of IoTDB 0.13, and for those of 1.0 and later."""

    v0_13: int
    v1: int


CODES = {
    StatusCode.STILL_EXECUTING_STATUS: Codes(413, 606),
    StatusCode.INVALID_HANDLE_STATUS: Codes(500, 305),
    StatusCode.PATH_ALREADY_EXIST_ERROR: Codes(300, 506),
    StatusCode.PATH_NOT_EXIST_ERROR: Codes(304, 508),
    StatusCode.UNSUPPORTED_FETCH_METADATA_OPERATION_ERROR: Codes(302, 300),
    StatusCode.METADATA_ERROR: Codes(303, 507),
    StatusCode.OUT_OF_TTL_ERROR: Codes(305, 607),
    StatusCode.STORAGE_GROUP_ERROR: Codes(322, 500),
    StatusCode.STORAGE_ENGINE_ERROR: Codes(313, 601),
    StatusCode.PATH_ILLEGAL: Codes(315, 509),
    StatusCode.EXECUTE_STATEMENT_ERROR: Codes(412, 301),
    StatusCode.SQL_PARSE_ERROR: Codes(401, 701),
    StatusCode.GENERATE_TIME_ZONE_ERROR: Codes(402, 702),
    StatusCode.SET_TIME_ZONE_ERROR: Codes(403, 703),
    StatusCode.NOT_STORAGE_GROUP_ERROR: Codes(322, 500),
    StatusCode.QUERY_NOT_ALLOWED: Codes(405, 704),
    StatusCode.INTERNAL_SERVER_ERROR: Codes(500, 305),
    StatusCode.CLOSE_OPERATION_ERROR: Codes(501, 710),
    StatusCode.READ_ONLY_SYSTEM_ERROR: Codes(502, 600),
    StatusCode.DISK_SPACE_INSUFFICIENT_ERROR: Codes(503, 611),
    StatusCode.WRONG_LOGIN_PASSWORD_ERROR: Codes(600, 801),
    StatusCode.NOT_LOGIN_ERROR: Codes(601, 802),
    StatusCode.NO_PERMISSION_ERROR: Codes(602, 803),
    StatusCode.PARTITION_NOT_READY: Codes(700, 602),
    StatusCode.TIME_OUT: Codes(701, 712),
    StatusCode.NO_LEADER: Codes(413, 606),
    StatusCode.UNSUPPORTED_OPERATION: Codes(703, 300),
    StatusCode.NODE_READ_ONLY: Codes(704, 600),
}
"""The codes that current clients get for each of our error codes.

No error gets the code 400. That is an error in IoTDB 0.13, but a success with a redirect since 1.0. A newer client that
does not name its version could take it for a success.
"""

MULTIPLE_ERROR = Codes(506, 302)


class SqlDialectRefused(Unsupported):
    """The client asked for another SQL dialect than the one of the tree model."""


_BY_CLASS: tuple[tuple[type[RequestError], Codes], ...] = (
    (SeriesExists, Codes(300, 503)),
    (AliasExists, Codes(300, 505)),
    (StorageGroupsBelow, Codes(300, 529)),
    (StorageGroupExists, Codes(300, 501)),
    (SqlDialectRefused, Codes(703, 205)),
    (NoSuchRollup, Codes(303, 1400)),
    (RollupExists, Codes(303, 1402)),
    (NoSuchQuery, Codes(414, 714)),
    (QueryKilled, Codes(412, 715)),
)
"""Errors that have a code of their own since 1.0."""

_PARSE_ERROR = Codes(401, 700)
"""The codes for a statement that does not parse. Since 1.0, one that parses but makes no sense has another code."""

_REDIRECTED_PARTS_MAX_COUNT = 50_000
"""How many addresses fit the frame limit of Apache's libraries, even if each is a host name of the greatest length."""


def _message(error: RequestError) -> str:
    return error.message or error.code.name


class Statuses:
    """Builds the `TSStatus` values for one client version.

    Every error gets a message, because clients fail without one.
    """

    def __init__(self, dialect: ClientProtocol) -> None:
        self._is_v0_13 = dialect is ClientProtocol.V0_13
        self.success = structs.TSStatus(code=SUCCESS, message="")
        """The status for a success. All responses share it, so it must not be changed."""

    def of_error(self, error: RequestError) -> structs.TSStatus:
        """Return the Thrift status for an error.

        `needRetry`, which makes clients since IoTDB 1.0 repeat the call, is set only if the call could not be served
        now, for example because no leader was reached, or the node is busy or not ready. Such an error is temporary,
        and the call certainly had no effect.
        """
        is_temporary = isinstance(error, NoLeader | NotReady) or error.code is StatusCode.NO_LEADER
        return structs.TSStatus(code=self._code_of(error), message=_message(error), needRetry=is_temporary or None)

    def of_parts(self, outcomes: Sequence[Outcome]) -> structs.TSStatus:
        """Combine the outcomes of a request's rows or statements into one status, with a sub-status for each if they
        differ.
        """
        errors = [outcome for outcome in outcomes if outcome is not None]
        if not errors:
            return self.success
        first = errors[0]
        if len(errors) == len(outcomes) and all((e.code, e.message) == (first.code, first.message) for e in errors):
            return self.of_error(first)
        parts = [
            structs.TSSubStatus(code=SUCCESS if outcome is None else self._code_of(outcome), message=message)
            for outcome, message in zip(outcomes, part_messages(outcomes), strict=True)
        ]
        # Some clients show this message only.
        message = f"{len(errors)} of {len(outcomes)} were refused. The first: {_message(first)}"
        return structs.TSStatus(code=self._chosen(MULTIPLE_ERROR), message=message, subStatus=parts)

    def redirected(self, leader: tuple[str, int] | None) -> structs.TSStatus:
        """Return a success with the address of the device's leader, where the next write is faster.

        Clients of IoTDB 0.13 get a plain success, without an address.
        """
        if leader is None or self._is_v0_13:
            return self.success
        return structs.TSStatus(code=SUCCESS, message="", redirectNode=structs.TEndPoint(ip=leader[0], port=leader[1]))

    def redirected_parts(self, leaders: Sequence[tuple[str, int] | None]) -> structs.TSStatus:
        """Return a success with the leader's address for each row or tablet of a request, where writes are faster.

        Clients of IoTDB 0.13 get a plain success, and so does a request for which no other leader is known, or
        whose addresses might not fit a frame.
        """
        if self._is_v0_13 or len(leaders) > _REDIRECTED_PARTS_MAX_COUNT or not any(leaders):
            return self.success
        nodes = {each: structs.TEndPoint(ip=each[0], port=each[1]) for each in set(leaders) if each is not None}
        parts = {
            each: structs.TSSubStatus(code=SUCCESS, message="", redirectNode=None if each is None else nodes[each])
            for each in set(leaders)
        }
        return structs.TSStatus(code=REDIRECTION_RECOMMEND, message="", subStatus=[parts[each] for each in leaders])

    def _code_of(self, error: RequestError) -> int:
        if isinstance(error, SqlError) and error.code is StatusCode.SQL_PARSE_ERROR:
            return self._chosen(_PARSE_ERROR)
        own = next((codes for kind, codes in _BY_CLASS if isinstance(error, kind)), None)
        return self._chosen(own or CODES[error.code])

    def _chosen(self, codes: Codes) -> int:
        return codes.v0_13 if self._is_v0_13 else codes.v1
