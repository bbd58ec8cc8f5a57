"""Names continuous queries and pipes in messages, as far as SHOW CQS and SHOW PIPES show them to the same user."""

from collections.abc import Sequence

from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.pipes.pipe import IncomingPipe, Pipe
from iotdb_cluster.server.requests.permissions import READ_TIMESERIES, Permissions
from iotdb_cluster.types.paths import ROOT

USE_CQ = "USE_CQ"

_Dependant = ContinuousQuery | Pipe | IncomingPipe


def names_text(dependants: Sequence[_Dependant], permissions: Permissions) -> str:
    """Join the names that the user may list, and add the number of the others."""
    names = [dependant.name for dependant in dependants if may_list(dependant, permissions)]
    if hidden := len(dependants) - len(names):
        names.append(f"{'and ' if names else ''}{hidden} that you may not list")
    return ", ".join(names)


def may_list(dependant: _Dependant, permissions: Permissions) -> bool:
    if isinstance(dependant, ContinuousQuery):
        return permissions.has(USE_CQ, ROOT)
    database = dependant.options.database if isinstance(dependant, Pipe) else dependant.target.path
    return permissions.has(READ_TIMESERIES, database)
