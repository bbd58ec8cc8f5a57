"""Everything that a cluster stores, as a plain client sees it. `call(method, *arguments)` reaches a client port."""

import json

from iotdb_cluster.client.calls.relation_calls import RelationCalls
from iotdb_cluster.protocol.payloads.periods import decode_message
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.protocol.payloads.renames import RenameAction, RenameRequest, RenameResponse
from iotdb_cluster.protocol.payloads.schemas import decode_schemas
from iotdb_cluster.protocol.rpc.caller import ThriftClient
from iotdb_cluster.protocol.wire import structs
from tests.nodes.sql_player import Decoded

LISTS = ("SHOW STORAGE GROUP", "SHOW TIMESERIES", "SHOW ALL TTL", "LIST USER", "LIST ROLE")

STORED_NAMES = {
    '"with.dot"': "`with.dot`",
    "'single'": "single",
    '"two words"': "`two words`",
    "`tick`": "tick",
    "`dev`": "dev",
    "odd`name": "`odd``name`",
    "a-b": "`a-b`",
}
"""How later releases print the names of format 1."""

_PAGE_ROWS = 500

_LAG = 10
"""This column of SHOW PIPES DETAILS depends on the time."""


def content(call, number):
    """What the release of this format could store."""
    root = _logged_in(call, "root", "root")
    found = {"points": _points(call, root, "SELECT * FROM root")}
    for statement in (*LISTS, "LIST ROLE PRIVILEGES readers"):
        found[statement] = _listed(call, root, statement)
    for (user,) in found["LIST USER"]:
        if user != "root":
            found[user] = _listed(call, root, f"LIST USER PRIVILEGES {user}")
            session = _logged_in(call, user, user.replace("user", "secret"))
            found[f"{user} reads"] = [
                _answer(call, session, f"SELECT {what}").status.statusType.code
                for what in ("n FROM root.db0.a", "n FROM root.db7.a", '"with.dot" FROM root.names.usual')
            ]
    if number >= 2:
        found["tag keys"] = [[each.path, each.keys] for each in call("tagKeys", root, "root", []).found]
        current = _logged_in(call, "root", "root", {"sql": "today"})
        found["tags"] = _listed(call, current, "SHOW TIMESERIES root.db7.**")
    if number >= 4:
        found["queries"] = [row[:2] for row in _listed(call, current, "SHOW CONTINUOUS QUERIES")]
        found["rules"] = _listed(call, current, "SHOW ALL TTL")
    if number >= 6:
        found["pipes"] = {
            "details": [row[:_LAG] + row[_LAG + 1 :] for row in _listed(call, current, "SHOW PIPES DETAILS")],
            "losses": _listed(call, current, "SHOW PIPE LOSSES"),
        }
    if number >= 13:
        found["properties"] = _properties(call, current, "root.renamed.**")
    if number >= 14:
        found["relations"] = _relations(call, current, "root.lists")
    return json.loads(json.dumps(found))


def content_at(machine, number):
    client = ThriftClient((machine.host, machine.client_port), "ClientExtension", connect_timeout_ms=60_000)
    try:
        return content(lambda method, *arguments: client.call(method, arguments, 60_000), number)
    finally:
        client.close()


def as_printed_now(found, number):
    """The content that a release of this format has shown, with the names that later ones print."""
    text = json.dumps(found)
    for old, new in STORED_NAMES.items() if number == 1 else ():
        text = text.replace(json.dumps(f".{old}")[1:-1], f".{new}")
    return {key: sorted(value) if key.isupper() else value for key, value in json.loads(text).items()}


def _logged_in(call, user, password, configuration=None):
    request = structs.TSOpenSessionReq(client_protocol=0, username=user, password=password, configuration=configuration)
    answer = call("openSession", request)
    assert 200 == answer.status.statusType.code, answer.status
    return answer.sessionId


def _answer(call, session, statement):
    request = structs.TSExecuteStatementReq(sessionId=session, statement=statement, fetchSize=_PAGE_ROWS, statementId=1)
    return call("executeStatement", request)


def _table(call, session, statement):
    answer = _answer(call, session, statement)
    assert 200 == answer.status.statusType.code, (statement, answer.status)
    decoded = Decoded()
    rows = decoded.rows(answer, None)["rows"]
    request = structs.TSFetchResultsReq(
        sessionId=session, statement=statement, fetchSize=_PAGE_ROWS, queryId=answer.queryId, isAlign=True
    )
    while True:
        page = call("fetchResults", request)
        assert 200 == page.status.statusType.code, (statement, page.status)
        if not page.hasResultSet:
            return answer.columns, rows
        rows += decoded.rows(page, answer.queryId)["rows"]


def _listed(call, session, statement):
    return sorted([str(value) for value in row[1:]] for row in _table(call, session, statement)[1])


def _properties(call, session, pattern):
    """The properties of each series that has any. No statement shows a pending alias."""
    request = encode_record(RenameRequest(RenameAction.LIST, paths=(pattern,)))
    schemas = decode_schemas(decode_message(RenameResponse, call("renameStep", session, request)).schemas)
    return {schema.path: dict(schema.props) for schema in schemas if schema.props}


def _relations(call, session, database):
    """The text of each view, and the rows of each table."""
    calls = RelationCalls(lambda method, request: call(method, session, request))
    return {
        relation.name: relation.query or repr(calls.read_table(database, relation.name)[1].to_pydict())
        for relation in calls.list(database)
    }


def _points(call, session, statement):
    """For each series, its points as `time=value`."""
    columns, rows = _table(call, session, statement)
    return {
        name: " ".join(f"{row[0]}={row[at]!r}" for row in rows if row[at] is not None)
        for at, name in enumerate(columns, 1)
    }
