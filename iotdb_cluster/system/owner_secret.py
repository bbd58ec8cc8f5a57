"""The secret that the nodes of one Linux user share if they have no `cluster_secret`.

It is a random text in a file that only this user can read. The user's commands read it there. A node whose user has no
writable home directory, as under systemd or in a container, keeps the file in its data directory.

The place of the home directory depends on variables that cron and sudo do not pass on. So each node records the path of
the file in its data directory, where later starts and commands find it.
"""

import os
import secrets
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from iotdb_cluster.system.lookups import exists
from iotdb_cluster.system.new_files import make_directories, sync_directory, sync_file, write_file
from iotdb_cluster.system.secret_files import read_secret

FILE_NAME = "owner-secret"
RECORD_NAME = "owner-secret-path"
_STATE = Path(".local", "state")
_PROGRAM = "iotdb-cluster"


def state_directory() -> Path:
    """Return this program's directory in the user's home. Raises `RuntimeError` if the user has no home directory."""
    return Path(os.environ.get("XDG_STATE_HOME") or Path.home() / _STATE, _PROGRAM)


def provide_owner_secret(data_directory: Path) -> tuple[str, Path]:
    """Return the secret for a node that starts, and its file, which is created if it is missing.

    The recorded file comes first, unless it is gone or cannot be read. Raises `OSError` or `ValueError` if there is no
    such file, and none can be provided in the home directory or in the data directory.
    """
    with suppress(ValueError):
        if (file := _recorded_file(data_directory)) and (secret := read_secret(file)):
            return secret, file
    try:
        return _provide(state_directory() / FILE_NAME)
    except OSError, RuntimeError, ValueError:
        return _provide(data_directory / FILE_NAME)


def record_owner_secret(data_directory: Path, file: Path) -> None:
    """Record which file a node uses. Raises `OSError`.

    Call this only once the cluster has accepted the node, so that a start with the wrong secret leaves no trace.
    """
    if file != _recorded_file(data_directory):
        # A relative path stays valid if the data directory is moved, or is mounted elsewhere.
        path = FILE_NAME if file.parent == data_directory else file.absolute()
        write_file(data_directory / RECORD_NAME, os.fsencode(path) + b"\n")


def readable_owner_secrets(data_directories: Iterable[Path]) -> Iterator[str]:
    """Yield the secret of this user, and those of the nodes in these directories, as far as this user may read them."""
    files = []
    with suppress(RuntimeError):
        files.append(state_directory() / FILE_NAME)
    for directory in data_directories:
        files += filter(None, [_recorded_file(directory), directory / FILE_NAME])
        # Under sudo, the node belongs to another user than the command.
        with suppress(OSError, KeyError, RuntimeError):
            files.append(Path(f"~{directory.owner()}").expanduser() / _STATE / _PROGRAM / FILE_NAME)
    for file in dict.fromkeys(files):
        with suppress(ValueError):
            yield read_secret(file)


def _recorded_file(data_directory: Path) -> Path | None:
    """Return the path that a node has recorded, or None if there is no record that this user can read."""
    try:
        return data_directory / os.fsdecode((data_directory / RECORD_NAME).read_bytes().removesuffix(b"\n"))
    except OSError:
        return None


def _provide(file: Path) -> tuple[str, Path]:
    if not exists(file):
        make_directories(file.parent)
        with tempfile.NamedTemporaryFile("w", dir=file.parent, prefix=FILE_NAME) as new:
            new.write(f"{secrets.token_hex(32)}\n")
            sync_file(new)
            # Unlike a rename, a link never replaces the file of another node that starts at the same moment.
            with suppress(FileExistsError):
                os.link(new.name, file)
        sync_directory(file.parent)
    if not (secret := read_secret(file)):
        raise ValueError(f"{file} is empty")
    return secret, file
