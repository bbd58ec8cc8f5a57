"""Nodes of this release and of the one before hand groups over to each other."""

import json
from types import SimpleNamespace

import pytest

from iotdb_cluster.types.formats import NEWEST_FORMAT, Feature
from tests.process.clusters import GROUPS, Writer, all_written
from tests.process.conftest import wait_for
from tests.upgrade.releases import PROJECT, Machine, Release, kill_all, wait_until_settled

pytestmark = [pytest.mark.process, pytest.mark.long]

THIS = Release(PROJECT, NEWEST_FORMAT)


def leads_its_group(machine):
    report = machine.report()
    groups = () if report is None else report.groups
    return any(group.role == "leader" and group.header == report.node.identifier for group in groups)


def roles_in(lines, group):
    events = [json.loads(line) for line in lines if line.startswith("{")]
    return [each["role"] for each in events if each["event"] == "role_changed" and str(each["group"]) == str(group)]


@pytest.mark.parametrize("is_new", [True, False], ids=["one new node", "one old node"])
def test_a_node_hands_its_group_to_nodes_of_the_other_release_and_gets_it_back(tmp_path, is_new):
    old = Release.unpacked(Feature.DECLINED_HANDOVERS.first_format - 1, tmp_path)
    own, other = (THIS, old) if is_new else (old, THIS)
    machines = [Machine(tmp_path / f"n{number}", "127.0.0.1") for number in (1, 2, 3)]
    single = machines[0]
    cluster = SimpleNamespace(nodes=[SimpleNamespace(ip=each.host, client_port=each.client_port) for each in machines])
    writers = []
    try:
        for machine in machines:
            machine.start(own if machine is single else other, machines)
        wait_until_settled(machines)
        wait_for(lambda: leads_its_group(single), "it leads its group")
        group = single.report().node.identifier
        writers += [Writer(cluster, database) for database in GROUPS[:3]]
        wait_for(all_written(writers, 20), "rows")
        before = len(single.log().splitlines())
        single.stop()
        # The next leader has deposed it, so no writer had to wait for an election timeout.
        assert "follower" in roles_in(single.log().splitlines()[before:], group)
        single.start(own, machines)
        wait_for(lambda: leads_its_group(single), "it leads its group again")
    finally:
        for writer in writers:
            writer.stop()
        kill_all(machines)
    assert [{}] * len(writers) == [writer.unknown for writer in writers]
