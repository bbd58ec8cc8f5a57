"""The databases that can be measured."""

from pathlib import Path

from bench.systems.clickhouse import ClickHouse
from bench.systems.cluster import EarlierRelease, OtherPython, Unconverted
from bench.systems.duck import DuckDb
from bench.systems.servers import Etcd, Floor, InfluxDb, IoTDb, QuestDb
from bench.systems.system import System

BESIDE = {
    "release:FORMAT": "the release that wrote this storage format (2 or later), from the git history",
    "release:FORMAT@COMMIT": "another commit that writes this format",
    "unconverted": "this release on a built history that is not ordered by series",
    "python:PATH": "this release on another interpreter, such as the bin/python of another virtual environment",
    "floor": "a bare Python program that only receives, syncs and stores the requests of one client",
    "iotdb:PORT": "an empty Apache IoTDB that you have started on this port of 127.0.0.1",
    "influxdb": "InfluxDB 1.x (Debian package influxdb)",
    "questdb": "QuestDB from Maven Central (needs java and mvn)",
    "etcd": "three members of etcd (Debian package etcd-server, and the extra `bench`)",
    "duckdb": "DuckDB on one thread, reading Parquet files",
    "clickhouse": "ClickHouse on one thread, in this process (the extra `peers`)",
}


def system_of(name: str, directory: Path, release_nodes: int) -> System:
    """The system that `--beside` names. It does not run yet."""
    kind, _, argument = name.partition(":")
    if kind == "release":
        storage_format, _, commit = argument.partition("@")
        return EarlierRelease(directory, int(storage_format), release_nodes, commit or None)
    if kind == "unconverted":
        return Unconverted(directory, release_nodes)
    if kind == "python":
        return OtherPython(directory, argument, release_nodes)
    if kind == "floor":
        return Floor(directory, release_nodes)
    if kind == "iotdb":
        return IoTDb(directory, int(argument))
    plain = {"influxdb": InfluxDb, "questdb": QuestDb, "etcd": Etcd, "duckdb": DuckDb, "clickhouse": ClickHouse}
    return plain[kind](directory)
