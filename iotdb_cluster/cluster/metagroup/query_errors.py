"""Tells from a meta state whether a continuous query is stopped or failing. Nodes and commands share it."""

from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.state import MetaState


def is_stopped(state: MetaState, query: ContinuousQuery) -> bool:
    """True if the creator of the query was dropped. The main account has no identity, and cannot be dropped."""
    return bool(query.identity) and not state.accounts.has_user(query.user, query.identity)


def error_of(state: MetaState, query: ContinuousQuery) -> str:
    """Return the present error of a query, or an empty string.

    A query whose creator was dropped has an error at once, not only when its next window is due.
    """
    if is_stopped(state, query):
        has_namesake = state.accounts.user(query.user) is not None
        fate = "is not the present user of that name" if has_namesake else "was dropped"
        return f"its creator {query.user} {fate}: take it over with ALTER CQ {query.name} OWNER TO CURRENT_USER"
    if query.error or query.waiting is None:
        return query.error
    return query.waiting.reason
