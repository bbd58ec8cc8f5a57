"""What statements and commands do at a node whose clock jumps. `tests/sim/scenes/retention` has the rules."""

import json
import time
from contextlib import contextmanager
from unittest.mock import patch

import pytest

from iotdb_cluster.client.admin.calls import ask_report
from iotdb_cluster.client.interactive.confirmations import confirmation_for
from iotdb_cluster.client.session import Session
from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.identity import address_text
from tests.apps.backup.conftest import command
from tests.nodes.rig import wait_for

pytestmark = pytest.mark.slow

DAY_MS = 86_400_000
COUNTS = "SELECT count(kept.s), count(press.s) FROM root.plant"


@pytest.fixture
def plant(server):
    """A spread database with ten daily points of two devices. Those of `press` stay for 30 days."""
    now_ms = time.time_ns() // 10**6
    rows = ", ".join(f"({now_ms - DAY_MS // 2 - day * DAY_MS}, 1)" for day in range(10))
    server.sql(
        "CREATE DATABASE root.plant WITH DATA_REGION_GROUP_NUM=2",
        *(f"INSERT INTO root.plant.{device}(time, s) VALUES {rows}" for device in ("kept", "press")),
        "SET TTL TO root.plant.kept INF",
        "SET TTL TO root.plant 30d",
    )
    return server


@contextmanager
def days_ahead(server, days):
    def clock():
        return ask_report(server.node.meta_address).clock

    def wall_ns(*_):
        return time.time_ns() + days * DAY_MS * 10**6

    wait_for(lambda: clock().time_ms, "the time is recorded")
    with patch.object(MonotonicClock, "wall_ns", wall_ns), patch("iotdb_cluster.cli.merge_command.time_ns", wall_ns):
        wait_for(lambda: clock().ahead_ms, "the jump is recorded")
        yield


@pytest.mark.parametrize("dialect", ["current", "2020"])
def test_status_names_a_jump_and_root_accepts_it_after_a_count(plant, dialect):
    plant.sql("CREATE USER anna 'first-word'", "GRANT ALL ON root.** TO USER anna")
    status = ("status", "--meta", address_text(plant.node.meta_address))
    with days_ahead(plant, 24), Session(plant.address, dialect=dialect, time_zone="Asia/Tokyo") as session:
        shown = command(*status).out
        assert "warning clock_jumped" in shown
        assert "days behind the clock" in shown
        session.execute("SET TTL TO root.plant 30d")
        assert "the TTL counts back from" in session.warning
        with pytest.raises(RequestError, match=r"deletes the points of root\.plant before") as preview:
            session.execute("ACCEPT CLOCK")
        statement = preview.value.message.rpartition("run ")[2]
        with plant.session("anna", "first-word") as anna, pytest.raises(RequestError, match=r"(?i)only"):
            anna.execute(statement)
        question = confirmation_for(session, statement)
        assert "The TTL of 30 days deletes 4 of 10 points of 1 series now." == question.message
        assert [(10, 10)] == plant.sql(COUNTS)
        session.execute(statement)
        assert [(10, 6)] == plant.sql(COUNTS)
        assert 0 == json.loads(command(*status, "--json").out)["expiry_delay_s"]


def test_backups_and_published_days_lose_nothing_by_a_jump(plant, other, tmp_path):
    dest = tmp_path / "backup"
    with days_ahead(other, 3_650):
        plant.sql("SET TTL TO root.plant 30d")
        plant.run("backup", dest, "--keep", 1)
        assert "check the clocks" in other.refusal("restore", dest)
        plant.sql("DELETE FROM root.plant.**")
        assert "20 points written" in plant.run("restore", dest, "--merge")
        plant.run("publish", tmp_path / "days")
    assert 10 == len(list(tmp_path.glob("days/root.plant/*/data.parquet")))
