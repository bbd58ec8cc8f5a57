"""Health checks for individual nodes."""

from collections.abc import Iterator

from iotdb_cluster.health.address_checks import refusal_by_peers
from iotdb_cluster.health.advice import advice_for
from iotdb_cluster.health.link_checks import has_dropping_link
from iotdb_cluster.health.problem import Finding, about_cluster, about_node, duration_text
from iotdb_cluster.health.steps import UPGRADE, Advice
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.dates.datetimes import utc_text
from iotdb_cluster.types.formats import MINIMUM_FORMAT
from iotdb_cluster.types.identity import Node, NodeId, address_text
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.processes.exits import ILLEGAL_INSTRUCTION, explain_exit
from iotdb_cluster.types.status.report import group_name

RENEW_DAYS = 30


# -- members that do not take part

_UNLESS_RESCUED = "But if that cluster was restored from the data of this one, stop this one's nodes instead."
"""A caveat for the advice about a node of another cluster.

A node that survived the loss of a majority sees the rescued cluster at the addresses of its old members, but the
survivor's own cluster must not be taken for the valid one.
"""


def silent(survey: HealthSurvey) -> Iterator[Finding]:
    for node in survey.silent:
        # These have a kind of their own, because starting them again does not help.
        if survey.stranger_at(node) or _other_cluster_at(survey, node) or _is_unfit(survey, node.identifier):
            continue
        if has_dropping_link(survey, node.identifier):
            continue  # It runs, but its report is larger than one packet.
        silent_ms = survey.silent_ms(node.identifier)
        heard = "" if silent_ms is None else f"; it last answered {duration_text(silent_ms / 1000)} ago"
        which = f"(node {node.identifier}) " if survey.others_at(node) else ""
        yield about_node(node, f"{which}does not respond{heard}. {_remedy_for_silence(survey, node)}.")


def _remedy_for_silence(survey: HealthSurvey, node: Node) -> str:
    if refusal := survey.refusals.get(node.meta_address):
        return f"The request has failed: {refusal}"
    if not survey.is_leaving(node) and (refusal := refusal_by_peers(survey, node)):
        return f"It {refusal}"
    is_outdated = address_text(node.meta_address) in survey.format_conflicts
    return f"{'Its release is too old, so upgrade it first. ' if is_outdated else ''}{advice_for(survey, node).text}"


def of_other_cluster(survey: HealthSurvey) -> Iterator[Finding]:
    for node in survey.silent:
        stranger = survey.stranger_at(node)
        if stranger is not None and stranger.cluster_id is not None:
            yield about_node(
                node,
                f"belongs to another cluster ({stranger.cluster_id}, not {survey.newest.cluster_id}), so writes that "
                f"it accepts do not reach this one. Stop it, and run 'iotdb-cluster replace {node.identifier}' on its "
                f"machine. {_UNLESS_RESCUED}",
            )
        elif cluster_id := _other_cluster_at(survey, node):
            yield about_node(
                node,
                f"does not respond, and belonged to another cluster ({cluster_id}, not {survey.newest.cluster_id}) "
                f"when it last did. Run 'iotdb-cluster replace {node.identifier}' on its machine. "
                f"{_UNLESS_RESCUED}",
            )


def _other_cluster_at(survey: HealthSurvey, member: Node) -> str | None:
    """Return the ID of a foreign cluster that some node has heard from at this member's address.

    Return None if there is no such cluster, or if a node responds at that address now.
    """
    if survey.answer_at(member) is not None:
        return None
    heard = (report.foreign_members.get(member.identifier) for report in survey.reports.values())
    return next(filter(None, heard), None)


def called_by_other_cluster(survey: HealthSurvey) -> Iterator[Finding]:
    """Report the nodes that another cluster calls as if they were its members.

    This is the counterpart of `of_other_cluster`. Without this check, a second cluster would look healthy to its own
    clients.
    """
    for report in survey.reports.values():
        if report.called_by:
            callers = ", ".join(address_text(each.node.meta_address) for each in report.called_by)
            informed = max(report.called_by, key=lambda each: each.member is not None)
            yield about_node(
                report.node,
                f"is called as a member by another cluster ({informed.cluster_id}, at {callers}), so clients may "
                "write to both. If that cluster is obsolete, stop its nodes. If this one was bootstrapped by mistake, "
                f"stop all its nodes, and run '{informed.replace_command}' on this machine.",
            )


def emptied(survey: HealthSurvey) -> Iterator[Finding]:
    for node in survey.silent:
        stranger = survey.stranger_at(node)
        if stranger is not None and stranger.cluster_id is None:
            advice = advice_for(survey, node)
            yield about_node(node, f"runs without the directory of node {node.identifier}. {advice.text}.")


def regressed(survey: HealthSurvey) -> Iterator[Finding]:
    for node in survey.members:
        if groups := regressed_groups(survey, node.identifier):
            yield about_node(
                node,
                f"has forgotten entries that it acknowledged (in {', '.join(groups)}), so it no longer counts. Its "
                "data directory is an old copy, such as a VM snapshot. Stop it, and run 'iotdb-cluster rejoin' on its "
                "machine.",
            )


def diverged(survey: HealthSurvey) -> Iterator[Finding]:
    for node in survey.members:
        if groups := _diverged_groups(survey, node.identifier):
            yield about_node(
                node,
                f"has committed entries that the other nodes have lost (in {', '.join(groups)}), so it stops. Probably "
                "another node was put back to an old copy. On its machine, save the entries with 'iotdb-cluster backup "
                "DESTINATION --from-dir DATA_DIR', bring them back with 'iotdb-cluster restore DESTINATION --merge "
                "--node OTHER_NODE', and then run 'iotdb-cluster rejoin'.",
            )


