"""What the prompt and the console tell people before and after a statement."""

import pytest

from iotdb_cluster.client.interactive.advice import message_with_hints, notes_for
from iotdb_cluster.client.interactive.confirmations import confirmation_for
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import StatusError
from tests.client.internal import internal


@pytest.fixture(scope="module")
def sessions(node):
    """A session in each dialect. No test here runs a statement that changes something."""
    with (
        Session([node.client_address], dialect="2020") as old,
        Session([node.client_address], dialect="current") as current,
    ):
        old.insert_row("root.works.line", 1, ["oee"], [0.5])
        old.insert_row("root.works.line.press", 1, ["temperature"], [1.5])
        old.insert_row("root.works.line.oven-1", 1, ["temperature"], [1.5])
        yield {"2020": old, "current": current}


@pytest.mark.parametrize(
    ("statement", "in_current", "in_2020"),
    [
        ("DELETE TIMESERIES root.works.line.*", 1, 3),
        ("DELETE FROM root.works.line.press WHERE time < now()", 0, 1),
        ("/* twice */ DELETE FROM root.works.**.temperature, root.works.line.`oven-1`.*", 2, 2),
        ("DROP DATABASE root.works", 3, 3),
        ("DROP DATABASE root.works.line", 0, 0),
        ("SET TTL TO root.works 1d", 3, 3),
    ],
)
def test_the_series_that_a_statement_would_delete_are_counted(sessions, statement, in_current, in_2020):
    for dialect, series in (("current", in_current), ("2020", in_2020)):
        found = confirmation_for(internal(sessions[dialect]), statement)
        assert series == found.series
        assert f" {series} series" in found.message


@pytest.mark.parametrize("statement", ["SELECT * FROM root.works.**", "UNSET TTL TO root.works", "DELETE FROM"])
def test_other_statements_need_no_confirmation(sessions, statement):
    assert [None, None] == [confirmation_for(internal(session), statement) for session in sessions.values()]


def advice_on(session, statement):
    """Run a statement as the prompt does, and return the lines that the prompt shows beside its result."""
    try:
        result = session.execute(statement)
    except StatusError as error:
        return message_with_hints(session, statement, error).splitlines()
    return notes_for(session, statement, found_nothing=result is not None and not list(result))


@pytest.mark.parametrize(
    ("dialect", "statement", "hint"),
    [
        ("current", "SELECT * FROM root.works", "root.works.* matches no series, although"),
        ("current", "SHOW TIMESERIES root.works", "lie below it; try root.works.**,"),
        ("current", "SHOW DEVICES root.works.lien", "; try root.works.line.*"),
        ("current", "SHOW TIMESERIES root.wroks.**", "root.wroks.** matches no series; try root.works.**"),
        ("current", "DELETE FROM root.works.line.`oven-1`", "; try root.works.line.`oven-1`.**,"),
        ("current", "DELETE TIMESERIES root.works.line.press", "; try root.works.line.press.**,"),
        ("current", "SELECT temp* FROM root.works.*", "no series; try root.works.**.temp*,"),
        ("2020", "SELECT temperature FROM root.works", "; try root.works.**.temperature,"),
        ("current", "SELECT temprature FROM root.works.Line.press", "; try root.works.line.press.temperature"),
        ("2020", "SELECT temprature FROM root.works.line.press", "; try root.works.line.press.temperature"),
        ("2020", "DELETE FROM root.works.line.press.temprature", "; try root.works.line.press.temperature"),
        ("2020", "SELECT x FROM root.works.line.oee", "root.works.line.oee.x matches no time series"),
        ("current", "SELECT oee FROM root.works.line GROUP BY DEVICE", "Only the 2020 dialect accepts"),
    ],
)
def test_the_advice_says_once_why_nothing_was_found(sessions, dialect, statement, hint):
    assert 1 == sum(hint in line for line in advice_on(sessions[dialect], statement))


@pytest.mark.parametrize(
    "statement",
    ["SELECT oee FROM root.works.line WHERE time > now() - 1mo", "SHOW TIMESERIES root.works.** OFFSET 9", "FLUSH"],
)
def test_there_is_no_hint_without_a_reason(sessions, statement):
    assert [] == advice_on(sessions["current"], statement)


@pytest.mark.parametrize("dialect", ["current", "2020"])
@pytest.mark.parametrize("verb", ["DELETE FROM", "DELETE TIMESERIES"])
@pytest.mark.parametrize("path", ["line.pres.temperature", "line.temperature"])
def test_no_hint_proposes_another_device_to_a_delete(sessions, dialect, verb, path):
    lines = advice_on(sessions[dialect], f"{verb} root.works.{path}")
    assert lines
    assert not any("try" in line for line in lines)
