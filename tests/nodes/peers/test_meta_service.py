"""TSMetaService, and the extension's `hello` and `report` (docs/internals/wire/cluster.md, "TSMetaService")."""

import json

import pytest

from iotdb_cluster.client.admin.calls import ask_report
from iotdb_cluster.protocol.payloads.tables import decode_table
from iotdb_cluster.topology.hashing import SLOT_COUNT
from tests.nodes.introductions import introduction, said_to
from tests.nodes.rig import CLUSTER, IP, code, logged_in, node_of, refused, stock, stranger, struct_of, wait_for

AGREE, NOT_IN_CLUSTER, IDENTIFIER_TAKEN, TOO_SMALL = -1, -3, -5, -9


def test_a_node_says_who_it_is(node, meta):
    alive = node_of(meta.checkAlive())
    assert (IP, node.settings.local_meta_port, node.settings.local_data_port) == (
        alive.ip,
        alive.meta_port,
        alive.data_port,
    )
    assert alive == node.report().node


def test_the_status_of_a_node_is_empty(meta):
    assert CLUSTER.TNodeStatus() == meta.queryNodeStatus()


def test_a_node_that_is_in_gets_the_table_from_every_node(trio):
    structs = [struct_of(node.node) for node in trio]
    tables = []
    for node in trio:
        with stock("TSMetaService", node.meta_address) as meta:
            answers = [meta.addNode(each) for each in structs]
        assert [AGREE] * 3 == [answer.respNum for answer in answers]
        tables += [answer.partitionTableBytes for answer in answers]
    assert 1 == len(set(tables)), "all nodes hold the same bytes"
    table = decode_table(tables[0])
    assert SLOT_COUNT == table.slot_count
    assert {node.node for node in trio} == {owner for owner, _ in table.nodes}
    assert list(range(SLOT_COUNT)) == sorted(slot for _, slots in table.nodes for slot in slots)
    sizes = [len(slots) for _, slots in table.nodes]
    assert max(sizes) - min(sizes) <= 1


def test_a_taken_identifier_is_a_conflict(node, meta):
    other = stranger(node.node.identifier)
    answer = meta.addNode(other)
    assert (IDENTIFIER_TAKEN, None) == (answer.respNum, answer.partitionTableBytes)


def test_a_node_that_is_not_in_gets_no_table(meta):
    assert "does not answer this node, so it can't join" in refused(lambda: meta.addNode(stranger()))


def test_the_size_of_the_cluster_is_judged_before_the_node(node, meta):
    assert TOO_SMALL == meta.removeNode(struct_of(node.node))
    assert TOO_SMALL == meta.removeNode(stranger())


def test_no_node_is_known_by_its_identifier_alone(trio):
    known = trio[1].node
    by_number = CLUSTER.Node(ip=known.ip, metaPort=1, nodeIdentifier=known.identifier, dataPort=known.data_port)
    for node in trio:
        with stock("TSMetaService", node.meta_address) as meta:
            assert NOT_IN_CLUSTER == meta.removeNode(by_number)
    assert all(3 == len(node.report().members) for node in trio)


# -- the extension ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("service", ["MetaExtension", "DataExtension"])
def test_hello_says_who_answers_and_who_belongs_to_the_cluster(node, service):
    address = node.meta_address if service == "MetaExtension" else node.data_address
    with stock(service, address) as client:
        answer = said_to(client, introduction(node))
    assert answer.refusal is None
    assert node.node == node_of(answer.node)
    assert [node.node] == [node_of(each) for each in answer.members]
    assert (16, False) == (len(answer.cluster_id), answer.blind)


@pytest.mark.parametrize(
    ("other", "cause"),
    [
        ({"format_version": 99, "newest_format": 99, "release": "7.1.0"}, "install release 7.1.0 or later"),
        ({"slot_count": 5}, "slot_count is 5"),
        ({"hash_seed": 1}, "hash_seed is 1"),
        ({"cluster_name": "other"}, "cluster_name is 'other'"),
        ({"cluster_id": bytes(16)}, "another cluster"),
    ],
)
def test_a_refused_caller_gets_the_reason(node, other, cause):
    own = introduction(node, **other)
    with stock("MetaExtension", node.meta_address) as meta:
        assert cause in said_to(meta, own).refusal


def test_the_report_is_the_same_on_both_ports(node):
    with (
        stock("MetaExtension", node.meta_address) as meta,
        stock("DataExtension", node.data_address) as data,
    ):
        first, second = json.loads(meta.report().json), json.loads(data.report().json)
    assert first.keys() == second.keys()
    assert first["node"] == second["node"]
    assert node.settings.local_client_port == ask_report(node.meta_address).client_port


def test_a_node_that_is_told_of_its_removal_asks_the_others_first(trio):
    for node in trio:
        identifier = node.node.identifier
        with stock("MetaExtension", node.meta_address) as meta:
            for removed in (identifier, identifier + 1):
                meta.exile(removed)
    asked = trio[0].report().meta.last_applied
    with logged_in(trio[0]) as session:
        assert 200 == code(session.set_storage_group("root.stillhere"))
    wait_for(lambda: all(node.report().meta.last_applied > asked for node in trio), "all nodes go on")
    assert [None] * 3 == [node.exit_status for node in trio]
