"""docs/sql.md names every function, and its examples mean the same in both dialects."""

from itertools import takewhile

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.server.query.functions.aggregates import AGGREGATES
from iotdb_cluster.server.query.functions.scalars import SCALARS
from tests.nodes.rig import one_node
from tests.project.pages import PROJECT, ZONE, cells, examples_of

PAGE = PROJECT / "docs" / "sql.md"


def test_every_function_is_there():
    text = PAGE.read_text().lower()
    assert set() == {name for name in (*AGGREGATES, *SCALARS) if f"`{name}`" not in text}


@pytest.mark.parametrize(
    ("page", "database"), [(PAGE, "root.plant"), (PROJECT / "docs/guide/query.md", "root.demo")], ids=["sql", "guide"]
)
def test_the_queries_have_the_same_answers_in_both_dialects(page, database, tmp_path):
    # The guide goes on with standard SQL, and with grants, which have another form in each dialect.
    # A block marked `current` shows where the dialects differ, so it is left out.
    examples = takewhile(lambda example: "postgres" not in example.options, examples_of(page))
    statements = [line for example in examples if not example.options for line in example.code.splitlines()]
    answers = {}
    with one_node(tmp_path) as node:
        for dialect in ("current", "2020"):
            with Session([node.client_address], time_zone=ZONE, dialect=dialect) as session:
                answers[dialect] = {text: answer_of(session, text) for text in statements}
                session.execute(f"DROP DATABASE {database}")
    assert answers["current"] == answers["2020"]


def answer_of(session, text):
    """The columns of a SELECT in any order, or the number of rows of SHOW and COUNT, whose headings differ."""
    result = session.execute(text)
    if result is None:
        return None
    rows = list(cells(result))
    return sorted(zip(*rows, strict=True)) if text.startswith("SELECT") and "now()" not in text else len(rows)
