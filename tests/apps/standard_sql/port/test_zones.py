"""The port and IoTDB's SQL agree about the days of a zone, or the user is told."""

from datetime import UTC, datetime, timedelta, timezone

import pytest

from iotdb_cluster.apps.standard_sql.engine import zone_warnings
from tests.apps.gateway.rig import gateway
from tests.apps.standard_sql.port.rig import sql_port
from tests.nodes.rig import IP

DAILY = "SELECT time AT TIME ZONE 'Asia/Tokyo' FROM works.press LIMIT 1"


@pytest.fixture
def notices(connection):
    messages = []

    def note(notice):
        messages.append(notice.message_primary)

    connection.add_notice_handler(note)
    yield messages
    connection.remove_notice_handler(note)


@pytest.fixture
def other_rules(monkeypatch):
    """By the node's rules, every zone is one hour east of UTC."""
    monkeypatch.setattr(zone_warnings, "named_zone", lambda name: timezone(timedelta(hours=1)))
    zone_warnings._differing_times_s.cache_clear()
    yield
    zone_warnings._differing_times_s.cache_clear()


def test_equal_rules_give_no_warning(connection, notices):
    connection.execute("SET TIME ZONE 'Europe/Berlin'")
    connection.execute(DAILY)
    assert [] == notices


def test_the_zones_of_the_session_of_the_query_and_of_its_parameters_are_checked(connection, notices, other_rules):
    connection.execute("SET TIME ZONE 'Europe/Berlin'")
    connection.execute(f"SELECT now() AT TIME ZONE %s, now() AT TIME ZONE 'Africa/Lagos', ({DAILY})", ["Asia/Dubai"])
    assert ["Asia/Dubai", "Asia/Tokyo", "Europe/Berlin"] == [text.split("about ")[1].split()[0] for text in notices]
    assert "between 2000-03-27 and" in notices[-1]
    assert "pip install --upgrade tzdata" in notices[-1]


def test_json_has_the_warning(node, port, other_rules):
    with gateway([node.client_address], key=node.gateway_key, pg_address=(IP, port.number)) as http:
        (warning,) = http.post("/api/standard_sql", {"sql": DAILY}).json["warnings"]
    assert "disagree about Asia/Tokyo" in warning


@pytest.mark.parametrize(
    ("setting", "offset"), [("", "+09:00"), ("Europe/Berlin", "+01:00"), ("+08:00", "+08:00"), ("GMT-03:30", "-03:30")]
)
def test_a_client_that_names_no_zone_gets_that_of_the_node(node, root, monkeypatch, setting, offset):
    monkeypatch.setenv("TZ", "Asia/Tokyo")
    sql, midnight = "SELECT timestamptz '2024-01-02 00:00'", f"2024-01-02T00:00:00{offset}"
    with sql_port(node, time_zone=setting) as port:
        with port.connect() as connection:
            assert (datetime.fromisoformat(midnight),) == connection.execute(sql).fetchone()
            connection.execute("SET TIME ZONE 'UTC'")
            assert (datetime(2024, 1, 2, tzinfo=UTC),) == connection.execute(sql).fetchone()
            connection.execute("RESET ALL")
            assert (datetime.fromisoformat(midnight),) == connection.execute(sql).fetchone()
        settings = {"key": node.gateway_key, "pg_address": (IP, port.number), "time_zone": setting or None}
        with gateway([node.client_address], **settings) as http:
            assert [[midnight]] == http.post("/api/standard_sql", {"sql": sql}).json["columns"]
