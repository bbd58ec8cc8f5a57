"""Two clusters on loopback, and `iotdb-cluster pipe` as a process between them."""

import os
import shlex
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import datetime
from itertools import count

from iotdb_cluster.client.session import Session
from tests.certificates import as_settings
from tests.nodes.rig import one_node
from tests.process.conftest import COMMAND, wait_for
from tests.project.followers import COUNTS, count_by_hour, hourly_counts

SOURCE, TARGET = "root.plant", "root.ulm"
EIGHT = 1_772_352_000_000
"""2026-03-01T08:00:00Z."""


class Site(Session):
    """A session of `root` at one side of a pipe."""

    def __init__(self, nodes, database, **options):
        super().__init__(nodes, timeout_ms=60_000, time_zone="UTC", dialect="current", **options)
        self.addresses = nodes
        self.nodes = ",".join(f"{host}:{port}" for host, port in nodes)
        self.database = database

    def put(self, series, times, value=1.5):
        device, _, name = series.rpartition(".")
        self.insert_rows([(f"{self.database}.{device}", at, [name], [value]) for at in times])

    def delete(self, series, first, last):
        self.execute(f"DELETE FROM {self.database}.{series} WHERE time >= {first} AND time <= {last}")

    def rows(self, statement):
        with self.query(statement) as result:
            return result.to_arrow().to_pylist()

    def content(self):
        """The value of each series and time. The paths lack the database."""
        with self.query(f"SELECT ** FROM {self.database}") as result:
            names = [path.removeprefix(f"{self.database}.") for path in result.columns]
            cells = [((name, at), value) for at, *values in result for name, value in zip(names, values, strict=True)]
        return {point: value for point, value in cells if value is not None}

    def count_by_hour(self):
        count_by_hour(self, self.database)

    def wait_for_counts(self, points):
        """Wait until the query of `count_by_hour` has counted exactly these points."""
        with Site(self.addresses, COUNTS) as results:
            wait_for(lambda: hourly_counts(points) == results.content(), "the query has counted all points", 60)

    @contextmanager
    def collecting(self, series):
        """A client writes to a series meanwhile. Yields the acknowledged points, which are complete afterwards."""
        points = {}
        stop = threading.Event()

        def collect():
            with Site(self.addresses, self.database) as collector:
                for at in count(EIGHT + 100_000):
                    collector.put(series, [at], at / 8)
                    points[series, at] = at / 8
                    if stop.wait(0.05):
                        return

        with ThreadPoolExecutor() as pool:
            collected = pool.submit(collect)
            try:
                yield points
            finally:
                stop.set()
            collected.result()

    def wait_until_delivered(self):
        """Wait until the pipe from this side has sent all that was acknowledged so far."""
        now_s = time.time()

        def is_delivered():
            times = [row["DeliveredUntil"] for row in self.rows("SHOW PIPES DETAILS")]
            return any(each and datetime.fromisoformat(each).timestamp() > now_s for each in times)

        wait_for(is_delivered, "the pipe has caught up")


@contextmanager
def site(directory, database, files=None, **settings):
    """A cluster of one node in this process. With the `files` of a certificate, it requires TLS."""
    settings |= as_settings(files) | {"peer_tls": "off"} if files else {}
    options = {"ca_file": files["ca_file"]} if files else {}
    with (
        one_node(directory, enable_auto_create_schema=True, **settings) as node,
        Site([node.client_address], database, **options) as session,
    ):
        yield session


def pipe_line(edge, centre, flags=""):
    return f"iotdb-cluster pipe ulm --node {edge} --database {SOURCE} --to {centre} --as {TARGET} {flags}"


class Command:
    """A command line that begins with `iotdb-cluster`. It runs in `directory`, which also gets its output."""

    def __init__(self, directory, line, **environment):
        line, _, source = line.partition(" < ")
        program, *words = shlex.split(line)
        assert "iotdb-cluster" == program
        self._file = directory / f"command-{len(list(directory.glob('command-*.txt')))}.txt"
        with self._file.open("wb") as output, (directory / (source or os.devnull)).open("rb") as typed:
            self.process = subprocess.Popen(
                [*COMMAND, *words],
                cwd=directory,
                env=os.environ | environment,
                stdin=typed,
                stdout=output,
                stderr=output,
            )

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    @property
    def output(self):
        return self._file.read_text()

    def wait_for(self, text):
        wait_for(lambda: text in self.output or self.process.poll() is not None, text)
        assert text in self.output

    def ends_with(self, status):
        """Wait for its exit, and return its output."""
        with self:
            assert status == self.process.wait(180), self.output
        return self.output


@contextmanager
def sending(directory, line, **environment):
    """A sender runs meanwhile. Then it gets SIGTERM, and must end cleanly."""
    with Command(directory, line, **environment) as sender:
        yield sender
        sender.process.terminate()
        sender.ends_with(0)
