"""Prints the detailed form of `iotdb-cluster status`, including the state of Raft.

Scripts read these lines, so their wording and order must not change.
"""

from datetime import UTC, datetime, timedelta
from math import ceil

from rich.console import Console
from rich.markup import escape
from rich.table import Column, Table
from rich.text import Text

from iotdb_cluster.cli.tables import number_columns, titled_table
from iotdb_cluster.client.admin.status import ClusterStatus, GroupStatus, NodeStatus
from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.health.problem import Severity, duration_text
from iotdb_cluster.system.manual import with_manual_paths
from iotdb_cluster.types.dates.datetimes import time_text
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import address_text
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.status.report import group_name
from iotdb_cluster.types.zones import zone_of

DATABASES_SHOWN = 10
UNPREPARED_FILES_SHOWN = 2_000
"""The number of files waiting for background work from which `status` mentions them.

The newest files always wait, and a busy plant writes about a thousand per day.
"""
COLOURS = {Severity.FAULT: "red", Severity.WARNING: "yellow"}


def show_status(status: ClusterStatus, console: Console, asked: Address) -> None:
    """Print the details of the cluster, and then its problems."""
    show_details(status, console, asked)
    show_refused_writes(status, console)
    show_problems(status, console)
    if not status.problems:
        console.print("[green]no problems[/]")


def show_details(status: ClusterStatus, console: Console, asked: Address) -> None:
    """Print a summary, and tables of nodes, groups, databases, moves and copies.

    If the partition table is unknown, print only that the cluster is unavailable.
    """
    if status.table_version is None:
        console.print(f"cluster [bold]{escape(status.cluster_name)}[/] is unavailable, as {address_text(asked)} says")
        return
    _show_summary(status, console, asked)
    show_notices(status, console)
    console.print(_nodes(status))
    console.print(_groups(status))
    if status.databases:
        console.print(_databases(status))
    if status.moves:
        console.print(moves_table(status))
    if status.replica_copies:
        console.print(copies_table(status))


def show_problems(status: ClusterStatus, console: Console) -> None:
    for problem in status.problems:
        label = (f"{problem.severity} {problem.kind}: ", COLOURS[problem.severity])
        console.print(Text.assemble(label, with_manual_paths(problem.message)), soft_wrap=True)


def show_refused_writes(status: ClusterStatus, console: Console) -> None:
    if status.refused_write_age_s is not None:
        console.print(
            f"a node refused a write {duration_text(status.refused_write_age_s)} ago, so a writer may be losing data. "
            "To see who and why, run SHOW REFUSED WRITES as root in 'iotdb-cluster sql'.",
            soft_wrap=True,
        )


def _show_summary(status: ClusterStatus, console: Console, asked: Address) -> None:
    alive = sum(node.alive for node in status.nodes)
    console.print(
        f"cluster [bold]{escape(status.cluster_name)}[/]: {alive} of {len(status.nodes)} nodes alive, replicas: "
        f"{status.replica_num}, times in {status.timestamp_precision}, table version {status.table_version}, "
        f"as {address_text(asked)} says"
    )
    if status.quorum_ms is None:
        console.print("[red]no quorum: nothing can be written now through this node[/]")
    else:
        console.print(f"writes are possible: a majority agreed within {status.quorum_ms:g} ms")
    console.print(f"format {status.format}{': the upgrade is complete' if status.upgrade_complete else ''}")


def show_notices(status: ClusterStatus, console: Console) -> None:
    """Print the facts that are worth knowing but are not problems."""
    if status.expiry_delay_s:
        delay = duration_text(status.expiry_delay_s)
        console.print(f"expiry is {delay} behind the clock, after a shutdown or a jump")
    if status.moved_values.count:
        console.print(f"{status.moved_values.text()} since the nodes started", soft_wrap=True)
    if status.zone_verdict is not None:
        console.print(status.zone_verdict, markup=False, soft_wrap=True)
    for node in status.nodes:
        if kept_mb := round((node.kept_log_bytes or 0) / MIB):
            text = f"{address_text((node.ip, node.meta_port))} keeps {kept_mb:,} MB of log for nodes that are behind"
            console.print(f"{text}; it frees that space before its disk gets low", markup=False, soft_wrap=True)
        if (days := node.certificate_expiry_days) is not None:
            text = f"the certificate of {address_text((node.ip, node.meta_port))} expires in {days:.0f} days"
            console.print(text, markup=False)
        if (files := node.unprepared_files or 0) >= UNPREPARED_FILES_SHOWN:
            text = f"{address_text((node.ip, node.meta_port))} has {files:,} data files left to summarize or merge"
            console.print(f"{text}; long queries are slower until then", markup=False, soft_wrap=True)
        _show_background_work(node, console)
    if status.change is not None:
        console.print(f"[yellow]under way[/]: {status.change}")
    # During a dispute, its fault says more, and an earlier comparison would contradict it.
    if status.comparisons and not any(problem.kind == "replicas_differ" for problem in status.problems):
        console.print(_comparison_text(status), markup=False, soft_wrap=True)


def _comparison_text(status: ClusterStatus) -> str:
    """Summarize the latest replica comparisons of all data groups in one line."""
    made = [comparison for comparison in status.comparisons.values() if comparison is not None]
    if missing := len(status.comparisons) - len(made):
        groups = f" in {counted(missing, 'data group')}" if made else ""
        return f"replicas: not compared{groups} since the nodes started"
    age = duration_text(max(comparison.age_s for comparison in made))
    limits = [(each.equal_before, each.database) for each in made if each.equal_before is not None]
    if not limits:
        return f"replicas: found equal {age} ago, in all points"
    time, database = min(limits)
    before = time_text(time, UTC, Precision(status.timestamp_precision or Precision.MS)) or time
    return f"replicas: found equal {age} ago, up to {before}; {database} has later points that were not compared"


