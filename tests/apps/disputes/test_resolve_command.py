"""What `iotdb-cluster resolve` shows and refuses, on two nodes in this process."""

import re

import pytest

from iotdb_cluster.apps.disputes.replicas import ReplicaFailed, Replicas
from iotdb_cluster.cli.backup_commands import administrator_calls
from iotdb_cluster.cluster.controllers.repairs import repair
from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.payloads.disputes import Action, DisputeListing, DisputeRequest
from iotdb_cluster.types.identity import address_text
from iotdb_cluster.types.plans import InsertPlan
from tests.apps.backup.conftest import Server, command
from tests.nodes.rig import CALM, new_nodes, running, wait_until_settled
from tests.process.conftest import wait_for

pytestmark = pytest.mark.slow

DEVICE = "root.plant.meter"


class Pair:
    """The first node has another value, and one more point."""

    def __init__(self, nodes):
        self.nodes = nodes
        self.faulty, self.sound = (address_text(node.meta_address) for node in nodes)
        self.server = Server(nodes[0].client_address)
        self.server.sql(f"INSERT INTO {DEVICE}(time, kwh) VALUES (1, 1.5), (2, 4711.25), (4, 1.5)", "FLUSH")
        self.server.sql("CREATE USER saver 'first-word'", "GRANT BACKUP ON root.** TO USER saver")
        self.server.sql("CREATE USER writer 'first-word'", "GRANT READ, WRITE ON root.plant.** TO USER writer")
        member = self.replica_at(nodes[0])
        self.plant(nodes[0], [2, 3])

        def is_reported():
            member.store.history.disputes.request_comparison()
            return nodes[0].report().differences

        wait_for(is_reported, "the difference is found", 60)

    def plant(self, node, times):
        member = self.replica_at(node)
        for plan in (InsertPlan(time, DEVICE, ("kwh",), ("4712.25",)) for time in times):
            member.context.runtime.run_in_turn(lambda plan=plan: member.store.apply(member.applied, plan)).wait(60)
        self.server.sql(f"INSERT INTO {DEVICE}(time, kwh) VALUES (5, 1.5)", "FLUSH")

    def take_as_advised(self, shown):
        advice = re.search(r"iotdb-cluster resolve (.*) HOST:META_PORT", shown.out)[1]
        return self.resolve(*advice.split(), self.sound, "--timeout", 60)

    @staticmethod
    def replica_at(node):
        return next(member for member in node._process._node.groups if member.store.schema.find(f"{DEVICE}.kwh"))

    def values(self):
        return [self.replica_at(node).store.reads.value_at(f"{DEVICE}.kwh", 2) for node in self.nodes]

    def resolve(self, *words, user=None):
        login = () if user is None else ("--user", user, "--password", "first-word")
        return command("resolve", *words, "--node", self.server.address, *login)


def differing_pair(directory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(repair, "IDLE_MS", 100)
        with running(new_nodes(directory, 2, replica_num=2, **CALM)) as nodes:
            wait_until_settled(nodes)
            yield Pair(nodes)


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    """No test may change it."""
    yield from differing_pair(tmp_path_factory.mktemp("pair"))


@pytest.fixture
def own_pair(tmp_path):
    yield from differing_pair(tmp_path)


def test_it_shows_the_values_of_each_node_up_to_a_limit(pair):
    shown = pair.resolve(user="saver")
    assert 3 == shown.status
    lines = {line.strip() for line in shown.out.splitlines()}
    assert {f"{DEVICE}.kwh", f"{pair.faulty}  4712.25", f"{pair.sound}  4711.25", f"{pair.sound}  no point"} <= lines
    assert "at 1970-01-01T00:00:00.002+00:00" in lines
    short = pair.resolve("--points", 1).out
    assert (False, True) == ("no point" in short, "further points differ" in short)


def test_values_need_the_privilege_backup_and_a_choice_needs_the_main_account(pair):
    refused = pair.resolve(user="writer")
    assert (1, "", True) == (refused.status, refused.out, "BACKUP" in refused.err)
    with administrator_calls([pair.server.address], "saver", "first-word") as calls:
        replicas = Replicas(calls)
        (dispute,) = replicas.disputes()
        with pytest.raises(RequestError, match="only root may"):
            replicas.ask(dispute.voters[0], dispute.request(Action.TAKE), DisputeListing)


def test_an_unclear_choice_changes_nothing(pair):
    assert "needs the name of a dispute" in pair.resolve("--take", pair.sound).err
    assert "there is no dispute 'abc'" in pair.resolve("abc", "--take", pair.sound).err
    assert "choose one of" in pair.resolve("--all", "--take", pair.server.address).err
    assert [4712.25, 4711.25] == pair.values()


def test_a_node_replaces_no_range_that_is_not_disputed(pair):
    with administrator_calls([pair.server.address], "root", "root") as calls:
        replicas = Replicas(calls)
        (dispute,) = replicas.disputes()
        request = DisputeRequest(Action.TAKE, dispute.group, dispute.database, 100, 200, source=dispute.voters[1])
        with pytest.raises(ReplicaFailed, match="knows no dispute"):
            replicas.ask(dispute.voters[0], request, DisputeListing)


def test_the_command_that_it_prints_ends_the_dispute(own_pair, tmp_path):
    greatest = f"SELECT max_value(kwh) FROM {DEVICE}"
    own_pair.server.sql(greatest)
    taken = own_pair.take_as_advised(own_pair.resolve())
    assert (0, True) == (taken.status, f"{own_pair.faulty} keeps its former files" in taken.out), taken
    assert [4711.25, 4711.25] == own_pair.values()
    assert [(4711.25,)] == own_pair.server.sql(greatest)
    assert 0 == own_pair.resolve().status
    assert [] == list(tmp_path.rglob("disputes")), "the next backup would still warn"


def test_a_choice_does_not_hold_for_points_that_have_begun_to_differ_since(own_pair):
    shown = own_pair.resolve()
    own_pair.plant(own_pair.nodes[1], [4])
    refused = own_pair.take_as_advised(shown)
    assert (1, True) == (refused.status, "'iotdb-cluster resolve' again" in refused.err), refused
    assert [4712.25, 4711.25] == own_pair.values()
