"""The statements that change a session. A node forgets their effect with the login, so the client keeps it."""

from datetime import UTC

from iotdb_cluster.client.connections.logins import Account
from iotdb_cluster.sql.parser.statements import parse
from iotdb_cluster.sql.rules import RULES
from iotdb_cluster.sql.statements import SetConsistencyLevel, SetTimeZone
from iotdb_cluster.types.dates.time_zones import normalised
from iotdb_cluster.types.dialect import SqlDialect


def keep_setting(account: Account, sql: str) -> None:
    """Enter the effect of a statement that a node has accepted.

    The node is not asked for the new value, because it may have died since, and the next one has the old value.
    """
    match parse(sql, RULES[account.dialect or SqlDialect.V2020], zone=UTC, now=0):
        case SetTimeZone(time_zone):
            account.time_zone = normalised(time_zone)
        case SetConsistencyLevel(level):
            account.consistency = level.name
