"""Executes SHOW PROBLEMS."""

from dataclasses import replace

from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.server.query.answer import Answer, table_answer
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.requests.permissions import MAINTAIN, Permissions
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.schema import DataType

_COLUMNS = tuple((label, DataType.TEXT) for label in ("Name", "Severity", "Subject", "Advice"))


async def show_problems(node: NodeParts, session: Session) -> Answer:
    """List the problems that `status` shows, without the paths that the user may not list. The user needs MAINTAIN.

    The statement works without a quorum, when it is needed most. If this node then cannot be sure of the user's rights,
    it names no path at all, which leaves what anybody can learn from the health call of the client port.
    """
    permissions = Permissions(node, session)
    await permissions.confirming_refusal(lambda: permissions.require(MAINTAIN, [ROOT]))
    survey, has_quorum = await node.examiner.examine()
    # The examination has brought the accounts up to date, and they may have lost the privilege.
    permissions.require(MAINTAIN, [ROOT])
    are_rights_known = session.is_confirmed and (has_quorum or not session.depends_on_accounts)
    if sees := (permissions.visible() if are_rights_known else lambda path: False):
        survey = replace(survey, answers=[report.seen(sees) for report in survey.answers])
    rows = [
        (problem.kind, str(problem.severity), problem.subject, problem.message) for problem in find_problems(survey)
    ]
    return table_answer(_COLUMNS, rows)
