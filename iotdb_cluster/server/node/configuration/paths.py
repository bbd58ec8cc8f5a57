"""Resolves the relative paths in a configuration (docs/configuration.md, "Configuration").

Paths of files start at the configuration directory that the user named, and `data_dir` at its parent, also if that
directory or its file is a symbolic link. Releases up to 0.6.0 followed those links first. A node that has its data or
its certificates at that earlier place keeps them.
"""

import os
from pathlib import Path

from iotdb_cluster.errors import StartRefused
from iotdb_cluster.storage.logstore.identity import IDENTITY_FILE
from iotdb_cluster.system.lookups import exists

FROM_WORKING_DIRECTORY = ("http_tls_cert", "http_tls_key")
"""The settings whose relative paths earlier releases resolved from the node's working directory."""


def as_named(path: Path) -> Path:
    """Make a path absolute, but keep its symbolic links. Only links before a `..` are followed, as the kernel does."""
    parts = path.absolute().parts
    if ".." not in parts:
        return Path(*parts)
    end = len(parts) - parts[::-1].index("..")
    return Path(*parts[:end]).resolve().joinpath(*parts[end:])


def holds_node(directory: Path) -> bool:
    """Return True if a directory has the data of a node: its identity file, or at least its log.

    The result is False if this user may not look, because the commands of other users load the configuration, too.
    """
    try:
        return any(exists(directory / name) for name in (IDENTITY_FILE, "raft"))
    except PermissionError:
        return False
    except OSError as error:
        raise StartRefused(f"cannot tell whether {directory} holds a node: {error.strerror}; check its disk") from error


class RelativePaths:
    """Resolves the relative paths of one configuration. What the user should know about them is added to `notices`."""

    def __init__(self, directory: Path, file: Path | None, notices: list[str]) -> None:
        self._directory = as_named(directory)
        self._earlier_directory = self._directory if file is None else file.resolve().parent
        self._notices = notices

    def data_directory(self, value: str) -> Path:
        """Resolve `data_dir`. If a node's data is where releases up to 0.6.0 would have looked, that directory is used.

        Raises `StartRefused` if both that directory and today's hold a node, or if that directory cannot be read and
        today's holds none.
        """
        path = _expanded("data_dir", value)
        # The links above the directory are followed once, so that changing one does not move a running node's files.
        named = self._directory.parent.resolve() / path
        earlier = self._earlier_directory.parent / path
        if os.path.realpath(named) == os.path.realpath(earlier):
            return named
        if os.path.isdir(earlier) and not os.access(earlier, os.X_OK) and not holds_node(named):
            raise StartRefused(
                f"data_dir = {value}: {earlier} may hold the data of this node, but this user cannot read it. "
                "Start the node as the owner of that directory, or set data_dir to an absolute path"
            )
        if not holds_node(earlier):
            return named
        if holds_node(named):
            raise StartRefused(
                f"data_dir = {value}: both {named} and {earlier} hold the data of a node. Set data_dir to the absolute "
                "path of the right one; 'iotdb-cluster check DIR' reads a directory without changing it"
            )
        self._notices.append(
            f"data_dir = {value}: the data is in {earlier}, beside the target of a link. If that link changes, the "
            f"node starts without its data: set data_dir to that path, or stop the node and move the data to {named}"
        )
        return earlier

    def file(self, name: str, value: str) -> Path:
        """Resolve the path of a file setting.

        Symbolic links stay, so a renewed certificate is found behind a changed link. But if the file exists only where
        earlier releases looked for it, that path is used.
        """
        path = _expanded(name, value)
        named = self._directory / path
        earlier = path.absolute() if name in FROM_WORKING_DIRECTORY else self._earlier_directory / path
        if not os.path.exists(earlier):
            return named
        if not os.path.exists(named):
            return earlier
        if not named.samefile(earlier):
            self._notices.append(f"{name} = {value}: using {named}, not {earlier}; remove the one that is outdated")
        return named


def _expanded(name: str, value: str) -> Path:
    try:
        return Path(value).expanduser()
    except RuntimeError:
        raise StartRefused(f"{name} = {value}: there is no such home directory; use an absolute path") from None
