"""Adds the TTL of the database to the error message for rows that were refused as expired.

The data group that refuses the rows does not know the time to live. The meta group does.
"""

from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.replication.waiting import Outcome
from iotdb_cluster.errors import OutOfTtl, RequestError, RowsNotWritten, StatusCode
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.messages.wording import duration_in_words
from iotdb_cluster.types.paths import is_prefix
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.ttl_rules import rule_for


def with_ttl(outcome: Outcome, database: str, state: MetaState) -> Outcome:
    """Return the outcome of a write, with the database's TTL added to the messages about expired rows.

    If no single TTL governs the whole database, the messages point to SHOW ALL TTL instead.
    """
    if isinstance(outcome, RowsNotWritten):
        return RowsNotWritten([(_with_ttl(error, database, state), rows) for error, rows in outcome.refusals])
    return None if outcome is None else _with_ttl(outcome, database, state)


def _with_ttl(error: RequestError, database: str, state: MetaState) -> RequestError:
    if error.code != StatusCode.OUT_OF_TTL_ERROR:
        return error
    rule = rule_for(database + BELOW, state.ttl_rules)
    if not rule or any(is_prefix(database, each) and each != database for each, _ in state.ttls.entries):
        return OutOfTtl(f"{error.message}: 'SHOW ALL TTL' lists how long its devices keep points")
    ttl_ms, path = state.ttl_rules[rule], path_text(database if database in state.ttl_rules else rule)
    return OutOfTtl(
        f"{path} keeps points for {duration_in_words(ttl_ms)} only (its TTL), and these are older. A longer TTL, or "
        f"'UNSET TTL TO {path}', lets them in"
    )
