"""Stops the query of a command when its user presses Ctrl-C."""

from collections.abc import Iterator
from contextlib import contextmanager

from iotdb_cluster.client.base_session import BaseSession


@contextmanager
def cancelled_when_interrupted(session: BaseSession) -> Iterator[None]:
    """Let Ctrl-C cancel the query on the node. The connection is closed, because the response may still arrive."""
    try:
        yield
    except KeyboardInterrupt:
        session.cancel()
        session.drop()
        raise
