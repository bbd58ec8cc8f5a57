"""The statements of IoTDB that this project lacks are refused with what to use instead."""

import pytest

from iotdb_cluster.errors import SqlError, Unsupported
from tests.sql.reading import read

BY_REMEDY = {
    "CREATE ALIGNED TIMESERIES": [
        "CREATE DEVICE TEMPLATE pump ALIGNED (flow FLOAT)",
        "create schema template pump (flow FLOAT encoding=RLE)",
        "ALTER DEVICE TEMPLATE pump ADD (speed FLOAT)",
        "SET DEVICE TEMPLATE pump TO root.a",
        "UNSET SCHEMA TEMPLATE pump FROM root.a",
        "DROP DEVICE TEMPLATE pump",
        "DEACTIVATE DEVICE TEMPLATE FROM root.a.*",
        "CREATE TIMESERIES USING DEVICE TEMPLATE ON root.a.b",
        "CREATE TIMESERIES OF SCHEMA TEMPLATE ON root.a.b",
        "DELETE TIMESERIES OF DEVICE TEMPLATE pump FROM root.a.b",
        "DROP TIMESERIES OF DEVICE TEMPLATE FROM root.a.b",
        "SHOW NODES IN DEVICE TEMPLATE pump",
        "SHOW PATHS SET DEVICE TEMPLATE pump",
        "SHOW PATHS root.a.b.** USING DEVICE TEMPLATE pump",
        "SHOW DEVICES root.a.** WHERE TEMPLATE IS NOT NULL",
    ],
    "line protocol": [
        "USE works",
        "SET SQL_DIALECT = table",
        "CREATE TABLE press (hall STRING TAG, power FLOAT FIELD)",
        "CREATE DATABASE IF NOT EXISTS works",
        "DROP DATABASE IF EXISTS works",
        "SHOW TABLES",
        "SHOW CURRENT_DATABASE",
        "DESC press",
        "SHOW CREATE TABLE press",
        "DELETE DEVICES FROM press",
    ],
    "export the points as CSV": [
        "LOAD '/data/a.tsfile' onSuccess=none",
        "load '/data' sglevel=1, verify=false onSuccess=delete",
        "LOAD '/data/a.tsfile' WITH ('on-success'='none', 'database-level'='2')",
        "LOAD 'a.tsfile' autoregister=false,sglevel=1",
        "UNLOAD 'a.tsfile' '/data/old'",
    ],
    "EXPLAIN SELECT": ["EXPLAIN ANALYZE VERBOSE SELECT n FROM root.a.b", "TRACING SELECT n FROM root.a.b"],
    "SHOW CLUSTER": ["SHOW CONFIGNODES", "SHOW CLUSTERID", "SHOW SERVICES", "VERIFY CONNECTION DETAILS"],
    "SHOW REGIONS": [
        "SHOW SCHEMA REGIONS OF DATABASE root.a",
        "SHOW TIMEPARTITION WHERE DATABASE = root.a",
        "COUNT TIMESLOTID WHERE DEVICE = root.a.b",
        "SHOW DATA REGIONID WHERE DATABASE = root.a",
        "SHOW DATA REGIONS OF DATABASE root.a ON NODEID 1",
        "SHOW REGIONS ON NODEID 1, 2",
        "SHOW DISK_USAGE FROM root.a.**",
    ],
    "SHOW QUERIES": ["SHOW QUERIES WHERE elapsedtime > 3", "SHOW QUERY PROCESSLIST LIMIT 5", "SHOW QUERY RESOURCE"],
    "continuous query": [
        "CREATE STATELESS TRIGGER t AFTER INSERT ON root.a.** AS 'Alarm'",
        "CREATE VIEW root.v.d.s AS root.a.b.s",
        "CREATE OR REPLACE VIEW press (power FLOAT FIELD) AS root.a.**",
    ],
    "--dialect standard": ["CREATE VIEW shop.report AS SELECT 1", "DROP VIEW report", "DROP TABLE shop.machines"],
    "SHOW FUNCTIONS": ["CREATE FUNCTION median AS 'Median'"],
    "iotdb-cluster pipe": ["CREATE PIPE p WITH SINK ('sink'='x')", "SHOW PIPE p", "ALTER PIPE p MODIFY SINK ('a'='b')"],
    "iotdb-cluster publish": ["SHOW ALL ARCHIVING"],
    "poll with SELECT": ["CREATE TOPIC t", "SHOW SUBSCRIPTIONS"],
    "run the model there": ["CALL INFERENCE(m, 'select s from root.a.b')", "LOAD MODEL m TO DEVICES 'cpu'"],
    "SET TTL": ["SET SPACE QUOTA devices=5 ON root.a", "SHOW THROTTLE QUOTA"],
    "DELETE FROM": ["DELETE PARTITION root.a 0, 1"],
    "when nodes join or leave": ["MIGRATE REGION 1 FROM 2 TO 3", "REMOVE REGION 1 FROM 2", "LOAD BALANCE"],
    "iotdb-cluster remove": ["REMOVE DATANODE 2"],
    "starts": ["SET CONFIGURATION 'a'='b'", "SHOW ALL CONFIGURATION", "LOAD CONFIGURATION ON CLUSTER"],
    "REVOKE WRITE_DATA": ["SET SYSTEM TO READONLY ON LOCAL"],
    "iotdb-cluster check": ["START REPAIR DATA ON CLUSTER", "SETTLE root.a"],
    "create a new user": ["ALTER USER anna RENAME TO bert"],
    "sort the rows in the client": ["SHOW TIMESERIES root.a.** ORDER BY TIMESERIES DESC"],
    "iotdb-cluster backup": ["CREATE SNAPSHOT FOR SCHEMA"],
}
REFUSED = [(text, remedy) for remedy, texts in BY_REMEDY.items() for text in texts]


