"""A node is killed during a replacement, and the others keep serving."""

import shutil

import pytest

from iotdb_cluster.cli.local.background_node import spawn_node
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.process.clusters import GROUPS, all_written, check_on_every_member, has_settled, report_of
from tests.process.conftest import wait_for

pytestmark = pytest.mark.process

MOMENTS = {
    "it responds": lambda report, old, new: True,
    "it is added": lambda report, old, new: new in report.states,
    "it is a learner": lambda report, old, new: report.states.get(new, "joining") != "joining",
    "it is on the ring": lambda report, old, new: new in report.slots,
    "it votes": lambda report, old, new: report.states.get(new) == "voter",
    "it votes in an old data group": lambda report, old, new: groups_of(report, new) > 1,
    "it votes in all data groups": lambda report, old, new: groups_of(report, new) == len(report.slots),
    "slots move": lambda report, old, new: bool(report.moves) or old not in report.states,
    "it owns slots": lambda report, old, new: report.slots.get(new, 0) > 0,
    "the old node owns no slots": lambda report, old, new: report.slots.get(old, 0) == 0,
}
"""When a node is killed, judged by the report of a healthy node."""

MAIN_MOMENTS = ["it is a learner", "it is on the ring", "it votes", "slots move", "it owns slots"]


def groups_of(report, identifier):
    return sum(identifier in members for members in report.group_members.values())


def start_successor(node, old):
    """Start an empty node on the machine of a dead one, with the options that `iotdb-cluster replace` passes."""
    (node.directory / "identity").unlink()
    for name in ("raft", "data"):
        shutil.rmtree(node.directory / name, ignore_errors=True)
    spawn_successor(node, old)


def spawn_successor(node, old):
    options = ("-a", f"--replaces={old}", "--then-remove")
    node.process = spawn_node(node.directory / "conf", node.directory / "output.txt", *options, detached=False)
    wait_for(lambda: report_of(node), "the new node responds")


def wait_for_moment(moment, witness, old, successor):
    # The new node may still choose another identifier for a better place on the ring.
    wait_for(lambda: MOMENTS[moment](report_of(witness), old, report_of(successor).node.identifier), moment)


def check_serves(node, rows, database):
    with Session([(node.ip, node.client_port)], timeout_ms=30_000) as session:
        session.execute(f"CREATE DATABASE {database}")
        for writer in rows:
            promised = len(writer.acknowledged)
            ((count,),) = session.query(f"SELECT count(v) FROM {writer.group}.d")
            assert count >= promised


@pytest.mark.long
@pytest.mark.parametrize("moments", [list(MOMENTS)[:5], list(MOMENTS)[5:]], ids=["early", "late"])
def test_two_nodes_serve_whenever_the_new_one_is_killed_and_the_next_one_replaces_it(cluster, writers, moments):
    *survivors, node = cluster.nodes
    rows = writers(cluster, GROUPS[:4], pause_s=0.02)
    wait_for(all_written(rows, 10), "rows before")
    for number, moment in enumerate(moments):
        old = report_of(node).node.identifier
        cluster.kill(node)
        start_successor(node, old)
        wait_for_moment(moment, survivors[0], old, node)
        cluster.kill(node)
        wait_for(all_written(rows, 20), f"rows after a kill when {moment}", 60)
        for survivor in survivors:
            check_serves(survivor, rows, f"root.{survivor.name}_{number}")

        at_address = [member for member in report_of(survivors[0]).members if member.meta_port == node.meta_port]
        start_successor(node, at_address[-1].identifier)
        wait_for(lambda: has_settled(cluster, 3), f"the replacement ends after a kill when {moment}")
    for writer in rows:
        writer.stop()
    check_on_every_member(cluster, rows)


@pytest.mark.parametrize(
    ("victim", "moments"),
    [
        pytest.param("first bystander", ["it is on the ring"], id="a bystander at the takeover"),
        *(
            pytest.param(victim, MAIN_MOMENTS, id=victim, marks=pytest.mark.long)
            for victim in ("old node", "new node", "first bystander", "second bystander")
        ),
    ],
)
def test_three_nodes_serve_whichever_one_is_killed_while_a_running_node_is_replaced(cluster, writers, victim, moments):
    """Each round replaces the new node of the round before. A killed node starts again, unless it is the old one."""
    first, second, old = cluster.nodes
    rows = writers(cluster, GROUPS[:4], pause_s=0.02)
    wait_for(all_written(rows, 10), "rows before")
    for number, moment in enumerate(moments):
        replaced = report_of(old).node.identifier
        new = cluster.prepare_node()
        cluster.nodes.append(new)
        spawn_successor(new, replaced)
        killed = {"old node": old, "new node": new, "first bystander": first, "second bystander": second}[victim]
        witness = second if killed is first else first
        wait_for_moment(moment, witness, replaced, new)
        cluster.kill(killed)

        wait_for(all_written(rows, 20), f"rows after a kill when {moment}", 60)
        for node in (old, new, first, second):
            try:
                if node is not killed:
                    check_serves(node, rows, f"root.{node.name}_{number}")
            except RequestError:
                # The replacement may end without the killed node, and the old node then exits.
                if node is not old or replaced in report_of(witness).states:
                    raise

        if killed is not old:
            cluster.start_node(killed)
        wait_for(lambda old=old: not old.is_running and has_settled(cluster, 3), f"the end after a kill when {moment}")
        cluster.forget(old)
        old = new
    for writer in rows:
        writer.stop()
    check_on_every_member(cluster, rows)
