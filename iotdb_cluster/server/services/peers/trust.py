"""Decides whether the meta and data ports still trust callers that know no secret.

While the main account has the default password, every program on the machine can log in anyway. Once the account has a
password of its own, these ports must not be a way around it.
"""

import threading
from functools import lru_cache

from iotdb_cluster.cluster.metagroup.accounts import AccountChange, Change
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.types.helpers.passwords import DEFAULT_PASSWORD, is_default_password, matches_secret

_hashing = threading.Lock()


def accepts_empty_secret(node: NodeParts) -> bool:
    """Tell whether a caller, or a node that is called, may use the empty string as the cluster's secret.

    This may compute a password hash, so it must not be called in a turn.
    """
    context = node.context
    return not context.settings.cluster_secret and (not context.owner_secret or _has_default_password(node))


def are_ports_open(node: NodeParts) -> bool:
    """Tell whether callers without any proof may use the mirrored methods, as `open_cluster_ports` defines it."""
    settings = node.context.settings
    if settings.open_cluster_ports != "auto" or not settings.are_cluster_ports_open:
        return settings.are_cluster_ports_open
    return _has_default_password(node) if settings.cluster_secret else accepts_empty_secret(node)


def _has_default_password(node: NodeParts) -> bool:
    # A restarted node cannot apply these entries until it has found a majority again.
    unreplayed = [] if node.cluster.member is None else node.cluster.member.unreplayed_account_entries()
    changes = [AccountChange.decode(entry.body) for entry in unreplayed]
    newer_hashes = [change.secret for change in changes if change.change is Change.SET_MAIN_PASSWORD]
    password_hash = newer_hashes[-1] if newer_hashes else node.cluster.state.accounts.main_secret
    if not password_hash:
        return is_default_password(node.context.settings.password)
    with _hashing:
        return _is_hash_of_default(password_hash)


@lru_cache(maxsize=16)
def _is_hash_of_default(password_hash: str) -> bool:
    return matches_secret(DEFAULT_PASSWORD, password_hash)
