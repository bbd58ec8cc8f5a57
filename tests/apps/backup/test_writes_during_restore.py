"""A restore is a state that passes. So a collector is told to send its rows again, not that they are bad."""

import pytest

from iotdb_cluster.apps.backup import restores
from iotdb_cluster.apps.mqtt.decoder import Decoder
from iotdb_cluster.apps.mqtt.mapping import Mapping
from iotdb_cluster.apps.mqtt.session import SubscriberSession
from iotdb_cluster.apps.mqtt.sinks import ClusterSink
from iotdb_cluster.errors import RequestError, StatusCode
from tests.apps.backup.faults import power_cut
from tests.apps.gateway.rig import gateway
from tests.apps.mqtt.messages import message

RECORDS = {
    "devices": ["root.plant.d"],
    "timestamps": [4],
    "measurements_list": [["v"]],
    "data_types_list": [["DOUBLE"]],
    "values_list": [[4.0]],
}


@pytest.mark.slow
def test_collectors_are_told_to_retry_until_the_restore_has_ended(server, tmp_path, monkeypatch):
    def statuses():
        lines = ["d v=2 2", "m,k=a v=3 3"]
        responses = [http.post("/write", each, db="plant", precision="ms") for each in lines]
        return [each.status for each in (*responses, http.post("/rest/v2/insertRecords", RECORDS))]

    server.sql("INSERT INTO root.plant.d(time, v) VALUES (1, 1)")
    server.run("backup", tmp_path / "backup")
    server.sql("DROP DATABASE root.plant")
    with monkeypatch.context() as patch:
        patch.setattr(restores, "RestoreDone", power_cut)
        server.refusal("restore", tmp_path / "backup")

    with gateway([server.node.client_address]) as http, SubscriberSession([server.node.client_address]) as session:
        subscriber, messages = ClusterSink(session, "root.plant"), [message('{"w": 6}', "d")]
        decoded = Decoder(Mapping("root.plant"), session.precision).decode(messages)
        with pytest.raises(RequestError, match="is being restored"):
            subscriber.store(messages, decoded)
        assert [503, 503, 503] == statuses()
        with pytest.raises(RequestError, match="is being restored") as refusal:
            server.sql("INSERT INTO root.plant.d(time, v) VALUES (5, 5)")
        assert StatusCode.STILL_EXECUTING_STATUS == refusal.value.code

        server.run("restore", tmp_path / "backup")
        assert [204, 204, 200] == statuses()
        assert 1 == subscriber.store(messages, decoded).points
    assert [(1, 1.0), (2, 2.0), (4, 4.0)] == server.sql("SELECT v FROM root.plant.d")
