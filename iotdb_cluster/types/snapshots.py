"""Snapshots of groups as the interface describes them."""

from dataclasses import dataclass

from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.schema import TimeseriesSchema


@dataclass(frozen=True, slots=True)
class RemoteFile:
    """A file of another node, to be fetched by `readFile`. `md5` is empty or has 16 bytes."""

    source: Node
    md5: bytes
    path: str
    start_times: tuple[tuple[str, int], ...] = ()
    end_times: tuple[tuple[str, int], ...] = ()
    with_modification: bool = False
    historical_versions: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True)
class FileSnapshot:
    """Series and files of one slot."""

    schemas: tuple[TimeseriesSchema, ...] = ()
    files: tuple[RemoteFile, ...] = ()


@dataclass(frozen=True, slots=True)
class DataSnapshot:
    """A snapshot of a data group up to `last_index`.

    `extension` holds our own bytes, which follow those of IoTDB 0.10.
    """

    slots: tuple[tuple[int, FileSnapshot], ...]
    last_index: int
    last_term: int
    extension: bytes = b""


@dataclass(frozen=True, slots=True)
class MetaSnapshot:
    """A snapshot of the meta group.

    `entries` are encoded log entries. `extension` holds our own bytes, which follow those of IoTDB 0.10.
    """

    entries: tuple[bytes, ...]
    databases: tuple[str, ...]
    extension: bytes = b""
