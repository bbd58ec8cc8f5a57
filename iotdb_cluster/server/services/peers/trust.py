"""Decides whether the meta and data ports still trust callers that know no secret.

While the main account has the default password, every program on the machine can log in anyway. Once the account has a
password of its own, these ports must not be a way around it.
"""

import threading
from functools import lru_cache

from iotdb_cluster.cluster.metagroup.accounts import AccountChange, Change
from iotdb_cluster.cluster.metagroup.entries import format_needed
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.types.entries import Entry, EntryKind
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.helpers.passwords import DEFAULT_PASSWORD, is_default_password, matches_secret

_hashing = threading.Lock()


def accepts_empty_secret(node: NodeParts) -> bool:
    """Tell whether a caller, or a node that is called, may use the empty string as the cluster's secret.

    Nodes of format 12 without a `cluster_secret` know no other, so the owner's secret is demanded only from format 13
    on. This may compute a password hash, so it must not be called in a turn.
    """
    context = node.context
    if context.settings.cluster_secret:
        return False
    if not context.owner_secret:
        return True
    cluster_format = max([*map(format_needed, _unreplayed(node, EntryKind.FORMAT)), node.cluster.state.format])
    return not supports(cluster_format, Feature.OWNER_SECRET) or _has_default_password(node)


def are_ports_open(node: NodeParts) -> bool:
    """Tell whether callers without any proof may use the mirrored methods, as `open_cluster_ports` defines it."""
    settings = node.context.settings
    if settings.open_cluster_ports != "auto" or not settings.are_cluster_ports_open:
        return settings.are_cluster_ports_open
    return _has_default_password(node) if settings.cluster_secret else accepts_empty_secret(node)


def _has_default_password(node: NodeParts) -> bool:
    changes = [AccountChange.decode(entry.body) for entry in _unreplayed(node, EntryKind.ACCOUNT)]
    newer_hashes = [change.secret for change in changes if change.change is Change.SET_MAIN_PASSWORD]
    password_hash = newer_hashes[-1] if newer_hashes else node.cluster.state.accounts.main_secret
    if not password_hash:
        return is_default_password(node.context.settings.password)
    with _hashing:
        return _is_hash_of_default(password_hash)


def _unreplayed(node: NodeParts, kind: EntryKind) -> list[Entry]:
    """Return the entries of a kind that a restarted node cannot apply until it has found a majority again."""
    member = node.cluster.member
    return [] if member is None else [entry for entry in member.unreplayed_access_entries() if entry.kind == kind]


@lru_cache(maxsize=16)
def _is_hash_of_default(password_hash: str) -> bool:
    return matches_secret(DEFAULT_PASSWORD, password_hash)
