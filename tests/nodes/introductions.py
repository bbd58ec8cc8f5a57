"""Says `hello` to a node, as another node would."""

from iotdb_cluster.topology.hashing import SLOT_COUNT
from iotdb_cluster.types.formats import NEWEST_FORMAT
from tests.nodes.rig import IDL, stock, stranger


def introduction(node, **other):
    """What a peer that belongs to the cluster says of itself, but for what `other` says."""
    with stock("MetaExtension", node.meta_address) as meta:
        own = said_to(meta, None)
    said = {
        "cluster_id": own.cluster_id,
        "node": stranger(),
        "start": IDL.StartId(count=1, random=1),
        "recent_starts": [],
        "seed_list": own.seed_list,
        "format_version": 1,
        "newest_format": NEWEST_FORMAT,
        "replica_num": node.settings.replica_num,
        "slot_count": SLOT_COUNT,
        "hash_seed": 2333,
        "cluster_name": node.settings.cluster_name,
        "blind": False,
    }
    return IDL.Introduction(**{**said, **other})


def said_to(client, own):
    """What a node answers to who says this of itself."""
    return client.hello(IDL.HelloRequest(nonce=bytes(32), introduction=own)).introduction
