"""The statements of `transcripts/` have the answers that stand below them, in both dialects.

The format is that of `tests/nodes/recorded_sql.py`. Where the 2020 dialect answers differently, its lines follow
with the prefix `2020: `. The session's zone is Europe/Berlin, and `root.db` is a database of the transcript's own.
`python -m tests.sql.test_transcripts` writes the present answers into the files; review them as a diff.
"""

import json
import tempfile
from pathlib import Path

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.nodes.recorded_sql import REFUSED, STATEMENT, TIME, recorded
from tests.nodes.rig import one_node

FILES = sorted((Path(__file__).parent / "transcripts").glob("*.txt"))
OF_2020 = "2020: "


def answer_of(session, statement):
    try:
        result = session.execute(statement)
        if result is None:
            return ["ok"]
        columns = [f"{label} {kind.name}" for label, kind in zip(result.columns, result.types, strict=True)]
        return [json.dumps(row, ensure_ascii=False) for row in ([TIME] * result.has_time + columns, *result)]
    except RequestError as error:
        return [f"{REFUSED} {int(error.code)}: {error.message}"]


def played(file, node):
    """The text of a transcript with the answers of a node."""
    statements = [statement for statement, _ in recorded(file)]
    answers = {}
    for dialect in ("current", "2020"):
        with Session([node.client_address], time_zone="Europe/Berlin", dialect=dialect) as session:
            answers[dialect] = [answer_of(session, statement) for statement in statements]
            answer_of(session, "DELETE DATABASE root.db")
    lines = []
    for statement, current, old in zip(statements, answers["current"], answers["2020"], strict=True):
        lines += [STATEMENT + statement, *current, *[OF_2020 + line for line in old if old != current]]
    return "\n".join(lines) + "\n"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("transcripts")) as started:
        yield started


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_both_dialects_give_the_answers_of_a_transcript(node, file):
    assert file.read_text(encoding="utf-8").splitlines() == played(file, node).splitlines()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory, one_node(Path(directory)) as running:
        for each in FILES:
            each.write_text(played(each, running), encoding="utf-8")
