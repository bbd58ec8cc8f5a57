"""Every statement of IoTDB 0.10 through each call that takes statements."""

import pytest

from tests.nodes.asking import ask, do, request
from tests.nodes.rig import RPC, code

UPDATES = [
    ("SET STORAGE GROUP TO {database}x", 200),
    ("SET STORAGE GROUP TO {database}", 200),
    ("SET STORAGE GROUP TO {database}.d", 303),
    ("SET STORAGE GROUP TO root", 314),
    ("CREATE TIMESERIES {database}.d.n WITH DATATYPE=INT32, ENCODING=RLE, COMPRESSOR=SNAPPY, max_point_number=3", 200),
    ("CREATE TIMESERIES {database}.d.m WITH DATATYPE=INT64, ENCODING=TS_2DIFF, COMPRESSION=UNCOMPRESSED", 200),
    ("CREATE TIMESERIES {database}.d.i WITH DATATYPE=INT32, ENCODING=RLE", 300),
    ("CREATE TIMESERIES {database}.d WITH DATATYPE=INT32, ENCODING=RLE", 300),
    ("INSERT INTO {database}.d(timestamp,i,t) VALUES(7,1,'x')", 200),
    ("INSERT INTO {database}.d(timestamp,i) VALUES(now(),1)", 200),
    ("insert into {database}.d(timestamp,i) values(2020-02-03T04:05:06.789+08:00,1)", 200),
    ("INSERT INTO {database}.d(timestamp,i,t) VALUES(7,1)", 400),
    ("INSERT INTO {database}.d(timestamp,i) VALUES(7,'x')", 400),
    ("INSERT INTO {database}.d(time,i) VALUES(7,1)", 200),
    ("INSERT INTO {database}.d(timestamp,i) VALUES(-7,1)", 401),
    ("DELETE FROM {database}.d.i WHERE time <= 3", 200),
    ("DELETE FROM {database}.d.i, {database}.d.f WHERE time < 3", 200),
    ("DELETE FROM {database}.d.i WHERE i > 3", (303, 401)),
    ("DELETE FROM {database}.d.i WHERE time < 3 OR time > 4", (303, 401)),
    ("DELETE FROM {database}.d.none WHERE time < 3", 301),
    ("DELETE TIMESERIES {database}.d.b", 200),
    ("DELETE TIMESERIES {database}.d.f, {database}.d.none", 301),
    ("UPDATE {database} SET d.i = 1 WHERE time = 1", 401),
    ("SET TTL TO {database} 99999999999999", 200),
    ("SET TTL TO {database}.none 1", 303),
    ("SET TTL TO {database} -1", 401),
    ("UNSET TTL TO {database}", 200),
    ("LOAD CONFIGURATION", 703),
    ("LOAD 'a.tsfile'", 703),
    ("REMOVE 'a.tsfile'", 703),
    ("MOVE 'a.tsfile' 'b'", 703),
    ("CREATE PROPERTY size", 200),
    ("ADD LABEL big TO PROPERTY size", 200),
    ("LINK {database}.d.i TO size.big", 200),
    ("UNLINK {database}.d.i FROM size.big", 200),
    ("DELETE LABEL big FROM PROPERTY size", 200),
    ("CREATE USER every 'every'", 200),
    ("CREATE USER abc 'every'", 400),
    ("CREATE ROLE every", 200),
    ("GRANT USER every PRIVILEGES 'READ_TIMESERIES' ON {database}", 200),
    ("GRANT ROLE every PRIVILEGES 'READ_TIMESERIES', 'INSERT_TIMESERIES' ON {database}", 200),
    ("GRANT USER every PRIVILEGES 'NOTHING' ON {database}", 401),
    ("GRANT every TO every", 200),
    ("REVOKE every FROM every", 200),
    ("REVOKE USER every PRIVILEGES 'READ_TIMESERIES' ON {database}", 200),
    ("ALTER USER every SET PASSWORD 'other'", 200),
    ("GRANT WATERMARK_EMBEDDING TO every", 200),
    ("REVOKE WATERMARK_EMBEDDING FROM every", 200),
    ("DROP ROLE every", 200),
    ("DROP USER every", 200),
    ("DROP USER every", 400),
    ("SHOW METADATA", 401),
    ("DESCRIBE {database}.d", 401),
    ("CREATE INDEX ON {database}.d.i USING kvindex", 401),
    ("DROP INDEX kvindex ON {database}.d.i", 401),
    ("DELETE STORAGE GROUP {database}none", 303),
    ("DELETE STORAGE GROUP {database}", 200),
]
"""Statements that are no queries, one after the other on one database, and their codes."""

