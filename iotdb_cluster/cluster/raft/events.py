"""Inputs of `Raft.step`."""

from iotdb_cluster.cluster.raft.messages import Answer, Message
from iotdb_cluster.types.entries import Payload
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.history import CommittedHistory
from iotdb_cluster.types.identity import EntryId, LogIndex, NodeId, Term
from iotdb_cluster.types.membership import Membership

Token = object
"""Identifies whoever waits for an answer. The core only hands it back."""


@value
class Tick:
    """Time has passed. Due at `Raft.next_deadline_ms`; an earlier one is harmless."""


@value
class Received:
    """A request of another member. Exactly one `Reply` with this token follows, now or later."""

    message: Message
    token: Token


@value
class Answered:
    """`peer` answered `message`, which this member sent."""

    peer: NodeId
    message: Message
    answer: Answer


@value
class CallFailed:
    """`peer` did not answer `message`. It may have processed it all the same."""

    peer: NodeId
    message: Message


@value
class BytesMoved:
    """A call of the leader of `term` to `peer`, with entries or a snapshot, has moved so many bytes so far."""

    peer: NodeId
    term: Term
    moved_bytes: int


@value
class Propose:
    """Append these payloads one after the other. Answered by `Accepted` or `Refused`."""

    token: Token
    payloads: tuple[Payload, ...]


@value
class ReadIndex:
    """A strong read asks for the commit index. Answered by `ReadConfirmed` or `Refused`."""

    token: Token


@value
class Persisted:
    """All effects so far that save something are durable, up to and including the entry `last`."""

    last: EntryId


@value
class ChangeMembership:
    """Propose a membership; `rest` is appended to the entry's body. Answered like `Propose`."""

    token: Token
    membership: Membership
    rest: bytes = b""


@value
class TransferLeadership:
    """Hand leadership over to `to`, or to the best follower. Ignored by a member that does not lead.

    If the target `may_decline` and does so, the leader goes on, and ignores that target for a while.
    """

    to: NodeId | None = None
    may_decline: bool = True


@value
class PrepareStop:
    """This node stops soon. The member hands over if it leads, and does not campaign or take over any more."""


@value
class SnapshotSent:
    """The snapshot requested by `SendSnapshot` reached up to `last`. `ok` if the peer installed it."""

    peer: NodeId
    last: EntryId
    ok: bool


@value
class SnapshotInstalled:
    """The state machine was durably replaced by a snapshot up to `last`, where `membership` is in force."""

    last: EntryId
    membership: Membership


@value
class CommitReported:
    """Another member knows that these entries are committed. It needs them for its damaged or incomplete files."""

    committed: CommittedHistory


@value
class Compact:
    """The state machine holds everything up to `upto` durably, so the log may drop it."""

    upto: LogIndex


@value
class ContextChanged:
    """This node's meta log has changed: its last entry, its last applied entry, or the removed nodes.

    `targets_may_decline`: the cluster's format allows a meta index in `TimeoutNow`. It is never set in the meta group.
    """

    meta_last: EntryId
    meta_applied: EntryId
    tombstones: frozenset[NodeId] = frozenset()
    targets_may_decline: bool = False


Event = (
    Tick
    | Received
    | Answered
    | CallFailed
    | BytesMoved
    | Propose
    | ReadIndex
    | Persisted
    | ChangeMembership
    | TransferLeadership
    | PrepareStop
    | SnapshotSent
    | SnapshotInstalled
    | CommitReported
    | Compact
    | ContextChanged
)
