"""A process without connections gives up its memory sooner if the machine needs it."""

import pytest

from iotdb_cluster.apps.standard_sql.protocol import server
from iotdb_cluster.system.machine_memory import Memory


@pytest.mark.parametrize(
    ("idle_s", "available_mb", "exits"), [(1, 600, False), (10, 600, True), (10, 1_400, False), (301, 1_400, True)]
)
def test_an_idle_process_exits_sooner_while_memory_is_short(monkeypatch, idle_s, available_mb, exits):
    monkeypatch.setattr(server, "IDLE_S", 300)
    assert exits == server.has_idled_enough(idle_s, lambda: Memory(2_048, available_mb))
