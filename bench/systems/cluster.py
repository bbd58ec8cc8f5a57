"""A cluster of this release, or of an earlier one."""

import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack, chdir, suppress
from pathlib import Path
from unittest.mock import patch

import psutil
import psycopg
import pyarrow as pa
from numpy.typing import ArrayLike

from bench.answers import check
from bench.systems.system import Protocol, System, process_cpu_s, wait_for
from iotdb_cluster.cli.local import background_node
from iotdb_cluster.cli.local.cluster import LocalCluster, LocalNode
from iotdb_cluster.client.admin.calls import ask_report
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.formats import NEWEST_FORMAT
from iotdb_cluster.types.status.report import Report

TIMEOUT_MS = 600_000
IDLE_S, IDLE_MS = 5, 150
"""A node that uses less CPU time in so many seconds has finished its work. One with peers needs twice as much."""
_WATCH_S = 1.5
_BUSY_THREAD_S = 0.01
"""A thread that uses so much CPU time while the nodes are watched, and get no request, works in the background."""


class Cluster(System):
    """Node processes with default settings and up to three copies. Only the limit on a query's time is raised."""

    protocols = frozenset({Protocol.CURRENT, Protocol.V2020, Protocol.LINES})
    source_directory = Path(__file__).parents[2]
    """It holds the package that the nodes run."""
    storage_format = NEWEST_FORMAT
    has_ordered_history = True
    """A built history is ordered by series."""
    node_module: str | None = None
    """A module of `source_directory` that the nodes run instead of the package, for example to get smaller limits."""
    local: LocalCluster
    session: Session
    """In the current dialect."""
    session_2020: Session

    def __init__(self, directory: Path, nodes: int) -> None:
        super().__init__(directory)
        self.name = "1 node" if nodes == 1 else f"{nodes} nodes"
        self._nodes = nodes
        self._running = ExitStack()
        self._background: dict[Path, float] = {}
        """The CPU time of the threads that do not count, as it was last seen."""

    def start(self, *, with_gateways: bool = False, with_tls: bool = False, **settings: object) -> None:
        settings.setdefault("query_timeout_ms", TIMEOUT_MS)
        self.local = LocalCluster.open(
            self.directory, node_count=self._nodes, settings=settings, with_gateways=with_gateways, with_tls=with_tls
        )
        self._running.callback(self.local.stop)
        self._start_nodes()
        addresses = [(node.ip, node.client_port) for node in self.local.nodes]
        self.session, self.session_2020 = (
            self._running.enter_context(Session(addresses, timeout_ms=TIMEOUT_MS, time_zone="UTC", dialect=each))
            for each in ("current", "2020")
        )

    def _start_nodes(self) -> None:
        """Start the nodes, and wait until they are ready."""
        if self.node_module is None:
            self.local.start_on_free_ports()
            return
        with chdir(self.source_directory), patch.object(background_node, "command_for", self._command_for):
            self.local.start_on_free_ports()

    def _command_for(self, module: str, *arguments: str) -> list[str]:
        """Return a command that takes a node's code from the current directory."""
        return [sys.executable, "-m", self.node_module or module, *arguments]

    def stop(self) -> None:
        self._running.close()
        self._background = {}

    def restart(
        self, *, empty: bool = False, with_gateways: bool = False, with_tls: bool = False, **settings: object
    ) -> None:
        """Start new processes, which have cold caches and a new peak of memory."""
        self.stop()
        if empty:
            shutil.rmtree(self.directory)
        self.start(with_gateways=with_gateways, with_tls=with_tls, **settings)

    def port(self, protocol: Protocol, database: str) -> int:
        """That of the database's leader, which clients learn from its responses. Collectors know only one gateway."""
        if protocol is Protocol.LINES:
            return self.local.nodes[0].http_port
        return self.leader_of(database).client_port

    @property
    def ca_file(self) -> str:
        """The authority of the nodes' certificates. The cluster must run with TLS."""
        return str(self.local.settings["tls_ca"])

    def connect(self, database: str, node: LocalNode | None = None) -> psycopg.Connection:
        """Connect to the PostgreSQL port of a node, by default the first. The cluster must run with gateways."""
        node = node or self.local.nodes[0]
        login = {"user": "root", "password": "root", "dbname": database, "options": "-c TimeZone=UTC"}
        return psycopg.connect(host=node.ip, port=node.pg_port, autocommit=True, **login)

    def sql_process_id(self) -> int:
        """The process behind that port. It starts with the first connection."""
        children = psutil.Process(self.local.nodes[0].pid).children(recursive=True)
        (process,) = [each for each in children if "iotdb_cluster.apps.standard_sql" in each.cmdline()]
        return process.pid

    def report(self) -> Report:
        node = self.local.nodes[0]
        return wait_for(lambda: ask_report((node.ip, node.meta_port)), f"{node.name} responds")

    def leader_of(self, database: str) -> LocalNode:
        """Create the database, and wait until its header leads it, as it does some seconds after each election."""
        self.session_2020.set_storage_group(f"root.{database}")
        header = wait_for(lambda: self.report().storage_groups.get(f"root.{database}"), "the database is known")
        node = next(node for node in self.local.nodes if node.identifier == header)

        def leads() -> bool:
            report = ask_report((node.ip, node.meta_port))
            return report is not None and any(each.header == each.leader == header for each in report.groups)

        wait_for(leads, f"{node.name} leads its group")
        return node

    def cpu_s_by_node(self) -> list[float]:
        """The CPU time so far of each node that runs."""
        return [process_cpu_s(node.pid) for node in self.local.nodes if node.pid and node.is_running]

    def cpu_s(self) -> float:
        self._background |= _cpu_s_of_threads(self._background)
        return sum(self.cpu_s_by_node()) - sum(self._background.values())

    def leave_out_background(self) -> None:
        """Until the next stop, `cpu_s` leaves out the threads that are busy now. They check files after a start."""
        threads = [thread for node in self.local.nodes for thread in Path(f"/proc/{node.pid}/task").iterdir()]
        before = _cpu_s_of_threads(threads)
        time.sleep(_WATCH_S)
        after = _cpu_s_of_threads(before)
        self._background = {thread: cpu_s for thread, cpu_s in after.items() if cpu_s - before[thread] > _BUSY_THREAD_S}

    def gateway_cpu_s(self) -> float:
        """The CPU time so far of the processes that the nodes have started."""
        children = [child for node in self.local.nodes if node.pid for child in psutil.Process(node.pid).children()]
        return sum(process_cpu_s(child.pid) for child in children)

    def cpu_ms(self, work: Callable[[], object]) -> float:
        before = self.cpu_s()
        work()
        return 1000 * (self.cpu_s() - before)

    def timed(self, sql: str, *, v2020: bool = False) -> tuple[pa.Table, float]:
        """The answer to a query, and the nodes' CPU time for it in milliseconds."""
        before = self.cpu_s()
        with (self.session_2020 if v2020 else self.session).query(sql) as result:
            answer = result.to_arrow()
        return answer, 1000 * (self.cpu_s() - before)

    def query_ms(
        self, sql: str, expected: ArrayLike | Callable[[pa.Table], bool], *, v2020: bool = False
    ) -> float | None:
        """The nodes' CPU time for a query, whose answer must be right. None if an earlier release refuses it."""
        try:
            answer, took_ms = self.timed(sql, v2020=v2020)
        except RequestError:
            if isinstance(self, EarlierRelease):
                return None
            raise
        if not callable(expected):
            check(answer, expected, sql)
        elif not expected(answer):
            raise AssertionError(f"{sql} was answered with {answer}")
        return took_ms

    def required_query_ms(self, sql: str, expected: ArrayLike | Callable[[pa.Table], bool]) -> float:
        """As `query_ms`, for a time that goes into a sum or a ratio."""
        took_ms = self.query_ms(sql, expected)
        if took_ms is None:
            raise SystemExit(f"{self.name} refuses {sql}: run this workload beside a later release")
        return took_ms

    def flush(self) -> None:
        """Write the points in memory to files, and wait for the compactions that follow."""
        self.session.execute("FLUSH")
        self.wait_until_idle()

    def wait_until_idle(self) -> None:
        idle_ms = IDLE_MS * len(self.local.nodes) * (1 if len(self.local.nodes) == 1 else 2)
        wait_for(lambda: self.cpu_ms(lambda: time.sleep(IDLE_S)) < idle_ms, "the nodes are idle", 3_600)

    def peak_mb(self) -> float:
        """The most memory that a node has used since its start."""
        statuses = "".join(Path(f"/proc/{node.pid}/status").read_text() for node in self.local.nodes)
        return max(map(int, re.findall(r"VmHWM:\s*(\d+)", statuses))) / 1024

    def data_bytes(self) -> int:
        """The size of one node's data files and schemas, without its log."""
        return sum(
            path.stat().st_size for path in (self.local.nodes[0].directory / "data").rglob("*") if path.is_file()
        )


