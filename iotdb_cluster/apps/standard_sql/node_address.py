"""Where the process reaches its node."""

import socket
from typing import NamedTuple, Self

from iotdb_cluster.settings import Settings
from iotdb_cluster.types.identity import host_to_reach


class NodeAddress(NamedTuple):
    """The process looks the name up once, before it is confined.

    A later look-up would need UDP and Unix sockets. It would also fail after `/etc/hosts` or `/etc/resolv.conf` was
    replaced, because Landlock's right belongs to the old file.
    """

    name: str
    """The node's certificate has this name."""
    ips: tuple[str, ...]
    port: int

    @classmethod
    def look_up(cls, settings: Settings) -> Self:
        """Raises `OSError`."""
        found = socket.getaddrinfo(host_to_reach(settings.bind_address), None, type=socket.SOCK_STREAM)
        ips = dict.fromkeys(str(address[0]) for *_, address in found)
        return cls(settings.local_ip, tuple(ips), settings.local_client_port)
