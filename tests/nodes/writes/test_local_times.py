"""An INSERT or DELETE does not guess the meaning of a local time that the clocks repeat or skip."""

import pytest

from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.nodes.rig import one_node

INSERT = "INSERT INTO root.plant.d(time, v) VALUES ({}, 1)"
DELETE = "DELETE FROM root.plant.d.v WHERE time < {}"
REPEATED, SKIPPED = "2024-10-27 02:30:00", "2024-03-31 02:30:00"


@pytest.fixture(scope="module")
def address(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("node")) as node:
        with Session([node.client_address]) as root:
            root.execute("CREATE TIMESERIES root.plant.d.v DOUBLE")
        yield node.client_address


@pytest.mark.parametrize(
    "statement", [INSERT, INSERT.format("'{}'"), DELETE, DELETE.format("'{}'"), f"{DELETE} AND v = 1"]
)
@pytest.mark.parametrize(
    ("time", "advice"), [(REPEATED, r"occurs twice.*\+02:00.*\+01:00"), (SKIPPED, r"does not exist.*\+01:00.*\+02:00")]
)
def test_it_is_refused_with_both_offsets(address, statement, time, advice):
    with Session([address], time_zone="Europe/Berlin") as session:
        for execute in (session.execute, lambda text: session.execute_batch([text, text])):
            with pytest.raises(RequestError, match=advice):
                execute(statement.format(time))
        session.execute(statement.format(f"{time}+01:00"))


@pytest.mark.parametrize(
    ("zone", "statement"),
    [
        ("Europe/Berlin", INSERT.format("2024-10-27 03:00:00")),
        ("Europe/Berlin", INSERT.format("2024-10-27 02:30:00Z")),
        ("Europe/Berlin", f"INSERT INTO root.plant.d(time, note) VALUES (2024-10-27, '{REPEATED}')"),
        ("Europe/Berlin", f"DELETE FROM root.plant.d.note WHERE note = '{REPEATED}'"),
        ("+01:00", INSERT.format(REPEATED)),
        # Chile skips this midnight, but the day still has one beginning.
        ("America/Santiago", INSERT.format("2024-09-08")),
        ("America/Santiago", DELETE.format("2024-09-08 00:00:00")),
    ],
)
def test_a_time_with_one_meaning_passes(address, zone, statement):
    with Session([address], time_zone=zone) as session:
        session.execute(statement)
        assert "offset" not in (session.warning or "")


def test_a_client_of_iotdb_gets_the_first_hour_and_a_warning(address):
    with InternalSession([address], time_zone="Europe/Berlin") as session:
        session.execute(f"INSERT INTO root.plant.other(time, v) VALUES ({REPEATED}, 1)")
        assert "occurs twice" in session.warning
        assert [(1_729_989_000_000, 1)] == [tuple(row) for row in session.query("SELECT v FROM root.plant.other")]
