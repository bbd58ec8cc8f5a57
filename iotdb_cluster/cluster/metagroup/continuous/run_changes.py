"""The changes that the report of a continuous query's run may not know of.

A run decides from the state that it reads, and reports to the meta log later. In between, another entry may withdraw
losses or freeze results, and the report must not undo that. For example, a run finds a late point in a window that
lacks the points of a lost file. Then `restore --merge` brings these points back. If the run's loss were listed now,
nothing would ever remove it.

Refusing the whole report would be simpler, but could hide a loss: the run has written its results by then, and a second
run would not notice that a counter's rise is missing from one of them. So only the outdated parts are left out
(docs/internals/retention.md, "Changes during a run").
"""

from collections.abc import Iterable
from typing import NamedTuple

from iotdb_cluster.protocol.payloads.backlogs import encode_spans, read_spans
from iotdb_cluster.protocol.payloads.reader import PayloadReader
from iotdb_cluster.types.spans import MarkedSpan, joined


class RunChanges(NamedTuple):
    """The time ranges in which a query's sources have lost or regained points since the query's last step."""

    lost: tuple[MarkedSpan, ...] = ()
    refilled: tuple[MarkedSpan, ...] = ()

    def with_lost(self, spans: Iterable[MarkedSpan]) -> RunChanges:
        return self._replace(lost=joined([*self.lost, *spans]))

    def with_refilled(self, spans: Iterable[MarkedSpan]) -> RunChanges:
        return self._replace(refilled=joined([*self.refilled, *spans]))

    def encode(self) -> bytes:
        return encode_spans(self.lost) + encode_spans(self.refilled)

    @classmethod
    def read(cls, reader: PayloadReader) -> RunChanges:
        return cls(read_spans(reader), read_spans(reader))


NO_RUN_CHANGES = RunChanges()
