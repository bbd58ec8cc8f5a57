"""The databases that can be measured."""

from pathlib import Path

from bench.systems.cluster import EarlierRelease
from bench.systems.duck import DuckDb
from bench.systems.servers import Etcd, InfluxDb, IoTDb, QuestDb
from bench.systems.system import System

BESIDE = {
    "release:FORMAT": "the release that wrote this storage format (2 or later), from the git history",
    "iotdb:PORT": "an empty Apache IoTDB that you have started on this port of 127.0.0.1",
    "influxdb": "InfluxDB 1.x (Debian package influxdb)",
    "questdb": "QuestDB from Maven Central (needs java and mvn)",
    "etcd": "three members of etcd (Debian package etcd-server, and the extra `peers`)",
    "duckdb": "DuckDB on one thread, reading Parquet files",
}


def system_of(name: str, directory: Path, release_nodes: int) -> System:
    """The system that `--beside` names. It does not run yet."""
    kind, _, number = name.partition(":")
    if kind == "release":
        return EarlierRelease(directory, int(number), release_nodes)
    if kind == "iotdb":
        return IoTDb(directory, int(number))
    return {"influxdb": InfluxDb, "questdb": QuestDb, "etcd": Etcd, "duckdb": DuckDb}[kind](directory)
