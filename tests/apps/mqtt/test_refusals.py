"""The subscriber learns from the cluster's refusals. It reads their kinds, and only real losses are counted."""

from contextlib import closing

import pytest

from iotdb_cluster.apps.mqtt import sinks
from iotdb_cluster.apps.mqtt.session import SubscriberSession
from iotdb_cluster.client.session import Session
from tests.apps.mqtt.plant import Plant
from tests.nodes.rig import new_nodes, running, wait_until_settled

pytestmark = pytest.mark.slow

SENT = [("r/0", "on"), ("r/0/power", "41.5"), ("r/0/power", "unavailable"), ("r/0", "none")]
STORED = {"r.0": {0: "on", 3: "none"}, "r.0_.power": {1: 41.5}}


def stored_one_by_one(plant):
    for message in plant.arrived(*SENT):
        plant.store([message])
    return plant.points()


def refused_inserts(node):
    samples = [sample for sample in node.report().samples if sample.name == "calls_refused_total"]
    return sum(sample.value for sample in samples if sample.labels["method"].startswith("insert"))


def test_only_a_bad_message_counts_as_a_refused_write(node, root, collector):
    plant = Plant(root, collector)
    before = refused_inserts(node)
    assert STORED == stored_one_by_one(plant)
    assert before == refused_inserts(node)
    plant.store(plant.arrived(("r/1", "{")))
    assert before + 1 == refused_inserts(node)


@pytest.mark.long
def test_the_kinds_are_enough_at_each_node_and_at_the_leaders(tmp_path, monkeypatch):
    nodes = new_nodes(tmp_path, 3, enable_auto_create_schema=True)
    with running(nodes), Session([nodes[0].client_address], dialect="current") as root:
        wait_until_settled(nodes)
        for node in nodes:
            with closing(SubscriberSession([node.client_address], dialect="2020")) as session:
                assert STORED == stored_one_by_one(Plant(root, session))

        root.execute("CREATE DATABASE root.spread WITH DATA_REGION_GROUP_NUM=3")
        monkeypatch.setattr(sinks, "BACKLOG_MIN_MESSAGES", 1)
        with closing(SubscriberSession([nodes[0].client_address], dialect="2020")) as session:
            plant = Plant(root, session, "root.spread")
            for word in ("hot", "none"):
                plant.store(plant.arrived(*[(f"d{number}/fault", word) for number in range(20)]))
        assert {f"d{number}.fault": {number: "hot", 20 + number: "none"} for number in range(20)} == plant.points()


def test_the_report_of_an_earlier_release_has_no_code_and_counts(node, collector):
    before = refused_inserts(node)
    collector._call("reportRefusal", lambda at: (at, ["a cause"], {}, None), check_answer=lambda answer: None)
    assert before + 1 == refused_inserts(node)
