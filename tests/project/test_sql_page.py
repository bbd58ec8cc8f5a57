"""docs/sql.md has every statement and function, and its examples give what it shows."""

import re
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

from iotdb_cluster.client.result import Result
from iotdb_cluster.client.session import Session
from iotdb_cluster.sql import parse
from iotdb_cluster.sql.statements import Function, Statement
from tests.nodes.rig import one_node

PAGE = (Path(__file__).resolve().parents[2] / "docs" / "sql.md").read_text()
EXAMPLES = re.findall(r"```sql\n(.*?)```(?:\n```text\n(.*?)```)?", PAGE, re.DOTALL)
STATEMENTS = [line for block, _ in EXAMPLES for line in block.splitlines()]

NOT_SHOWN = {"FileCommand", "LabelCommand", "LoadConfiguration", "SetWatermark", "CurrentStatement"}
"""What does nothing here (docs/compatibility.md), and what the page about today's SQL shows."""


def test_every_statement_and_function_is_there() -> None:
    shown = {type(parse(text, zone=UTC, now=0)).__name__ for text in STATEMENTS}
    assert {statement.__name__ for statement in Statement.__subclasses__()} - NOT_SHOWN == shown
    for function in Function:
        assert re.search(rf"^SELECT.*\b{function}\(", "\n".join(STATEMENTS), re.MULTILINE), function
        assert f"`{function}`" in PAGE


def test_the_examples_give_what_the_page_shows(tmp_path: Path) -> None:
    with (
        one_node(tmp_path, enable_auto_create_schema=True) as node,
        Session([node.client_address], time_zone="Europe/Berlin") as session,
    ):
        for block, shown in EXAMPLES:
            for text in block.splitlines():
                result = session.execute(text)
                rows = None if result is None else list(cells(result))
            if shown:
                assert rows is not None
                assert [re.split(r" {2,}", line) for line in shown.splitlines()] == rows, text


def cells(result: Result) -> Iterator[list[str]]:
    """The heading and the rows of a result as texts."""
    yield [*(["Time"] if result.has_time else []), *result.columns]
    for row in result:
        texts = [text_of(value) for value in row]
        yield [time_text(row[0], result), *texts[1:]] if result.has_time else texts


def time_text(time: int, result: Result) -> str:
    moment = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=time)
    return moment.astimezone(result.zone).isoformat(timespec="milliseconds")


def text_of(value: object) -> str:
    if value is None:
        return "null"
    return str(value).lower() if isinstance(value, bool) else str(value)
