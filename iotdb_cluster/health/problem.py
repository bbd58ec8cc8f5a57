"""The types that describe a problem in a cluster and its remedy, and helpers for writing the messages."""

from dataclasses import dataclass
from datetime import UTC
from enum import StrEnum
from typing import NamedTuple

from iotdb_cluster.types.dates.datetimes import time_text
from iotdb_cluster.types.identity import Node, NodeId, address_text
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.status.report import Report, group_name


class Severity(StrEnum):
    FAULT = "fault"
    """A node, a group or a move is not working. It is not safe to stop another node now."""
    WARNING = "warning"
    """The cluster does its work, but something needs attention."""


@dataclass(frozen=True, slots=True)
class Problem:
    kind: str
    """The name of this kind of problem, such as `node_silent`. Scripts and alerts rely on it, so it never changes."""
    severity: Severity
    subject: str
    """What is affected, such as `cluster`, `node ADDRESS` or `group NAME`.

    The other forms are `move NUMBER`, `query NAME`, `job KIND NAME` and `pipe DIRECTION NAME`. The subject appears as a
    label in the metrics, which anyone can read without a login.
    """
    message: str
    """The cause, the values and the remedy, in sentences that can stand without the subject."""


class Finding(NamedTuple):
    """The subject and the message of a problem that a check has found. `CHECKS` adds the kind and the severity."""

    subject: str
    message: str


def about_cluster(message: str) -> Finding:
    return Finding("cluster", message)


def about_node(node: Node, predicate: str) -> Finding:
    """Build a finding whose message is the address of the node, followed by `predicate`."""
    address = address_text(node.meta_address)
    return Finding(f"node {address}", f"{address} {predicate}")


def about_group(header: NodeId | None, predicate: str) -> Finding:
    """Build a finding whose message is the name of the group, followed by `predicate`."""
    name = group_name(header)
    return Finding(f"group {name}", f"The group '{name}' {predicate}")


def about_query(name: str, predicate: str) -> Finding:
    """Build a finding whose message is the name of the continuous query, followed by `predicate`."""
    return Finding(f"query {name}", f"The continuous query {name} {predicate}")


def duration_text(seconds: float) -> str:
    """Format a duration in a suitable unit, as in `45 s`, `12 min`, `5 h` or `3 days`."""
    for unit, length_s in (("days", 86_400), ("h", 3_600), ("min", 60)):
        if seconds >= 2 * length_s:
            return f"{seconds // length_s:.0f} {unit}"
    return f"{seconds:.0f} s"


def timestamp_text(time: int, report: Report) -> str:
    precision = Precision(report.timestamp_precision or Precision.MS)
    return time_text(time, UTC, precision) or str(time)
