"""Executes INSERT statements."""

from collections.abc import Callable, Sequence

from iotdb_cluster.cluster.replication.waiting import Outcome
from iotdb_cluster.columns.values import may_not_fit
from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.requests.ingest.layout import RowBlocks, blocks_of_plans, with_exact_texts
from iotdb_cluster.server.requests.ingest.literals import LiteralRows, StatementRows
from iotdb_cluster.server.requests.ingest.time_units import TimeUnitCheck, have_usual_times, needs_check
from iotdb_cluster.server.requests.ingest.typed_rows import blocks_of_typed_rows
from iotdb_cluster.server.requests.statements.insert_collisions import InsertCollisions
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.server.requests.writes import row_plan
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.types.client_kinds import ClientKind
from iotdb_cluster.types.plans import InsertPlan, PlanKind


class InsertStatements:
    def __init__(self, update: UpdateContext) -> None:
        self._update = update
        self._node = update.node
        self._writes = update.writes
        self._session = update.session
        self._rules = update.session.rules
        self._finder = update.finder
        self._deadline = update.deadline

    async def insert(self, statements: Sequence[sql.InsertRows]) -> list[Outcome]:
        """Write the rows of INSERT statements together, and return an outcome for each.

        The caller has checked the privileges. A local time that the clocks repeat or skip refuses all statements. So
        do values that collide, unless the client keeps the last value or all values.
        """
        self._update.doubt(next((statement.time_doubt for statement in statements if statement.time_doubt), ""))
        if not self._session.kind.refuses_collisions:
            return await self._insert(statements)
        collisions = InsertCollisions(self._update, statements)
        if collisions.may_collide:
            await collisions.resolve()
        outcomes = await self._insert(collisions.statements)
        collisions.note_stored(outcomes)
        return outcomes

    async def insert_one(self, statement: sql.InsertRows) -> None:
        self._update.doubt(statement.time_doubt)
        if not self._session.kind.refuses_collisions:
            return await self._insert_one(statement)
        collisions = InsertCollisions(self._update, [statement])
        if collisions.may_collide:
            await collisions.resolve()
        await self._insert_one(collisions.statements[0])
        return collisions.note_stored([None])

    async def _insert(self, statements: Sequence[sql.InsertRows]) -> list[Outcome]:
        if self._rules.inserts_texts:
            return await self._write(statements, self._text_rows, blocks_of_plans)
        literals = LiteralRows(self._node.now(), takes_bytes_as_text=self._session.kind is ClientKind.TOOL)
        await literals.read_types(statements, self._finder)
        return await self._write(statements, literals.rows_of, blocks_of_typed_rows)

    async def _insert_one(self, statement: sql.InsertRows) -> None:
        first, *others = statement.rows
        needs_no_check = self._rules.rounds_integers or not any(may_not_fit(each.text) for each in first)
        has_usual_time = not (statement.times and needs_check(statement.times[0], self._session, self._node.precision))
        if self._rules.inserts_texts and needs_no_check and has_usual_time and not others:
            for plan in self._text_rows(statement).rows:
                await self._writes.execute(PlanKind.INSERT, statement.device, encode_plan(plan), self._deadline)
            return
        (outcome,) = await self._insert([statement])
        if outcome is not None:
            raise outcome

    async def _write[Row](
        self,
        statements: Sequence[sql.InsertRows],
        rows_of: Callable[[sql.InsertRows], StatementRows[Row]],
        blocks_of: Callable[[Sequence[Row]], RowBlocks],
    ) -> list[Outcome]:
        outcomes: list[Outcome] = [None] * len(statements)
        rows: list[Row] = []
        owners: list[int] = []
        for number, statement in enumerate(statements):
            try:
                own, outcomes[number] = rows_of(statement)
                rows += own
            except RequestError as refusal:
                outcomes[number] = refusal.detached()
            owners += [number] * (len(rows) - len(owners))
        blocks = blocks_of(rows)
        if not have_usual_times(blocks, self._node.precision):
            dates = {time for statement in statements for time in statement.dates}
            blocks = await TimeUnitCheck(self._node, self._session, self._update.new_context).checked(blocks, dates)
        blocks = with_exact_texts(blocks, self._rules)
        # The rows may wait long for a group that has no leader. Other statements must not wait with them.
        if ticket := self._node.context.admission.ticket:
            ticket.free_permit()
        refused = await self._writes.insert_rows(blocks, self._deadline)
        for row, error in refused.items():
            outcomes[owners[row]] = outcomes[owners[row]] or error
        return outcomes

    def _text_rows(self, statement: sql.InsertRows) -> StatementRows[InsertPlan]:
        """Return an insert plan for each row of a statement that has a value.

        The values stay the texts that the user wrote.
        """
        plans: list[InsertPlan] = []
        for time, row in zip(statement.times or (self._node.now(),), statement.rows, strict=True):
            places = [place for place, constant in enumerate(row) if constant.value is not None]
            if places:
                names, texts = [statement.measurements[at] for at in places], [row[at].text for at in places]
                plans.append(row_plan(statement.device, time, names, texts))
        return StatementRows(plans)
