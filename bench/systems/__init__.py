"""The databases that can be measured."""

from pathlib import Path

from bench.systems.cluster import EarlierRelease, OtherPython
from bench.systems.duck import DuckDb
from bench.systems.servers import Etcd, InfluxDb, IoTDb, QuestDb
from bench.systems.system import System

BESIDE = {
    "release:FORMAT": "the release that wrote this storage format (2 or later), from the git history",
    "python:PATH": "this release on another interpreter, such as the bin/python of another virtual environment",
    "iotdb:PORT": "an empty Apache IoTDB that you have started on this port of 127.0.0.1",
    "influxdb": "InfluxDB 1.x (Debian package influxdb)",
    "questdb": "QuestDB from Maven Central (needs java and mvn)",
    "etcd": "three members of etcd (Debian package etcd-server, and the extra `peers`)",
    "duckdb": "DuckDB on one thread, reading Parquet files",
}


def system_of(name: str, directory: Path, release_nodes: int) -> System:
    """The system that `--beside` names. It does not run yet."""
    kind, _, argument = name.partition(":")
    if kind == "release":
        return EarlierRelease(directory, int(argument), release_nodes)
    if kind == "python":
        return OtherPython(directory, argument, release_nodes)
    if kind == "iotdb":
        return IoTDb(directory, int(argument))
    return {"influxdb": InfluxDb, "questdb": QuestDb, "etcd": Etcd, "duckdb": DuckDb}[kind](directory)
