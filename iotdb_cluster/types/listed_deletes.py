"""The text by which a backlog remembers the series and time ranges that one entry of the log has deleted.

A DELETE with a condition on values may remove thousands of scattered points. They would not fit into a backlog as one
span each, and a span that covers them all would let pipes and continuous queries remove too much. So a span of the kind
`LISTED_DELETE` has their list in its text. That text is a pattern for all the series, a line break, and the list as
JSON.
"""

import json
from collections.abc import Mapping, Sequence
from functools import lru_cache

from iotdb_cluster.types.paths import WILDCARD, nodes_of, series_path
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList

_CACHED_LISTS = 32


def listed_text(deleted: Sequence[DeletedTimes]) -> str:
    paths = [nodes_of(series_path(each.device, name)) for each in deleted for name in each.measurements]
    pattern = ".".join(nodes[0] if len(set(nodes)) == 1 else WILDCARD for nodes in zip(*paths, strict=False))
    entries = [[each.device, each.measurements, each.spans.steps()] for each in deleted]
    return f"{pattern}\n{json.dumps(entries, separators=(',', ':'))}"


def listed_pattern(text: str) -> str:
    """Return a pattern that matches at least the listed series. It also matches all paths below a match."""
    return text[: text.rindex("\n")]


@lru_cache(_CACHED_LISTS)
def listed_items(text: str) -> tuple[DeletedTimes, ...]:
    entries = json.loads(text[text.rindex("\n") :])
    return tuple(DeletedTimes(device, tuple(names), SpanList.of_steps(steps)) for device, names, steps in entries)


@lru_cache(_CACHED_LISTS)
def listed_series(text: str) -> Mapping[str, SpanList]:
    """Return the deleted time ranges by the path of their series."""
    return {series_path(device, name): spans for device, names, spans in listed_items(text) for name in names}
