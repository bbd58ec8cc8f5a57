"""The directories of a fixture on the disks of simulated nodes."""

import json
import tarfile

from iotdb_cluster.cluster.controllers.moves.move_files import MoveSettings
from tests.sim.cluster.clients import CLIENT_PORT
from tests.sim.cluster.scene import Scene
from tests.upgrade.content import as_printed_now, content
from tests.upgrade.make_fixtures import FIXTURES, NETWORK


def files_of(name):
    with tarfile.open(FIXTURES / f"{name}.tar.xz") as archive:
        return {member.name: archive.extractfile(member).read() for member in archive}


class Opened(Scene):
    """This release on a fixture. The nodes have not started yet."""

    subnet = NETWORK

    def __init__(self, name):
        files = files_of(name)
        self.format = int(name.partition("-")[0].removeprefix("format"))
        self.expected = as_printed_now(json.loads(files.pop("content.json")), self.format)
        super().__init__(len({path.partition("/")[0] for path in files}))
        # The invariants of Raft need the whole history of a group.
        self.watch.attach = lambda member, incarnation, **options: None
        for node in self.nodes:
            node.has_other_disk = True
            node.moves = MoveSettings()
        for path, data in files.items():
            place, _, inside = path.partition("/")
            self.nodes[int(place[1:]) - 1].disk.put(inside, data)

    def content(self, node):
        connection = self.clients[0].caller.connect(node.host, CLIENT_PORT, "ClientExtension")

        def call(method, *arguments):
            answer = self.do(lambda client: client._call(connection, method, arguments))
            assert not isinstance(answer, Exception), answer
            return answer

        return content(call, self.format)

    def start_all(self):
        for node in self.nodes:
            node.start()
        self.run_until(self._unfinished, 120_000, "the cluster does not settle")

    def _unfinished(self):
        return self._objection_to_bootstrap() or self.nodes[0].node.report().change or self._objection()
