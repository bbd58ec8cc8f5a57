"""Lets a test that has a user's `Session` make the calls that only the product's own programs have."""

from iotdb_cluster.client.internal_session import InternalSession


def internal(session):
    """Return an `InternalSession` that shares the connections and the account of `session`."""
    twin = InternalSession.__new__(InternalSession)
    vars(twin).update(vars(session))
    return twin
