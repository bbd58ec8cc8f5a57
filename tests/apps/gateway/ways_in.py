"""Every way in which a statement, a timestamp or a deletion reaches a node. `test_slips.py` uses them all.

Each function raises `Refused`, or returns the warnings that its client would see.
"""

import re
import struct
import warnings
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from typing import NamedTuple
from urllib.parse import unquote

from typer.testing import CliRunner

from iotdb_cluster.cli.main import app
from iotdb_cluster.client import dbapi
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.requests.ingest.records import block_of_record
from iotdb_cluster.types.client_kinds import ClientKind
from iotdb_cluster.types.identity import address_text
from iotdb_cluster.types.plans import BlockPlan
from iotdb_cluster.types.schema import DataType
from tests.apps.gateway.rig import ROOT
from tests.nodes import rig
from tests.nodes.current_client import IDL, current_session, packed, packed_value

TOOL, GENERATED, REST, LIBRARY = ClientKind.TOOL, ClientKind.GENERATED, ClientKind.REST, ClientKind.LIBRARY
CURRENT, V2020 = "IClientRPCService.", "ClientExtension."
UTC = {**ROOT, "Time-Zone": "UTC"}
VALUE = 1.5


class Refused(Exception):
    pass


class Way(NamedTuple):
    entrance: str
    """The method, route or command, as `test_slips.all_entrances` names it."""
    kind: ClientKind
    send: Callable[..., str]
    variant: str = ""

    def __str__(self):
        return f"{self.entrance} {self.variant}".strip()


def of_2020(answer):
    """Judge the response of a method of the 2020 interface."""
    answer = getattr(answer, "answer", answer)
    statuses = getattr(answer, "statusList", None) or [getattr(answer, "status", answer)]
    status = statuses[0].statusType
    if status.code != 200:
        raise Refused(status.message)
    return status.message or ""


def of_current(answer):
    status = getattr(answer, "status", answer)
    text = " ".join(each.message or "" for each in (status, *(status.subStatus or ())))
    if status.code != 200:
        raise Refused(text)
    return text


def of_http(answer):
    body = answer.json if answer.body and "json" in answer.headers.get("content-type", "") else {}
    fields = body if isinstance(body, dict) else {}
    if answer.status >= 300 or fields.get("code", 200) != 200:
        raise Refused(fields["message"])
    return fields.get("message", "") + unquote(answer.headers.get("sql-warning", ""))


