"""Remembers the rights and the route of single rows, like prepared statements (docs/internals/writes.md).

A request with one row consists of a timestamp, values, and a *head*, which names its device and measurements. Once the
usual path has written a request, a later one with the same user and head needs only its values copied into a plan.
"""

from collections.abc import Callable
from dataclasses import fields
from operator import attrgetter, is_
from typing import NamedTuple

from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.helpers.versioned_cache import VersionedCache
from iotdb_cluster.types.identity import GroupId

WRITES_MAX_BYTES = 32 * MIB
"""The memory for the prepared writes of a node. It holds about 50,000 devices with three measurements each."""
_WRITE_BYTES = 400
"""The estimated memory of a prepared write, without the bytes of its head and its plan."""

UNREAD_PARTS = frozenset(
    {"applied", "backups", "continuous_queries", "jobs", "pipes", "placement", "tag_keys", "time_base", "ttls"}
)
"""The parts of the meta state that change in everyday work, and on which no prepared write depends.

A change of any other part expires all prepared writes. That includes the parts that are added in the future.
"""
_READ_PARTS = attrgetter(*[part.name for part in fields(MetaState) if part.name not in UNREAD_PARTS])

ReadRow = Callable[[bytes, int, Session, MetaState], tuple[bytes, bytes] | None]
"""A function that reads a request from the end of its head, and returns the timestamp and values as a plan has them.

It returns None if the usual path would treat this request differently than the one that was prepared.
"""


class PreparedWrite(NamedTuple):
    """What all requests of one user with the same head have in common."""

    group: GroupId
    before: bytes
    """The bytes of the plan before its timestamp."""
    between: bytes
    """The bytes of the plan between its timestamp and its values."""
    read_row: ReadRow

    def plan_of(self, request: bytes, at: int, session: Session, state: MetaState) -> bytes | None:
        """Return the plan for a request whose head ends at the offset `at`, or None if the rest does not fit."""
        row = self.read_row(request, at, session, state)
        return row and b"".join((self.before, row[0], self.between, row[1]))


class PreparedRow(NamedTuple):
    """A permitted row, encoded as a plan for its data group."""

    group: GroupId
    plan: bytes


class PreparedWrites:
    """The prepared writes of a node. Any thread may call it."""

    def __init__(self, cluster: ClusterView, are_accounts_fresh: Callable[[Session], bool]) -> None:
        """`are_accounts_fresh` tells whether a session may write by this node's accounts without confirming them."""
        self._cluster = cluster
        self._are_accounts_fresh = are_accounts_fresh
        self._writes: VersionedCache[tuple[str, bool, bytes], PreparedWrite] = VersionedCache(WRITES_MAX_BYTES)
        """The writes by user, dialect and head. The dialect decides the type of a series that a row creates."""
        self._latest = cluster.state, object()
        """A meta state and its version. States with the same version differ only in `UNREAD_PARTS`."""

    def row_of(self, session: Session, head: bytes, request: bytes, at: int) -> PreparedRow | None:
        """Return the row of a request whose head ends at the offset `at`, or None if it must take the usual path."""
        if session.depends_on_accounts and not self._are_accounts_fresh(session):
            return None
        state = self._cluster.state
        write = self._writes.get(self._version_of(state), (session.login.user, session.rules.inserts_texts, head))
        if write is None or (plan := write.plan_of(request, at, session, state)) is None:
            return None
        return PreparedRow(write.group, plan)

    def prepare(
        self,
        session: Session,
        checked: MetaState,
        device: str,
        build: Callable[[str], tuple[bytes, PreparedWrite] | None],
    ) -> None:
        """Keep the prepared form of a request that the usual path has written to a device.

        `checked` is the meta state from before the request's first check. Nothing is kept if that state has expired
        since. `build` gets the device's database, and returns the head and the prepared write, or None if the request
        cannot be prepared.
        """
        state = self._cluster.state
        version = self._version_of(state)
        if not (_have_same_version(checked, state) and self._writes.admits(version)):
            return
        if (database := checked.database_of(device)) and (built := build(database)):
            head, write = built
            size_bytes = _WRITE_BYTES + 2 * len(head) + len(write.before) + len(write.between)
            self._writes.put(version, (session.login.user, session.rules.inserts_texts, head), write, size_bytes)

    def _version_of(self, state: MetaState) -> object:
        latest, version = self._latest
        if state is not latest:
            version = version if _have_same_version(state, latest) else object()
            self._latest = state, version
        return version


def _have_same_version(one: MetaState, other: MetaState) -> bool:
    # All parts are immutable, so a part that has changed is another object.
    return one is other or all(map(is_, _READ_PARTS(one), _READ_PARTS(other), strict=True))
