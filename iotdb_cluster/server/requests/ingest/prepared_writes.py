"""Remembers the rights and the route of write requests, like prepared statements (docs/internals/writes.md).

A request consists of timestamps, values, and a *head*, which names its devices and measurements. Once the usual path
has written a request, a later one with the same user and head needs only its timestamps and values copied into a plan.
"""

from collections.abc import Callable, Hashable, Sequence
from dataclasses import fields
from operator import attrgetter, is_
from typing import NamedTuple

from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.types.block import Packed
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.helpers.versioned_cache import VersionedCache
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.precision import Precision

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

type ReadData = Callable[[bytes, Session, Precision], tuple[Packed, Packed] | None]
"""A function that reads the rest of a request after its head, and returns the timestamps and values as a plan has them.

It returns None if the usual path would treat this request differently than the one that was prepared.
"""


class PreparedWrite(NamedTuple):
    """What all requests of one user with the same head have in common."""

    group: GroupId
    before: bytes
    """The bytes of the plan before its timestamps."""
    between: bytes
    """The bytes of the plan between its timestamps and its values."""
    read: ReadData
    positions: Sequence[int] = (0,)
    """The position in the request of each row of the plan."""
    device_count: int = 1

    def plan_of(self, rest: bytes, session: Session, precision: Precision) -> bytes | None:
        """Return the plan for a request that has `rest` after its head, or None if that does not fit."""
        data = self.read(rest, session, precision)
        return data and b"".join((self.before, data[0], self.between, data[1]))


class PreparedPlan(NamedTuple):
    """The permitted rows of a request, encoded as a plan for their data group."""

    write: PreparedWrite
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

    def plan_of(self, session: Session, state: MetaState, head: bytes, rest: bytes) -> PreparedPlan | None:
        """Return the plan of a request, or None if it must take the usual path. `state` is the present meta state."""
        if session.depends_on_accounts and not self._are_accounts_fresh(session):
            return None
        write = self._writes.get(self._version_of(state), (session.login.user, session.rules.inserts_texts, head))
        if write is None or (plan := write.plan_of(rest, session, state.precision)) is None:
            return None
        return PreparedPlan(write, plan)

    def prepare(
        self,
        session: Session,
        checked: MetaState,
        build: Callable[[], tuple[bytes, PreparedWrite, int] | None],
        if_seen: Hashable = None,
    ) -> None:
        """Keep the prepared form of a request that the usual path has written.

        `checked` is the meta state from before the request's first check. Nothing is kept if that state has expired
        since. `build` returns the head, the prepared write and the memory of its reader, or None if the request cannot
        be prepared. `if_seen` is as in `VersionedCache.admits`.
        """
        state = self._cluster.state
        version = self._version_of(state)
        if _have_same_version(checked, state) and self._writes.admits(version, if_seen) and (built := build()):
            head, write, reader_bytes = built
            size_bytes = _WRITE_BYTES + reader_bytes + 2 * len(head) + len(write.before) + len(write.between)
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
