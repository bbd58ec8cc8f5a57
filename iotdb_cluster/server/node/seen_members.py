"""Remembers the addresses of the members that this node has seen, also after their removal.

The meta log keeps only the identifier of a removed node. With the address, `remove --if-needed` can tell the address of
a removed node from a mistyped address. The file is only a hint: without it, that command fails, and nothing else
changes.
"""

import json
from collections.abc import Iterable
from dataclasses import astuple
from pathlib import Path

from iotdb_cluster.system.new_files import write_file
from iotdb_cluster.types.identity import Node, NodeId

SEEN_FILE = "seen_members"
SEEN_MAX_COUNT = 256


class SeenMembers:
    """The list of the last `SEEN_MAX_COUNT` members that this node has seen, stored in a file.

    One thread adds to it; any may read `nodes`.
    """

    def __init__(self, data_dir: Path) -> None:
        self._file = data_dir / SEEN_FILE
        self.nodes = self._read()
        """The members that were seen, oldest first. The tuple is replaced, never changed."""

    def note(self, members: Iterable[Node]) -> None:
        """Add the members that are new, and write the file. After an `OSError`, the next call tries again.

        Only the newest `SEEN_MAX_COUNT` members are kept. Without a new member, nothing is written.
        """
        new = [node for node in members if node not in self.nodes]
        if new:
            nodes = (*self.nodes, *new)[-SEEN_MAX_COUNT:]
            write_file(self._file, json.dumps([astuple(node) for node in nodes]).encode())
            self.nodes = nodes

    def _read(self) -> tuple[Node, ...]:
        try:
            rows = json.loads(self._file.read_bytes())[-SEEN_MAX_COUNT:]
            return tuple(Node(str(ip), int(meta), NodeId(int(number)), int(data)) for ip, meta, number, data in rows)
        except OSError, ValueError, TypeError, KeyError, OverflowError, RecursionError:
            return ()
