"""The time that `iotdb-cluster` needs to start."""

import resource
import statistics
import subprocess
import sys
from pathlib import Path

from bench.run import Run

COMMANDS = ("--help", "stop --help", "status --help", "sql --help")
REPEATS = 9


def commands(run: Run) -> None:
    """The CPU time that a command needs to show its help. Most of it is spent on imports."""
    for command in COMMANDS:
        if run.only not in command:
            continue
        # The first round is not counted, because it may compile the modules.
        _, *rounds = (
            {cluster: _cpu_ms(cluster.source_directory, command) for cluster in run.clusters}
            for _ in range(1 + run.scaled(REPEATS))
        )
        for cluster in run.clusters:
            run.add(f"`iotdb-cluster {command}`, CPU ms", cluster, statistics.median(each[cluster] for each in rounds))


def _cpu_ms(source_directory: Path, command: str) -> float:
    words = [sys.executable, "-m", "iotdb_cluster.cli.main", *command.split()]
    before_s = children_cpu_s()
    ended = subprocess.run(words, cwd=source_directory, capture_output=True, text=True, check=True)
    if not ended.stdout.startswith("Usage:"):
        raise AssertionError(f"{command} has printed {ended.stdout!r}")
    return 1000 * (children_cpu_s() - before_s)


def children_cpu_s() -> float:
    """Only children that have ended count, so the running nodes do not."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
