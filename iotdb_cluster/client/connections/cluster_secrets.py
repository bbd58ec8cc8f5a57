"""The cluster secrets and the TLS certificates that this process uses to connect to nodes, by address."""

import os
from collections.abc import Callable, Iterable
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING

from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.protocol.network.dialer import redirect
from iotdb_cluster.system.owner_secret import readable_owner_secrets
from iotdb_cluster.system.secret_files import secret_in_environment
from iotdb_cluster.tls import Certificates, File, Tls
from iotdb_cluster.types.processes.child_environment import TLS_VARIABLES

if TYPE_CHECKING:
    from iotdb_cluster.settings import Settings

_known: dict[Address, str] = {}
"""The cluster secrets, by the address of a meta port or data port, because a process may deal with several clusters."""
_data_directories: set[Path] = set()
"""The data directories of the remembered nodes that have no `cluster_secret`."""
_known_tls: dict[Address, Tls | None] = {}
tls_flags: list[str | None] = []
"""The TLS flags of the running command: the mode, and the files of the authority, the certificate and its key."""

_certificates: Callable[..., Certificates] = lru_cache(32)(Certificates)


def remember_secret(addresses: Iterable[Address], secret: str) -> None:
    """Use this secret for the nodes at these addresses from now on."""
    _known.update(dict.fromkeys(addresses, secret))


def secret_for(address: Address) -> str:
    """Return the remembered secret of an address, or else the one in the environment. It is empty if there is none."""
    from iotdb_cluster.settings import SECRET_VARIABLE

    if address in _known:
        return _known[address]
    return secret_in_environment(SECRET_VARIABLE, keeps_byte_order_mark=True) or ""


def secrets_to_try(address: Address) -> list[bytes]:
    """Return the secrets that the node at an address may have, with the strongest first.

    Without a configured secret, these are the secrets of the nodes' owners that this user can read, and the empty one.
    """
    configured = secret_for(address)
    secrets = [configured] if configured else [*readable_owner_secrets(tuple(_data_directories)), ""]
    return [secret.encode() for secret in secrets]


def remember_members(known: Address, members: Iterable[Address]) -> None:
    """Use the secret and the TLS settings of a known node for the other members of its cluster, too.

    A member whose TLS settings are already remembered keeps them.
    """
    for address in members:
        _known[address] = secret_for(known)
        if known in _known_tls:
            _known_tls.setdefault(address, _known_tls[known])


def remember_configuration(settings: Settings, *other_meta_ports: Address) -> None:
    """Remember the secret and the certificates in a node's settings, for connections to that node and its cluster.

    If the node is on this machine, connections to it also go to the address on which it listens.
    """
    from iotdb_cluster.protocol.network.local_node import has_run_here, known_members, own_redirects

    if has_run_here(settings):
        redirect(own_redirects(settings))
    others = (*settings.seeds, *known_members(settings))
    own = (settings.local_ip, settings.local_meta_port)
    meta_ports = [own, *((node.ip, node.meta_port) for node in others), *other_meta_ports]
    if settings.cluster_secret:  # otherwise, the environment may have it
        remember_secret(meta_ports, settings.cluster_secret)
    else:
        _data_directories.add(Path(settings.data_dir))
    signed = _certificates(settings.tls_ca, settings.tls_cert, settings.tls_key)
    for_clients = signed if settings.tls_client_certificates else _certificates(settings.tls_ca)
    for host, port in [*meta_ports, (settings.local_ip, settings.local_data_port)]:
        _known_tls[host, port] = Tls.in_mode(settings.peer_tls, signed)
        for client_port in (settings.local_client_port, settings.rpc_port):
            _known_tls[host, client_port] = Tls.in_mode(settings.client_tls, for_clients)


def tls_for(address: Address, mode: str | None = None, *files: File | None) -> Tls | None:
    """Return the TLS settings for an address, or None without TLS.

    The first source that has settings wins: the arguments, the flags, a remembered configuration, the environment. If
    only some flags are given, the environment supplies the others.

    `files` are the authority, the certificate and its key. Any of them turns TLS on, unless the mode is `off`.
    """
    if not (mode or any(files)):
        if address in _known_tls and not any(tls_flags):
            return _known_tls[address]
        flags = tls_flags or [None] * len(TLS_VARIABLES)
        mode, *given = [flag or os.environ.get(name) for flag, name in zip(flags, TLS_VARIABLES, strict=True)]
        files = tuple(given)
    if mode not in (None, "", "off", "allow", "require"):
        raise ValueRefused(f"--tls or IOTDB_TLS is {mode!r}: must be off, allow or require")
    return Tls.in_mode(mode or ("require" if any(files) else "off"), _certificates(*files))
