"""Checks that a command runs on Linux.

Only the client is portable. A node, and the commands that manage one, use calls that other systems lack.
"""

import sys


def require_linux(what: str) -> None:
    """Exit with one line unless the system is Linux. Call this before the imports that would fail there."""
    if sys.platform != "linux":
        sys.exit(f"iotdb-cluster: {what} needs Linux; only sql, import, export, read and the Python client work here")
