"""Tells from a node's report how far its start has come."""

from dataclasses import dataclass

from iotdb_cluster.types.identity import address_text
from iotdb_cluster.types.status.report import Report


@dataclass(frozen=True, slots=True)
class StartProgress:
    """The progress of the start of a seed node, or of a member that restarts."""

    words: str
    is_up: bool = False
    """True once the node knows its cluster or has opened its groups, even if it is still looking for leaders."""
    is_settled: bool = False
    """True if waiting longer is useless: the node serves, reports an obstacle, or waits for other seed nodes."""


def start_progress(report: Report | None) -> StartProgress:
    if report is None:
        return StartProgress("it starts")
    if report.blind:
        if report.obstacle:
            return StartProgress(report.obstacle, is_settled=True)
        if report.waits_for:
            faults = [f"{node}: {why}" for node, why in report.waits_for.items() if node not in report.silent_seeds]
            if faults:
                return StartProgress(f"it can't meet all seed nodes. {'; '.join(faults)}", is_settled=True)
            names = " and ".join(report.waits_for)
            return StartProgress(f"it waits for {names}, and serves as soon as all seed nodes run", is_settled=True)
        if not report.groups:
            return StartProgress("it meets the other seed nodes")
    if report.awaited_nodes and any(group.leader is None for group in report.groups):
        names = " and ".join(address_text(node.meta_address) for node in report.awaited_nodes)
        return StartProgress(f"it waits for {names}, for a few seconds or for start_wait_s", is_up=True)
    if any(group.leader is None for group in report.groups):
        return StartProgress("no majority of its cluster runs yet: start the other nodes, too", is_up=True)
    if report.blind or _lacks_all_its_data_groups(report):
        return StartProgress("it starts its data groups", is_up=True)
    return StartProgress(
        f"it serves clients at {address_text((report.node.ip, report.client_port))}", is_up=True, is_settled=True
    )


def _lacks_all_its_data_groups(report: Report) -> bool:
    """Tell whether a node votes in data groups, but runs none yet. A new cluster elects its meta leader first."""
    is_voter = any(report.node.identifier in members for members in report.group_members.values())
    return is_voter and all(group.header is None for group in report.groups)