QUERIES = [
    ("SELECT i, f FROM {database}.d WHERE time > 0", "QUERY", ["{database}.d.i", "{database}.d.f"]),
    ("SELECT i FROM {database}.d WHERE i >= 1 && !(f < 1) || time = 2 LIMIT 5 SLIMIT 1", "QUERY", ["{database}.d.i"]),
    (
        "SELECT Count(i), min_time(f) FROM {database}.d",
        "AGGREGATION",
        ["Count({database}.d.i)", "min_time({database}.d.f)"],
    ),
    ("SELECT count(i) FROM {database}.d GROUP BY([0, 10], 5ms)", "GROUPBY", ["count({database}.d.i)"]),
    ("SELECT i FROM {database}.d WHERE time = 2 FILL(int32[previous, 1h])", "FILL", ["{database}.d.i"]),
    ("SELECT i FROM {database}.d, {database}.d GROUP BY DEVICE", "QUERY", ["Device", "i"]),
    ("SELECT LAST i, f FROM {database}.d WHERE time > 0", "LAST", ["Timeseries", "Value", "DataType"]),
    ("SELECT i, t FROM {database}.d DISABLE ALIGN", "QUERY", ["{database}.d.i", "{database}.d.t"]),
    ("SHOW STORAGE GROUP", "SHOW", ["storage group"]),
    ("SHOW TIMESERIES {database}", "SHOW", ["timeseries", "storage group", "dataType", "encoding", "compression"]),
    ("SHOW DEVICES {database}", "SHOW", ["devices"]),
    ("SHOW CHILD PATHS {database}", "SHOW", ["child paths"]),
    ("COUNT TIMESERIES {database}", "SHOW", ["count"]),
    ("COUNT TIMESERIES {database} GROUP BY LEVEL=2", "SHOW", ["column", "count"]),
    ("COUNT NODES {database} LEVEL=2", "SHOW", ["count"]),
    ("SHOW VERSION", "SHOW", ["        version"]),
    ("SHOW FLUSH TASK INFO", "SHOW", [" " * 29 + "item", "value"]),
    ("SHOW DYNAMIC PARAMETER", "SHOW", [" " * 42 + "parameter", "value"]),
    ("SHOW TTL ON {database}", "SHOW", ["storage group", "ttl"]),
    ("SHOW ALL TTL", "SHOW", ["storage group", "ttl"]),
    ("LIST USER", "LIST_USER", ["user"]),
    ("LIST ROLE", "LIST_ROLE", ["role"]),
    ("LIST PRIVILEGES USER root ON {database}", "LIST_USER_PRIVILEGE", ["role", "privilege"]),
    ("LIST USER PRIVILEGES root", "LIST_USER_PRIVILEGE", ["role", "privilege"]),
    ("LIST ALL ROLE OF USER root", "LIST_USER_ROLES", ["role"]),
]
"""Queries, their operation type, and their columns."""

REFUSED_QUERIES = [
    ("SELECT none FROM {database}.d", 401),
    ("SELECT i FROM {database}.d WHERE i = 3.5", (303, 401)),
    ("SELECT i, count(i) FROM {database}.d", 401),
    ("SELECT i FROM {database}.d GROUP BY([0, 10], 5ms)", 401),
    ("SELECT count(i) FROM {database}.d GROUP BY([0, 10], 5ms, 2ms)", 401),
    ("SELECT count(i) FROM {database}.d GROUP BY([0, 10], 5us)", 401),
    ("SELECT sum(t) FROM {database}.d", 401),
    ("SELECT i FROM {database}.d WHERE time > 2 FILL(int32[previous])", 401),
    ("SELECT t FROM {database}.d WHERE time = 2 FILL(text[linear])", 401),
    ("SELECT b FROM {database}.d WHERE time = 2 FILL(boolean[linear])", 401),
    ("SELECT i FROM {database}.d LIMIT 0", 401),
    ("SELECT i FROM {database}.d SLIMIT 1 SOFFSET 1", 401),
    ("SELECT d.i FROM {database} GROUP BY DEVICE", 401),
    ("SELECT count(i) FROM {database}.d DISABLE ALIGN", 401),
    ("SHOW CHILD PATHS {database}.d.i", 401),
    ("COUNT NODES {database}.none LEVEL=2", 401),
    ("LIST ROLE PRIVILEGES none", 400),
    ("LIST ALL USER OF ROLE none", 400),
    ("SELECT INDEX kvindex({database}.d.i) FROM {database}", 401),
]
"""Queries that are refused, and their codes."""


