"""Sandboxes the process with Landlock, the Linux feature that restricts a thread's access to files and the network.

The restrictions also apply to all threads that the confined thread starts later. They are the third line of defense,
after the check of each statement and DuckDB's locked settings.

The process confines itself before it loads a library that starts threads. Each connection then confines its own thread
further, before its engine starts.
"""

import ctypes
import errno
import os
import struct
import sys
import zoneinfo
from collections.abc import Iterable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import iotdb_cluster

# These numbers are from <linux/landlock.h> and <linux/prctl.h>. x86-64 and ARM64 have the same ones.
_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_ASK_VERSION = 1
_PATH_RULE, _PORT_RULE = 1, 2
_SET_NO_NEW_PRIVILEGES = 38
_WRITE_FILE, _READ_FILE, _READ_DIRECTORY = 1 << 1, 1 << 2, 1 << 3
_REMOVE_DIRECTORY, _REMOVE_FILE, _MAKE_DIRECTORY, _MAKE_FILE = 1 << 4, 1 << 5, 1 << 7, 1 << 8
_TRUNCATE = 1 << 14
_CONNECT_TCP = 1 << 1
_ABSTRACT_SOCKETS, _SIGNALS = 1 << 0, 1 << 1

_READ = _READ_FILE | _READ_DIRECTORY
_READ_AND_WRITE = _READ | _WRITE_FILE | _TRUNCATE | _MAKE_FILE | _REMOVE_FILE | _MAKE_DIRECTORY | _REMOVE_DIRECTORY

_FILE_RIGHT_COUNTS = {1: 13, 2: 14, 3: 15, 5: 16, 9: 17}
"""The number of file access rights that the kernel knows, by the Landlock version from which that number applies.

The last right to be added is the one for Unix sockets.
"""
NETWORK_VERSION = 4
_NETWORK_RIGHT_COUNTS = {1: 0, NETWORK_VERSION: 2, 10: 4}
"""The number of network rights by Landlock version: binding and connecting, first for TCP and later for UDP."""
_SCOPES_VERSION = 6

_SYSTEM_PATHS = (
    *("/lib", "/lib64", "/usr/lib", "/usr/lib64", "/usr/local/lib", "/etc/ld.so.cache", "/etc/localtime"),
    # The libraries look up the number of CPUs and the size of memory.
    *("/proc/self/cgroup", "/proc/cpuinfo", "/proc/meminfo", "/sys/fs/cgroup", "/sys/devices/system/cpu"),
    "/dev/urandom",
)


@dataclass(frozen=True, slots=True)
class Rights:
    """Everything that a confined thread may still access. A directory includes everything below it."""

    readable: tuple[Path, ...]
    writable: tuple[Path, ...]
    port: int
    """The only TCP port to which the thread may connect."""


def landlock_version() -> int:
    """Return the kernel's Landlock version, or 0 if Landlock is missing, disabled, or hidden by a container filter."""
    try:
        return _system_call(_CREATE_RULESET, None, 0, _ASK_VERSION)
    except OSError as error:
        if error.errno in (errno.ENOSYS, errno.EOPNOTSUPP, errno.EPERM):
            return 0
        raise


def confine(rights: Rights, version: int) -> None:
    """Confine the calling thread permanently, as far as this version of Landlock can. Raises `OSError`."""
    if not version:
        return
    known, network = _known_rights(_FILE_RIGHT_COUNTS, version), _known_rights(_NETWORK_RIGHT_COUNTS, version)
    scopes = _ABSTRACT_SOCKETS | _SIGNALS if version >= _SCOPES_VERSION else 0
    # An older kernel accepts the longer structure as long as the fields that it does not know are zero.
    restricted = struct.pack("=QQQ", known, network, scopes)
    with ExitStack() as descriptors:
        ruleset = _system_call(_CREATE_RULESET, restricted, len(restricted), 0)
        descriptors.callback(os.close, ruleset)
        _allow_paths(ruleset, rights.readable, _READ)
        _allow_paths(ruleset, rights.writable, _READ_AND_WRITE & known)
        if network:
            _system_call(_ADD_RULE, ruleset, _PORT_RULE, struct.pack("=QQ", _CONNECT_TCP, rights.port), 0)
        _call("prctl", _SET_NO_NEW_PRIVILEGES, 1, 0, 0, 0)
        _system_call(_RESTRICT_SELF, ruleset, 0)


def pin(paths: Iterable[Path]) -> None:
    """Keep the Landlock (sandbox) access rights for these paths valid for as long as the process runs.

    A right belongs to an inode. The kernel drops unused entries of `/proc` when it needs memory, and later makes new
    inodes for them. It never drops an entry that is open, so these descriptors are not closed.
    """
    for path in filter(os.path.exists, paths):
        os.open(path, os.O_PATH | os.O_CLOEXEC)


def library_paths() -> tuple[Path, ...]:
    """Return the paths of the code and data that Python, its packages and the system's libraries need to read."""
    package = Path(iotdb_cluster.__file__).parent
    # A checkout and the working directory are on Python's path, but may also hold a node's configuration and data.
    searched = [Path(entry).resolve() for entry in sys.path]
    installed = [path for path in searched if path != Path.cwd() and not (path / "pyproject.toml").exists()]
    interpreter = Path(sys.base_prefix, "lib")
    return (*installed, interpreter, package, package.parent / "thrift", *map(Path, (*zoneinfo.TZPATH, *_SYSTEM_PATHS)))


def _known_rights(counts: Mapping[int, int], version: int) -> int:
    return (1 << max(count for since, count in counts.items() if since <= version)) - 1


def _allow_paths(ruleset: int, paths: Iterable[Path], access: int) -> None:
    for path in filter(os.path.exists, paths):
        descriptor = os.open(path, os.O_PATH | os.O_CLOEXEC)
        try:
            allowed = access if path.is_dir() else access & _READ_FILE
            _system_call(_ADD_RULE, ruleset, _PATH_RULE, struct.pack("=Qi", allowed, descriptor), 0)
        finally:
            os.close(descriptor)


def _system_call(number: int, *arguments: int | bytes | None) -> int:
    return _call("syscall", number, *arguments)


def _call(function: str, *arguments: int | bytes | None) -> int:
    """Call a function of the C library, passing each integer as a `long`. Raises `OSError` if the call fails."""
    call = getattr(ctypes.CDLL(None, use_errno=True), function)
    result: int = call(*(ctypes.c_long(each) if isinstance(each, int) else each for each in arguments))
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, f"Landlock: {os.strerror(code)}")
    return result
