"""Records the system calls of a process with strace, and turns those that change a directory into operations.

strace records every call but those that are known to be harmless. So a new way to change a file cannot go unseen.
"""

import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path, PurePath
from typing import NamedTuple

from tests.power_cuts.operations import (
    Call,
    Create,
    Link,
    MakeDirectory,
    NotUnderstood,
    Operation,
    Remove,
    Rename,
    Resize,
    Sync,
    Write,
)

HARMLESS = (
    *("read", "pread64", "getdents64", "?readlink", "readlinkat", "?access", "faccessat", "%%stat", "%%statfs"),
    *("close", "fcntl", "flock", "fadvise64", "getcwd", "execve"),
    *("recvfrom", "recvmsg", "sendto", "sendmsg", "?poll", "ppoll", "pselect6", "?epoll_wait", "epoll_pwait"),
    *("futex", "clock_nanosleep", "sched_yield", "getpid", "brk", "munmap", "mprotect", "madvise"),
)
"""These calls change no file, and are frequent or name files. A `?` marks those that only some processors have."""

WITHOUT_PATHS = {"sync", "io_setup", "io_uring_setup"}
"""After these calls, files change or become durable without a line of the trace that names them."""

OPEN_FLAGS = {
    *("O_RDONLY", "O_WRONLY", "O_RDWR", "O_CREAT", "O_EXCL", "O_TRUNC"),
    *("O_CLOEXEC", "O_DIRECTORY", "O_NOFOLLOW", "O_NONBLOCK", "O_LARGEFILE"),
}
TERMINAL_QUERIES = {"TCGETS", "FIOCLEX"}

_LINE = re.compile(r"(\d+)\.(\d{9}) (\w+)\((.*)\) += (\d+|0x\w+)[^ ]*(?: \(.*\))? <(\d+)\.(\d{9})>")
_WITHOUT_EFFECT = re.compile(r"[\d.]+ (\+\+\+ .*|.* = (-1 E|\?).*|.*<unfinished \.\.\.>)")
"""The exit of a thread, a call that has failed, and a call that the exit of the process has interrupted."""
_DESCRIPTOR = re.compile(r"(\w+)<([^>]*)>(\(deleted\))?")


def command(prefix: Path) -> list[str]:
    """The beginning of a command that writes the calls of each thread to `prefix.THREAD`.

    With `-D`, the traced program keeps the process that was started, so it gets the signals.
    """
    return [
        *("strace", "-D", "-ff", "--seccomp-bpf", "-o", str(prefix)),
        *("-e", f"trace=!{','.join(HARMLESS)}", "-e", "signal=none"),
        *("--absolute-timestamps=unix,ns", "--syscall-times=ns", "-y", "-xx", "-s", str(1 << 27)),
    ]


def is_complete(prefix: Path, pid: int) -> bool:
    """True once strace has written the exit of the process."""
    with open(f"{prefix}.{pid}", "rb") as file:
        file.seek(max(0, file.seek(0, os.SEEK_END) - 100))
        return b" +++ " in file.read()


def read_calls(prefix: Path, root: Path) -> list[Call]:
    """The operations of one process in the directory `root`, in the order in which they began."""
    files = prefix.parent.glob(f"{prefix.name}.*")
    return parse((line for file in files for line in file.read_text().splitlines()), root)


def parse(lines: Iterable[str], root: PurePath) -> list[Call]:
    translator = _Translator(root)
    return [
        Call(call.begin_ns, call.end_ns, operation)
        for call in sorted(_system_calls(lines))
        for operation in translator.operations(call)
    ]


class _SystemCall(NamedTuple):
    begin_ns: int
    end_ns: int
    name: str
    arguments: list[str]
    result: int


def _system_calls(lines: Iterable[str]) -> Iterator[_SystemCall]:
    for line in lines:
        if match := _LINE.fullmatch(line):
            seconds, nanoseconds, name, arguments, result, took_s, took_ns = match.groups()
            begin_ns = int(seconds + nanoseconds)
            # Strings are hexadecimal, so they contain no commas.
            yield _SystemCall(begin_ns, begin_ns + int(took_s + took_ns), name, arguments.split(", "), int(result, 0))
        elif not _WITHOUT_EFFECT.fullmatch(line):
            raise NotUnderstood(f"this is no line of strace: {line[:300]}")


