"""Tells the user what Ctrl-C has left behind.

A command that watches a change in the cluster does not cancel the change when it is interrupted. Without a message, the
user would assume that it does.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from iotdb_cluster.system.journald import print_error

INTERRUPTED_STATUS = 130
"""The exit status that shells use for a command that SIGINT has ended."""

NOTHING_CHANGED = "nothing was changed"


def print_interruption(outlook: str) -> None:
    print_error(f"iotdb-cluster: interrupted; {outlook}")


@contextmanager
def explain_interruption(outlook: Callable[[], str] = lambda: NOTHING_CHANGED) -> Iterator[None]:
    """Turn Ctrl-C into one line on standard error, and exit with status 130.

    `outlook` says whether the change continues, and how to watch it. If these blocks are nested, only the innermost
    one prints its line.
    """
    try:
        yield
    except KeyboardInterrupt:
        print_interruption(outlook())
        raise SystemExit(INTERRUPTED_STATUS) from None
