"""Words the refusals of a DELETE or DELETE TIMESERIES that an unfinished rename would undo."""

import re
from collections.abc import Sequence

from iotdb_cluster.cluster.metagroup.renames import Rename
from iotdb_cluster.errors import MetadataRefused, RequestError
from iotdb_cluster.server.requests.guarded_deletions import GuardedDeletion
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.sql.statements import DeleteByValue, DeleteData, DeleteTimeseries
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

_BEFORE_PATTERNS = re.compile(r"\s*DELETE\s+FROM\s+", re.IGNORECASE)
_SHOWN_MAX = 100


def guarded(
    update: UpdateContext, statement: DeleteData | DeleteByValue | DeleteTimeseries, text: str
) -> GuardedDeletion:
    """Return the guard of a statement. `text` is the statement as it was sent, or empty for a request without SQL."""
    rules = update.session.rules
    named = (statement.points if isinstance(statement, DeleteByValue) else statement).patterns

    def refusal(rename: Rename, missing: Sequence[str]) -> RequestError:
        old, new = rules.pattern_text(rename.old), rules.pattern_text(rename.new)
        cause = f"nothing was deleted, because {old} is being renamed to {new}, which would undo this statement"
        if len(missing) > _SHOWN_MAX:
            return MetadataRefused(f"{cause}. Finish the rename first, or name the series of both paths")
        added, own = (", ".join(map(rules.pattern_text, patterns)) for patterns in (missing, named))
        if isinstance(statement, DeleteTimeseries):
            for_both = f"DELETE TIMESERIES {added}, {own}"
            if {pair.new for pair in rename.raw_pairs}.issuperset(missing):
                return MetadataRefused(f"{cause}. To give the rename up, name all of its new series: {for_both}")
        elif start := _BEFORE_PATTERNS.match(text):
            for_both = f"DELETE FROM {added}, {text[start.end() :].strip()}"
        elif isinstance(statement, DeleteByValue):
            return MetadataRefused(f"{cause}. Add {added} to its paths")
        else:
            for_both = f"DELETE FROM {added}, {own}{_where(statement)}"
        return MetadataRefused(f"{cause}. Name both paths: {for_both}")

    return GuardedDeletion(update.node, named, rules, refusal)


def _where(statement: DeleteData) -> str:
    bounds = [
        f"time {sign} {time}"
        for sign, time in ((">=", statement.first), ("<=", statement.last))
        if time not in (LEAST_TIME, GREATEST_TIME)
    ]
    return f" WHERE {' AND '.join(bounds)}" if bounds else ""