@pytest.mark.parametrize("grammar", ["current", "2020"])
@pytest.mark.parametrize(("text", "remedy"), REFUSED)
def test_a_feature_of_iotdb_is_refused_with_a_remedy(text, remedy, grammar):
    with pytest.raises(Unsupported, match=remedy):
        read(text, grammar)


@pytest.mark.parametrize(
    "text",
    [
        *[text for text, _ in REFUSED],
        "FLUSH ON CLUSTER",
        "FLUSH TRUE",
        "MERGE ON LOCAL",
        "SET SQL_DIALECT=TREE",
        "GRANT SYSTEM ON root.** TO USER anna",
        "CREATE DATABASE works",
    ],
)
def test_clients_of_iotdb_0_10_get_a_plain_syntax_error_for_later_statements(text):
    with pytest.raises(SqlError) as caught:
        read(text, "strict")
    assert 401 == caught.value.code
    assert "not supported" not in caught.value.message


@pytest.mark.parametrize(
    ("text", "hint"),
    [
        ("CREATE DATABASE works", "the table model"),
        ("DROP DATABASE works", "the table model"),
        ("INSERT INTO press(time, power) VALUES (1, 2)", "the table model"),
        ("SELECT power FROM works.press", "paths begin with 'root.'"),
        ("SELECT avg(n) FROM (SELECT count(s) AS n FROM root.a.b)", "for a subquery, use standard SQL"),
        ("SELECT s FROM root.a.b WHERE s > (SELECT avg(s) FROM root.a.b)", "for a subquery, .* --dialect standard"),
        ("SELECT p.s FROM press p LEFT JOIN machines m USING (id)", "for a join, .* --dialect standard"),
        ("SELECT s FROM root.a.b JOIN root.a.c ON 1 = 1", "for a join, .* --dialect standard"),
        ("with n as (select 1) select * from n", "for WITH, .* dialect='standard'"),
        ("SELECT s FROM root.a.b UNION ALL SELECT s FROM root.a.c", "--dialect standard"),
        ("SELECT * FROM root.a.** WHERE time < 5 WITHOUT NULL ANY", "IS NOT NULL"),
        ("SELECT * FROM root.a.** DISABLE ALIGN", "a query for each series"),
        ("SELECT last_value(s) FROM root.a.b GROUP BY ([0, 9), 1ms) FILL(PREVIOUSUNTILLAST)", r"FILL\(PREVIOUS\)"),
        ("SELECT s FROM root.a.b FILL(float[previous, 1m])", "leave out the type"),
        ("SELECT DISTINCT s FROM root.a.b", "for DISTINCT, use standard SQL"),
        ("SELECT count(DISTINCT s) FROM root.a.b", "for DISTINCT, use standard SQL"),
        ("GRANT SYSTEM TO USER anna", r"needs a path, as in ON root\.\*\*"),
        ("GRANT ALL TO USER anna", r"needs a path, as in ON root\.\*\*"),
        ("CREATE CQ c RESAMPLE EVERY 20s FOR 40s BEGIN", "write RANGE instead of FOR"),
        ("CREATE CQ c BEGIN SELECT avg(s) INTO mean FROM root.a.b GROUP BY time(10s) END", "a device and its series"),
        ('CREATE TIMESERIES root.a."b.c".s INT32', "backticks"),
        ("INSERT INTO root.a.b(time, s) VALUES (1, \u2018on\u2019)", "write straight quotes"),
    ],
)
def test_a_clause_of_another_dialect_is_a_syntax_error_with_a_hint(text, hint):
    with pytest.raises(SqlError, match=hint):
        read(text, "current")


@pytest.mark.parametrize("text", ["CREATE USER model", "DROP ROLE view x", "SELECT s FROM", "SELECT s FROM root.a."])
def test_an_ordinary_mistake_is_not_taken_for_a_feature(text):
    with pytest.raises(SqlError) as caught:
        read(text, "current")
    assert "not supported" not in caught.value.message
