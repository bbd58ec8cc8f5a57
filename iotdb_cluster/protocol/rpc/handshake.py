"""Both sides of a connection prove that they know the cluster's secret, without sending it.

The caller sends `hello` with a random nonce. The listener answers with its own nonce and an HMAC over both. The caller
checks it and answers with a second HMAC. Each HMAC covers both nonces, the side and the node. So it is useless on other
connections, and for anybody else.

A listener without a `cluster_secret` sends two proofs: one with the empty secret, and one with the secret of its Linux
user (`system/owner_secret.py`). The caller responds with the first of its own secrets that fits one of them.

This keeps out callers without the secret. Only TLS protects from attackers who read or modify the traffic.
"""

import hashlib
import hmac
import secrets
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum
from itertools import chain

from iotdb_cluster.errors import NotAuthenticated
from iotdb_cluster.protocol.rpc import nodes
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.introduction import Introduction

NONCE_BYTES = 32

OTHER_SECRET = (
    "the two sides have different values of cluster_secret. All nodes of a cluster need the same one, by "
    "cluster_secret, cluster_secret_file or IOTDB_CLUSTER_SECRET. Once root has a password, nodes can do without it "
    "only if they share the home directory of one Linux user"
)

OWNER_SECRET_NEEDED = (
    "root has a password, so this node serves only callers that know its secret. Run the command as the Linux user of "
    "the node and with its configuration, or set IOTDB_CLUSTER_SECRET_FILE to the file that owner-secret-path in its "
    "data directory names. Nodes of different Linux users need a common cluster_secret (see 'Other Linux users' in "
    "docs/security.md)"
)

MIXED_WITH_FORMAT_1 = (
    "one of the two nodes runs the first release (format 1), which cannot run beside later ones. Stop all nodes, "
    "install the same release everywhere, then start them again"
)
"""The cause of a `hello` that cannot be decoded."""


class Side(Enum):
    """The side of a connection that proves that it knows the cluster's secret."""

    CALLER = b"caller"
    LISTENER = b"listener"


def new_nonce() -> bytes:
    return secrets.token_bytes(NONCE_BYTES)


@dataclass(frozen=True, slots=True)
class Handshake:
    """The cluster's secret and the nonces of one connection, from which both proofs are computed."""

    secret: bytes
    caller_nonce: bytes
    listener_nonce: bytes

    def proof(self, side: Side, node: Node | None) -> bytes:
        """Compute the HMAC by which one side proves that it is `node`.

        If `node` is None, the side is a tool, not a node.
        """
        name = "" if node is None else f"{node.identifier} {node.ip} {node.meta_port} {node.data_port}"
        message = b"\0".join(
            (side.value, self.caller_nonce.hex().encode(), self.listener_nonce.hex().encode(), name.encode())
        )
        return hmac.new(self.secret, message, hashlib.sha256).digest()

    def is_proof(self, given: bytes, side: Side, node: Node | None) -> bool:
        """Tell whether the other side's proof is valid."""
        return hmac.compare_digest(given, self.proof(side, node))


class Greeting:
    """The caller's side of the handshake: it sends `request` by `hello`, then the proof by `prove`.

    `own` is None for tools. `others` are secrets to try if the listener does not know `secret`. They are read lazily.

    Pass `expected` for a node that an unproven caller has named. Otherwise, a program at that address could pass both
    proofs on, and so get a proven connection to a real node.
    """

    def __init__(
        self, secret: bytes, own: Introduction | None, *, expected: Node | None = None, others: Iterable[bytes] = ()
    ) -> None:
        self._expected = expected
        self._secrets = chain([secret], others)
        self._own = own
        self._nonce = new_nonce()
        self.used_secret: bytes | None = None
        """The secret that the listener has proved, once its response is accepted."""

    def request(self) -> structs.HelloRequest:
        own = None if self._own is None else nodes.introduction_struct(self._own)
        return structs.HelloRequest(nonce=self._nonce, introduction=own)

    def accepted(self, answer: structs.HelloAnswer) -> tuple[Introduction, bytes]:
        """Return who answers, and our proof.

        Raise `NotAuthenticated` if the listener does not know the secret, or is not the `expected` node.
        """
        peer = nodes.introduction(answer.introduction)
        proofs = [answer.proof] if answer.ownerProof is None else [answer.proof, answer.ownerProof]
        for secret in self._secrets:
            handshake = Handshake(secret, self._nonce, answer.nonce)
            if any(handshake.is_proof(proof, Side.LISTENER, peer.node) for proof in proofs):
                break
        else:
            raise NotAuthenticated(f"{peer.node}: {OTHER_SECRET}")
        if self._expected not in (None, peer.node):
            raise NotAuthenticated(f"{peer.node} responds where {self._expected} was expected")
        self.used_secret = handshake.secret
        return peer, handshake.proof(Side.CALLER, None if self._own is None else self._own.node)
