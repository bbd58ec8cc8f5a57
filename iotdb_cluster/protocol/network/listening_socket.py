"""Makes the socket for an address to listen on. All ports of a node and its gateway follow the same rules."""

import errno
import socket
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any

from iotdb_cluster.errors import LookUpFailed
from iotdb_cluster.protocol.network.host_names import host_name
from iotdb_cluster.types.identity import is_host_name

LOOK_UP_S = 30.0

NOT_ON_THIS_MACHINE = frozenset({errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT})

_Bind = Callable[[socket.socket, Any], None]


def bound_socket(address: tuple[str, int], bind: _Bind = socket.socket.bind) -> socket.socket:
    """Bind the first address of a host that this machine has; raises `OSError`.

    `::` stands for all interfaces with IPv6 and IPv4, or only with IPv4 if the machine has no IPv6.
    """
    host, port = address
    *preferred, last = _ips_of(host)
    for ip in preferred:
        try:
            return _bound_to(ip, port, bind)
        except OSError as error:
            if error.errno not in NOT_ON_THIS_MACHINE:
                raise
    return _bound_to(last, port, bind)


def _ips_of(host: str) -> list[str]:
    if not is_host_name(host):
        return [host, "0.0.0.0"] if host == "::" else [host]
    try:
        # Every client can use IPv4, so it comes first.
        return sorted(host_name(host).addresses(LOOK_UP_S), key=lambda ip: ":" in ip)
    except LookUpFailed as error:
        raise OSError(errno.EADDRNOTAVAIL, error.message) from error


def _bound_to(ip: str, port: int, bind: _Bind) -> socket.socket:
    family, kind, protocol, _, where = socket.getaddrinfo(ip, port, type=socket.SOCK_STREAM)[0]
    with ExitStack() as on_error:
        listener = on_error.enter_context(socket.socket(family, kind, protocol))
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        bind(listener, where)
        on_error.pop_all()
    return listener