def _diverged_groups(survey: HealthSurvey, node: NodeId) -> list[str]:
    return [
        group_name(header)
        for header, group in survey.groups.items()
        if any(node in view.diverged for view in group.views.values())
    ]


def _is_unfit(survey: HealthSurvey, node: NodeId) -> bool:
    return bool(regressed_groups(survey, node) or _diverged_groups(survey, node))


def regressed_groups(survey: HealthSurvey, node: NodeId) -> list[str]:
    """Return the names of the groups whose leader has found that this node lost acknowledged entries."""
    return [
        group_name(header)
        for header, group in survey.groups.items()
        if any(node in view.regressed for view in group.views.values())
    ]


def format_conflict(survey: HealthSurvey) -> Iterator[Finding]:
    for address, reason in sorted(survey.format_conflicts.items()):
        yield Finding(f"node {address}", f"{address} is refused: {reason}. {Advice((), UPGRADE).text}.")
    # Nodes of the previous release are not refused, but as the meta leader they would wait for a dead node.
    previous = [report.node for report in survey.reports.values() if report.newest_format == MINIMUM_FORMAT]
    is_mixed = any(report.newest_format > MINIMUM_FORMAT for report in survey.reports.values())
    if is_mixed and not (survey.newest.blind or survey.lacks_quorum) and survey.format < MINIMUM_FORMAT:
        for node in previous:
            yield about_node(
                node,
                f"must be upgraded, too: the cluster has format {survey.format}, in which the upgraded nodes serve no "
                "clients. See 'Upgrade from an older format' in docs/upgrade.md.",
            )


def partly_cut_off(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        if report.cut_off_from and not has_dropping_link(survey, report.node.identifier):
            yield about_node(
                report.node,
                f"and {survey.addresses_of(report.cut_off_from)} cannot call each other, though they run. Repair the "
                "network, or open the meta port and the data port in the firewall.",
            )


# -- members that come and go


def starting(survey: HealthSurvey) -> Iterator[Finding]:
    if survey.awaits_bootstrap or survey.lacks_quorum or survey.format_conflicts:
        return
    for node, report in survey.reports.items():
        if report.blind and survey.state_of(node) == "voter":
            yield about_node(report.node, "has started, but has not met its cluster yet. Wait, or look at its log.")


def stopping(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        if report.is_stopping:
            yield about_node(report.node, "is stopping. Start it again when it has exited.")


def replacement_unconfirmed(survey: HealthSurvey) -> Iterator[Finding]:
    for replacement in survey.newest.unconfirmed_replacements:
        yield about_cluster(
            f"The node at {replacement.address} started with an empty directory at {utc_text(replacement.time_ms)}, "
            f"and has replaced node {replacement.replaced} by itself. Check that its data_dir is right, and that its "
            "volume is mounted. If so, run the statement ACCEPT REPLACEMENT. Until then, no other member is replaced "
            "automatically. If not, see 'A volume that was not mounted' in docs/recovery.md."
        )


def joining_or_leaving(survey: HealthSurvey) -> Iterator[Finding]:
    """Report the running members that take part in a change of nodes. `silent` reports the other ones."""
    for node, report in survey.reports.items():
        if survey.is_leaving(report.node):
            change = "is being removed"
        elif survey.state_of(node) != "voter":
            change = "is being added, and has no vote"
        elif report.obstacle and not report.blind:
            change = "asks for the removal of another member"
        else:
            continue
        yield about_node(report.node, f"{change}. {advice_for(survey, report.node).text}.")


# -- processes beside a node

_PROCESSES = {
    "gateway": ("a gateway", "HTTP", " Another program may have http_port."),
    "standard_sql": ("an SQL process", "standard SQL", ""),
}
"""The helper processes of a node, keyed by their name in a report.

Each value holds the name to display, what the process serves, and the usual cause of a failed start.
"""


def overloaded(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        if report.overload_refusals:
            yield about_node(
                report.node,
                f"has lately refused {counted(report.overload_refusals, 'request')}, because it had too much other "
                "work. SHOW QUERIES lists the queries that run. Send less at a time, or use the other nodes, too.",
            )


def process_failing(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        for each in report.failing_processes:
            name, service, usual_cause = _PROCESSES.get(each.name, (f"a process {each.name}", "its port", ""))
            state = "keeps exiting, which interrupts" if each.has_served else "fails to start, so it does not serve"
            if each.exit_status == ILLEGAL_INSTRUCTION:
                details = f"It exits with {explain_exit(each.exit_status)}"
            else:
                details = (
                    f"It has exited {each.exits} times lately, last with {explain_exit(each.exit_status)}"
                    f"{'' if each.has_served else usual_cause} See log/{each.name}.log in the node's data directory."
                )
            yield about_node(report.node, f"has {name} that {state} {service}. {details}")


# -- disks and certificates


_RENEW = "Renew it with 'iotdb-cluster cert'; the node needs no restart."


def certificate_expired(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        if (days := report.certificate_days) is not None and days <= 0:
            age = duration_text(abs(days) * 86_400)
            yield about_node(report.node, f"has a certificate that expired {age} ago, so connections fail. {_RENEW}")


def certificate_expiring(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        if (days := report.certificate_days) is not None and days > 0 and (days < RENEW_DAYS or report.is_renewal_due):
            left = f"{days:.0f} days" if days >= 2 else duration_text(days * 86_400)
            yield about_node(report.node, f"has a certificate that expires in {left}. {_RENEW}")
