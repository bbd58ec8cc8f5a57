"""A model of a replica that has the last copy of some rows, because the others have given up their file meanwhile.

The replica returns by its group's log or by a snapshot, at any time and with any lag of its node's meta log. Meanwhile,
the database may move to another group, or the node may leave the group. The replica must put the rows aside before
anything drops them, and it must not hold up the move for ever (docs/internals/storage.md, "Lost files").

The rows lie in its log after a start, in memory once they are applied, and in a file after a flush.
"""

from typing import NamedTuple

RULES = {
    "reports_first": "a source reports its lost files to the meta group before it offers the files of a move",
    "waits_for_meta": "a replica takes no release until its meta log says that the move has copied its data",
    "waits_for_aside": "a replica takes no release while its meta log has a loss that it has not dealt with",
    "stays": "a replica is not dropped while its meta log has a loss that it has not dealt with",
    "applies_own_log": "a replica applies its own log before it looks for rows of the lost times",
    "flushes": "a replica flushes such rows before it puts files aside",
}


class State(NamedTuple):
    meta: tuple = ()
    """The committed meta log. Its entries are "loss", "copied", "flipped" and "left"."""
    known: int = 0
    """How many of these the replica's node has applied."""
    is_offered: bool = False
    is_released: bool = False
    """True if a majority of the source group has committed the release."""
    rows: str = "log"
    """Where the replica has the rows: in its "log", in "memory", in a "file", or "nowhere"."""
    is_aside: bool = False
    has_seen_loss: bool = False
    has_database: bool = True


class Model:
    def __init__(self, without=None):
        self.holds = {rule: rule != without for rule in RULES}

    def steps(self, state):
        for kind in (self.cluster_steps, self.replica_steps):
            for label, after in kind(state):
                yield label, after, None

    def cluster_steps(self, state):
        meta = state.meta
        if "loss" not in meta:
            yield "the loss is reported", state._replace(meta=(*meta, "loss"))
        if "loss" in meta or not self.holds["reports_first"]:
            yield "the source offers its files", state._replace(is_offered=True)
        for entry, is_due in (("copied", state.is_offered), ("flipped", "copied" in meta)):
            if is_due and entry not in meta:
                yield entry, state._replace(meta=(*meta, entry))
        if "flipped" in meta:
            yield "the others release", state._replace(is_released=True)
        # This order is assumed: a node leaves only when a new member has a copy, which takes longer than a report.
        if "loss" in meta and "left" not in meta:
            yield "the node leaves the group", state._replace(meta=(*meta, "left"))

    def replica_steps(self, state):
        holds, known = self.holds, state.meta[: state.known]
        if state.known < len(state.meta):
            yield "the node applies a meta entry", state._replace(known=state.known + 1)
        if not state.has_database:
            return
        if state.rows == "memory":
            yield "crash", state._replace(rows="log")
            yield "the replica flushes", state._replace(rows="file")
        if state.rows == "log":
            yield "the replica applies its log", state._replace(rows="memory")
        is_unseen = "loss" in known and not state.has_seen_loss
        must_wait = {"log": holds["applies_own_log"], "memory": holds["flushes"]}.get(state.rows, False)
        protected = state._replace(is_aside=state.is_aside or state.rows == "file", has_seen_loss=True)
        gone = state._replace(rows="nowhere", has_database=False)
        if is_unseen and not must_wait:
            yield "the replica deals with the loss", protected
        if not state.is_released and not must_wait:
            yield "a snapshot brings the record of the loss", protected._replace(rows="nowhere")
        is_level = "copied" in known or not holds["waits_for_meta"]
        if state.is_released and is_level and not (is_unseen and holds["waits_for_aside"]):
            yield "an entry or a snapshot releases the database", gone
        if "left" in known and not (is_unseen and holds["stays"]):
            yield "the replica is dropped", gone

    def check(self, state):
        return "the last copy is gone" if state.rows == "nowhere" and not state.is_aside else None

    def is_fair(self, label):
        return label not in ("crash", "the node leaves the group", "the replica is dropped")

    def is_good(self, state):
        return not state.has_database
