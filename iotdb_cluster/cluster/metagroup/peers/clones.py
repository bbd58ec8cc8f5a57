"""Refuses clones, such as a copy of a node's virtual machine (docs/internals/consensus.md, "Clones").

A clone has the identifier, the secret and the certificate of its original. Only one thing tells them apart: the
original is the process that responds at the registered address. `tests/models/starts.py` checks this rule in a
model.
"""

from iotdb_cluster.cluster.metagroup.peers.introductions import Introductions
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import NotAuthenticated, RequestError
from iotdb_cluster.types.identity import address_text
from iotdb_cluster.types.introduction import Introduction


async def confirm_caller(context: Context, introductions: Introductions, caller: Introduction, source: str) -> None:
    """Raise `NotAuthenticated` unless the caller is the process that responds at its node's registered address.

    This exposes a clone of a node. The address is called only if `Introductions.needs_call_back` says so: a new node,
    or a process that is already known, passes unchecked. The caller must already have proved that it knows the cluster
    secret. `source` is the address that the call comes from. It is only used in messages, because a machine may move.
    """
    if not introductions.needs_call_back(caller):
        return
    node = caller.node
    before = introductions.believed(node.identifier)
    try:
        shown = await context.peers.introduce(node.ip, node.meta_port, context.settings.raft_call_timeout_ms)
    except RequestError as error:
        meanwhile = introductions.believed(node.identifier)
        if meanwhile is None or meanwhile is before:
            raise _unconfirmed(introductions, caller, source, error.message) from error
        shown = meanwhile  # Another connection has reached the address.
    if shown.node != node:
        raise _unconfirmed(introductions, caller, source, f"{shown.node} responds there")
    if fault := introductions.believe(shown):
        raise NotAuthenticated(fault)
    if shown.start == caller.start:
        return
    if caller.start in shown.starts:
        raise NotAuthenticated(f"{node} was started again since this call began")
    introductions.refusals.note_clone(node, source)
    raise NotAuthenticated(
        f"the caller is a clone: node {node.identifier} runs in another process at {address_text(node.meta_address)}. "
        "Stop the caller, and keep it from starting again"
    )


def _unconfirmed(introductions: Introductions, caller: Introduction, source: str, cause: str) -> NotAuthenticated:
    reason = (
        f"a process calls from {source} as node {caller.node.identifier}, but does not respond at that node's address "
        f"({cause}). Make {address_text(caller.node.meta_address)} lead to it, or stop it if it is a clone"
    )
    introductions.refusals.note_unconfirmed(caller.node, reason)
    return NotAuthenticated(reason)
