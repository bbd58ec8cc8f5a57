"""Finds out what uses a port, for the message of a start that needs this port."""

from contextlib import suppress
from pathlib import Path

import psutil


def is_outgoing(port: int) -> bool:
    """Tell whether only connections use this local port: it has sockets, but none of them listens."""
    states = {each.status for each in psutil.net_connections("tcp") if each.laddr and each.laddr.port == port}
    return bool(states) and psutil.CONN_LISTEN not in states


def holder_of(host: str, port: int) -> str:
    """Describe the process that listens on an address, or else one that listens on this port at another address.

    The result is empty if it is not found, as for another user's process.
    """
    listening = [
        (each.laddr.ip, each.pid)
        for each in psutil.net_connections("tcp")
        if each.status == psutil.CONN_LISTEN and each.laddr and each.laddr.port == port
    ]
    # Several nodes may have the same port, each on its own address.
    in_the_way = [(ip, pid) for ip, pid in listening if ip in (host, "0.0.0.0", "::")] or listening
    for _, pid in in_the_way:
        if pid is not None:
            with suppress(psutil.Error):  # It has exited meanwhile.
                return _description_of(psutil.Process(pid))
    return ""


def _description_of(process: psutil.Process) -> str:
    """Describe a process for a message.

    Of another program, only the name is shown, because its arguments may hold secrets.
    """
    words = process.cmdline()
    if "iotdb_cluster" in words and "-c" in words[:-1]:
        return f"process {process.pid}, the node of {Path(process.cwd(), words[words.index('-c') + 1])}"
    return f"process {process.pid}, {process.name()}"