@pytest.fixture
def filled(session, database):
    """A database with a device that has a series of four types."""
    do(session, f"INSERT INTO {database}.d(timestamp,i,f,t,b) VALUES(1,1,1.5,'x',true)")
    do(session, f"CREATE TIMESERIES {database}.e.i WITH DATATYPE=INT32, ENCODING=RLE")
    return database


def one_of(codes):
    return codes if isinstance(codes, tuple) else (codes,)


def test_statements_that_are_no_queries(session, filled):
    for text, codes in UPDATES:
        statement = text.format(database=filled)
        answer = session.client.executeStatement(request(session, statement))
        assert code(answer.status) in one_of(codes), (statement, answer.status)
        assert answer.columns is answer.queryDataSet is answer.operationType is answer.ignoreTimeStamp is None


def test_statements_that_are_no_queries_are_none_to_the_call_for_queries(session, filled):
    for text, codes in UPDATES:
        statement = text.format(database=filled)
        refusal = code(session.client.executeQueryStatement(request(session, statement)).status)
        assert refusal in (400, *one_of(codes)) and refusal != 200, (statement, refusal)
    assert 5 == ask(session, f"COUNT TIMESERIES {filled}").values[0][0], "nothing was done"


def test_queries(session, filled):
    for text, operation, columns in QUERIES:
        statement = text.format(database=filled)
        for call in (session.client.executeStatement, session.client.executeQueryStatement):
            answer = call(request(session, statement))
            assert 200 == code(answer.status), (statement, answer.status)
            assert operation == answer.operationType, statement
            assert [column.format(database=filled) for column in columns] == answer.columns, statement
            assert len(columns) == len(answer.dataTypeList)
            assert (answer.nonAlignQueryDataSet is not None) == ("DISABLE ALIGN" in statement)
            assert (answer.queryDataSet is None) == ("DISABLE ALIGN" in statement)
            has_time = operation in ("QUERY", "GROUPBY", "FILL", "LAST")
            assert answer.ignoreTimeStamp is (None if has_time else True), statement
        assert 400 == code(session.client.executeUpdateStatement(request(session, statement)).status), statement


def test_queries_that_are_refused(session, filled):
    for text, codes in REFUSED_QUERIES:
        statement = text.format(database=filled)
        for call in (session.client.executeStatement, session.client.executeQueryStatement):
            answer = call(request(session, statement))
            assert code(answer.status) in one_of(codes), (statement, answer.status)
            assert answer.columns is answer.queryDataSet is answer.queryId is None, statement


def test_all_statements_of_a_batch_are_tried(session, filled):
    statements = [text.format(database=filled) for text, _ in UPDATES] + [QUERIES[0][0].format(database=filled)]
    answer = session.client.executeBatchStatement(
        RPC.TSExecuteBatchStatementReq(sessionId=session.id, statements=statements)
    )
    assert 400 == code(answer.status)
    assert [-2 if codes == 200 else -3 for _, codes in UPDATES] + [-3] == answer.result


@pytest.mark.parametrize("text", ["flush", "flush {database}", "FLUSH {database} true", "merge", "full merge"])
def test_administration_is_a_statement_of_one_call_alone(session, filled, text):
    statement = text.format(database=filled)
    answer = session.client.executeStatement(request(session, statement))
    assert (200, None) == (code(answer.status), answer.queryId)
    assert 200 != code(session.client.executeUpdateStatement(request(session, statement)).status)
    assert 404 == code(session.client.executeStatement(request(session, "flush root.none")).status)
