"""Runs a node as on a machine with 2 GB: `small_node.py DIRECTORY PARTITION_CELLS NODE_ARGUMENTS...`.

The node has the defaults and the reserve of such a machine. Its background work has no pauses, but it orders its
history only while `DIRECTORY` has the file `MAY_ORDER`. If that directory has the file `JOBS`, the jobs of all nodes
run one at a time, and add a line to it. So each peak of memory belongs to one job.

Release 0.9.0 runs this file, too, so it imports nothing from `bench`.
"""

import fcntl
import json
import os
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

from iotdb_cluster import __main__ as start
from iotdb_cluster.cluster.controllers.repairs import history_checks, repair
from iotdb_cluster.cluster.controllers.startup import group_maker
from iotdb_cluster.server.node import ordering_keeper, process, summary_keeper
from iotdb_cluster.server.query.scan.summaries import upkeep
from iotdb_cluster.storage.timeseries.jobs.compaction import CompactionJob
from iotdb_cluster.storage.timeseries.jobs.flush import FlushJob
from iotdb_cluster.storage.timeseries.ordering.jobs import OrderingJob
from iotdb_cluster.system import background_time
from iotdb_cluster.system.allocators import return_freed_memory
from iotdb_cluster.system.machine_memory import Memory
from iotdb_cluster.types.helpers.sizes import MIB

MACHINE_MB = 2_048
OTHERS_MB = 256
"""What the kernel, the gateway and other programs are taken to use."""
ROUND_MS = 500
MAY_ORDER = "may-order"
JOBS = "jobs"
RETURN_MEMORY = signal.SIGUSR2
"""Makes the node return its freed memory at once, which would otherwise hide the growth of the next work."""


def anonymous_mb(pid: int) -> float:
    """The memory of a process without mapped files, which the kernel can free. 0 if it has exited."""
    with suppress(FileNotFoundError, ProcessLookupError), open(f"/proc/{pid}/statm", "rb", buffering=0) as file:
        _, resident, shared = file.read(100).split()[:3]
        return (int(resident) - int(shared)) * os.sysconf("SC_PAGE_SIZE") / MIB
    return 0


def _read_memory() -> Memory:
    return Memory(MACHINE_MB, MACHINE_MB - OTHERS_MB - round(anonymous_mb(os.getpid())))


def _work_without_pauses(may_order: Path) -> None:
    history_checks.ROUND_MS = ROUND_MS
    ordering_keeper.ROUND_MS = ROUND_MS
    ordering_keeper.IDLE_MS = ROUND_MS
    summary_keeper.IDLE_MS = ROUND_MS
    repair.BLOCK_PAUSE_MS = 0
    background_time.TIME_SHARE = 1_000
    has_news = ordering_keeper.OrderingKeeper._has_news
    ordering_keeper.OrderingKeeper._has_news = lambda keeper: may_order.exists() and has_news(keeper)


@contextmanager
def _recorded(jobs: Path, kind: str) -> Iterator[None]:
    with jobs.open("a") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        return_freed_memory()
        record = {"kind": kind, "pid": os.getpid(), "before_mb": anonymous_mb(os.getpid()), "from_s": time.monotonic()}
        cpu_before_s = time.thread_time()
        yield
        print(json.dumps(record | {"to_s": time.monotonic(), "cpu_s": time.thread_time() - cpu_before_s}), file=file)


def _record_jobs(jobs: Path) -> None:
    run = CompactionJob.run

    def run_compaction(job: CompactionJob) -> None:
        with _recorded(jobs, "splits" if job._task.choice.is_split else "merges"):
            run(job)

    CompactionJob.run = run_compaction
    FlushJob.run = _recorded(jobs, "flushes")(run)
    OrderingJob.run = _recorded(jobs, "ordering")(run)
    upkeep.build_summary = _recorded(jobs, "summaries")(upkeep.build_summary)


if __name__ == "__main__":
    directory = Path(sys.argv[1])
    start.read_memory = _read_memory
    process.read_memory = _read_memory
    group_maker.StoreSettings = partial(group_maker.StoreSettings, partition_cells=int(sys.argv[2]))
    _work_without_pauses(directory / MAY_ORDER)
    if (directory / JOBS).exists():
        _record_jobs(directory / JOBS)
    signal.signal(RETURN_MEMORY, lambda *_: return_freed_memory())
    sys.exit(start.main(sys.argv[3:]))