class _Translator:
    """Translates the system calls of one process, in their order."""

    def __init__(self, root: PurePath) -> None:
        self._root = root
        self._offsets: dict[tuple[int, PurePath], int] = {}
        """Where `write` continues, by descriptor and path. Reads are not traced, so files that allow them have none."""

    def operations(self, call: _SystemCall) -> list[Operation]:
        if call.name in WITHOUT_PATHS:
            raise NotUnderstood(f"the model does not know {call.name}")
        paths = _paths_of(call)
        inside = [path.relative_to(self._root) for path in paths if path.is_relative_to(self._root)]
        if not inside:
            return []
        operations = self._translate(call, *inside) if len(inside) == len(paths) else None
        if operations is None:
            shown = [argument for argument in call.arguments if "\\x" not in argument]
            raise NotUnderstood(f"the model does not know {call.name} of {[str(path) for path in paths]} with {shown}")
        return operations

    def _translate(self, call: _SystemCall, path: PurePath, *others: PurePath) -> list[Operation] | None:
        """None if the call is unknown."""
        if call.arguments[0].endswith("(deleted)"):
            # Another file may have this path by now. A deleted file is only read, or synced in vain.
            # The probe of the free space opens a file that never has a name, and allocates it.
            is_query = call.name == "ioctl" and call.arguments[1] in TERMINAL_QUERIES
            return [] if is_query or call.name in ("lseek", "fsync", "fdatasync", "fallocate") else None
        match call.name, *call.arguments:
            case ("openat", _, _, flags, *_):
                return self._open(call.result, path, set(flags.split("|")))
            case ("mkdir" | "mkdirat", *_):
                return [MakeDirectory(path)]
            case ("rename", _, _) | ("renameat", _, _, _, _) | ("renameat2", _, _, _, _, "0"):
                return [Rename(path, *others)]
            case ("link", _, _) | ("linkat", _, _, _, _, "0" | "AT_SYMLINK_FOLLOW"):
                # The flag changes nothing, because the model refuses to create a symbolic link.
                return [Link(path, *others)]
            case ("unlink" | "unlinkat" | "rmdir", *_):
                return [Remove(path)]
            case ("fsync" | "fdatasync", _):
                return [Sync(path)]
            case ("ftruncate", _, size):
                return [Resize(path, int(size))]
            case ("fallocate", _, "0", offset, count):
                return [Resize(path, int(offset) + int(count))]
            case ("pwrite64", _, data, _, offset):
                return [Write(path, int(offset), _written(data, call.result))]
            case ("pwritev2", _, data, _, "1", offset, "0" | "RWF_DSYNC" as flags) if offset != "-1":
                return [Write(path, int(offset), _written(data, call.result), is_synced=flags == "RWF_DSYNC")]
            case ("write", descriptor, data, _) if (file := (_number(descriptor), path)) in self._offsets:
                offset = self._offsets[file]
                self._offsets[file] += call.result
                return [Write(path, offset, _written(data, call.result))]
            case ("lseek", descriptor, *_):
                if (file := (_number(descriptor), path)) in self._offsets:
                    self._offsets[file] = call.result
                return []
            case ("mmap", _, _, "PROT_READ", *_):
                return []
            case ("ioctl", _, request, *_) if request in TERMINAL_QUERIES:
                return []
        return None

    def _open(self, descriptor: int, path: PurePath, flags: set[str]) -> list[Operation] | None:
        if "O_TMPFILE" in flags:
            return []  # The file has no name. A call that would give it one is unknown.
        if not flags <= OPEN_FLAGS:
            return None
        self._offsets.pop((descriptor, path), None)
        if "O_WRONLY" in flags:
            self._offsets[descriptor, path] = 0
        effects = {"O_CREAT": Create(path), "O_TRUNC": Resize(path, 0)}
        return [operation for flag, operation in effects.items() if flag in flags]


def _paths_of(call: _SystemCall) -> list[PurePath]:
    """The files that a call names, by descriptor or by path."""
    paths: list[PurePath] = []
    has_data = "write" in call.name
    follows_descriptor = False
    for argument in call.arguments:
        if descriptor := _DESCRIPTOR.fullmatch(argument):
            paths.append(PurePath(os.fsdecode(_unhex(descriptor[2]))))
        elif argument.startswith('"') and not has_data:
            path = PurePath(os.fsdecode(_unhex(argument.split('"')[1])))
            # In calls such as `openat`, the descriptor before a path is its directory. Nodes never change theirs.
            paths.append(PurePath(os.path.normpath((paths.pop() if follows_descriptor else Path.cwd()) / path)))
        follows_descriptor = descriptor is not None
    return paths


def _number(descriptor: str) -> int:
    return int(descriptor.partition("<")[0])


def _written(argument: str, count: int) -> bytes:
    data = _unhex(argument.split('"')[1])
    if len(data) < count:
        raise NotUnderstood(f"the trace has only {len(data)} bytes of a write of {count}")
    return data[:count]


def _unhex(string: str) -> bytes:
    return bytes.fromhex(string.replace("\\x", ""))
