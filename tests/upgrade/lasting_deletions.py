"""Runs a node that does not rewrite a file for its number of deletions: `lasting_deletions.py NODE_ARGUMENTS...`.

An ordinary node ends a deletion with listed time ranges right after its flush. This one keeps the state of that moment.
"""

import sys
from functools import partial

from iotdb_cluster.__main__ import main
from iotdb_cluster.cluster.controllers.startup import group_maker

if __name__ == "__main__":
    group_maker.StoreSettings = partial(group_maker.StoreSettings, compact_at_deletions=1_000_000)
    sys.exit(main(sys.argv[1:]))
