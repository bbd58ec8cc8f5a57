"""Outputs of `Raft.step`, to be carried out in order.

All `Save...` effects of a step are one write and one sync. The sync comes before any effect with `durable=True` of the
same or a later step; then the runtime steps `Persisted`.
"""

from enum import Enum

from iotdb_cluster.cluster.raft.events import Token
from iotdb_cluster.cluster.raft.messages import Answer, Message
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.identity import EntryId, HardState, LogIndex, NodeId, Term
from iotdb_cluster.types.membership import Membership


class Role(Enum):
    """The role of a member in its Raft group. A learner is a follower that does not campaign."""

    FOLLOWER = "follower"
    CANDIDATE = "candidate"
    LEADER = "leader"


@value
class SaveHardState:
    hard_state: HardState


@value
class SaveEntries:
    """An effect that makes entries durable. They replace everything in the log from the first one's index on."""

    entries: tuple[Entry, ...]


@value
class SaveSnapshotPoint:
    """An effect that makes the stored log begin after `last`, where `membership` is in force.

    With `drop_log`, all later entries are removed, too.
    """

    last: EntryId
    membership: Membership
    drop_log: bool = False


@value
class Send:
    """An effect that sends `message` to the member `to`. Its outcome comes back as `Answered` or `CallFailed`."""

    to: NodeId
    message: Message
    durable: bool = False


@value
class Reply:
    """An effect that sends `answer` to the request that came with `token`."""

    token: Token
    answer: Answer
    durable: bool = False


@value
class Accepted:
    """Reports that a proposal was appended as the entries `ids`. Its outcome is known when they are applied."""

    token: Token
    ids: tuple[EntryId, ...]


class Refusal(Enum):
    """Why a proposal or read was not accepted. It had no effect."""

    NOT_LEADER = "not leader"
    BUSY = "too many entries are not committed yet"
    CHANGE_PENDING = "another membership change is not committed yet"
    NOT_READY = "no entry of the leader's own term is committed yet"
    NOT_CAUGHT_UP = "a new voter has not caught up yet"
    NOT_ALLOWED = "this change of members is not allowed"


@value
class Refused:
    """Reports that a proposal or read was not accepted. `leader` is the presumed leader, if any."""

    token: Token
    reason: Refusal
    leader: NodeId | None


@value
class Committed:
    """Reports committed `entries` that must be applied. They follow the last applied entry without a gap."""

    entries: tuple[Entry, ...]


@value
class ReadConfirmed:
    """Reports that the read with `token` is linearizable once the state machine has applied `index`."""

    token: Token
    index: LogIndex


@value
class RoleChanged:
    role: Role
    term: Term
    leader: NodeId | None


@value
class SendSnapshot:
    """Asks for a snapshot that reaches at least `at_least` to be sent to `to`, which needs compacted entries."""

    to: NodeId
    at_least: LogIndex


@value
class PeerRegressed:
    """Reports that `peer` has lost entries that it had acknowledged, so its disk is an old copy.

    This leader sends it no more entries, unless a majority needs that peer. In that case the leader sends the lost
    entries again, and `is_refilled` is set.
    """

    peer: NodeId
    acknowledged: LogIndex
    found: LogIndex
    is_refilled: bool = False


@value
class PeerDiverged:
    """Reports that `peer` has committed entries that the majority has lost. This leader tells it to stop."""

    peer: NodeId


Effect = (
    SaveHardState
    | SaveEntries
    | SaveSnapshotPoint
    | Send
    | Reply
    | Accepted
    | Refused
    | Committed
    | ReadConfirmed
    | RoleChanged
    | SendSnapshot
    | PeerRegressed
    | PeerDiverged
)
