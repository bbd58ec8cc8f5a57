"""Gives a directory to a new node, and keeps the files of the earlier one in a subdirectory. Nothing is deleted."""

import re
from collections.abc import Iterator, Sequence
from itertools import count

from iotdb_cluster.storage.logstore.identity import IDENTITY_FILE, Identity, encode_identity
from iotdb_cluster.types.damage import is_known_to_exist
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.identity import NodeId

OWN_DIRECTORIES = ("raft", "data", "repair", "damaged")
"""The subdirectories that belong to the identity of a node, unlike its configuration and its log messages.

The Raft log is moved first. After a crash, the earlier node then cannot take part without its data.
"""
OWN_FILES = (IDENTITY_FILE, *OWN_DIRECTORIES)

_EARLIER_NODE = re.compile(r"left-[\w-]+")


def has_files_of_node(disk: Disk) -> bool:
    return any(map(disk.exists, OWN_FILES))


def earlier_nodes(disk: Disk) -> list[str]:
    """Return the subdirectories that hold the files of earlier nodes of this directory."""
    return [name for name in disk.list_directory("") if _EARLIER_NODE.fullmatch(name)]


def earlier_stores(disk: Disk) -> list[str]:
    """Return the directories of the data groups that earlier nodes have left in this node's directory."""
    parents = [f"{name}/data" for name in earlier_nodes(disk) if is_known_to_exist(disk, f"{name}/data")]
    stores = [(parent, name) for parent in parents for name in disk.list_directory(parent)]
    return [f"{parent}/{name}" for parent, name in stores if name.removeprefix("-").isdecimal()]


def is_partly_aside(disk: Disk, identifier: NodeId) -> bool:
    """Tell whether a crash has interrupted `set_node_aside` while it moved this node's files into a subdirectory.

    No new log may be created then, because the remaining files would go to a second subdirectory.
    """
    return not disk.exists("raft") and disk.exists(next(_names(identifier)))


def set_node_aside(disk: Disk, earlier: NodeId | None, successor: Identity) -> str:
    """Move the earlier node's files into a subdirectory, write the successor's identity, and return the subdirectory.

    After a crash, a second call continues with the same subdirectory.

    `earlier` is None if the identity is missing or damaged. No node may use the directory meanwhile.
    """
    assert successor.joins, "a new cluster at the address of a member would be a second one"
    present = [name for name in OWN_DIRECTORIES if disk.exists(name)]
    aside = _destination(disk, earlier, present)
    for name in present:
        disk.rename(name, f"{aside}/{name}")
    has_identity = disk.exists(IDENTITY_FILE)
    if has_identity and earlier is not None:
        # A copy leaves no moment without an identity, in which the directory would look new.
        disk.write_durably(f"{aside}/{IDENTITY_FILE}", disk.read(IDENTITY_FILE))
    elif has_identity:
        disk.rename(IDENTITY_FILE, f"{aside}/{IDENTITY_FILE}")
    disk.write_durably(IDENTITY_FILE, encode_identity(successor))
    return aside


def _destination(disk: Disk, earlier: NodeId | None, present: Sequence[str]) -> str:
    """Choose the subdirectory for an earlier node's files: the first one in which no file would be replaced.

    If an interrupted call has already moved all directories into a subdirectory and copied the identity there, return
    that one.
    """
    names = _names(earlier)
    previous, aside = None, next(names)
    while any(disk.exists(f"{aside}/{name}") for name in (IDENTITY_FILE, *present)):
        previous, aside = aside, next(names)
    if previous is None or present or disk.exists(aside) or not disk.exists(IDENTITY_FILE):
        return aside
    is_copied = disk.read(f"{previous}/{IDENTITY_FILE}") == disk.read(IDENTITY_FILE)
    return previous if is_copied else aside


def _names(earlier: NodeId | None) -> Iterator[str]:
    name = f"left-{'unknown' if earlier is None else earlier}"
    yield name
    yield from (f"{name}-{number}" for number in count(1))
