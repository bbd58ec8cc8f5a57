"""Sends each kind of write to simulated clusters, and prints the bytecodes of all nodes together as JSON.

Caches of the product last as long as their process. So the counts are exact only in a new one: see `pins.measured`.
"""

import itertools
import json
import sys
from collections import Counter
from dataclasses import replace
from random import Random
from unittest.mock import patch

from iotdb_cluster.cluster.replication.runtime import Runtime
from iotdb_cluster.protocol.wire import structs_v3
from iotdb_cluster.protocol.wire.idl import STRUCTS
from iotdb_cluster.server.requests.clients import Clients
from iotdb_cluster.server.services.current.record_batches import current_codec
from iotdb_cluster.server.services.methods import current_client_service
from iotdb_cluster.storage.logstore.journal import Journal
from iotdb_cluster.types.dialect import ClientProtocol
from iotdb_cluster.types.helpers.sizes import MIB
from tests.sim.cluster.calls import Endpoint, SimConnection
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.network import Weather
from tests.sim.cluster.world import shared_codec
from tests.write_cost.bytecodes import bytecodes_in
from tests.write_cost.writes import WRITES

CLUSTERS = {"1 node": 1, "6 nodes": 6}
SENT_TO_THE_LEADER = (WRITES["tablet"],)
"""A follower gets all other writes, if there is one, and forwards them. The pinned counts depend on this choice."""
WARM_UP, COUNTED = 4, 5
PAUSE_MS = 1
"""The pause after each response, in which the last replica stores the entry. Followers apply it with the next one."""

SEED = "write cost"
KNOBS = {
    # Heartbeats are rare, and the messages of each request arrive in the same order.
    "heartbeat_interval_ms": 2_000,
    "election_timeout_min_ms": 6_000,
    "election_timeout_max_ms": 8_000,
    "weather": Weather(delay_min_us=200, delay_max_us=200),
    "turn_us": 20,
    # Nothing is flushed, and the log needs no second segment.
    "memtable_limit_bytes": 256 * MIB,
    "log_keep_entries": 20_000,
    "segment_max_bytes": 256 * MIB,
    "inflight_appends_max": 1,
}
SUCCESS, SUCCESS_WITH_REDIRECT = 200, 400


class Client:
    """A session at a simulated node. The node gets encoded requests, so decoding them is part of the count."""

    def __init__(self, scene, node, *, is_current):
        self._scene = scene
        self._connection = SimConnection(scene.network.next_number(), "client")
        account = {"username": "root", "password": "root"}
        if is_current:
            parts = node.node.parts()
            service = current_client_service(Clients(parts.node, parts.writes, node.node), ClientProtocol.V1)
            self._codec = current_codec(shared_codec().limits)
            self._endpoint = Endpoint(node, service, self._codec, node.failed)
            login = structs_v3.TSOpenSessionReq(
                client_protocol=2, zoneId="UTC", configuration={"version": "V_1_0"}, **account
            )
        else:
            self._codec, self._endpoint = shared_codec(), node.endpoint(node.settings.local_client_port)
            login = STRUCTS["TSOpenSessionReq"].make(client_protocol=0, **account)
        self.session = self.call("openSession", login).sessionId

    def call(self, method, request, run=lambda work: work()):
        """Send a request, which must succeed. The work of the cluster is passed to `run`, which may count it."""
        service, responses = self._endpoint.service.name, []
        frame = self._codec.encode_call(service, method, (request,), seqid=1)

        def work():
            self._endpoint.serve(frame, self._connection, responses.append)
            self._scene.until(lambda: bool(responses))
            self._scene.run_ms(PAUSE_MS)

        run(work)
        result = self._codec.decode_reply(responses[0], service, method, 1)
        status = getattr(result, "status", result)
        assert getattr(status, "statusType", status).code in (SUCCESS, SUCCESS_WITH_REDIRECT), result
        return result


def cost_of(scene, write, database) -> Counter[str]:
    """The bytecodes of the median request. Others may have met a timer, such as that of a heartbeat."""
    scene.sql(f"CREATE DATABASE {database}")
    scene.run_ms(1_000)
    header, members = scene.members_of(database, f"{database}.d0")
    nodes, leader = [scene.at(member.ip) for member in members], scene.leader(header.identifier)
    followers = [node for node in nodes if node is not leader]
    entrance = leader if write in SENT_TO_THE_LEADER or not followers else followers[-1]
    client = Client(scene, entrance, is_current=write.is_current)
    requests, costs = write.requests(client.session, database), []
    for request in itertools.islice(requests, WARM_UP):
        client.call(write.method, request)
    for request in itertools.islice(requests, COUNTED):
        client.call(write.method, request, lambda work: costs.append(bytecodes_in(work)))
    return sorted(costs, key=Counter.total)[COUNTED // 2]


def calm_cluster(nodes):
    """A cluster in which no random choice of the simulator changes the work for a write."""
    scene = MovingScene(nodes, SEED, **KNOBS)
    for node in scene.nodes:
        # These draws give the identifiers of the nodes, and so decide which groups share a node.
        node.draws = Random(node.number)
        # Syncs take no time. Otherwise the entries of two groups would share a turn only sometimes.
        node.disk.on_sync = None
        # Otherwise the third replica would get an entry only with a later request.
        node.settings = replace(node.settings, spare_append_delay_ms=0)
    return scene.boot()


def unwatched_runtime(node, journal):
    return Runtime(clock=node.clock, journal=journal, wake=node.wake)


def measure() -> dict[str, Counter[str]]:
    costs = {}
    # The checks of the simulator wrap methods of the product, and their calls could not be told from those of a node.
    with patch.multiple("tests.sim.cluster.node", WatchedJournal=Journal, WatchedRuntime=unwatched_runtime):
        for cluster, nodes in CLUSTERS.items():
            scene = calm_cluster(nodes)
            for number, (name, write) in enumerate(WRITES.items()):
                costs[f"{name} on {cluster}"] = cost_of(scene, write, f"root.db{number}")
    return costs


if __name__ == "__main__":
    json.dump(measure(), sys.stdout)
