"""The committed logs as witnesses: their order respects real time, and they say what there is to read at the end."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.payloads.incarnations import named_incarnations
from iotdb_cluster.protocol.payloads.moves import GroupStep, named_slots, read_adoption, read_step
from iotdb_cluster.protocol.payloads.plans import decode_plan
from iotdb_cluster.topology.moves import SERVING_AFTER, GroupSlots, MoveStep
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.entries import PLAN_FORMATS, Entry, EntryKind
from iotdb_cluster.types.identity import META_GROUP, GroupId, NodeId, Slot
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.plans import BlockListPlan, BlockPlan, DeletePlan, InsertPlan, Plan
from tests.sim.cluster.clients import Space
from tests.sim.cluster.oracle import Attempt, Fate, Key, Oracle
from tests.sim.cluster.watch import GroupWatch
from tests.storage.timeseries.timeseries_model import rows_in


def written_cells(plan: Plan, space: Space) -> Iterator[tuple[Key, object]]:
    """The cells that a row or a block writes, in the order in which they count, as values are read back."""
    types = dict(space.series)
    if isinstance(plan, InsertPlan):
        for name, text in zip(plan.measurements, plan.values, strict=True):
            series = f"{plan.device}.{name}"
            if series in types and text is not None:
                yield (series, plan.time), _parsed(text)
    elif isinstance(plan, BlockPlan):
        for device, time, cells in rows_in(plan):
            for (name, _), value in cells.items():
                if f"{device}.{name}" in types:
                    yield (f"{device}.{name}", time), value
    elif isinstance(plan, BlockListPlan):
        for block in plan.blocks:
            yield from written_cells(BlockPlan(plan.database, block), space)


def _parsed(text: str) -> object:
    if text[0] == "'":
        return text[1:-1].encode()
    return float(text) if "." in text else int(text)


@dataclass(slots=True)
class Witness:
    """What all committed logs together say."""

    space: Space
    oracle: Oracle
    bootstrap: PartitionTable
    """Which group held which slots at first; where they went from there, the logs say."""
    incarnations: Mapping[str, int]
    """The databases of format 5, according to the meta log. Those of `space` are never dropped."""
    slots: dict[GroupId, GroupSlots] = field(default_factory=dict)
    content: dict[Key, object] = field(default_factory=dict)
    """What is there to read behind the last committed entry."""
    places: dict[int, list[tuple[GroupId, int]]] = field(default_factory=dict)
    """For each attempt that wrote: where it stands."""
    writers: dict[Key, Attempt] = field(default_factory=dict)
    """The last attempt that wrote each key."""
    faults: list[str] = field(default_factory=list)

    def hear(self, groups: Mapping[GroupId, GroupWatch]) -> None:
        """Take in all logs."""
        logs = {group: iter(groups[group].entries()) for group in sorted(groups) if group != META_GROUP}
        for group in logs:
            known = group in self.bootstrap.identifiers
            self.slots[group] = GroupSlots.bootstrapped(self.bootstrap.slots_of(NodeId(group)) if known else ())
        waiting: dict[GroupId, tuple[Entry, int]] = {}
        fenced: set[int] = set()
        while logs:
            free = [group for group in logs if group not in waiting or waiting[group][1] in fenced]
            if not free:
                self.faults.append(f"21: moves {[move for _, move in waiting.values()]} are installed without a fence")
                break
            for group in free:
                if self._hear_until_install(group, logs[group], waiting, fenced):
                    del logs[group]
        self._check_attempts()
        for group in sorted(groups):
            self._check_order(group)

    def _hear_until_install(
        self, group: GroupId, log: Iterator[Entry], waiting: dict[GroupId, tuple[Entry, int]], fenced: set[int]
    ) -> bool:
        """Take in a log up to an install whose fence was not heard yet; True at its end."""
        held = waiting.pop(group, None)
        if held is not None:
            self._step(group, read_step(held[0].body))
        for entry in log:
            if entry.kind != EntryKind.MOVE_STEP:
                self._take(group, entry)
                continue
            step = read_step(entry.body)
            if step.kind is MoveStep.INSTALL and step.move not in fenced:
                waiting[group] = (entry, step.move)
                return False
            if step.kind is MoveStep.FENCE:
                fenced.add(step.move)
            self._step(group, step)
        return True

    def _step(self, group: GroupId, step: GroupStep) -> None:
        self.slots[group], changed = self.slots[group].after(step.kind, step.move, step.slots)
        for slot in changed if step.kind in SERVING_AFTER else ():
            serving = [each for each, slots in self.slots.items() if slots.state_of(slot).is_serving]
            if len(serving) > 1:
                self.faults.append(f"21: slot {slot} is served by groups {serving} behind {step.kind} of {step.move}")
                break

    def _serves(self, group: GroupId, series: str, named: Sequence[Slot]) -> bool:
        """True if a plan that names these slots has an effect on a series. If it names none, it needs all."""
        slots, database = self.slots[group], self.space.database_of(series)
        own = slots.slot_map.slots_of(database)
        needed = named if any(slot in own for slot in named) else (*named, *own)
        return all(slots.state_of(slot).is_serving for slot in needed)

    def _is_meant(self, group: GroupId, series: str, named: Sequence[Slot]) -> bool:
        slot_map, database = self.slots[group].slot_map, self.space.database_of(series)
        is_limited = any(slot in slot_map.slots_of(database) for slot in named)
        return not is_limited or slot_map.slot_of(database, series.rpartition(".")[0]) in named

    def _names_incarnations(self, incarnations: Sequence[int], series: Sequence[str]) -> bool:
        """True if a plan names just the incarnations of the databases of these series."""
        databases = set(map(self.space.database_of, series))
        return set(incarnations) == {self.incarnations[path] for path in databases if path in self.incarnations}

    def _take(self, group: GroupId, entry: Entry) -> None:
        if entry.kind == EntryKind.SPREAD:
            self.slots[group] = self.slots[group].after_adoption(read_adoption(entry.body))
        if entry.kind not in PLAN_FORMATS:
            return
        try:
            named, body = named_slots(entry.body)
            incarnations, offset = named_incarnations(body)
            plan = decode_plan(body, offset)
        except RequestError as error:
            self.faults.append(f"entry {entry.id} of group {group} is not a plan: {error}")
            return
        if isinstance(plan, DeletePlan):
            pattern = Pattern.parse(plan.path)
            if plan.named is not None:
                pattern = Pattern.of_statement(plan.named.pattern, matches_below=plan.named.matches_below)
            gone = [key for key in self.content if plan.first <= key[1] <= plan.time and pattern.matches(key[0])]
            for series, time in gone:
                is_named = self._names_incarnations(incarnations, [series])
                if is_named and self._serves(group, series, named) and self._is_meant(group, series, named):
                    del self.content[series, time]
            return
        attempts: set[int] = set()
        cells = list(written_cells(plan, self.space))
        if not self._names_incarnations(incarnations, [series for (series, _), _ in cells]):
            return  # Its sender had not heard of the creation yet.
        is_whole = isinstance(plan, BlockListPlan) or (isinstance(plan, BlockPlan) and plan.database == "root")
        if is_whole and not all(self._serves(group, key[0], named) for key, _ in cells):
            return  # A list of blocks, or a block for several databases, is written as a whole or not at all.
        # Of two rows with the same time the last one counts. In a block they may be of two attempts.
        counting = dict(cells)
        for key, value in cells:
            if not self._serves(group, key[0], named):
                continue
            if not self._is_meant(group, key[0], named):
                self.faults.append(f"21: {key} is written in group {group} by a plan that names other slots")
            self.content[key] = counting[key]
            attempt = self.oracle.by_value.get(value)
            if attempt is None and value != counting[key]:
                continue
            if attempt is None:
                self.faults.append(f"26: {value!r} stands in the log of group {group}, and nobody wrote it")
            else:
                attempts.add(attempt.number)
                self._check_rows_of_call(key, attempt)
        for number in sorted(attempts):
            self.places.setdefault(number, []).append((group, entry.index))

    def _check_rows_of_call(self, key: Key, attempt: Attempt) -> None:
        """The rows of one call take effect in their order."""
        last, self.writers[key] = self.writers.get(key, attempt), attempt
        if (last.client, last.began_us) == (attempt.client, attempt.began_us) and last.number > attempt.number:
            self.faults.append(f"28: {attempt} has replaced {last} at {key}, a later row of the same call")

    def _check_attempts(self) -> None:
        """Invariants 25 to 27: acknowledged stands in a log once, refused never."""
        for attempt in self.oracle.attempts:
            if not any(value is not None for value in attempt.writes.values()):
                continue
            places = self.places.get(attempt.number, [])
            if attempt.fate is Fate.ACKED and not places:
                self.faults.append(f"25: {attempt} stands in no log")
            if attempt.fate is Fate.REFUSED and places:
                self.faults.append(f"26: {attempt} stands in the log at {places}")
            if len(places) > 1:
                self.faults.append(f"27: {attempt} stands in the log at {places}")

    def _check_order(self, group: GroupId) -> None:
        """What was acknowledged before another attempt began stands before it."""
        by_index: list[tuple[int, Attempt]] = []
        for attempt in self.oracle.attempts:
            by_index += [(index, attempt) for where, index in self.places.get(attempt.number, []) if where == group]
        latest: Attempt | None = None
        for _, attempt in sorted(by_index, key=lambda pair: pair[0]):
            if latest is not None and attempt.fate is Fate.ACKED and (attempt.ended_us or 0) < latest.began_us:
                self.faults.append(f"28: {latest} stands before {attempt} in group {group}, but began after its end")
            if latest is None or attempt.began_us > latest.began_us:
                latest = attempt
