"""Opens the TCP connections of nodes and clients (docs/internals/wire/cluster.md, "Names and addresses")."""

import errno
import os
import selectors
import socket
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from typing import cast

from iotdb_cluster.protocol.network.host_names import HostName, host_name
from iotdb_cluster.types.identity import address_text, is_host_name
from iotdb_cluster.types.processes.child_environment import CONNECT_TO_VARIABLE

HEAD_START_S = 0.25
"""The time for one address of a name, before the next one is tried beside it. RFC 8305 advises this value."""

_redirects: dict[str, str] = {}
"""The host to connect to in place of each address, by `address_text`.

Messages and the check of certificates keep using the original host name.
"""


def redirect(hosts: Mapping[str, str]) -> None:
    """Make this process connect to these hosts from now on, in place of the addresses that are their keys.

    An entry for the same address in the environment variable `CONNECT_TO_VARIABLE` takes precedence.
    """
    _redirects.update(hosts)


def dial(address: tuple[str, int], timeout_s: float) -> socket.socket:
    """Connect to any address of a host. Raises `OSError` or `LookUpFailed`. The timeout begins after the look-up."""
    host, port = _host_for(address), address[1]
    if not is_host_name(host):
        return socket.create_connection((host, port), timeout_s)
    name = host_name(host)
    ips = name.addresses(timeout_s)
    try:
        return _first_to_connect(name, ips, port, timeout_s)
    except OSError as error:
        cause = f"{error.strerror} at {', '.join(sorted(ips))}"
        raise OSError(error.errno, "; ".join(filter(None, (cause, name.trouble)))) from error


def _host_for(address: tuple[str, int]) -> str:
    wanted = address_text(address)
    for entry in os.environ.get(CONNECT_TO_VARIABLE, "").split(","):
        named, _, host = entry.partition("=")
        if named == wanted and host:
            return host
    return _redirects.get(wanted, address[0])


def _first_to_connect(name: HostName, ips: Sequence[str], port: int, timeout_s: float) -> socket.socket:
    """Try the addresses of a name, and return the first socket that connects.

    An address that does not respond must not use up the time of the others, so the attempts overlap.
    """
    ends_at_s = time.monotonic() + timeout_s
    head_start_s = min(HEAD_START_S, timeout_s / len(ips))
    untried = list(ips)
    errors: list[int] = []
    with selectors.DefaultSelector() as attempts, ExitStack() as sockets:
        while untried or (attempts.get_map() and time.monotonic() < ends_at_s):
            if untried:
                ip = untried.pop(0)
                name.note_failure(ip)  # This stays unless the attempt wins.
                try:
                    sock = _begin_connect(ip, port, sockets)
                except OSError as error:
                    errors.append(error.errno or errno.EIO)
                    continue
                attempts.register(sock, selectors.EVENT_WRITE, (ip, sock))
            for attempt, _ in attempts.select(head_start_s if untried else ends_at_s - time.monotonic()):
                ip, sock = cast(tuple[str, socket.socket], attempt.data)
                attempts.unregister(sock)
                if code := sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                    errors.append(code)
                    continue
                name.note_success(ip)
                sock.settimeout(timeout_s)
                return sock.dup()  # The end of the block closes all attempts.
    code = _most_telling(errors, has_timed_out=len(errors) < len(ips))
    # On Windows, `strerror` does not know the errors of sockets.
    raise OSError(code, getattr(socket, "errorTab", {}).get(code) or os.strerror(code))


def _begin_connect(ip: str, port: int, sockets: ExitStack) -> socket.socket:
    family, kind, _, _, where = socket.getaddrinfo(ip, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)[0]
    sock = sockets.enter_context(socket.socket(family, kind))
    sock.setblocking(False)
    with suppress(BlockingIOError):
        sock.connect(where)
    return sock


def _most_telling(errors: Sequence[int], *, has_timed_out: bool) -> int:
    """Choose the error to report after all attempts have failed.

    A refusal shows that the machine runs. The choice must not depend on the order, or the log would show the same
    failure again as a new one.
    """
    if errno.ECONNREFUSED in errors:
        return errno.ECONNREFUSED
    return errno.ETIMEDOUT if has_timed_out else max(errors)
