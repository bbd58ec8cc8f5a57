"""Records the id of a node's cluster in its configuration: `iotdb-cluster set-cluster-id`."""

from pathlib import Path

from iotdb_cluster.cli.local.wanted_states import UNCHANGED
from iotdb_cluster.cluster.controllers.startup.named_cluster import check_named_cluster
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.server.node.configuration.config import load
from iotdb_cluster.server.node.configuration.config_text import with_settings
from iotdb_cluster.server.node.configuration.variables import variable_of
from iotdb_cluster.storage.logstore.identity import IDENTITY_FILE, decode_identity
from iotdb_cluster.system.new_files import rewrite_file


def record_cluster_id(conf: Path) -> str:
    """Set `cluster_id` to the cluster of the node's data directory, and return a line for the user.

    Another id is never replaced, because it may be the only sign that the wrong volume is mounted.
    """
    configuration = load(conf, to_start=False)
    settings = configuration.settings
    cluster_id = _cluster_of(Path(settings.data_dir))
    check_named_cluster(settings, cluster_id)
    id_text = cluster_id.hex()
    variable = variable_of("cluster_id")
    file = None if "cluster_id" in configuration.from_variables else configuration.file

    if settings.cluster_id:
        return f"{UNCHANGED}: cluster_id is {id_text} in {file or variable}"
    if file is None:
        raise CommandRefused(f"this command cannot change the variables of the node: set {variable}={id_text} there")
    try:
        rewrite_file(file, with_settings(file, {"cluster_id": id_text}))
    except OSError as error:
        raise CommandRefused(f"{file}: cannot set cluster_id to {id_text} there: {error.strerror}") from error
    return f"cluster_id is now {id_text} in {file}"


def _cluster_of(directory: Path) -> bytes:
    """Read the cluster ID from a data directory, or raise `CommandRefused` if there is none yet.

    Each start compares this ID with the setting `cluster_id`.
    """
    file = directory / IDENTITY_FILE
    try:
        cluster_id = decode_identity(file.read_bytes(), str(file)).cluster_id
    except FileNotFoundError:
        cluster_id = None
    if cluster_id is None:
        raise CommandRefused(
            f"{directory} belongs to no cluster yet: check that its volume is mounted. "
            "Then start the nodes, and wait until 'iotdb-cluster status --check' passes"
        )
    return cluster_id
