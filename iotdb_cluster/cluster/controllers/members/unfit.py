"""Builds the messages that tell an operator why a replica no longer fits its group, and what to do."""

from iotdb_cluster.errors import EntriesForgotten, LeaderResumed, UnfitReplica
from iotdb_cluster.types.damage import shell_word
from iotdb_cluster.types.identity import META_GROUP

_REJOIN = (
    "'iotdb-cluster rejoin' brings the node back as a new one. That needs a majority of the other nodes; without one, "
    "save their directories with 'iotdb-cluster backup DESTINATION --from-dir DIR', and restore into a new cluster"
)


def cause_and_remedy(error: UnfitReplica, data_dir: str) -> str:
    group = "the meta group" if error.group == META_GROUP else f"data group {error.group}"
    if isinstance(error, LeaderResumed):
        cause = "It has resumed from a snapshot of its memory, and must not run"
    elif isinstance(error, EntriesForgotten):
        return f"in {group}, {error}. Its directory is an old copy, such as a VM snapshot, and must not run. {_REJOIN}"
    else:
        cause = "Probably another node was put back to an old copy, such as a VM snapshot"
    return (
        f"in {group}, {error}. {cause}. "
        "This directory may have acknowledged writes that the cluster has lost. First save them with "
        f"'iotdb-cluster backup DESTINATION --from-dir {shell_word(data_dir)}'. "
        f"'iotdb-cluster restore DESTINATION --database NAME --as NEW_NAME' puts them beside the present data. "
        f"Then {_REJOIN}"
    )


def lone_copy_remedy(refusal: str, data_dir: str) -> str:
    """Return the advice for a directory that is an old copy from when its node was the whole cluster."""
    return (
        f"{refusal}. The copy is older than the other nodes, so it may have acknowledged writes that they lack. "
        f"First save them with 'iotdb-cluster backup DESTINATION --from-dir {shell_word(data_dir)}'. Then {_REJOIN}"
    )
