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
    """A data group up to `last_index`. `extension` follows the mirrored bytes."""

    slots: tuple[tuple[int, FileSnapshot], ...]
    last_index: int
    last_term: int
    extension: bytes = b""


@dataclass(frozen=True, slots=True)
class MetaSnapshot:
    """The meta group. `entries` are encoded log entries; `extension` follows the mirrored bytes."""

    entries: tuple[bytes, ...]
    databases: tuple[str, ...]
    extension: bytes = b""
