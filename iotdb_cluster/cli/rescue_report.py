"""The report that `backup --from-dir` prints at the end: the losses, and the next steps for a damaged single node."""

import shlex
from collections.abc import Sequence
from pathlib import Path

from iotdb_cluster.apps.backup.archive import BackupGeneration
from iotdb_cluster.apps.backup.rescue.findings import RescueFindings
from iotdb_cluster.cli.options import say
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.logstore.earlier_node import OWN_FILES
from iotdb_cluster.types.damage import may_exist

OF_STOPPED_NODES = (
    "This backup is from stopped nodes. A single replica may lack the last acknowledged writes, "
    "and writes that were never acknowledged may appear."
)


def report_rescue(findings: RescueFindings, made: BackupGeneration, directories: Sequence[Path], dest: str) -> None:
    """Print the losses that a backup of stopped nodes has found, and the next steps if a directory is damaged.

    If there are losses, or a database or a part of one is missing, raise `CommandRefused`, so that `--keep` removes no
    earlier generation.
    """
    say(OF_STOPPED_NODES)
    for loss in findings.losses:
        say(loss)
    if any(map(findings.has_damage_in, directories)):
        if len(directories) == len(made.state.nodes) == 1:
            say(_steps_for_single_node(directories[0], dest, made))
        else:
            say("Keep all directories. Pass each of them with --from-dir, and restore into a new cluster.")
    if made.missing:
        raise CommandRefused(
            f"missing in these directories: {', '.join(made.missing)}. Everything else is in the backup. "
            "Add the directories of other nodes with --from-dir"
        )
    if findings.losses:
        raise CommandRefused("the backup is made, and can be restored. But some data is lost or uncertain, as listed")


def _steps_for_single_node(directory: Path, dest: str, made: BackupGeneration) -> str:
    """Return the instructions for rebuilding a damaged single node from this backup.

    The old files stay inside the data directory, because it may be a mount point or hold the configuration.
    """
    aside = shlex.quote(str(directory / f"left-{made.name}"))
    disk = RealDisk(directory, read_only=True)
    own = shlex.join(str(directory / name) for name in OWN_FILES if may_exist(disk, name))
    return (
        "If this node is the whole cluster, continue like this:\n"
        "  1. Stop the programs that write to it, and any schedule that runs 'publish'.\n"
        f"  2. Put its files aside, and keep them: mkdir {aside} && mv {own} {aside}\n"
        "  3. Run 'iotdb-cluster set-cluster-id --new', and start the node. "
        "It is empty, and root has the password from its configuration.\n"
        f"  4. Restore: iotdb-cluster restore {shlex.quote(dest)}\n"
        "If you have an earlier backup, 'iotdb-cluster restore BACKUP --merge' then adds the lost points that it has."
    )
