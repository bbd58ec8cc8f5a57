"""The `hello` handshake between nodes: how this node introduces itself, and whether it accepts a peer."""

import threading
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import NamedTuple

from iotdb_cluster.clock import Clock
from iotdb_cluster.cluster.metagroup.peers.refusals import Refusals
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.settings import Settings
from iotdb_cluster.storage.logstore.identity import REJOIN_AFTER_REMOVAL, Identity
from iotdb_cluster.topology.hashing import HASH_SEED, SLOT_COUNT
from iotdb_cluster.types.formats import MINIMUM_FORMAT, NEWEST_FORMAT
from iotdb_cluster.types.identity import Node, NodeId, Start, address_text
from iotdb_cluster.types.introduction import Introduction
from iotdb_cluster.version import VERSION


class _Refusal(NamedTuple):
    """Why a peer is not accepted."""

    text: str
    is_old_copy: bool = False
    """True if the peer has forgotten one of its own starts, so that its directory is an old copy."""


class Introductions:
    """Builds this node's `hello` message, and decides from another node's whether to accept it. Thread-safe."""

    def __init__(
        self,
        me: Callable[[], Node],
        settings: Settings,
        seeds: Sequence[tuple[str, int, int]],
        identity: Callable[[], Identity],
        state: Callable[[], MetaState],
        clock: Clock,
        is_disk_low: Callable[[], bool] = lambda: False,
    ) -> None:
        self._me = me
        self._settings = settings
        self._identity = identity
        self._state = state
        self._clock = clock
        self._is_disk_low = is_disk_low
        self._seed_list = ",".join(":".join(map(str, seed)) for seed in sorted(seeds))
        self._guard = threading.Lock()
        self._believed: dict[NodeId, Introduction] = {}
        """The last accepted introduction from each member's registered address.

        The introduction of an incoming call is never stored here, because the caller may be a clone (see
        `clones.py`).
        """
        self.refusals = Refusals(clock)
        self.newest_format = NEWEST_FORMAT
        self.format_conflicts: dict[str, str] = {}
        """Why a called node has no format in common with this one, by its meta address.

        The dict is replaced, never changed.
        """
        self.foreign_members: dict[NodeId, str] = {}
        """The members at whose address a node of another cluster last responded, each with that cluster's id.

        The dict is replaced, never changed.
        """
        self.without_common_secret: frozenset[Node] = frozenset()
        """The nodes that did not know this node's secret when they were last called."""
        self.replaces: NodeId | None = None
        """The member whose place this node takes when it joins."""
        self.removes_replaced = False
        """True if this node was told to remove the members that it replaces."""
        self.seen_members: Callable[[], Sequence[Node]] = tuple
        """Returns the nodes that this one remembers as members, including removed ones."""
        self.pg_port = 0
        """The port for standard SQL, once the node has bound it."""
        self.rpc_port = settings.rpc_port
        """The second port for clients; 0 if it is not served."""

    @property
    def client_port(self) -> int:
        """The port at which clients reach this node."""
        return self.rpc_port or self._settings.local_client_port

    @property
    def cluster_id(self) -> bytes | None:
        """The id of the cluster to which this node's directory belongs.

        After a start, the applied state may not have it yet.
        """
        return self._identity().cluster_id

    def own(self) -> Introduction:
        """The introduction that this node sends first on each connection to another node."""
        identity, settings = self._identity(), self._settings
        return Introduction(
            node=self._me(),
            cluster_id=identity.cluster_id,
            start=identity.start,
            recent_starts=identity.recent_starts,
            seed_list=self._seed_list,
            blind=identity.cluster_id is None,
            replica_num=settings.replica_num,
            timestamp_precision=settings.timestamp_precision,
            slot_count=SLOT_COUNT,
            hash_seed=HASH_SEED,
            cluster_name=settings.cluster_name,
            required_format=identity.format,
            newest_format=self.newest_format,
            release=VERSION,
            client_port=self.client_port,
            zone=settings.zone,
            replaces=self.replaces,
            removes_replaced=self.removes_replaced or None,
            time_ms=self._clock.wall_ns() // 1_000_000,
        )

    def answer(self, peer: Introduction) -> Introduction:
        """The answer to the introduction of a peer; `refusal` says why the peer is not accepted."""
        state = self._state()
        refusal, removed_at = self._refusal(peer), None
        if peer.node.identifier in state.tombstones:
            removed_at = state.applied
            refusal = _Refusal(f"node {peer.node.identifier} was removed; {REJOIN_AFTER_REMOVAL}")
        return replace(
            self.own(),
            is_disk_low=self._is_disk_low(),
            refusal=None if refusal is None else refusal.text,
            members=state.nodes,
            removed_at=removed_at,
            is_old_copy=refusal is not None and refusal.is_old_copy,
        )

    def fault_of_answer(self, expected: NodeId | None, peer: Introduction) -> str | None:
        """Check a peer's response to `hello`. Return why the connection must not be used, or None.

        `expected` is the node whose registered address was called, if any.
        """
        conflict = self._format_conflict(peer)
        self.note_format_conflict(peer.node.meta_address, conflict)
        if expected is not None:
            self._note_cluster_at(expected, peer.cluster_id)
        if conflict is not None:
            return conflict
        if peer.refusal is not None:
            return f"{peer.node} refuses this node: {peer.refusal}"
        if expected is not None and peer.node.identifier != expected:
            return f"{peer.node} answers where node {expected} was expected"
        if peer.node in self.without_common_secret and (peer.blind or self.cluster_id is None):
            return (
                f"{peer.node} shares no secret with {self._me()}, for example because they run under different Linux "
                "users, so a password for root would split the cluster. Stop all nodes, give them the same "
                "cluster_secret ('iotdb-cluster secret' prints one), and start them again"
            )
        return self.refusal_of(peer) if expected is None else self.believe(peer)

    def believe(self, shown: Introduction) -> str | None:
        """Check the introduction of the process at a node's registered address. Return why it is refused, or None.

        An accepted introduction is remembered only if it is from a member, or if this node knows no cluster yet.
        """
        state, node = self._state(), shown.node
        with self._guard:
            refusal = self._refusal(shown)
            text = None if refusal is None else refusal.text
            # Do not store the starts of unknown nodes: there may be any number of them.
            if self.identified(node) is None or (state.is_bootstrapped and state.node(node.identifier) is None):
                return text
            last = self._believed.get(node.identifier)
            is_late_response = last is not None and shown.start in last.recent_starts
            if refusal is None:
                self._believed[node.identifier] = shown
                self.refusals.note_accepted(node)
            elif refusal.is_old_copy and not is_late_response:
                self.refusals.note_old_copy(node, refusal.text)
        return text

    def believed(self, node: NodeId) -> Introduction | None:
        """Return the last accepted `hello` message from the process at a node's registered address, if any."""
        return self._believed.get(node)

    def has_started_again(self, shown: Introduction) -> bool:
        """Return True if the node that gave this introduction is known to have restarted since.

        The connection on which that introduction came is then dead. It may still look open, because a machine's reset
        sends no packet.
        """
        return any(start.count > shown.start.count for start in self._known_starts(shown.node.identifier))

    def needs_call_back(self, caller: Introduction) -> bool:
        """Return True if a caller must be verified by calling its registered address.

        That is the case if it claims to be a member, and this node does not know the caller's *start* (the id of one
        run of a node's process) yet. A caller is not called back if a member at another address has its identifier.
        """
        identifier = caller.node.identifier
        is_newcomer = caller.blind and self._state().node(identifier) is None
        if is_newcomer or self.identified(caller.node) is None:
            return False  # `addNode` and the bootstrap call it themselves.
        return caller.start not in self._known_starts(identifier)

    def refusal_of(self, peer: Introduction) -> str | None:
        """Why this peer is not accepted, or None."""
        refusal = self._refusal(peer)
        return None if refusal is None else refusal.text

    def _refusal(self, peer: Introduction) -> _Refusal | None:
        if mismatch := self._mismatch(peer):
            return _Refusal(mismatch)
        fault = self._fault_of_starts(peer)
        return None if fault is None else _Refusal(fault, is_old_copy=True)

    def _mismatch(self, peer: Introduction) -> str | None:
        """Why the peer's format, settings or cluster do not fit those of this node, or None."""
        conflict = self._format_conflict(peer)
        if conflict is not None:
            return conflict
        own, identity = self.own(), self._identity()
        is_bootstrap = identity.cluster_id is None and peer.blind
        must_be_equal = (*_EQUAL_EVERYWHERE, *_EQUAL_AT_BOOTSTRAP) if is_bootstrap else _EQUAL_EVERYWHERE
        for name in must_be_equal:
            theirs, ours = getattr(peer, name), getattr(own, name)
            if theirs != ours:
                return f"{name} is {theirs!r} there and {ours!r} here: a cluster has one value"
        if peer.cluster_id is not None and identity.cluster_id is not None and peer.cluster_id != identity.cluster_id:
            return f"cluster {peer.cluster_id.hex()} against {identity.cluster_id.hex()} here: another cluster's node"
        if is_bootstrap and peer.seed_list != self._seed_list:
            return f"seed_nodes are {peer.seed_list} there and {self._seed_list} here: make the lists equal"
        return None

    def _format_conflict(self, peer: Introduction) -> str | None:
        """Why one of the two nodes cannot read what the other one sends, or None."""
        own = self.own()
        for old, new in ((peer, own), (own, peer)):
            if old.newest_format < new.required_format:
                return (
                    f"{old.node} reads formats up to {old.newest_format}, but {new.node} has format "
                    f"{new.required_format}: install release {new.release} or later at {old.node.ip}"
                )
        return None

    def note_format_conflict(self, meta_address: tuple[str, int], conflict: str | None) -> None:
        """Remember for the node's report whether the node at an address has a conflicting format."""
        address = address_text(meta_address)
        with self._guard:
            others = {each: why for each, why in self.format_conflicts.items() if each != address}
            self.format_conflicts = others if conflict is None else {**others, address: conflict}

    def note_secret(self, node: Node, *, is_common: bool) -> None:
        """Remember whether a called node has proved that it knows this node's secret.

        Call this before `fault_of_answer`, which lets no such node begin or join a cluster.
        """
        with self._guard:
            others = self.without_common_secret - {node}
            self.without_common_secret = others if is_common else others | {node}

    def _note_cluster_at(self, member: NodeId, cluster_id: bytes | None) -> None:
        """Remember for the node's report whether another cluster responds at the address of a member."""
        with self._guard:
            others = {each: named for each, named in self.foreign_members.items() if each != member}
            if cluster_id is not None and self.cluster_id not in (None, cluster_id):
                others[member] = cluster_id.hex()
            self.foreign_members = others

    def identified(self, node: Node) -> Node | None:
        """Return an authenticated caller's node, or None if a member at another address has its identifier.

        `addNode` will refuse such a node.
        """
        registered = self._state().node(node.identifier)
        return None if registered is not None and registered.meta_address != node.meta_address else node

    def _known_starts(self, node: NodeId) -> list[Start]:
        """Return the latest starts (ids of runs of its process) that this node knows of `node`.

        They come from the last introduction of `node`, and from the meta log. The meta log counts too, because a node
        may have shown its latest starts only to other nodes.
        """
        believed = self._believed.get(node)
        starts = (None if believed is None else believed.start, self._state().start_of(node))
        return [start for start in starts if start is not None]

    def _fault_of_starts(self, peer: Introduction) -> str | None:
        identifier = peer.node.identifier
        if self.identified(peer.node) is None:
            return None
        for last in self._known_starts(identifier):
            # A peer drops starts that are older than the last acknowledged one. If this node only knows such a
            # start, it is behind, and the comparison would prove nothing.
            if last.count >= peer.starts[0].count and last not in peer.starts:
                return (
                    f"node {identifier} does not remember its start number {last.count}: its directory is an old "
                    "copy. If the newer directory still exists, run only that one. Otherwise 'iotdb-cluster rejoin' "
                    "brings the stopped node back as a new one, and keeps its files"
                )
        return None

    def newest_format_of(self, node: NodeId) -> int:
        """The newest format that a node can read, by its last introduction.

        If that node has not responded to this one yet, the result is the minimum format, which every peer can read.
        """
        if node == self._me().identifier:
            return self.newest_format
        return self._believed[node].newest_format if node in self._believed else MINIMUM_FORMAT

    def client_port_of(self, node: NodeId) -> int | None:
        """The port at which clients reach a node, or None if that node has not responded to this one yet."""
        if node == self._me().identifier:
            return self.client_port
        return self._believed[node].client_port if node in self._believed else None


_EQUAL_EVERYWHERE = ("slot_count", "hash_seed", "cluster_name")
_EQUAL_AT_BOOTSTRAP = ("replica_num", "timestamp_precision")
"""The settings that must be equal on all nodes during the bootstrap. Afterwards, the meta log has their values."""
