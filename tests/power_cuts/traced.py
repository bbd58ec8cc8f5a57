"""The node that strace follows: `python -m tests.power_cuts.traced FORMAT MISSING_SYNC NODE_ARGUMENTS...`.

It reads formats up to FORMAT, and leaves out the syncs that `planted.py` names, unless that argument is empty.
Its partitions and pages are short, so that the few points of a run change many pages of the catalog.
"""

import sys

from iotdb_cluster.__main__ import main
from iotdb_cluster.cluster.metagroup.peers import introductions
from tests.power_cuts.planted import MISSING_SYNCS
from tests.upgrade.short_partitions import shorten_partitions

if __name__ == "__main__":
    newest_format, missing_sync, *arguments = sys.argv[1:]
    introductions.NEWEST_FORMAT = int(newest_format)
    if missing_sync:
        MISSING_SYNCS[missing_sync]()
    shorten_partitions(20_000, page_files=2)
    sys.exit(main(arguments))
