"""`insert_row` keeps both hours that have the same local times, although each call has only one row."""

from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import numpy as np
import pandas as pd
import pytest

from iotdb_cluster.client.session import Session
from tests.nodes.rig import one_node

ZONE = "Europe/Berlin"
CHANGE = datetime(2025, 10, 26, 1, tzinfo=UTC)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("node"), enable_auto_create_schema=True) as running:
        yield running


@pytest.fixture
def session(node):
    with Session([node.client_address], time_zone=ZONE) as opened:
        yield opened
        opened.execute("DROP DATABASE root.night")


def local(minute):
    """The local time at some minutes after the change of the clocks, with its fold."""
    return (CHANGE + timedelta(minutes=minute)).astimezone(ZoneInfo(ZONE)).replace(tzinfo=None)


def write(session, minutes, name="v", form=lambda time: time.replace(fold=0)):
    for minute in minutes:
        session.insert_row("root.night.d", form(local(minute)), [name], [minute])


def check_stored(session, minutes, name="v"):
    expected = [((CHANGE.timestamp() + 60 * minute) * 1000, minute) for minute in sorted(set(minutes))]
    assert expected == list(session.query(f"SELECT {name} FROM root.night.d"))


@pytest.mark.parametrize("minutes", [range(-70, 70, 10), range(-90, 90, 30), [-20, -10, 0, 50, 60], [-10, 0, 0, 10]])
def test_a_clear_step_back_begins_the_second_hour(session, minutes):
    write(session, minutes)
    check_stored(session, minutes)


@pytest.mark.parametrize("kind", [pd.Timestamp, np.datetime64])
def test_the_times_of_pandas_and_numpy_count_too(session, kind):
    write(session, [-10, 0, 10], form=lambda time: kind(time.replace(fold=0)))
    check_stored(session, [-10, 0, 10])


@pytest.mark.parametrize("minutes", [range(90, -90, -30), range(60, -120, -60), [-50, -30, -40, -20], [-10, 70, -50]])
def test_rows_with_the_right_fold_may_come_late_or_newest_first(session, minutes):
    write(session, minutes, form=lambda time: time)
    check_stored(session, minutes)


def test_each_series_has_its_own_order(session):
    for name in "vw":
        write(session, range(-60, 0, 10), name)
    check_stored(session, range(-60, 0, 10), "w")
