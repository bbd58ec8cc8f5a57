"""Turns the time ranges that a `DeleteTimesPlan` lists into the deletions of a store.

The result depends on the plan and the schema alone, so all replicas agree.
"""

from collections.abc import Iterable, Iterator, Sequence

from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.schema.branches import NO_BRANCH
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.types.buckets import Buckets, bucket_of, is_in
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.span_lists import DeletedTimes

_PLAIN_DELETIONS_MAX = 64
"""The number of items from which even those with a single time range become deletions with a list.

Compaction rewrites the files of such deletions at once, which ends them. For a few single ranges that is not worth it.
"""


def existing_series(
    tree: SchemaTree, database: str, deleted: Iterable[DeletedTimes], buckets: Buckets | None
) -> list[DeletedTimes]:
    """Reduce the items of a plan to the series that a store has in these buckets of a database."""
    existing = []
    for each in deleted:
        device = tree.devices.get(each.device)
        if device is not None and device.database == database and is_in(each.device, buckets):
            names = tuple(filter(device.template.measurements.__contains__, dict.fromkeys(each.measurements)))
            existing += [each._replace(measurements=names)] if names else []
    return existing


def deletions_for(tree: SchemaTree, deleted: Sequence[DeletedTimes], buckets: Buckets | None) -> list[Deletion]:
    """Return the deletions for a result of `existing_series`. The caller must number them."""
    deletions = []
    for each in deleted:
        bounds = each.spans.bounds
        listed = None if len(each.spans) == 1 and len(deleted) < _PLAIN_DELETIONS_MAX else each.spans
        for path in _paths_of(tree, each):
            # In a sharded database, the path of a series may also be a device, or lie above devices, in another shard.
            own = frozenset({bucket_of(each.device)}) if tree.is_series_and_node(path) else buckets
            deletions.append(Deletion(0, path, bounds[-1], bounds[0], own, listed=listed))
    return deletions


def _paths_of(tree: SchemaTree, deleted: DeletedTimes) -> Iterator[str]:
    """Yield the path of each series, or only that of their device if it matches nothing else."""
    device = deleted.device
    has_all = len(deleted.measurements) == len(tree.devices[device].template.measurements)
    if has_all and not tree.branches.get(device, NO_BRANCH).children and tree.find(device) is None:
        yield device
    else:
        yield from (series_path(device, name) for name in deleted.measurements)
