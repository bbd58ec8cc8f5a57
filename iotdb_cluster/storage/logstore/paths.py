"""Paths inside a node's directory: relative, separated by `/`, without `..`."""

from iotdb_cluster.errors import MalformedInput

TEMPORARY_SUFFIX = ".tmp"
"""Suffix of a file while it is written, before it replaces the old one."""


def checked_path(path: str) -> str:
    """Return `path`, or raise `MalformedInput` if it is not normalized or could lead out of the directory."""
    names = path.split("/")
    if "\0" in path or "\\" in path or any(name in ("", ".", "..") for name in names):
        raise MalformedInput(f"the path {path!r} is not inside the node's directory")
    return path
