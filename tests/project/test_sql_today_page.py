"""docs/sql-today.md shows every statement and function, and its examples work."""

import re
from datetime import UTC
from pathlib import Path

from iotdb_cluster.query.functions.aggregates import AGGREGATES
from iotdb_cluster.query.functions.scalars import SCALARS
from iotdb_cluster.sql.current import parse
from iotdb_cluster.sql.tree import CurrentStatement
from tests.nodes.current_client import current_session
from tests.nodes.rig import one_node

PAGE = (Path(__file__).resolve().parents[2] / "docs" / "sql-today.md").read_text()
STATEMENTS = [line for block in re.findall(r"```sql\n(.*?)```", PAGE, re.DOTALL) for line in block.splitlines()]


def test_every_statement_and_function_is_there():
    shown = {type(parse(text, zone=UTC, now=0)).__name__ for text in STATEMENTS}
    assert {statement.__name__ for statement in CurrentStatement.__subclasses__()} <= shown
    assert {name for name in (*AGGREGATES, *SCALARS) if f"`{name}`" not in PAGE} == set()


def test_the_examples_work(tmp_path):
    with one_node(tmp_path) as node, current_session(node) as session:
        for text in STATEMENTS:
            assert 200 == session.run(text).status.code, (text, session.run(text).status.message)
