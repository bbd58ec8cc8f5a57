"""What SHOW REFUSED WRITES lists. Nodes and the gateway share these rules."""

from dataclasses import dataclass

from iotdb_cluster.errors import RequestError, StatusCode

CAUSE_MAX_CHARACTERS = 500
REPORTS_REFUSALS = "reports_refusals"
"""A key in the configuration of `openSession`. The client reports its refused rows itself, so the node does not.

The gateway sets it. Only the gateway sees lines that do not parse, and knows which collector used a shared session.
"""
ONLY_WRITES = "only_writes"
"""A key in the configuration of `openSession`.

The login is for a write, so the node lists it as a refused write if it fails.

With an empty user name, it reports a write that came without any login.
"""

_RETRIED = frozenset(
    {StatusCode.TIME_OUT, StatusCode.NO_LEADER, StatusCode.PARTITION_NOT_READY, StatusCode.NODE_READ_ONLY}
)


@dataclass(frozen=True, slots=True)
class RefusedWrite:
    """The refused requests of one user and address that had the same cause."""

    user: str
    address: str
    cause: str
    """The message of the latest request."""
    count: int
    first_at_ms: int
    last_at_ms: int


def is_listed(error: RequestError) -> bool:
    """Tell whether SHOW REFUSED WRITES lists an error.

    It omits timeouts, and the errors of an election, a restart or a busy node: clients retry those, and the list of
    problems has the cause.
    """
    return error.code not in _RETRIED
