"""Creates many series in steps, before the rows that need them (docs/internals/writes.md, "Steps").

Each step is applied before the next one is planned. So other requests get their turns in between, and each step is
checked against the memory that they have left.
"""

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import replace

from iotdb_cluster.clock import Clock, RequestProgress
from iotdb_cluster.cluster.datagroup.entries import RoutedPlan
from iotdb_cluster.cluster.datagroup.planning.plans import Prepared
from iotdb_cluster.cluster.replication.waiting import Outcome
from iotdb_cluster.errors import PathExists
from iotdb_cluster.protocol.payloads.incarnations import of_incarnations
from iotdb_cluster.protocol.payloads.moves import in_slots
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.storage.timeseries.schema.sizes import measurement_bytes, template_bytes
from iotdb_cluster.types.identity import Slot
from iotdb_cluster.types.incarnations import Named
from iotdb_cluster.types.plans import CreateSeriesPlan, SetStorageGroupPlan

STEP_WORK = 2 << 20
"""The work of one step, in the unit of `SeriesBudget.work`."""
_UNDIVIDED_STEPS = 2
"""The number of steps that new series may be worth and still be proposed with their rows, as 10,000 of a device are."""


def creates_many_series(prepared: Prepared) -> bool:
    """Tell whether several batches like this one would together take much longer than a step."""
    return prepared.budget is not None and sum(prepared.budget.work.values()) > STEP_WORK // 2


class CreationSteps:
    """The steps that create the series of a prepared batch. They keep neither its rows nor its budget in memory."""

    def __init__(self, prepared: Prepared, work_of: Mapping[str, int]) -> None:
        self._work_of = work_of
        self._creations: list[tuple[tuple[Slot, ...], Named, CreateSeriesPlan]] = []
        self.is_whole_batch = all(isinstance(result, int) for result in prepared.results)
        """True if all plans of the batch were accepted, and do nothing but create series."""
        for change in prepared.plans:
            slots, incarnations, plan = change if isinstance(change, RoutedPlan) else ((), (), change)
            if isinstance(plan, CreateSeriesPlan) and plan.measurements:
                self._creations.append((slots, incarnations, plan))
            elif not isinstance(plan, SetStorageGroupPlan):
                self.is_whole_batch = False

    @classmethod
    def of(cls, prepared: Prepared) -> CreationSteps | None:
        """Return the steps of a batch, or None if its series are few enough to be proposed with it."""
        if prepared.budget is None or sum(prepared.budget.work.values()) <= _UNDIVIDED_STEPS * STEP_WORK:
            return None
        return cls(prepared, prepared.budget.work)

    async def run(self, execute: Callable[[Sequence[bytes]], Awaitable[list[Outcome]]], clock: Clock) -> bool:
        """Create the series. Return False if a step was refused, so that some are still missing."""
        for step in self._steps():
            # Another request may have created the same series, or their paths may be taken.
            if any(outcome and not isinstance(outcome, PathExists) for outcome in await execute(step)):
                return False
            RequestProgress.current().note(clock.now_ms())
        return True

    def _steps(self) -> Iterator[list[bytes]]:
        step: list[bytes] = []
        step_work = 0
        for slots, incarnations, plan in self._creations:
            for piece, work in _pieces_of(plan, self._work_of):
                if step and step_work + work > STEP_WORK:
                    yield step
                    step, step_work = [], 0
                step.append(in_slots(slots, of_incarnations(incarnations, encode_plan(piece))))
                step_work += work
        if step:
            yield step


def _pieces_of(plan: CreateSeriesPlan, work_of: Mapping[str, int]) -> Iterator[tuple[CreateSeriesPlan, int]]:
    """Divide a plan by its measurements and then by its devices, and yield each piece with its work."""
    count = len(plan.measurements)
    shares = min(count, 1 + (template_bytes(count) + measurement_bytes(plan.measurements)) // STEP_WORK)
    for share in range(shares):
        measurements = plan.measurements[count * share // shares : count * (share + 1) // shares]
        devices: list[str] = []
        work = 0
        for device in plan.devices:
            own_work = work_of.get(device, 0) // shares
            if devices and work + own_work > STEP_WORK:
                yield replace(plan, devices=tuple(devices), measurements=measurements), work
                devices, work = [], 0
            devices.append(device)
            work += own_work
        yield replace(plan, devices=tuple(devices), measurements=measurements), work
