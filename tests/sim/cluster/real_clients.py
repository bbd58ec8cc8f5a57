"""Connects the product's own clients, such as `Session`, to a simulated cluster."""

from contextlib import contextmanager
from functools import partial
from unittest.mock import patch

from iotdb_cluster.client.connections import logins
from iotdb_cluster.client.connections.failover import Failover
from iotdb_cluster.pending import Pending

RETRY_MS = 250


class SimulatedClient:
    """Takes the place of a `ThriftClient`. Virtual time passes while a call waits."""

    progressed_at_s = 0.0

    def __init__(self, scene, address, service, **_):
        self._scene = scene
        self._connection = scene.clients[0].caller.connect(*address, service)

    def allow_progress_until(self, latest_s):
        pass

    def close(self):
        self._connection.close()

    def call(self, method, arguments, timeout_ms):
        answer = self.exchange(method, arguments, timeout_ms)
        if isinstance(answer, Exception):
            raise answer
        return answer

    def start_call(self, method, arguments, timeout_ms):
        pending = Pending()
        pending.resolve(self.call(method, arguments, timeout_ms))
        return pending

    def exchange(self, method, arguments, timeout_ms):
        """Return the response, or the error."""
        answers = []
        self._connection.call(method, tuple(arguments), max(1, timeout_ms), answers.append)
        self._scene.until(lambda: bool(answers), timeout_ms + 1_000)
        return answers[0]


@contextmanager
def real_clients_in(scene):
    """The sessions that are made meanwhile use the network and the clock of a scene."""
    failover = partial(Failover, now_s=lambda: scene.scheduler.now_us / 1e6, pause=lambda _: scene.run_ms(RETRY_MS))
    with (
        patch.object(logins, "Failover", failover),
        patch.object(logins, "ThriftClient", partial(SimulatedClient, scene)),
    ):
        yield
