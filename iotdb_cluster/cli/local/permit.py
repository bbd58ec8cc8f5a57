"""Writes the permit with which an empty node may bootstrap the cluster that its setting `cluster_id` names."""

import os
import secrets
from pathlib import Path

from iotdb_cluster.storage.logstore.identity import IDENTITY_FILE, PERMIT_FILE, Identity, decode_identity
from iotdb_cluster.system.new_files import make_private_directory, write_file


def new_cluster_id() -> str:
    """Return the setting `cluster_id` for a new cluster: the first half of its id. The bootstrap adds the rest."""
    return secrets.token_hex(8)


def write_permit(directory: Path, cluster_id: str) -> str:
    """Leave a permit in `directory`, which is created if needed. Returns a line for the user."""
    make_private_directory(directory)
    file = directory / PERMIT_FILE
    line = write_file(file, f"{cluster_id}\n".encode())
    if os.geteuid() == 0:
        # Under systemd, root runs this command, but another user runs the node.
        owner = directory.stat()
        os.chown(file, owner.st_uid, owner.st_gid)
    return line


def identity_in(directory: Path) -> Identity | None:
    """Return the identity of the node in a data directory, or None if it has none yet. Raises `Corruption`."""
    file = directory / IDENTITY_FILE
    try:
        return decode_identity(file.read_bytes(), str(file))
    except FileNotFoundError:
        return None
