"""What the programs beside a node know of it without asking: where it listens, and which members it had last."""

from collections.abc import Iterable
from pathlib import Path

from iotdb_cluster.errors import ClusterError
from iotdb_cluster.settings import SeedNode, Settings, parse_seed_nodes, seed_nodes_text
from iotdb_cluster.storage.logstore.identity import IDENTITY_FILE, decode_identity
from iotdb_cluster.types.identity import Node, address_text, host_to_reach
from iotdb_cluster.types.processes.child_environment import CONNECT_TO_VARIABLE

MEMBERS_FILE = "members"
"""The file in the data directory that lists the members, in the form of `seed_nodes`.

It is only a hint, which the node writes again after each start.
"""


def members_text(members: Iterable[Node]) -> str:
    """Format members as a value of `seed_nodes`, with each address once.

    A node that is being replaced may share its address with the new one.
    """
    by_address = {node.meta_address: SeedNode(node.ip, node.meta_port, node.data_port) for node in members}
    return seed_nodes_text(by_address.values())


def known_members(settings: Settings) -> tuple[SeedNode, ...]:
    """Return the members that this machine's node has seen last.

    Until it has been in a cluster, or if its file of members is unreadable, the seed nodes stand in.
    """
    try:
        return parse_seed_nodes(Path(settings.data_dir, MEMBERS_FILE).read_text(encoding="utf-8").strip())
    except OSError, ValueError:
        return settings.seeds


def has_run_here(settings: Settings, *, on_same_port: bool = False) -> bool:
    """Tell whether a node with this `local_ip` has run in this data directory.

    With `on_same_port`, its meta port must match, too.

    That is false for a new node, and for a copy of another machine's configuration.
    """
    try:
        identity = decode_identity(Path(settings.data_dir, IDENTITY_FILE).read_bytes())
    except OSError, ClusterError:
        return False
    if on_same_port and identity.address.meta_port != settings.local_meta_port:
        return False
    return identity.address.ip == settings.local_ip


def own_redirects(settings: Settings) -> dict[str, str]:
    """Return the host at which each port of this machine's node listens, for `dialer.redirect`.

    `local_ip` is for other machines. Behind NAT, or without a name server, it does not lead a machine to itself. The
    result is empty if that host is `local_ip` itself.
    """
    host = host_to_reach(settings.bind_address)
    if host == settings.local_ip:
        return {}
    ports = (settings.local_meta_port, settings.local_data_port, settings.local_client_port, settings.rpc_port)
    return {address_text((settings.local_ip, port)): host for port in ports if port}


def redirect_variables(settings: Settings) -> dict[str, str]:
    """Return `own_redirects` as environment variables, for a process that may not read the configuration."""
    entries = [f"{address}={host}" for address, host in own_redirects(settings).items()]
    return {CONNECT_TO_VARIABLE: ",".join(entries)} if entries else {}
