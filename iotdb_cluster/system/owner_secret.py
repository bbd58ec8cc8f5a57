"""The secret that the nodes of one Linux user share if they have no `cluster_secret`.

It is a random text in a file that only this user can read. The user's commands read it there. A node whose user has no
writable home directory, as under systemd or in a container, keeps the file in its data directory.
"""

import os
import secrets
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from iotdb_cluster.system.new_files import make_directories, sync_directory, sync_file
from iotdb_cluster.system.secret_files import read_secret

FILE_NAME = "owner-secret"
_STATE = Path(".local", "state")
_PROGRAM = "iotdb-cluster"


def state_directory() -> Path:
    """Return this program's directory in the user's home. Raises `RuntimeError` if the user has no home directory."""
    return Path(os.environ.get("XDG_STATE_HOME") or Path.home() / _STATE, _PROGRAM)


def provide_owner_secret(data_directory: Path) -> tuple[str, Path]:
    """Return the secret for a node that starts, and its file, which is created if it is missing.

    Raises `OSError` or `ValueError` if that works neither in the home directory nor in the data directory.
    """
    try:
        return _provide(state_directory() / FILE_NAME)
    except OSError, RuntimeError, ValueError:
        return _provide(data_directory / FILE_NAME)


def readable_owner_secrets(data_directories: Iterable[Path]) -> Iterator[str]:
    """Yield the secret of this user, and those of the nodes in these directories, as far as this user may read them."""
    files = []
    with suppress(RuntimeError):
        files.append(state_directory() / FILE_NAME)
    for directory in data_directories:
        files.append(directory / FILE_NAME)
        # Under sudo, the node belongs to another user than the command.
        with suppress(OSError, KeyError, RuntimeError):
            files.append(Path(f"~{directory.owner()}").expanduser() / _STATE / _PROGRAM / FILE_NAME)
    for file in dict.fromkeys(files):
        with suppress(ValueError):
            yield read_secret(file)


def _provide(file: Path) -> tuple[str, Path]:
    if not file.exists():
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
