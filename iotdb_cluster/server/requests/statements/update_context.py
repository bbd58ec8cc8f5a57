"""The state that is shared while one statement that changes data, schema or accounts is executed."""

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.doubts import warn_or_refuse
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.requests.permissions import Permissions
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.server.requests.statements.dependants import effects_of
from iotdb_cluster.server.requests.writes import Writes
from iotdb_cluster.sql.statements import SeriesChange

log = structlog.get_logger()


@dataclass(slots=True)
class UpdateContext:
    """The session and the deadline of a statement, and what it has to tell the user and the audit log."""

    node: NodeParts
    writes: Writes
    session: Session
    finder: CatalogReader
    deadline: Deadline
    new_context: Callable[[], QueryContext]
    """Creates the context of a strong read."""
    warnings: list[str] = field(default_factory=list)
    """What the user should know about a statement that has succeeded."""
    affected: list[str] = field(default_factory=list)
    """For the audit log: the paths that the patterns of the running statement have matched."""

    @property
    def permissions(self) -> Permissions:
        return Permissions(self.node, self.session)

    def warn(self, text: str) -> None:
        """Add a warning, unless it is empty."""
        if text:
            self.warnings.append(text)
            log.warning("statement_warning", warning=text, user=self.session.user)

    def doubt(self, text: str) -> None:
        """Refuse a statement that would probably delete or misplace data by mistake. An empty text does nothing.

        Clients of IoTDB 0.10 and programs that copy data only get a warning. Call this before anything has changed.
        """
        for warning in warn_or_refuse([text] if text else [], is_guarded=self.session.kind.refuses_slips):
            self.warn(warning)

    def doubt_effect(self, text: str) -> None:
        """Treat a statement that would probably lack its meant effect, but harms no data, like a doubtful query."""
        for warning in warn_or_refuse([text] if text else [], is_guarded=self.session.is_guarded):
            self.warn(warning)

    @asynccontextmanager
    async def warning_of_dependants(self, statement: SeriesChange) -> AsyncIterator[None]:
        """Return a context manager that warns of a statement's effects on continuous queries and pipes.

        Execute the statement inside it. The warnings are added only if the statement succeeds and has matched any
        series.
        """
        state = self.node.cluster.ready_state()
        effects = await effects_of(statement, state, self.finder, self.session.rules, self.permissions)
        yield
        if self.affected:
            for effect in effects:
                self.warn(effect)

    def warn_of_unmatched(self, patterns: Sequence[str], kind: str) -> None:
        for pattern in patterns:
            self.warn(f"{self.session.rules.pattern_text(pattern)} matches no {kind}, so nothing was deleted there")
