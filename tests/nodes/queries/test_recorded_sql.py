"""Statements have the answers of Apache IoTDB 2.0.1, except for a list of differences with their reasons."""

import re
from contextlib import ExitStack
from itertools import cycle

import pytest

from iotdb_cluster.server.query.scan import reverse_scan, row_scan
from tests.nodes.current_client import current_session
from tests.nodes.recorded_sql import DIRECTORY, REFUSED, answer_of, comparable, recorded
from tests.nodes.rig import CALM, new_nodes, one_node, running

DIFFERENCES = DIRECTORY / "differences.md"
FILES = sorted(DIRECTORY.glob("*.txt"))

OWN_WORDS = (
    "Error occurred while parsing SQL",  # lists the tokens of a grammar
    "Error occurred during inferring UDF data type",  # names Java classes
    # Cannot say why as well, or says it of a case that is refused for another reason here:
    "Error size of input expressions", "Cannot cast", "Invalid text input", "Double value", "Text value",
    "Fail to insert measurements [b] caused by [The BOOLEAN", "Fail to insert measurements [y]", "Out of range. LIMIT",
    "Path [root.schema.a.d1] already", "Path [root.schema.a.d1.i] already", "root is not a legal path",
    "The database name can only", "Database root.schema does not exist", "The second parameter time interval",
    "Please check the keep condition", "Only one of group by",
    # What GROUP BY TAGS does not go with:
    "count(t) + 1 can't be used", "Raw data and aggregation hybrid query", "Limit or slimit", "Having clause",
)  # fmt: skip
"""How refusals begin that are said in other words here. All others contain what the real server says."""


@pytest.fixture(scope="module")
def today(tmp_path_factory):
    """A session on a node of its own: some statements are about everything there is."""
    with one_node(tmp_path_factory.mktemp("today")) as node, current_session(node, zoneId="UTC") as session:
        yield session


@pytest.fixture(scope="module")
def spread(tmp_path_factory):
    """A session on each node of a cluster with more nodes than replicas, which spreads all new databases."""
    with running(new_nodes(tmp_path_factory.mktemp("spread"), 3, replica_num=1, **CALM)) as nodes, ExitStack() as stack:
        yield [stack.enter_context(current_session(node, zoneId="UTC")) for node in nodes]


def listed():
    """The statements whose answers differ."""
    lines = DIFFERENCES.read_text(encoding="utf-8").splitlines()
    return {line.removeprefix("    ") for line in lines if line.startswith("    ")}


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_answers_equal_those_of_the_real_server(today, file):
    differing = []
    for statement, expected in recorded(file):
        answer = answer_of(today, statement)
        if comparable(statement, expected) != comparable(statement, answer):
            differing.append(statement)
        elif expected[0].startswith(REFUSED) and not expected[0].split(": ", 1)[1].startswith(OWN_WORDS):
            assert expected[0] in answer[0], statement
    known = listed()
    assert [] == [statement for statement in differing if statement not in known]
    mended = known.intersection(statement for statement, _ in recorded(file)).difference(differing)
    assert set() == mended, "these are no differences any more: take them off the list"


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.parametrize("name", ["aggregates", "devices", "expressions", "gaps", "more", "windows"])
def test_answers_do_not_depend_on_data_groups_or_batch_sizes(trio, name, monkeypatch):
    monkeypatch.setattr(row_scan, "SLICE_ROWS", 1)
    monkeypatch.setattr(reverse_scan, "ROWS_AT_ONCE", 1)
    file = DIRECTORY / f"{name}.txt"
    devices = set(
        re.findall(rf"(?:INTO|TIMESERIES) (root\.{name}(?:\.[a-z]+\d*)+)(?=\(|\.\w+ )", file.read_text("utf-8"))
    )
    left_out = listed()
    with ExitStack() as stack:
        sessions = [stack.enter_context(current_session(node, zoneId="UTC")) for node in trio]
        for device in sorted(devices):
            assert ["ok"] == answer_of(sessions[0], f"CREATE DATABASE {device}")
        statements = [each for each in recorded(file) if each[0] not in left_out and "DATABASE" not in each[0]]
        for session, (statement, expected) in zip(cycle(sessions), statements, strict=False):
            answer = answer_of(session, statement)
            assert comparable(statement, expected) == comparable(statement, answer), statement


@pytest.mark.long
@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_answers_are_the_same_if_all_databases_are_spread(spread, file):
    left_out = listed()
    differing = []
    for session, (statement, expected) in zip(cycle(spread), recorded(file), strict=False):
        answer = answer_of(session, statement)
        if statement not in left_out and comparable(statement, expected) != comparable(statement, answer):
            differing.append((statement, expected, answer))
    assert [] == differing


def test_there_are_enough_statements():
    assert 800 <= sum(1 for file in FILES for _ in recorded(file))
