"""Known mistakes in the joining of requests. Each breaks a rule of docs/internals/writes.md, "Joined requests"."""

import numpy as np

from iotdb_cluster.columns.block_rows import chosen_rows, merged_blocks
from iotdb_cluster.columns.blocks import ENDS
from iotdb_cluster.server.requests.ingest import joining, layout
from iotdb_cluster.server.requests.ingest.joining import errors_by_request
from tests.sim.bugs.group.bugs import Bug


def only_the_sender_hears_of_errors(refused, requests):
    """The other requests of a batch are acknowledged, whatever became of their rows."""
    first, *others = errors_by_request(refused, requests)
    return [first, *({} for _ in others)]


def merged_rows_keep_their_old_positions(blocks):
    """The rows are sorted by device, but their positions are not. So errors reach other rows and other requests."""
    block, rows = merged_blocks(blocks)
    return block, np.sort(rows)


def merging_keeps_one_row_of_each_device(blocks):
    """All other rows of a device are acknowledged, but not written."""
    block, rows = merged_blocks(blocks)
    last_rows = np.frombuffer(block.row_ends, ENDS) - 1
    return chosen_rows(block, last_rows), rows[last_rows]


def _bug(module, attribute, replacement):
    return Bug(replacement.__name__, module, attribute, replacement, 3)


BUGS = [
    _bug(joining, "errors_by_request", only_the_sender_hears_of_errors),
    _bug(layout, "merged_blocks", merged_rows_keep_their_old_positions),
    _bug(layout, "merged_blocks", merging_keeps_one_row_of_each_device),
]
