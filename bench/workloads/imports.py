"""What `iotdb-cluster import` costs for the history of another system."""

import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import IO, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from bench.run import Run
from bench.systems.cluster import Cluster
from bench.workloads.commands import children_cpu_s
from bench.writers import BEGIN_MS
from iotdb_cluster.types.helpers.sizes import MIB

DEVICES, FIELDS, ROWS = 100, 10, 20_000
SHARDS = 2
STEP_MS = 60_000
POLL_S = 0.1


class Cost(NamedTuple):
    cpu_s: float
    memory_mb: float
    temporary_mb: float


def imports(run: Run) -> None:
    """The CPU time, memory and temporary space for 20 million points, as an export of InfluxDB and as a narrow CSV.

    There are 100 devices with 10 random walks of two decimals, and a point every minute. InfluxDB's export has them
    field by field, and ends with a correction. The narrow CSV has them tag by tag. The CPU time in all includes the
    node, with its flush and compactions.
    """
    rows = run.scaled(ROWS // SHARDS, least=2)
    points = DEVICES * FIELDS * SHARDS * rows
    for name, write in ("InfluxDB's export", write_export), ("narrow CSV", write_narrow):
        if run.only not in name:
            continue
        with tempfile.NamedTemporaryFile() as file:
            write(file, rows)
            file.flush()
            for cluster in run.clusters:
                _measure(run, name, cluster, file.name, points)


def _measure(run: Run, name: str, cluster: Cluster, file: str, points: int) -> None:
    cluster.restart(empty=True)
    before_s = cluster.cpu_s()
    cost = _command(cluster, [file], f"{points} points")
    cluster.flush()
    nodes_s = cluster.cpu_s() - before_s
    run.add(f"{name}, CPU s in all", cluster, cost.cpu_s + nodes_s)
    run.add(f"{name}, CPU s of the command", cluster, cost.cpu_s)
    run.add(f"{name}, MB of its memory", cluster, cost.memory_mb)
    run.add(f"{name}, MB of temporary files", cluster, cost.temporary_mb)
    cluster.query_ms("SELECT count(**) FROM root.moved", lambda counts: sum(counts.to_pylist()[0].values()) == points)
    if type(cluster) is Cluster:
        before_s = cluster.cpu_s()
        cost = _command(cluster, [file, "--verify"], f"{points:,} points: {points:,} equal")
        run.add(f"{name}, CPU s of --verify in all", cluster, cost.cpu_s + cluster.cpu_s() - before_s)


def _command(cluster: Cluster, arguments: list[str], expected: str) -> Cost:
    """Run the import of the cluster's own release, and watch its memory and its temporary directory."""
    node = cluster.local.nodes[0]
    words = [sys.executable, "-m", "iotdb_cluster.cli.main", "import", *arguments, "--prefix", "root.moved"]
    words += ["--node", f"{node.ip}:{node.client_port}"]
    memory_kb = temporary_bytes = 0
    before_s = children_cpu_s()
    with tempfile.TemporaryDirectory() as directory, tempfile.TemporaryFile("w+") as output:
        environment = os.environ | {"TMPDIR": directory}
        with subprocess.Popen(
            words, cwd=cluster.source_directory, env=environment, stdout=output, stderr=output
        ) as child:
            while peak := re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{child.pid}/status").read_text()):
                memory_kb = int(peak[1])
                with suppress(FileNotFoundError):  # The import has just removed a file.
                    size = sum(path.stat().st_size for path in Path(directory).rglob("*") if path.is_file())
                    temporary_bytes = max(temporary_bytes, size)
                time.sleep(POLL_S)
        output.seek(0)
        printed = output.read()
    if child.returncode or f"\n{expected}" not in printed:
        raise AssertionError(f"the import has printed {printed!r}")
    return Cost(children_cpu_s() - before_s, memory_kb / 1024, temporary_bytes / MIB)


def _runs(rows: int) -> Iterator[tuple[int, int, pa.Array, pa.Array]]:
    """Yield random walks with two decimals in the order of InfluxDB's export: by shard, device and field."""
    random = np.random.default_rng(1)
    for shard in range(SHARDS):
        times_ms = pa.array(BEGIN_MS + STEP_MS * (shard * rows + np.arange(rows))).cast(pa.string())
        for device in range(DEVICES):
            for field in range(FIELDS):
                values = (50 + random.normal(0, 0.5, rows).cumsum()).round(2)
                yield device, field, times_ms, pa.array(values).cast(pa.string())


def write_export(file: IO[bytes], rows: int) -> None:
    file.write(b"# DML\n# CONTEXT-DATABASE:moved\n# CONTEXT-RETENTION-POLICY:autogen\n# writing tsm data\n")
    for device, field, times_ms, values in _runs(rows):
        _write_lines(file, f"press,line=l{device:03},site=ulm field{field}=", values, " ", times_ms, "000000\n")
    file.write(f"# writing wal data\npress,line=l000,site=ulm field0=0 {BEGIN_MS}000000\n".encode())


def write_narrow(file: IO[bytes], rows: int) -> None:
    file.write(b"tag,time,value\n")
    for device, field, times_ms, values in _runs(rows):
        _write_lines(file, f"l{device:03}_field{field},", times_ms, ",", values, "\n")


def _write_lines(file: IO[bytes], *parts: str | pa.Array) -> None:
    lines = pc.binary_join_element_wise(*parts, "")
    file.write(lines.buffers()[2][: pc.sum(pc.binary_length(lines)).as_py()])
