"""The state of the whole cluster, from the reports of all nodes that respond."""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, replace

from starlette.responses import JSONResponse, Response

from iotdb_cluster.client.admin.calls import ask_health
from iotdb_cluster.client.admin.status import ClusterStatus, merge_reports
from iotdb_cluster.client.failover import Address
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import NoLeader, RequestError
from iotdb_cluster.gateway.monitoring import READY
from iotdb_cluster.gateway.requests import Call
from iotdb_cluster.types.identity import NodeId, address_text
from iotdb_cluster.types.report import Report, group_name

TIMEOUT_MS = 2_000
LOGIN_TIMEOUT_MS = 5_000


def overview(call: Call) -> Response:
    """GET `/api/cluster`: what `iotdb-cluster status --json` prints, a verdict, and each node's checks and metrics."""
    with call.session(timeout_ms=LOGIN_TIMEOUT_MS) as session:
        reports = _all_reports(call.gateway.settings.nodes, session)
        status = replace(merge_reports(reports), databases=session.report().databases)
    nodes = {
        report.node.identifier: {
            "version": report.version,
            "disk_free_bytes": report.disk_free_bytes,
            "disk_reserve_bytes": report.disk_reserve_bytes,
            "checks": {check.name: check.fault(report) for check in READY},
            "samples": [asdict(sample) for sample in report.samples],
        }
        for report in reports
    }
    return JSONResponse(
        {"cluster": status.as_json(), "nodes": nodes, "members": _members(reports), "health": _health(status, reports)}
    )


def _health(status: ClusterStatus, reports: Sequence[Report]) -> dict[str, object]:
    """`unavailable` if some series cannot be written, `degraded` for any other problem, else `healthy`."""
    alive = {node.identifier for node in status.nodes if node.alive}
    names = {node.identifier: address_text((node.ip, node.meta_port)) for node in status.nodes}
    led = {group.header for group in status.groups if group.leader in alive}
    outages = [
        f"The data group of {names[node.identifier]} has no leader: its series cannot be written now."
        for node in status.nodes
        if node.slots and node.identifier not in led
    ]
    if all(report.quorum_ms is None for report in reports):
        outages = ["No majority of the nodes responds, so the cluster accepts no writes."]
    problems = [f"{name} does not respond. Start it again." for node, name in names.items() if node not in alive]
    problems += [
        f"{address_text(report.node.meta_address)}: {fault}"
        for report in reports
        for check in READY
        if check.name not in ("leaders", "linearizable_read") and (fault := check.fault(report))
    ]
    state = "unavailable" if outages else "degraded" if problems else "healthy"
    return {"state": state, "problems": outages + problems}


def _members(reports: Sequence[Report]) -> dict[str, Sequence[NodeId]]:
    """The members of each group, including those that do not respond."""
    # The view of the member that has applied the most comes last, and wins.
    views = sorted((group for report in reports for group in report.groups), key=lambda group: group.last_applied)
    return {group_name(group.header): sorted({*group.members, *group.learners}) for group in views}


def _all_reports(addresses: Sequence[Address], session: Session) -> list[Report]:
    """The reports of these nodes and of the other members; raises `NoLeader` if no node responds."""
    with ThreadPoolExecutor(max_workers=16) as pool:
        found = {report.node.identifier: report for report in pool.map(_report, addresses) if report}
        if not found:
            names = ", ".join(map(address_text, addresses))
            raise NoLeader(f"no node responds at {names}: start one, or start the gateway with other --node addresses")
        if any(member.identifier not in found for report in found.values() for member in report.members):
            # A report does not contain the client ports of other members.
            with session.query("SHOW DATANODES") as rows:
                others = [(ip, port) for node, state, ip, port, *_ in rows if node not in found and state != "Unknown"]
            found |= {report.node.identifier: report for report in pool.map(_report, others) if report}
    return list(found.values())


def _report(address: Address) -> Report | None:
    try:
        return ask_health(address, confirm=True, timeout_ms=TIMEOUT_MS)
    except RequestError:
        return None
