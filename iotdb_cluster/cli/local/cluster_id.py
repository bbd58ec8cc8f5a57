"""Records the id of a node's cluster in its configuration, or that of a new cluster: `iotdb-cluster set-cluster-id`."""

from dataclasses import replace
from pathlib import Path

from iotdb_cluster.cli.local.permit import identity_in, new_cluster_id, write_permit
from iotdb_cluster.cli.local.wanted_states import UNCHANGED
from iotdb_cluster.cluster.controllers.startup.named_cluster import check_named_cluster
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.server.node.configuration.config import Configuration, load
from iotdb_cluster.server.node.configuration.config_text import with_settings
from iotdb_cluster.server.node.configuration.variables import variable_of
from iotdb_cluster.storage.logstore.disk import LOCK_FILE, is_in_use
from iotdb_cluster.system.new_files import rewrite_file

_VARIABLE = variable_of("cluster_id")


def record_cluster_id(conf: Path) -> str:
    """Set `cluster_id` to the cluster of the node's data directory, and return a line for the user.

    Another id is never replaced, because it may be the only sign that the wrong volume is mounted.
    """
    configuration = load(conf, to_start=False)
    settings = configuration.settings
    identity = identity_in(Path(settings.data_dir))
    if identity is None or identity.cluster_id is None:
        raise CommandRefused(
            f"{settings.data_dir} belongs to no cluster yet: check that its volume is mounted. "
            "Then start the nodes, and wait until 'iotdb-cluster status --check' passes"
        )
    check_named_cluster(settings, identity.cluster_id)
    if settings.cluster_id:
        return f"{UNCHANGED}: cluster_id is {settings.cluster_id} in {_file_of(configuration) or _VARIABLE}"
    return _set_id(configuration, identity.cluster_id.hex())


def permit_new_cluster(conf: Path, given_id: str | None) -> list[str]:
    """Let an empty node bootstrap a new cluster once, and return lines for the user.

    The first machine gets a random id, and the others are given that one. Raises `CommandRefused` if the node runs, or
    if its directory belongs to a cluster.
    """
    configuration = load(conf, to_start=False)
    if _file_of(configuration) is None:
        raise CommandRefused(f"this command cannot change the variables of the node: start it without {_VARIABLE}")
    settings = replace(configuration.settings, cluster_id=given_id or new_cluster_id())
    directory = Path(settings.data_dir)
    if is_in_use(directory / LOCK_FILE):
        raise CommandRefused(f"a node runs in {directory}: stop it first")
    identity = identity_in(directory)
    if identity is not None and (identity.cluster_id is not None or identity.joins):
        raise CommandRefused(
            f"{directory} holds a node that belongs to a cluster, or joins one. To begin a new cluster all the same, "
            "first move the content of that directory elsewhere"
        )
    lines = [_set_id(configuration, settings.cluster_id), write_permit(directory, settings.cluster_id)]
    if given_id is None and len(settings.seeds) > 1:
        lines.append(f"next: on each other seed node, run 'iotdb-cluster set-cluster-id --new {settings.cluster_id}'")
    return [*lines, "next: start the node" if len(settings.seeds) == 1 else "next: start all seed nodes"]


def _file_of(configuration: Configuration) -> Path | None:
    """Return the file that decides `cluster_id`, or None if a variable does."""
    return None if "cluster_id" in configuration.from_variables else configuration.file


def _set_id(configuration: Configuration, id_text: str) -> str:
    file = _file_of(configuration)
    if file is None:
        raise CommandRefused(f"this command cannot change the variables of the node: set {_VARIABLE}={id_text} there")
    try:
        rewrite_file(file, with_settings(file, {"cluster_id": id_text}))
    except OSError as error:
        raise CommandRefused(f"{file}: cannot set cluster_id to {id_text} there: {error.strerror}") from error
    return f"cluster_id is now {id_text} in {file}"