class WaysIn:
    """The clients of all kinds for one node and its gateway."""

    def __init__(self, node, http, opened: ExitStack):
        self.http, self.address = http, node.client_address
        self.session = opened.enter_context(Session([self.address], time_zone="UTC"))
        self.session_2020 = opened.enter_context(Session([self.address], time_zone="UTC", dialect="2020"))
        self.cursor = opened.enter_context(dbapi.connect([self.address], time_zone="UTC")).cursor()
        self.current = opened.enter_context(current_session(node, zoneId="UTC"))
        self.generated = opened.enter_context(rig.stock("ClientExtension", self.address))
        login = rig.RPC.TSOpenSessionReq(0, "root", "root", {"sql": "current"})
        self.id = self.generated.openSession(login).sessionId
        self.generated.setTimeZone(rig.RPC.TSSetTimeZoneReq(self.id, "UTC"))

    # -- statements: send(sql) -----------------------------------------------------------------------------------------

    def _for_any_statement(self):
        yield Way("Session.execute", TOOL, partial(self._in_python, self.session.execute))
        yield Way("Cursor.execute", TOOL, partial(self._in_python, self.cursor.execute))
        yield Way("command sql", TOOL, self._command)
        yield Way("POST /api/sql", TOOL, lambda sql: of_http(self.http.post("/api/sql", sql, headers=UTC)))
        yield Way(
            "POST /api/sql",
            LIBRARY,
            lambda sql: of_http(self.http.post("/api/sql", sql, headers=UTC, skip_missing="true")),
            "for charts",
        )
        yield Way(f"{V2020}executeStatement", GENERATED, partial(self._generated, "executeStatement"))
        for version in (1, 2):
            yield Way(f"POST /rest/v{version}/nonQuery", REST, partial(self._rest, f"/rest/v{version}/nonQuery"))
        for name in ("executeStatement", "executeQueryStatement", "executeUpdateStatement"):
            for method in (name, f"{name}V2"):
                yield Way(CURRENT + method, LIBRARY, lambda sql, m=method: of_current(self.current.run(sql, method=m)))

    def for_changes(self):
        yield from self._for_any_statement()
        yield Way("Session.execute_batch", TOOL, lambda sql: self._in_python(self.session.execute_batch, [sql]))
        yield Way("Cursor.executemany", TOOL, lambda sql: self._in_python(self.cursor.executemany, sql, [()]))
        yield Way(f"{V2020}executeUpdateStatement", GENERATED, partial(self._generated, "executeUpdateStatement"))
        yield Way(
            f"{V2020}executeBatchStatement",
            GENERATED,
            lambda sql: of_2020(
                self.generated.executeBatchStatement(rig.RPC.TSExecuteBatchStatementReq(self.id, [sql]))
            ),
        )
        yield Way(
            f"{CURRENT}executeBatchStatement",
            LIBRARY,
            lambda sql: of_current(self.current.client.executeBatchStatement(IDL.TSExecuteBatchStatementReq(0, [sql]))),
        )

    def for_queries(self):
        yield from self._for_any_statement()
        yield Way("Session.query", TOOL, partial(self._in_python, self.session.query))
        yield Way("POST /api/sql/download", TOOL, lambda sql: of_http(self.http.post("/api/sql/download", sql)))
        yield Way(f"{V2020}executeQueryStatement", GENERATED, partial(self._generated, "executeQueryStatement"))
        yield Way(f"{V2020}query", GENERATED, partial(self._generated, "query"))
        for path in ("/rest/v1/query", "/rest/v2/query", "/grafana/v1/variable"):
            yield Way(f"POST {path}", REST, partial(self._rest, path))
        yield Way("POST /grafana/v1/query/expression", REST, self._panel)

    def _in_python(self, method, *arguments):
        try:
            with warnings.catch_warnings(action="ignore"):
                result = method(*arguments)
        except (RequestError, dbapi.Error) as error:
            raise Refused(str(error)) from error
        if hasattr(result, "columns"):
            result.close()
        return self.session.warning or ""

    def _command(self, sql):
        done = CliRunner().invoke(app, ["sql", "-e", sql, "--time-zone", "UTC", "--node", address_text(self.address)])
        if done.exit_code:
            raise Refused(f"{done.stderr} {done.exception}")
        return done.stderr

    def _generated(self, method, sql):
        request = rig.RPC.TSExecuteStatementReq(sessionId=self.id, statement=sql, statementId=1, fetchSize=100)
        return of_2020(getattr(self.generated, method)(request))

    def _rest(self, path, sql):
        return of_http(self.http.post(path, {"sql": sql}, headers=UTC))

    def _panel(self, sql):
        selected, _, rest = sql.removeprefix("SELECT ").partition(" FROM ")
        rest, *control = re.split(r" (?=GROUP BY|FILL\()", rest, maxsplit=1)
        above, _, condition = rest.partition(" WHERE ")
        panel = {"expression": [selected], "prefixPath": [above], "condition": condition, "control": "".join(control)}
        body = {**panel, "startTime": 0, "endTime": 4_000_000_000_000}
        return of_http(self.http.post("/grafana/v1/query/expression", body, headers=UTC))

    # -- calls with a bound: send(series, time) ------------------------------------------------------------------------

    def for_deletions(self):
        """Each deletes the points up to a time."""
        yield Way("Session.delete_data", TOOL, partial(self._in_python, self.session.delete_data))
        yield Way("Session.delete_data", TOOL, partial(self._in_python, self.session_2020.delete_data), "2020 dialect")
        yield Way(
            f"{V2020}deleteData",
            GENERATED,
            lambda path, time: of_2020(self.generated.deleteData(rig.RPC.TSDeleteDataReq(self.id, [path], time))),
        )
        yield Way(
            f"{CURRENT}deleteData", LIBRARY, lambda path, time: of_current(self.current.delete(-(2**63), time, path))
        )

    def for_reads(self):
        """Each reads the points from a time on."""
        common = {"sessionId": 0, "statementId": 1}
        requests = {
            "executeRawDataQuery": lambda time: IDL.TSRawDataQueryReq(startTime=time, endTime=4 * 10**12, **common),
            "executeLastDataQuery": lambda time: IDL.TSLastDataQueryReq(time=time, **common),
            "executeAggregationQuery": lambda time: IDL.TSAggregationQueryReq(
                aggregations=[0], startTime=time, **common
            ),
        }

        def read(method, path, time):
            request = requests[method.removesuffix("V2")](time)
            request.paths = [path]
            return of_current(getattr(self.current.client, method)(request))

        for method in [name + suffix for name in requests for suffix in ("", "V2")]:
            yield Way(CURRENT + method, LIBRARY, partial(read, method))

    # -- rows: send(device, time) --------------------------------------------------------------------------------------

    def for_rows(self):
        """Each writes `VALUE` to the measurement `v` of a device, which must lie directly below its database."""
        for way in self.for_changes():
            yield way._replace(send=partial(self._insert, way.send))
        yield from self._rows_in_python()
        yield from self._rows_of_generated_clients()
        yield from self._rows_of_libraries()
        for version in (1, 2):
            yield Way(f"POST /rest/v{version}/insertTablet", REST, partial(self._rest_tablet, version))
            yield Way(f"POST /rest/v{version}/insertRecords", REST, partial(self._rest_records, version))
        for path in ("/write", "/api/v2/write", "/api/v3/write_lp"):
            yield Way(f"POST {path}", LIBRARY, partial(self._line, path))

    def _insert(self, send, device, time):
        return send(f"INSERT INTO {device}(time, v) VALUES ({time}, {VALUE})")

    def _rows_in_python(self):
        session = self.session
        calls = {
            "Session.insert_row": lambda device, time: session.insert_row(device, time, ["v"], [VALUE]),
            "Session.insert_rows": lambda device, time: session.insert_rows([(device, time, ["v"], [VALUE])]),
            "Session.insert_tablet": lambda device, time: session.insert_tablet(
                device, ["v"], ["DOUBLE"], [time], [[VALUE]]
            ),
            "Session.insert_table": lambda device, time: session.insert_table(
                {"device": [device], "time": [time], "v": [VALUE]}
            ),
        }
        for entrance, call in calls.items():
            yield Way(entrance, TOOL, partial(self._in_python, call))

    def _rows_of_generated_clients(self):
        def blocks(device, time):
            rows = block_of_record(device, time, ["v"], packed_value(DataType.DOUBLE, VALUE), is_aligned=False)
            return rig.IDL.InsertBlocksRequest(self.id, [encode_plan(BlockPlan("root", rows.blocks[0].block))])

        requests = {
            "insert": lambda device, time: rig.RPC.TSInsertReq(self.id, device, ["v"], [str(VALUE)], time),
            "insertRowInBatch": lambda device, time: rig.RPC.TSInsertInBatchReq(
                self.id, [device], [["v"]], [[str(VALUE)]], [time]
            ),
            "insertBatch": lambda device, time: rig.RPC.TSBatchInsertionReq(
                self.id, device, ["v"], packed(DataType.DOUBLE, VALUE), struct.pack(">q", time), [DataType.DOUBLE], 1
            ),
            "insertBlocks": blocks,
        }

        def send(method, device, time):
            return of_2020(getattr(self.generated, method)(requests[method](device, time)))

        for method in requests:
            yield Way(V2020 + method, GENERATED, partial(send, method))

    def _rows_of_libraries(self):
        record, text, column = packed_value(DataType.DOUBLE, VALUE), [str(VALUE)], packed(DataType.DOUBLE, VALUE)
        types, at = [DataType.DOUBLE], partial(struct.pack, ">q")
        fields = {
            "insertRecord": lambda device, time: (device, ["v"], record, time),
            "insertRecords": lambda device, time: ([device], [["v"]], [record], [time]),
            "insertRecordsOfOneDevice": lambda device, time: (device, [["v"]], [record], [time]),
            "insertStringRecord": lambda device, time: (device, ["v"], text, time),
            "insertStringRecords": lambda device, time: ([device], [["v"]], [text], [time]),
            "insertStringRecordsOfOneDevice": lambda device, time: (device, [["v"]], [text], [time]),
            "insertTablet": lambda device, time: (device, ["v"], column, at(time), types, 1),
            "insertTablets": lambda device, time: ([device], [["v"]], [column], [at(time)], [types], [1]),
        }

        def send(method, device, time):
            request = getattr(IDL, f"TSI{method[1:]}Req")(0, *fields[method](device, time))
            return of_current(getattr(self.current.client, method)(request))

        for method in fields:
            yield Way(CURRENT + method, LIBRARY, partial(send, method))

    def _rest_tablet(self, version, device, time):
        device_key, types_key = ("deviceId", "dataTypes") if version == 1 else ("device", "data_types")
        body = {device_key: device, "measurements": ["v"], types_key: ["DOUBLE"], "timestamps": [time]}
        return of_http(self.http.post(f"/rest/v{version}/insertTablet", {**body, "values": [[VALUE]]}))

    def _rest_records(self, version, device, time):
        keys = ["measurementsList", "dataTypesList", "valuesList"]
        keys = keys if version == 1 else ["measurements_list", "data_types_list", "values_list"]
        body = dict(zip(keys, ([["v"]], [["DOUBLE"]], [[VALUE]]), strict=True))
        body |= {"devices": [device], "timestamps": [time]}
        return of_http(self.http.post(f"/rest/v{version}/insertRecords", body))

    def _line(self, path, device, time):
        _, database, name = device.split(".")
        parameters = {"db": database, "bucket": database, "precision": self.session.precision.value}
        return of_http(self.http.post(path, f"{name} v={VALUE} {time}", **parameters))

    # -- InfluxQL, which can only set the TTL of a new database --------------------------------------------------------

    def influxql(self, statement):
        """Return the error of a statement, or ""."""
        (result,) = self.http.post("/query", q=statement).json["results"]
        return result.get("error", "")
