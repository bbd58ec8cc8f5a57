"""Refuses a DELETE whose condition names a tag of the line protocol, and gives the pattern that selects its devices."""

from collections.abc import Iterator, Mapping, Sequence

from iotdb_cluster.cluster.metagroup.databases.tag_keys import TagKeys
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.sql.expressions import Call, Constant, Expression, Path
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.types.path_parts import MEASUREMENT_LEVEL
from iotdb_cluster.types.paths import WILDCARD, name_of, node_of, nodes_of, split_series
from iotdb_cluster.types.patterns import ANY_NODES, Pattern

_PATTERNS_MAX = 10


def check_is_no_path_tag(
    name: str, condition: Expression, targets: Mapping[str, Sequence[KnownSeries]], tag_keys: TagKeys
) -> None:
    """Raise if a name in the condition is a tag of the paths of some `targets`, which are keyed by their pattern."""
    key, value = name_of(name), _required_value(name, condition)
    level = "VALUE" if value is None else node_of(value)
    selecting: dict[str, None] = {}
    has_tag = False
    for pattern, found in targets.items():
        by_table: dict[tuple[str | None, int, int], list[tuple[str, ...]]] = {}
        for series in found:
            device = split_series(series.path)[0]
            if key in (keys := tag_keys.keys_of(device)):
                has_tag = True
                nodes = nodes_of(series.path)
                at = len(nodes) - 1 - len(keys) + keys.index(key)
                if value is None or nodes[at] == level:
                    by_table.setdefault((tag_keys.table_of(device), len(keys), at), []).append(nodes)
        for (*_, at), paths in by_table.items():
            levels = list(_levels_of(Pattern.of_statement(pattern), paths))
            levels[at] = level
            selecting[CURRENT.pattern_text(".".join(levels))] = None
    if not has_tag:
        return
    refusal = f"nothing was deleted, because {key} is a tag, and the condition of DELETE tests only fields and times"
    if not selecting:
        raise ExpressionRefused(f"{refusal}. None of the devices has {key}={value}")
    patterns = ", ".join(list(selecting)[:_PATTERNS_MAX])
    more = f" and {len(selecting) - _PATTERNS_MAX:,} more" if len(selecting) > _PATTERNS_MAX else ""
    devices = f"the devices with {key}={'VALUE' if value is None else value}"
    raise ExpressionRefused(
        f"{refusal}. A tag is a level of the path, so select {devices} as in DELETE FROM {patterns}{more}"
    )


def _required_value(name: str, condition: Expression) -> str | None:
    """Return the value that a condition demands of a name, as in `hall = 'west' AND bar < 0`, or None."""
    match condition:
        case Call("and", arguments):
            return next((value for each in arguments if (value := _required_value(name, each))), None)
        case Call("=", (Path(path), Constant(value, text)) | (Constant(value, text), Path(path))) if path == name:
            if isinstance(value, bytes):
                return value.decode(errors="replace") or None
            return (value if isinstance(value, str) else text) or None
        case _:
            return None


def _levels_of(pattern: Pattern, paths: Sequence[tuple[str, ...]]) -> Iterator[str]:
    """Yield the levels of a pattern without `**` that matches these paths of one length, and no more than `pattern`."""
    wide = [at for at, node in enumerate(pattern.nodes) if node == ANY_NODES]
    length = len(paths[0])
    for at, names in enumerate(map(set, zip(*paths, strict=True))):
        if not wide or at < wide[0]:
            node = pattern.nodes[at]
        elif length - at < len(pattern.nodes) - wide[-1]:
            node = pattern.nodes[at - length]
        else:
            node = WILDCARD if len(wide) == 1 or len(names) > 1 else min(names)
        # Another measurement has other tags at the same levels.
        yield min(names) if at <= MEASUREMENT_LEVEL else node
