"""The address at which the process of the PostgreSQL port reaches its node."""

import socket
from typing import NamedTuple, Self

from iotdb_cluster.settings import Settings
from iotdb_cluster.types.identity import host_to_reach


class NodeAddress(NamedTuple):
    """The node's host name, IP addresses and client port. The process resolves the name once, before it is confined.

    A later look-up would need UDP and Unix sockets. It would also fail after `/etc/hosts` or `/etc/resolv.conf` was
    replaced, because the Landlock sandbox grants access to the old file, not to its path."""

    name: str
    """The host name in the node's TLS certificate."""
    ips: tuple[str, ...]
    port: int

    @classmethod
    def look_up(cls, settings: Settings) -> Self:
        """Resolve the node's address from its settings. Raises `OSError`."""
        found = socket.getaddrinfo(host_to_reach(settings.bind_address), None, type=socket.SOCK_STREAM)
        ips = dict.fromkeys(str(address[0]) for *_, address in found)
        return cls(settings.local_ip, tuple(ips), settings.local_client_port)
