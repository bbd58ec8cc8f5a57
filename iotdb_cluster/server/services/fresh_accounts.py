"""Says which changes of accounts each method of the client port must see, and makes its handler wait for them.

A method that is not listed here sees all of them. So if somebody adds a method and forgets this file, it is safe.
"""

from collections.abc import Callable, Mapping
from inspect import isawaitable
from typing import Any

from iotdb_cluster.protocol.rpc.dispatch import Access, Method
from iotdb_cluster.server.requests.account_checks import AccountChecks, Freshness

_OF_THE_SESSION = (
    "closeSession", "getTimeZone", "setTimeZone", "closeOperation", "cancelOperation", "fetchResults",
    "fetchStandardSql", "closeStandardSql",
)  # fmt: skip
_READS = (
    "executeRawDataQuery", "executeLastDataQuery", "executeAggregationQuery", "executeFastLastDataQueryForOneDevice",
    "executeFastLastDataQueryForOnePrefixPath", "fetchMetadata", "tagKeys", "schemaVersion", "listDevices",
    "queryDevices", "mayMaintain", "findRelations", "standardSql",
)  # fmt: skip
_PARTS_OF_WRITES = ("claimTagKeys", "findRecordings", "reportMoves", "reportRefusal")
_OF_PIPES = ("pipeView", "pipeStep", "pipeSchema", "pipeTallies", "pipeSeries", "pipeRows", "pipeRemovals")
"""These handlers catch up with the meta log themselves before they check privileges, so once more would be a waste."""

_FRESHNESS = {
    **dict.fromkeys((*_OF_THE_SESSION, "report"), Freshness.ANY),
    **dict.fromkeys(_READS, Freshness.OF_READS),
    **dict.fromkeys((*_PARTS_OF_WRITES, *_OF_PIPES), Freshness.RECENT),
}
"""The freshness for each method, and for its variant whose name ends with `V2`."""

_WAIT_THEMSELVES = frozenset(
    {
        "executeStatement", "executeQueryStatement", "executeUpdateStatement", "executeBatchStatement", "query",
        "insert", "insertBatch", "insertRowInBatch", "insertBlocks", "insertRecord", "insertRecords",
        "insertRecordsOfOneDevice", "insertStringRecord", "insertStringRecords", "insertStringRecordsOfOneDevice",
        "insertTablet", "insertTablets",
    }
)  # fmt: skip
"""The methods for SQL, where the statement decides (`freshness_of`), and those for rows (`ClientCalls.writing`)."""


def with_fresh_accounts(methods: Mapping[str, Method], checks: AccountChecks) -> dict[str, Method]:
    """Return the table of methods, in which each handler with a session first waits for the accounts that it needs."""
    table = dict(methods)
    for name, method in methods.items():
        plain_name = name.removesuffix("V2")
        freshness = _FRESHNESS.get(plain_name, Freshness.LATEST)
        if method.access is Access.SESSION and freshness is not Freshness.ANY and plain_name not in _WAIT_THEMSELVES:
            table[name] = method._replace(handler=_after_check(method.handler, checks, freshness))
    return table


def _after_check(handler: Callable[..., Any], checks: AccountChecks, freshness: Freshness) -> Callable[..., Any]:
    async def handle(*arguments: Any) -> Any:
        await checks.before_request(arguments[-1], freshness)
        result = handler(*arguments)
        return await result if isawaitable(result) else result

    return handle
