"""Prints the overview of `iotdb-cluster status`: the verdict and the remedies, then nodes, space and the backup."""

from rich.console import Console
from rich.markup import escape
from rich.table import Table

from iotdb_cluster.cli.status_tables import (
    copies_table,
    moves_table,
    node_state,
    show_notices,
    show_problems,
    show_refused_writes,
)
from iotdb_cluster.cli.tables import titled_table
from iotdb_cluster.client.admin.status import ClusterStatus
from iotdb_cluster.health.problem import Severity, duration_text
from iotdb_cluster.types.helpers.sizes import size_text
from iotdb_cluster.types.identity import address_text
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.zones import zone_of


def show_overview(status: ClusterStatus, console: Console, *, has_notices: bool = True) -> None:
    """Print the verdict, the problems, the nodes and the age of the last backup.

    If the partition table is unknown, the output ends before the nodes.

    Pass `has_notices=False` to leave out the notices and the format if `show_details` follows, because it prints them,
    too.
    """
    console.print(_verdict(status), soft_wrap=True)
    show_problems(status, console)
    show_refused_writes(status, console)
    if status.table_version is None:
        return
    console.print()
    console.print(_nodes(status))
    if status.moves:
        console.print(moves_table(status))
    if status.replica_copies:
        console.print(copies_table(status))
    if status.backup_age_s is None:
        console.print("no backup yet: make one with 'iotdb-cluster backup DIRECTORY'")
    else:
        console.print(f"last backup: {duration_text(status.backup_age_s)} ago")
    if not has_notices:
        return
    show_notices(status, console)
    if len(status.nodes) > 1:
        console.print(f"format {status.format}{': the upgrade is complete' if status.upgrade_complete else ''}")


def _verdict(status: ClusterStatus) -> str:
    if status.table_version is None:
        return f"[bold red]cluster {escape(status.cluster_name)} is unavailable[/]"
    alive_count = sum(node.alive for node in status.nodes)
    nodes = f"{alive_count} of {len(status.nodes)} nodes alive"
    if status.quorum_ms is None:
        return f"[bold red]no quorum: nothing can be written now through this node[/]; {nodes}"
    if not status.can_write:
        return f"[bold red]some data cannot be written now, because its group has no leader[/]; {nodes}"
    fault_count = sum(problem.severity is Severity.FAULT for problem in status.problems)
    refusals = [] if status.refused_write_age_s is None else ["refused writes"]
    if fault_count:
        findings = ", and ".join([counted(fault_count, "fault"), *refusals])
        return f"[bold red]{findings}[/]: {nodes}.{_consequence(status)}"
    warnings = [counted(len(status.problems), "warning")] if status.problems else []
    if findings := ", and ".join([*warnings, *refusals]):
        return f"[bold yellow]{findings}[/]: {nodes}, and {'other writes' if refusals else 'writes'} are possible"
    return f"[bold green]no problems[/]: {nodes}, and writes are possible"


def _consequence(status: ClusterStatus) -> str:
    full_count = sum(problem.kind == "disk_full" for problem in status.problems)
    if full_count:
        return f" A full disk rejects writes on {counted(full_count, 'node')}."
    return " Fix this before you stop a node." if len(status.nodes) > 1 else ""


def _nodes(status: ClusterStatus) -> Table:
    """Build the table of nodes.

    Addresses and identifiers are never shortened, because people copy them into other commands.
    """
    table = titled_table(f"nodes of cluster {escape(status.cluster_name)}, replicas: {status.replica_num}")
    addresses = [address_text((node.ip, node.meta_port)) for node in status.nodes]
    table.add_column("node", no_wrap=True, min_width=max(map(len, addresses)))
    # Only `replace` and `remove` of a dead node need an identifier.
    has_identifiers = not all(node.alive for node in status.nodes)
    if has_identifiers:
        table.add_column("identifier", no_wrap=True, min_width=len("identifier"))
    has_zones = any(node.zone != zone_of("", node.ip) for node in status.nodes)
    if has_zones:
        table.add_column("zone", overflow="fold")
    table.add_column("state")
    table.add_column("release", no_wrap=True)
    table.add_column("data", justify="right", no_wrap=True)
    table.add_column("free space", justify="right", no_wrap=True)
    for node, address in zip(status.nodes, addresses, strict=True):
        cells = [escape(address)]
        if has_identifiers:
            cells.append(str(node.identifier))
        if has_zones:
            cells.append(escape(node.zone))
        free = "-" if node.disk_free_bytes is None else size_text(node.disk_free_bytes)
        table.add_row(*cells, node_state(node), escape(node.release or "-"), size_text(node.data_bytes), free)
    return table
