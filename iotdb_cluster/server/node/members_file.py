"""Keeps the file `members` up to date. Programs on the same machine read it through `network/local_node.py`."""

import threading
from pathlib import Path

import structlog

from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.protocol.network.local_node import MEMBERS_FILE, members_text
from iotdb_cluster.server.node.seen_members import SeenMembers
from iotdb_cluster.system.new_files import write_file
from iotdb_cluster.types.identity import Node

log = structlog.get_logger()

POLL_S = 1.0
RETRY_S = 60.0


def keep_members_file(data_dir: Path, cluster: ClusterView, seen: SeenMembers, is_stopping: threading.Event) -> None:
    """Write the cluster's members to the file `members` whenever they change.

    This runs in its own thread until the stop.
    """
    written: tuple[Node, ...] = ()
    while not is_stopping.wait(POLL_S):
        # After a start, the node passes through earlier lists while it applies its log.
        if cluster.member is None or not cluster.member.is_up_to_date:
            continue
        members = cluster.state.nodes
        if members == written:
            continue
        try:
            seen.note(members)
            write_file(data_dir / MEMBERS_FILE, f"{members_text(members)}\n".encode())
        except OSError as error:
            log.warning("members_file_not_written", why=str(error))
            is_stopping.wait(RETRY_S)
        else:
            written = members
