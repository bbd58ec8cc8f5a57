"""Inputs of `Raft.step`."""

from iotdb_cluster.cluster.raft.messages import Answer, Message
from iotdb_cluster.types.entries import Payload
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.history import CommittedHistory
from iotdb_cluster.types.identity import EntryId, LogIndex, NodeId, Term
from iotdb_cluster.types.membership import Membership

Token = object
"""An opaque value that identifies whoever waits for a response. The core only hands it back."""


@value
class Tick:
    """The event that time has passed. It is due at `Raft.next_deadline_ms`; an earlier one is harmless."""


@value
class Received:
    """A request of another member. Exactly one `Reply` with this token follows, now or later."""

    message: Message
    token: Token


@value
class Answered:
    """The event that `peer` has responded to `message`, which this member sent."""

    peer: NodeId
    message: Message
    answer: Answer


@value
class CallFailed:
    """The event that `peer` has not responded to `message`. It may have processed it all the same."""

    peer: NodeId
    message: Message


@value
class BytesMoved:
    """Reports how many bytes of entries or a snapshot the leader of `term` has sent to `peer` in a call so far."""

    peer: NodeId
    term: Term
    moved_bytes: int


@value
class Propose:
    """A request to append these payloads in order. It is answered by `Accepted` or `Refused`."""

    token: Token
    payloads: tuple[Payload, ...]


@value
class ReadIndex:
    """Asks for the commit index on behalf of a strong read. It is answered by `ReadConfirmed` or `Refused`."""

    token: Token


@value
class Persisted:
    """Reports that everything saved so far is durable, up to and including the entry `last`."""

    last: EntryId


@value
class ChangeMembership:
    """A request to change the membership, answered like `Propose`. `rest` is appended to the entry's body."""

    token: Token
    membership: Membership
    rest: bytes = b""


@value
class TransferLeadership:
    """A request to hand the leadership over to `to`, or to the best follower. Only a leader acts on it.

    If the target `may_decline` and does so, the leader goes on, and ignores that target for a while.
    """

    to: NodeId | None = None
    may_decline: bool = True


@value
class PrepareStop:
    """Announces that this node will stop soon. The member hands over if it leads, and no longer seeks to lead."""


@value
class SnapshotSent:
    """Reports the end of a `SendSnapshot`. The snapshot reached up to `last`, and `ok` says the peer installed it."""

    peer: NodeId
    last: EntryId
    ok: bool


@value
class SnapshotInstalled:
    """The event that a snapshot up to `last`, where `membership` is in force, has durably replaced the state."""

    last: EntryId
    membership: Membership


@value
class CommitReported:
    """Reports the entries that another member knows to be committed.

    That member needs them applied here, so that it can repair its own damaged or incomplete files from this
    member's.
    """

    committed: CommittedHistory


@value
class Compact:
    """Allows the log to drop its entries up to `upto`, because the state machine holds them durably."""

    upto: LogIndex


@value
class ContextChanged:
    """The event that this node's meta log has changed: its last entry, last applied entry, or removed nodes.

    `targets_may_decline` is set in data groups, whose `TimeoutNow` names the meta index that its target should have.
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
