"""A `Session` keeps its settings when it logs in again."""

import pytest

from iotdb_cluster import Session
from iotdb_cluster.errors import RowsRefused
from tests.nodes.rig import new_nodes, running


@pytest.mark.slow
def test_a_session_reads_weakly_at_the_last_node_after_its_own_has_stopped(tmp_path):
    with (
        running(new_nodes(tmp_path, 2)) as (first, last),
        Session([first.client_address, last.client_address]) as session,
    ):
        session.insert_row("root.plant.press", 1, ["force"], [7])
        with Session([last.client_address]) as other:
            assert [(1, 7)] == list(other.query("SELECT force FROM root.plant.press"))
        session.execute("set consistency level weak")
        first.stop()
        assert [(1, 7)] == list(session.query("SELECT force FROM root.plant.press"))


@pytest.mark.parametrize("dialect", [None, "2020", "current"])
def test_a_batch_sets_the_zone_by_its_last_accepted_statement(node, dialect):
    with Session([node.client_address], time_zone="UTC", dialect=dialect) as session:
        session.execute_batch(["SET TIME_ZONE = 'Asia/Tokyo'"])
        assert "Asia/Tokyo" == session.time_zone
        with pytest.raises(RowsRefused):
            session.execute_batch(["SET TIME_ZONE = 'Europe/Oslo';", "SET TIME_ZONE = 'Europe/Atlantis'"])
        session.drop()
        assert "Europe/Oslo" == session.get_time_zone() == session.time_zone
