"""The servers of other projects. They listen on the loopback address only, and report nothing to their makers."""

import json
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from urllib.request import urlopen

import psycopg

from bench.systems.system import Protocol, System, process_cpu_s, wait_for
from bench.writers import LOOPBACK, delete_databases

QUESTDB = "9.3.4"


class IoTDb(System):
    """An Apache IoTDB that runs already."""

    name = "Apache IoTDB"
    protocols = frozenset({Protocol.CURRENT})

    def __init__(self, directory: Path, port: int) -> None:
        super().__init__(directory)
        self._port = port

    def start(self) -> None:
        try:
            socket.create_connection((LOOPBACK, self._port)).close()
        except OSError as error:
            raise SystemExit(f"port {self._port}: {error}. Start Apache IoTDB on an empty directory first") from None

    def stop(self) -> None:
        """Whoever started it stops it."""

    def delete(self, databases: Sequence[str]) -> None:
        """Each database keeps memory. With those of several runs, IoTDB could not allocate a region for a new one."""
        delete_databases(self._port, databases)


class _Server(System):
    """Processes that are started here."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        directory.mkdir()
        self._running = ExitStack()

    def stop(self) -> None:
        self._running.close()

    def _spawn(self, command: Sequence[str], package: str, settings: Mapping[str, str]) -> int:
        """Start a process, and return its id."""
        _require(command[0], package)
        with (self.directory / "output.txt").open("ab") as output:
            process = subprocess.Popen(command, stdout=output, stderr=output, env={**os.environ, **settings})
        self._running.callback(process.wait)
        self._running.callback(process.kill)
        return process.pid


class InfluxDb(_Server):
    name = "InfluxDB"
    protocols = frozenset({Protocol.LINES})

    def start(self, *, snapshots_at_once: bool = False, compacts_at_once: bool = False) -> None:
        """With `snapshots_at_once`, a shard is flushed seconds after its last write.

        With `compacts_at_once`, it is then fully compacted, too.
        """
        self._port, rpc = _free_ports(2)
        settings = {
            "INFLUXDB_REPORTING_DISABLED": "true",
            "INFLUXDB_BIND_ADDRESS": f"{LOOPBACK}:{rpc}",
            "INFLUXDB_META_DIR": f"{self.directory}/meta",
            "INFLUXDB_DATA_DIR": f"{self.directory}/data",
            "INFLUXDB_DATA_WAL_DIR": f"{self.directory}/wal",
            "INFLUXDB_DATA_QUERY_LOG_ENABLED": "false",
            "INFLUXDB_MONITOR_STORE_ENABLED": "false",
            "INFLUXDB_HTTP_BIND_ADDRESS": f"{LOOPBACK}:{self._port}",
            "INFLUXDB_HTTP_LOG_ENABLED": "false",
        }
        if snapshots_at_once or compacts_at_once:
            settings["INFLUXDB_DATA_CACHE_SNAPSHOT_WRITE_COLD_DURATION"] = "2s"
        if compacts_at_once:
            settings["INFLUXDB_DATA_COMPACT_FULL_WRITE_COLD_DURATION"] = "3s"
        self._pid = self._spawn(["influxd"], "influxdb", settings)
        wait_for(lambda: self.create_database("bench"), "InfluxDB responds")

    def create_database(self, name: str) -> bytes:
        return _http(self._port, f"/query?q=CREATE+DATABASE+{name}", b"")

    def compacted_bytes(self, database: str, batches: Iterable[bytes], points: int) -> int:
        """Write lines with timestamps in milliseconds to one new shard, and return the size of its compacted file."""
        _http(self._port, f"/query?q=CREATE+DATABASE+{database}+WITH+SHARD+DURATION+5200w", b"")
        for lines in batches:
            _http(self._port, f"/write?db={database}&precision=ms", lines)
        counts = json.loads(_http(self._port, f"/query?db={database}&q=SELECT+count(*)+FROM+/./"))["results"][0]
        assert points == sum(sum(series["values"][0][1:]) for series in counts["series"]), "InfluxDB has all points"

        def compacted_size() -> int | None:
            is_flushed = self.has_snapshot(database)
            files = list(self.directory.glob(f"data/{database}/*/*/*.tsm*"))
            return files[0].stat().st_size if is_flushed and [file.suffix for file in files] == [".tsm"] else None

        return wait_for(compacted_size, f"InfluxDB has compacted {database}")

    def has_snapshot(self, database: str) -> bool:
        """Tell whether all points of a database have left the write-ahead log for a data file."""
        return not any(log.stat().st_size for log in self.directory.glob(f"wal/{database}/*/*/*.wal"))

    def cpu_s(self) -> float:
        return process_cpu_s(self._pid)


class QuestDb(_Server):
    name = "QuestDB"
    protocols = frozenset({Protocol.LINES})

    def start(self) -> None:
        jar = Path.home() / f".m2/repository/org/questdb/questdb/{QUESTDB}/questdb-{QUESTDB}.jar"
        if not jar.exists():
            _require("mvn", "maven")
            artifact = f"-Dartifact=org.questdb:questdb:{QUESTDB}"
            subprocess.run(["mvn", "-q", "-B", "dependency:get", "-Dtransitive=false", artifact], check=True)
        ports = dict(zip(("HTTP", "HTTP_MIN_NET", "LINE_TCP_NET", "PG_NET"), _free_ports(4), strict=True))
        self._port = ports["HTTP"]
        self._pg_port = ports["PG_NET"]
        settings = {f"QDB_{name}_BIND_TO": f"{LOOPBACK}:{port}" for name, port in ports.items()}
        opens = ["--add-opens=java.base/java.lang=ALL-UNNAMED", "--add-exports=java.base/jdk.internal.math=ALL-UNNAMED"]
        command = ["java", *opens, "-cp", str(jar), "io.questdb.ServerMain", "-d", str(self.directory)]
        self._pid = self._spawn(command, "default-jre-headless", settings | {"QDB_TELEMETRY_ENABLED": "false"})
        wait_for(lambda: _http(self._port, "/exec?query=SELECT+1"), "QuestDB responds")

    def cpu_s(self) -> float:
        return process_cpu_s(self._pid)

    def connect(self) -> psycopg.Connection:
        """Connect to its PostgreSQL port, with the login of a new installation."""
        return psycopg.connect(host=LOOPBACK, port=self._pg_port, user="admin", password="quest", autocommit=True)


class Etcd(_Server):
    """Three members. `port` is that of their leader, and `follower_port` that of another one."""

    name = "etcd"
    protocols = frozenset({Protocol.ETCD})

    def start(self) -> None:
        ports, self._pids = _free_ports(6), []
        urls = [f"http://{LOOPBACK}:{port}" for port in ports]
        for number, (client, peer) in enumerate(zip(urls[:3], urls[3:], strict=True)):
            settings = {
                "ETCD_NAME": f"m{number}",
                "ETCD_DATA_DIR": f"{self.directory}/m{number}",
                "ETCD_INITIAL_CLUSTER": ",".join(f"m{at}={url}" for at, url in enumerate(urls[3:])),
                "ETCD_LISTEN_CLIENT_URLS": client,
                "ETCD_ADVERTISE_CLIENT_URLS": client,
                "ETCD_LISTEN_PEER_URLS": peer,
                "ETCD_INITIAL_ADVERTISE_PEER_URLS": peer,
            }
            self._pids.append(self._spawn(["etcd"], "etcd-server", settings))
        (self._port,) = wait_for(
            lambda: [port for port in ports[:3] if b"\netcd_server_is_leader 1" in _http(port, "/metrics")],
            "etcd has a leader",
        )
        self.follower_port = next(port for port in ports[:3] if port != self._port)

    def cpu_s(self) -> float:
        return sum(map(process_cpu_s, self._pids))


class Floor(_Server):
    """The bare program of `floor_server`, as one process or as a leader with two followers."""

    name = "floor"
    protocols = frozenset({Protocol.CURRENT, Protocol.LINES})

    def __init__(self, directory: Path, nodes: int) -> None:
        super().__init__(directory)
        self._nodes = nodes
        self._flushed_points = 0

    def start(self) -> None:
        ports, self._pids = _free_ports(self._nodes), []
        self._port, self.follower_port = ports[0], ports[-1]
        for port in ports:
            (self.directory / str(port)).mkdir()
            role = ["leader", *ports[1:]] if port == self._port else ["follower", self._port]
            command = [sys.executable, Path(__file__).parents[1] / "floor_server.py", self.directory / str(port), port]
            self._pids.append(self._spawn(list(map(str, command + role)), "python3", {}))
        for port in ports:
            wait_for(partial(_http, port, "/flush", b""), "the floor responds")

    def flush(self) -> None:
        self._flushed_points += int(_http(self._port, "/flush", b""))

    def check_count(self, expected: int) -> None:
        """Compare the number of points that were flushed since the last check."""
        points, self._flushed_points = self._flushed_points, 0
        assert expected == points, f"the floor has stored {points} of {expected} points"

    def cpu_s(self) -> float:
        return sum(map(process_cpu_s, self._pids))


def _require(program: str, package: str) -> None:
    if shutil.which(program) is None:
        raise SystemExit(f"{program} is not installed: install the Debian package {package}")


def _http(port: int, path: str, body: bytes | None = None) -> bytes:
    with urlopen(f"http://{LOOPBACK}:{port}{path}", body, timeout=60) as response:
        return bytes(response.read())


def _free_ports(count: int) -> list[int]:
    with ExitStack() as held:
        return [held.enter_context(socket.create_server((LOOPBACK, 0))).getsockname()[1] for _ in range(count)]
