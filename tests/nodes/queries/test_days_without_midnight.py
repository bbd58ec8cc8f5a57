"""GROUP BY gives calendar days and months, even if the clocks skip the midnight at which it starts."""

from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from iotdb_cluster.client.session import Session


@pytest.mark.parametrize(
    ("zone", "grouping", "starts"),
    [
        ("America/Santiago", "[2024-09-08, 2024-09-11), 1d", ["09-08 01:00", "09-09 00:00", "09-10 00:00"]),
        ("Africa/Cairo", "[2024-04-26, 2024-06-26), 1mo", ["04-26 01:00", "05-26 00:00"]),
        ("Africa/Cairo", "[2024-04-26 08:00, 2024-04-28), 1d", ["04-26 08:00", "04-27 08:00"]),
        ("Africa/Cairo", "[2024-04-25 01:00, 2024-04-28), 1d", ["04-25 01:00", "04-26 01:00", "04-27 01:00"]),
    ],
)
def test_later_windows_begin_at_the_time_of_day_that_was_asked_for(node, database, zone, grouping, starts):
    with Session([node.client_address], time_zone=zone) as session:
        session.execute(f"INSERT INTO {database}.d(time, v) VALUES (2024-01-01, 1)")
        found = session.query(f"SELECT count(v) FROM {database}.d GROUP BY ({grouping})")
        assert starts == [f"{datetime.fromtimestamp(time / 1000, ZoneInfo(zone)):%m-%d %H:%M}" for time, _ in found]
