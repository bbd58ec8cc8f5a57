"""The parser accepts recorded statements, or refuses them with the code of the original."""

import pytest

from iotdb_cluster.errors import SqlError, SqlTreeRefused
from tests.sql.reading import WORKS_HERE, Recorded, read, recorded

STATEMENTS = sorted(set(recorded()), key=lambda statement: (statement.text, statement.call, sorted(statement.codes)))

REFUSED_HERE = {
    "DELETE FROM root.del.d1.s1 WHERE s1 < 5": 401,
    "DELETE FROM root.odd.d1.s1 WHERE s1 < 11": 401,
    "SELECT count(s1) FROM root.tz.d GROUP BY([0,1],1us)": 401,
    "SELECT count(s1) FROM root.tz.d GROUP BY([0,1],1ns)": 401,
}
"""Statements that IoTDB 0.10 accepts by mistake. docs/internals/wire/client-2020.md has the correct results."""

REFUSED_LATER = {
    # because something exists, or does not
    "SET STORAGE GROUP TO root.ddl2",
    "CREATE TIMESERIES root.ddl.d2.s4 WITH DATATYPE=INT64, ENCODING=TS_2DIFF",
    "DELETE TIMESERIES root.ddl.d2.*",
    "DELETE STORAGE GROUP root.ddl2",
    "DELETE STORAGE GROUP root.ddl.d1",
    "DELETE FROM root.del.d1.nope WHERE time < 5",
    "DELETE FROM root.nope.d1.s1 WHERE time < 5",
    "SELECT s1 FROM root.sel",
    "SELECT nope FROM root.sel.d1",
    "SELECT s1,nope FROM root.sel.d1",
    "SELECT s1 FROM root.nope.d1",
    "select S1 from root.sel.d1",
    "SELECT time, s1 FROM root.sel.d1",
    "SELECT s1,s2 FROM root.fil.d1 WHERE s9 > 1",
    "SELECT count(nope) FROM root.agg.d1",
    "SELECT nope FROM root.dev.d1 GROUP BY DEVICE",
    "SELECT nope FROM root.err.d",
    "SELECT * FROM root.usr",
    "SELECT s1,s2,s3 FROM root.lim.d SLIMIT 1 SOFFSET 3",
    "SHOW CHILD PATHS root.shw.a.d1.s1",
    "SHOW CHILD PATHS root.shw.*",
    "SHOW CHILD PATHS root.nope",
    "COUNT NODES root.shw.* LEVEL=3",
    "COUNT NODES root.nope LEVEL=1",
    "SET TTL TO root.shw.nope 1000",
    "FLUSH root.nope",
    # because of the type of a series
    "SELECT s1 FROM root.dev.d1,root.dev2.d3 GROUP BY DEVICE",
    "SELECT sum(t) FROM root.agg.d1",
    "SELECT avg(b) FROM root.agg.d1",
    "SELECT s1,s2 FROM root.fil.d1 WHERE s1 = 3.5",
    "SELECT s1,s2 FROM root.fil.d1 WHERE s1 = 'x'",
    "SELECT s1 FROM root.err.d WHERE s1 = x",
    "INSERT INTO root.types.d(timestamp,i) VALUES(74,1.0)",
    "INSERT INTO root.types.d(timestamp,t) VALUES(75,12.50)",
    "INSERT INTO root.tab.d(timestamp,i) VALUES(901,abc)",
    "INSERT INTO root.err.d(timestamp,s1) VALUES(1,abc)",
    # because the user lacks a privilege
    "CREATE USER tu1x 'pass1'",
    "CREATE USER ab 'pass1'",
    "CREATE ROLE tr1x",
    "GRANT USER tu1x PRIVILEGES 'NOPE' ON root.usr",
    "DROP USER tu1x",
    "LIST USER PRIVILEGES tu1x",
    # because of the call or its session
    "SHOW VERSION",
    "SET STORAGE GROUP TO root.never",
    "DELETE FROM root.shw.a.d1.s1 WHERE time < 0",
    "SELECT s1 FROM root.err.d",
    "SELECT i FROM root.tab.d",
    "MERGE",
    "FLUSH",
}
"""Statements that the parser accepts, and that fail later because of the schema, the user or the call."""


def test_statements_that_only_work_here_are_parsed():
    assert set() == WORKS_HERE - {statement.text for statement in STATEMENTS if 200 not in statement.codes}
    for text in sorted(WORKS_HERE):
        read(text)


@pytest.mark.parametrize(
    "statement",
    [statement for statement in STATEMENTS if statement.text not in WORKS_HERE],
    ids=lambda statement: f"{statement.call}: {statement.text}",
)
def test_a_recorded_statement_is_parsed_or_refused_as_recorded(statement):
    try:
        read(statement.text)
    except SqlError as error:
        assert answered(error, statement) in allowed(statement)
        assert 1 <= error.column and 1 == error.line
    else:
        assert 200 in statement.codes or statement.is_oddity or statement.text in REFUSED_LATER


def answered(error: SqlError, statement: Recorded) -> int:
    """The code with which the statement's call answers an error."""
    is_told_apart = statement.call in ("executeStatement", "executeBatchStatement")
    return 401 if isinstance(error, SqlTreeRefused) and not is_told_apart else error.code


def allowed(statement: Recorded) -> frozenset[int]:
    if statement.text in REFUSED_HERE:
        return frozenset({REFUSED_HERE[statement.text]})
    return statement.codes


def test_the_lists_of_this_file_contain_only_recorded_statements():
    texts = {statement.text for statement in STATEMENTS if 200 not in statement.codes}
    assert set() == REFUSED_LATER - texts
    assert set() == REFUSED_HERE.keys() - {statement.text for statement in STATEMENTS}
