"""SHOW and COUNT over the series of the oracle; their rows come in no promised order."""

from collections import Counter
from dataclasses import dataclass
from typing import Any

from tests.random_sql.database import Database, Mistake


@dataclass(frozen=True)
class Listing:
    """`SHOW TIMESERIES root.a` and the like; `level` is for those that count nodes of a level."""

    kind: str
    path: str
    level: int | None = None

    def __str__(self) -> str:
        by_level = {"COUNT TIMESERIES": "GROUP BY LEVEL=", "COUNT NODES": "LEVEL="}.get(self.kind, "")
        return f"{self.kind} {self.path}" + ("" if self.level is None else f" {by_level}{self.level}")


def rows_of(listing: Listing, database: Database) -> list[list[Any]]:
    """The rows, sorted; raises `Mistake` for a path that must exist and does not."""
    series = database.matching(listing.path)
    level = listing.level
    match listing.kind:
        case "SHOW TIMESERIES":
            return sorted(
                [one.path, database.database_of(one.path), one.data_type, "PLAIN", "SNAPPY"] for one in series
            )
        case "SHOW DEVICES":
            depth = listing.path.count(".")
            return sorted([device] for device in {one.device for one in series} if device.count(".") >= depth)
        case "COUNT TIMESERIES" if level is None:
            return [[len(series)]]
        case "COUNT TIMESERIES":
            assert level is not None
            counts = Counter(_cut(one.path, level) for one in series if one.path.count(".") >= level)
            return sorted([name, str(count)] for name, count in counts.items())
    # Nodes of the tree: databases without series are some, too.
    nodes = [one.path for one in series] + [
        group for group in database.expired if f"{group}.".startswith(f"{listing.path}.")
    ]
    if "*" in listing.path or (not nodes and listing.path != "root"):
        raise Mistake(f"there is no node {listing.path}")
    depth = listing.path.count(".")
    if listing.kind == "COUNT NODES":
        assert level is not None
        return [[len({_cut(node, level) for node in nodes if node.count(".") >= level >= depth})]]
    if listing.path in database.series:
        raise Mistake(f"{listing.path} is a series")
    return sorted([child] for child in {_cut(node, depth + 1) for node in nodes if node.count(".") > depth})


def _cut(path: str, level: int) -> str:
    """The node of a path at a level; root is level 0."""
    return ".".join(path.split(".")[: level + 1])
