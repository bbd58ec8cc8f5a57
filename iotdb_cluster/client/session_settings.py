"""Records the effect of statements that change a session, such as SET TIME_ZONE.

A node forgets these settings when the login ends, so the client keeps them for its next login.
"""

from datetime import UTC

from iotdb_cluster.client.connections.logins import Account
from iotdb_cluster.sql.parser.statements import parse
from iotdb_cluster.sql.rules import RULES
from iotdb_cluster.sql.statements import SetConsistencyLevel, SetTimeZone
from iotdb_cluster.types.dates.time_zones import normalised


def keep_setting(account: Account, sql: str) -> None:
    """Store in `account` the setting that a statement has changed, after a node has accepted that statement.

    The node is not asked for the new value, because it may have died since, and the next one has the old value.
    """
    match parse(sql, RULES[account.dialect], zone=UTC, now=0):
        case SetTimeZone(time_zone):
            account.time_zone = normalised(time_zone)
        case SetConsistencyLevel(level):
            account.consistency = level.name
