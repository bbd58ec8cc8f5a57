"""Health checks for the problems that follow a rollback of all machines to VM snapshots.

The manual describes this situation (docs/recovery.md, "All machines go back").
"""

from collections.abc import Iterator

from iotdb_cluster.health.problem import Finding, about_cluster, about_group
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.identity import address_text


def start_waiting(survey: HealthSurvey) -> Iterator[Finding]:
    # A node knows no members until the meta group has a leader, so `survey.reports` may lack the others.
    awaited = {node for report in survey.answers for node in report.awaited_nodes}
    silent = awaited - {report.node for report in survey.answers}
    if addresses := ", ".join(sorted(address_text(node.meta_address) for node in silent)):
        yield about_cluster(
            f"The nodes have started, and wait for {addresses} before they elect leaders, "
            "because a node that is off may have newer data. Start every node. A majority goes on alone after a few "
            "seconds, or after start_wait_s. If a node is lost, set start_wait_s to 0 on the others, and restart them."
        )


def groups_disagree(survey: HealthSurvey) -> Iterator[Finding]:
    for header in sorted({header for report in survey.reports.values() for header in report.disagreeing_groups}):
        yield about_group(
            header,
            "is at another step of a move than the rest of the cluster, probably since the nodes were put back to VM "
            "snapshots of different moments. Reads of data that it lacks fail. Keep the snapshots, and copy the data "
            "directory out of each one. Pass all of them to 'iotdb-cluster backup DEST --from-dir DIR --from-dir ...', "
            "and restore that into a new cluster.",
        )


def database_unknown(survey: HealthSurvey) -> Iterator[Finding]:
    cause = (
        "that the cluster does not know, probably since the nodes were put back to VM snapshots. It was created or "
        "dropped between the snapshots, and its name cannot be used"
    )
    report = survey.newest
    for path in report.unknown_databases:
        precaution = "Keep the snapshots, which may have the only copy of its points."
        if path in report.databases:
            precaution += (
                " A DROP also deletes the present database of this name, so first stop its writers, and back it up."
            )
        yield about_cluster(
            f"A data group holds a database {path} {cause}. {precaution} "
            f"To free the name, run DROP DATABASE {current_path_text(path)}."
        )
    # A report for a user, or for no login at all, leaves out the databases that they may not see.
    for _ in range(report.unknown_database_count - len(report.unknown_databases)):
        yield about_cluster(f"A data group holds a database {cause}. 'iotdb-cluster status' names it.")
