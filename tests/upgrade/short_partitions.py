"""Runs a node whose partitions are so short that a few points fill many: `short_partitions.py CELLS NODE_ARGUMENTS...`.

No setting offers that. Release 0.7.0 runs this file, too, so it imports nothing from the tests.
"""

import sys
from dataclasses import fields
from functools import partial

from iotdb_cluster.__main__ import main
from iotdb_cluster.cluster.controllers.startup import group_maker


def shorten_partitions(cells, **more):
    """Each kind of device also gets its own files. Settings that this release lacks are left out."""
    settings = {"partition_cells": cells, "compacted_max_cells": 2 * cells, "kind_cells": 1, **more}
    known = {field.name for field in fields(group_maker.StoreSettings)}
    own = {name: value for name, value in settings.items() if name in known}
    group_maker.StoreSettings = partial(group_maker.StoreSettings, **own)


if __name__ == "__main__":
    # Tests count the files that such a node keeps, so it orders no span. `quick_ordering.py` does.
    shorten_partitions(int(sys.argv[1]), ordering_bytes=0)
    sys.exit(main(sys.argv[2:]))
