"""Computes *marks*: digests of the list of a database's files and deletions, from the oldest up to some timestamp.

If two offers of files have the same mark, a copy need not compare anything up to its timestamp.
"""

import hashlib
import json
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import accumulate
from operator import attrgetter

from iotdb_cluster.protocol.payloads.periods import HistoryMark
from iotdb_cluster.storage.timeseries.history.periods import KEY_BYTES, deletions_of
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent, deletion_json
from iotdb_cluster.types.precision import GREATEST_TIME

MARK_STEPS = (8, 64, 512, 4_096)
"""The steps, in numbers of files, at which marks are computed: at the last two multiples of each step.

So a later offer, which has more files, repeats some of the marks.
"""

MARK_MAX_COUNT = 2 * len(MARK_STEPS) + 1

_TIME_ORDER = attrgetter("min_time", "digest")


def marks_of(database: DatabaseContent, all_deletions: Sequence[Deletion]) -> Iterator[HistoryMark]:
    """Yield the marks of a database, oldest first. Each is a digest of the list of its files and deletions up to a
    timestamp.

    The last one covers the whole database, and no file has points on both sides of a mark.
    """
    files = sorted(database.files, key=_TIME_ORDER)
    deletions = deletions_of(database.path, all_deletions)
    reach = list(accumulate([file.max_time for file in files], max))
    borders = [0, *(count for count in range(1, len(files)) if reach[count - 1] < files[count].min_time)]
    wanted = [max(0, len(files) // step - back) * step for step in MARK_STEPS for back in (0, 1)]
    counts = sorted({borders[bisect_right(borders, count) - 1] for count in wanted} - {0})
    of_files = hashlib.blake2b(digest_size=KEY_BYTES)
    done = 0
    for count, last in [*((count, reach[count - 1]) for count in counts), (len(files), GREATEST_TIME)]:
        of_files.update(
            b"".join([b"%b %d %d," % (each.digest, each.version, each.clean) for each in files[done:count]])
        )
        done = count
        digest = of_files.copy()
        digest.update(json.dumps([deletion_json(each) for each in deletions if each.since <= last]).encode())
        yield HistoryMark(database.path, last, digest.digest())
