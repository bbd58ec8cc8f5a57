"""The memory that this process can count on: that of its machine, or a lower limit of its unit or container.

The defaults for queries and imports follow the total. Large ones are refused while little of it is available, because
otherwise the kernel would kill a process, and perhaps the node.
"""

from collections.abc import Iterator
from contextlib import suppress
from math import ceil
from pathlib import Path
from typing import NamedTuple

_MIB = 1024 * 1024
_NOMINAL_STEP_MB = 512
RESERVE_MAX_MB = 512
SHORT_SPARE_MB = 512
"""With less spare memory, the machine is *short* of it, and each process gives up what it keeps only to be faster."""


class Memory(NamedTuple):
    total_mb: int
    available_mb: int
    """The memory that programs can still take. It includes the page cache."""

    @property
    def spare_mb(self) -> int:
        """What large queries and imports may still take. The rest is for writes, and for growth between two checks."""
        return self.available_mb - min(RESERVE_MAX_MB, self.total_mb // 4)

    @property
    def nominal_mb(self) -> int:
        """The total, rounded up to the advertised size of the machine, a multiple of 512 MB. The kernel keeps some
        memory for itself.
        """
        return ceil(self.total_mb / _NOMINAL_STEP_MB) * _NOMINAL_STEP_MB

    def share_mb(self, divisor: int, *, least_mb: int, most_mb: int) -> int:
        return max(least_mb, min(most_mb, self.nominal_mb // divisor))


PLENTY = Memory(1 << 30, 1 << 30)
"""A practically unlimited memory, used for a system that does not report its memory, and for a simulated node."""


class _Version(NamedTuple):
    """The file and field names that one version of control groups (cgroups) uses."""

    directory: str
    limits: tuple[str, ...]
    usage: str
    caches: tuple[str, ...]
    """The lines of `memory.stat` for the memory that the kernel frees before it kills."""
    inherited_limit: str = ""
    """The line of `memory.stat` for the lowest limit of the parent control groups.

    A container does not see these groups.
    """


_VERSIONS = {
    "": _Version(
        "", ("memory.max", "memory.high"), "memory.current", ("active_file", "inactive_file", "slab_reclaimable")
    ),
    "memory": _Version(
        "memory",
        ("memory.limit_in_bytes",),
        "memory.usage_in_bytes",
        ("total_active_file", "total_inactive_file"),
        "hierarchical_memory_limit",
    ),
}
"""The versions of control groups, by the controller in `/proc/self/cgroup`. Version 2 names none."""


def read_memory(root: Path = Path("/")) -> Memory:
    """Read the total and the available memory now, as the lowest of the machine's and its control groups' figures."""
    found = [PLENTY]
    with suppress(OSError, ValueError, KeyError):
        machine_kb = _numbers_in(root / "proc/meminfo")
        found.append(Memory(machine_kb["MemTotal"] // 1024, machine_kb["MemAvailable"] // 1024))
    for version, group in _control_groups(root):
        # Most groups have no limit, and the root has none of the files.
        with suppress(OSError, ValueError):
            texts = [(group / name).read_text(encoding="ascii").strip() for name in version.limits]
            limit = min(int(text) for text in texts if text != "max")
            statistics = _numbers_in(group / "memory.stat")
            limit = min(limit, statistics.get(version.inherited_limit, limit))
            if limit // _MIB < PLENTY.total_mb:
                used = int((group / version.usage).read_bytes()) - sum(
                    statistics.get(name, 0) for name in version.caches
                )
                found.append(Memory(limit // _MIB, max(0, limit - used) // _MIB))
    return Memory(min(each.total_mb for each in found), min(each.available_mb for each in found))


def _control_groups(root: Path) -> Iterator[tuple[_Version, Path]]:
    """Yield the control group of this process and those above it. Each of them may have a limit."""
    lines = []
    with suppress(OSError):
        lines = (root / "proc/self/cgroup").read_text(errors="surrogateescape").splitlines()
    for line in lines:
        _, controllers, name = line.split(":", 2)
        for version in filter(None, map(_VERSIONS.get, controllers.split(","))):
            own = Path(name.lstrip("/"))
            # Version 1 can mount several controllers together. Their directory then has all their names, or a link.
            for mount in sorted({version.directory, controllers}):
                for group in (own, *own.parents):
                    yield version, root / "sys/fs/cgroup" / mount / group


def _numbers_in(file: Path) -> dict[str, int]:
    rows = map(str.split, file.read_text(encoding="ascii").splitlines())
    return {name.rstrip(":"): int(number) for name, number, *_ in rows}