def _cpu_s_of_threads(threads: Iterable[Path]) -> dict[Path, float]:
    """The CPU time so far of those threads that still run, given their directories in /proc."""
    times = {}
    for thread in threads:
        with suppress(FileNotFoundError, ProcessLookupError):
            times[thread] = int((thread / "schedstat").read_text().split()[0]) / 1e9
    return times


class EarlierRelease(Cluster):
    """Nodes of the last release that wrote a storage format, or of another commit with that format."""

    def __init__(self, directory: Path, storage_format: int, nodes: int, commit: str | None = None) -> None:
        from tests.upgrade.releases import COMMITS, Release

        if storage_format < 2 or storage_format not in COMMITS:
            raise SystemExit(f"release:{storage_format} cannot be measured: choose a format from 2 to {max(COMMITS)}")
        super().__init__(directory / "cluster", nodes)
        release = Release.unpacked(storage_format, directory, commit)
        self.name = f"{self.name} of {commit or release.version}"
        self.storage_format = storage_format
        self.source_directory = release.tree

    def _start_nodes(self) -> None:
        if "pg_port" not in (self.source_directory / "conf/iotdb-cluster.yaml").read_text():
            # A release refuses a setting that it does not know.
            for file in self.directory.glob("node*/conf/iotdb-cluster.yaml"):
                file.write_text(re.sub(r"(?m)^pg_port: .*\n", "", file.read_text()))
        with (
            chdir(self.source_directory),
            patch.dict(os.environ, PYTHONPATH=str(self.source_directory)),
            # Otherwise the nodes would run this release, like their parent.
            patch.object(background_node, "command_for", self._command_for),
        ):
            # Not `start_on_free_ports`: it requires a `pg_port`, and would write that setting again.
            self.local.start()
        self.local.wait_until_ready(TIMEOUT_MS / 1000)


class Unconverted(Cluster):
    """Nodes of this release, whose built history is not ordered by series, like one from before format 10."""

    has_ordered_history = False

    def __init__(self, directory: Path, nodes: int) -> None:
        super().__init__(directory, nodes)
        self.name = f"{self.name}, unconverted"


class OtherPython(Cluster):
    """Nodes of this release on another interpreter, which has the project's dependencies."""

    def __init__(self, directory: Path, interpreter: str, nodes: int) -> None:
        if shutil.which(interpreter) is None:
            raise SystemExit(f"python:{interpreter} is no program: name the bin/python of a virtual environment")
        super().__init__(directory, nodes)
        self._interpreter = interpreter
        command = [interpreter, "-c", "import sys; print(*sys.version_info[:2], sep='.')"]
        self.name = f"{self.name} on Python {subprocess.check_output(command, text=True).strip()}"

    def _start_nodes(self) -> None:
        with (
            patch.object(sys, "executable", self._interpreter),
            patch.dict(os.environ, PYTHONPATH=str(self.source_directory)),
        ):
            super()._start_nodes()
