"""Gives the results of SELECT INTO and of continuous queries the tag keys of their sources.

So the table of the results has the same tag columns as that of the sources, and an export writes the same tags.
"""

from collections.abc import Iterable

from iotdb_cluster.cluster.metagroup.databases.tag_keys import PathKeys, TagKeys
from iotdb_cluster.server.query.scan.device_kinds import TABLE_LEVEL
from iotdb_cluster.server.requests.into.targets import Copy
from iotdb_cluster.types.paths import nodes_of, split_series


def inherited_tag_keys(copies: Iterable[Copy], known: TagKeys) -> list[PathKeys]:
    """Return the lists of tag keys that the targets of some columns should get, and do not have yet.

    A target device inherits keys if its path ends in all the tag values of its source, at the same levels. One list
    names the levels of all devices of a table that are equally deep, so these must agree on it.
    """
    proposals: dict[tuple[str, int], set[tuple[str, ...]]] = {}
    for source, target in {(split_series(path)[0], copy.device) for copy in copies for path in copy.selected}:
        source_nodes, target_nodes = nodes_of(source), nodes_of(target)
        table, values = target_nodes[: TABLE_LEVEL + 1], target_nodes[TABLE_LEVEL + 1 :]
        keys = known.keys_of(source) if source_nodes[TABLE_LEVEL + 1 :] == values else ()
        if keys and source_nodes[TABLE_LEVEL] == table[TABLE_LEVEL]:
            # A name such as `press,zone` holds its keys itself, but counts only beside the keys of `press`.
            for path, keys in known.entries_for([source]):
                owner = ".".join([*table[:TABLE_LEVEL], nodes_of(path)[TABLE_LEVEL]])
                proposals.setdefault((owner, len(values)), set()).add(keys)
        elif values:
            proposals.setdefault((".".join(table), len(values)), set()).add(keys)
    agreed = [(path, lists.pop(), count) for (path, count), lists in sorted(proposals.items()) if len(lists) == 1]
    return [(path, keys) for path, keys, count in agreed if keys and not known.has(path, count)]
