"""Finds the process that listens on a port, for the message of a start that needs this port."""

import ipaddress
import os
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

_PROCESSES = Path("/proc")
_SOCKET_TABLES = (_PROCESSES / "net/tcp", _PROCESSES / "net/tcp6")
_LISTEN = "0A"
_WORD_DIGITS = 8


class LocalSocket(NamedTuple):
    """A TCP socket of this machine."""

    ip: str
    is_listening: bool
    inode: str


def sockets_on(port: int) -> Iterator[LocalSocket]:
    """Yield the sockets that have this local port."""
    for table in filter(Path.exists, _SOCKET_TABLES):
        for line in table.read_text(encoding="ascii").splitlines()[1:]:
            _, local, _, state, _, _, _, _, _, inode, *_ = line.split()
            digits, _, port_digits = local.partition(":")
            if int(port_digits, 16) == port:
                yield LocalSocket(_ip_of(digits), state == _LISTEN, inode)


def holder_of(host: str, port: int) -> str:
    """Describe the process that listens on an address, or else one that listens on this port at another address.

    The result is empty if it is not found, as for another user's process.
    """
    listening = [each for each in sockets_on(port) if each.is_listening]
    # Several nodes may have the same port, each on its own address.
    in_the_way = [each for each in listening if each.ip in (host, "0.0.0.0", "::")] or listening
    links = {f"socket:[{each.inode}]" for each in in_the_way}
    for process in _PROCESSES.glob("[0-9]*") if links else ():
        with suppress(OSError):
            if links & _open_files_of(process):
                return _description_of(process)
    return ""


def _ip_of(digits: str) -> str:
    """Convert an address from `/proc/net/tcp` to its usual text.

    The kernel prints an address as words of 32 bits in the byte order of the machine.
    """
    words = [int(digits[at : at + _WORD_DIGITS], 16) for at in range(0, len(digits), _WORD_DIGITS)]
    return str(ipaddress.ip_address(b"".join(word.to_bytes(4, sys.byteorder) for word in words)))


def _open_files_of(process: Path) -> set[str]:
    found = set()
    for link in (process / "fd").iterdir():
        with suppress(FileNotFoundError):  # closed meanwhile
            found.add(os.readlink(link))
    return found


def _description_of(process: Path) -> str:
    """Describe a process for a message.

    Of another program, only the name is shown, because its arguments may hold secrets.
    """
    words = (process / "cmdline").read_text(errors="replace").split("\0")
    if "iotdb_cluster" in words and "-c" in words[:-1]:
        conf = Path(os.readlink(process / "cwd"), words[words.index("-c") + 1])
        return f"process {process.name}, the node of {conf}"
    return f"process {process.name}, {(process / 'comm').read_text(errors='replace').strip()}"