def _show_background_work(node: NodeStatus, console: Console) -> None:
    pending = node.pending_files or {}
    if max(pending.values(), default=0) >= UNPREPARED_FILES_SHOWN:
        counts = ", ".join(f"{files:,} for {work}" for work, files in sorted(pending.items()) if files)
        text = f"data files that wait for background work on {address_text((node.ip, node.meta_port))}: {counts}"
        console.print(text, markup=False, soft_wrap=True)


def _nodes(status: ClusterStatus) -> Table:
    table = titled_table("nodes")
    # People copy identifiers and addresses into other commands, so they are never shortened.
    identifiers = [str(node.identifier) for node in status.nodes]
    addresses = [f"{node.ip}:{node.meta_port}:{node.data_port}:{node.client_port or '?'}" for node in status.nodes]
    for name, cells in (("identifier", identifiers), ("ip:meta:data:client", addresses)):
        table.add_column(name, no_wrap=True, min_width=max(map(len, [name, *cells])))
    has_zones = any(node.zone != zone_of("", node.ip) for node in status.nodes)
    if has_zones:
        table.add_column("zone", overflow="fold")
    table.add_column("state")
    table.add_column("release", no_wrap=True, min_width=len("release"))
    for name in ("table", "slots", "share"):
        table.add_column(name, justify="right", no_wrap=True, min_width=len(name))
    has_sizes = any(node.share for node in status.nodes)
    for node, identifier, address in zip(status.nodes, identifiers, addresses, strict=True):
        table.add_row(
            identifier,
            address,
            *([escape(node.zone)] if has_zones else []),
            node_state(node),
            escape(node.release or "-"),
            "-" if node.table_version is None else str(node.table_version),
            str(node.slots),
            f"{node.share:.0%}" if has_sizes else "-",
        )
    return table


def node_state(node: NodeStatus) -> str:
    """Describe whether a node is alive or since when it has been silent, and its state if it is not a voter."""
    part = "" if node.state == "voter" else f", {node.state}"
    if node.alive:
        return f"[green]alive[/]{part}"
    if node.silent_s is None:
        return f"[red]no response[/]{part}"
    since = datetime.now().astimezone() - timedelta(seconds=node.silent_s)
    return f"[red]no response[/] since {since:{'%H:%M:%S' if node.silent_s < 86_400 else '%Y-%m-%d %H:%M'}}{part}"


def _groups(status: ClusterStatus) -> Table:
    table = titled_table(
        "groups", Column("group", no_wrap=True), *number_columns("leader", "term", "commit"), "applied"
    )
    for group in status.groups:
        leader = "[red]none[/]" if group.leader is None else str(group.leader)
        table.add_row(group.group, leader, str(group.term), str(group.commit), _applied(group))
    return table


def moves_table(status: ClusterStatus) -> Table:
    title = f"moves ({counted(status.slots_to_move, 'slot')} still to move)"
    table = titled_table(title, *number_columns("move", "from", "to", "slots"), Column("state", no_wrap=True), "copied")
    for move in status.moves:
        copies = [
            f"{each.copied_bytes / MIB:.1f} of {each.total_bytes / MIB:.1f} MB on {each.node} "
            f"({each.bytes_per_second / MIB:.1f} MB/s, {each.left_bytes / MIB:.1f} MB left)"
            f"{_missing_room(each.missing_bytes)}"
            for each in move.copies
        ]
        copied = "\n".join(copies) or ("the source prepares its files" if move.state == "copying" else "")
        table.add_row(*map(str, (move.number, move.source, move.target, move.slots)), move.state, copied)
    return table


def copies_table(status: ClusterStatus) -> Table:
    addresses = {node.identifier: address_text((node.ip, node.meta_port)) for node in status.nodes}
    table = titled_table("copies", Column("node", no_wrap=True), Column("group", no_wrap=True), "state", "copied")
    for copy in status.replica_copies:
        copied = f"{copy.copied_bytes / MIB:.1f} of {copy.total_bytes / MIB:.1f} MB{_missing_room(copy.missing_bytes)}"
        table.add_row(escape(addresses.get(copy.node, str(copy.node))), group_name(copy.header), copy.state, copied)
    return table


def _missing_room(missing_bytes: int) -> str:
    """Return a note on the disk space that a copy lacks, or an empty string.

    The note uses the same unit as the settings and the problem messages.
    """
    return f"; [red]lacks {ceil(missing_bytes / MIB)} MB of free space[/]" if missing_bytes else ""


def _applied(group: GroupStatus) -> str:
    if all(each.applied == group.commit for each in group.members):
        return f"{group.commit} on all {len(group.members)}"
    return ", ".join(f"{each.applied} on {each.node}" for each in group.members)


def _databases(status: ClusterStatus) -> Table:
    """Build the table of the largest databases."""
    found = sorted(status.databases.items(), key=lambda pair: -sum(pair[1].region_bytes.values()))
    title = "databases" if len(found) <= DATABASES_SHOWN else f"the largest of {len(found)} databases"
    table = titled_table(title, Column("database", overflow="fold"), *number_columns("MB", "MB to move"), "regions")
    for path, each in found[:DATABASES_SHOWN]:
        regions = [f"{size / MIB:.1f} MB in {group_name(header)}" for header, size in sorted(each.region_bytes.items())]
        moving = f"{each.moving_bytes / MIB:.1f}" if each.moving_bytes else ""
        table.add_row(escape(path), f"{sum(each.region_bytes.values()) / MIB:.1f}", moving, "\n".join(regions))
    return table
