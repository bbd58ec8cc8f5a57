"""Computes GROUP BY TAGS and LEVEL for a statement bound to samples (docs/internals/reads.md, "Merged classes").

A *group* is a scope of the statement, such as all series with the same tags. Its *shares* are what it takes from single
devices: scopes with the series and the condition of one sample, which stands for its whole class. Each class is
computed as ALIGN BY DEVICE would compute it, and the results are merged by group.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property, partial

import numpy as np

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.server.query.aggregate.aggregate_plan import AggregatePlan
from iotdb_cluster.server.query.aggregate.aggregate_scan import class_aggregator
from iotdb_cluster.server.query.aggregate.operators import Accumulators, Input, results_of, window_steps
from iotdb_cluster.server.query.aggregate.scan_plan import Members
from iotdb_cluster.server.query.aggregate.source_choice import can_scan_condition
from iotdb_cluster.server.query.context import BatchTooLarge
from iotdb_cluster.server.query.functions.aggregates import MERGEABLE
from iotdb_cluster.server.query.functions.evaluation import Batch
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.functions.value_memory import ValueBudget
from iotdb_cluster.server.query.functions.windows import Grid, Groups
from iotdb_cluster.server.query.operators.streams import Step
from iotdb_cluster.server.query.plan.class_rows import ClassReader, ClassRows
from iotdb_cluster.server.query.plan.scopes import BoundQuery, Scope, joined_scope
from iotdb_cluster.server.query.plan.tag_devices import calls_by_device
from iotdb_cluster.server.query.predicates import all_of
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.server.query.scan.device_classes import DeviceClasses
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.query.scan.slot_checks import owner_of
from iotdb_cluster.server.query.scan.whole_devices import Offers
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.sql.expressions import NULL, merged_in, text_of
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.paths import split_series

_Results = dict[Scope, Sequence[Column]]
"""A column for each aggregate, by group."""


def can_merge(group: Scope) -> bool:
    """Tell whether the results of a group follow from those of its single devices, in any order.

    If the group has nested scopes, each must have series of only one device. Otherwise a row of the group has all its
    devices, so a condition or a call must not look at more than one series.
    """
    if not MERGEABLE.issuperset(call.name for call in group.aggregates):
        return False
    if group.devices:
        return True
    has_single_series = all(len(merged_in(call)) == 1 for call in group.aggregates)
    return group.where is None and has_single_series and group.ignores_other_rows


class MergedClasses:
    """Computes groups for which `can_merge` is true. `inputs_of` reads a device that no batch can handle."""

    def __init__(
        self,
        finder: RouteFinder,
        bound: BoundQuery,
        classes: DeviceClasses,
        inputs_of: Callable[[Scope], Sequence[Input]],
        *,
        shows_last: bool,
    ) -> None:
        self._finder = finder
        self._state = finder.node.cluster.ready_state()
        self._times = bound.times
        self._classes = classes
        self._inputs_of = inputs_of
        self._shows_last = shows_last

    def steps(self, groups: Sequence[Scope], grid: Grid) -> Iterator[Step]:
        """Yield the steps that compute some groups at once. A row has the aggregates of each, and the window's end."""
        has_partials = {group: self._has_partials(group) for group in groups}
        scanned = tuple([group for group in groups if has_partials[group]])
        others = [group for group in groups if not has_partials[group]]

        async def rows_of(block: Grid) -> Rows:
            self._finder.context.check()
            results = await self._from_partials(scanned, block) if scanned else {}
            results |= await self._from_rows(others, block) if others else {}
            columns, lasts = [column for group in groups for column in results[group]], block.lasts()
            return Rows(lasts if self._shows_last else block.starts(), (*columns, Column(lasts)))

        return window_steps(self._finder.context, grid, sum(len(group.aggregates) for group in groups), rows_of)

    # ---- from partial aggregates

    def _has_partials(self, group: Scope) -> bool:
        return group.plain_calls is not None and all(
            share.pushed[1] is None and can_scan_condition(all_of(self._times, share.pushed[0]), share.series)
            for share in group.devices or (group,)
        )

    async def _from_partials(self, groups: tuple[Scope, ...], block: Grid) -> _Results:
        """Let scans aggregate each class as a whole, with the condition of its sample."""
        joined = joined_scope(groups)
        plan = joined.plain_calls
        assert plan is not None, "each group has one"
        conditions = {_sample_of(share): share.scanned_where for group in groups for share in group.devices}
        if conditions:
            plan = AggregatePlan(plan.series, plan.calls, [text_of(call.arguments[0]) for call in joined.aggregates])
        aggregator_for = partial(class_aggregator, self._finder, Members(self._classes.members, conditions))
        partials = await aggregator_for(plan, self._times).aggregate(block)
        columns = iter(await results_of(aggregator_for, plan, self._times, block, joined.rules, partials))
        return {group: [next(columns) for _ in group.aggregates] for group in groups}

    # ---- from rows

    async def _from_rows(self, groups: Sequence[Scope], block: Grid) -> _Results:
        """Read the devices of all groups in batches, and feed each class's rows to the accumulators of its group."""
        windows, context = Groups.of(block), self._finder.context
        of_group = {
            group: Accumulators(group.aggregates, group.kinds, group.rules, context, windows) for group in groups
        }
        of_share = {share: of_group[group] for group in groups for share in _shares_of(group)}
        shares: dict[int, list[Scope]] = {}
        for share in of_share:
            shares.setdefault(self._class_numbers[_sample_of(share)], []).append(share)
        reader = ClassReader(self._finder, shares, self._times, (block.first, block.last))
        (positions,) = np.isin(self._classes.class_of, list(shares)).nonzero()
        devices, class_of = self._classes.device_array[positions], self._classes.class_of[positions]
        offers, done = Offers(), 0
        while done < len(devices):
            if not offers.count:
                alone = slice(done, done + offers.skip())
                for device, number in zip(devices[alone], class_of[alone].tolist(), strict=True):
                    for share in shares[number]:
                        await of_share[share].read(self._inputs_of(self._for_device(share, device)))
                done = alone.stop
                continue
            offered = slice(done, min(len(devices), done + offers.count))
            budget = ValueBudget(context)
            try:
                batch = await reader.read(devices[offered], class_of[offered], budget)
                # Nothing is added before all arguments are known, because a refused batch is read again.
                arguments = [_arguments_of(part, of_share[part.scope], budget) for part in batch.parts]
            except ExpressionRefused, BatchTooLarge:
                offers.shrink(offered.stop - offered.start)
                continue
            for part, of_calls in zip(batch.parts, arguments, strict=True):
                _add_by_time(part, of_calls, of_share[part.scope])
            done += batch.device_count
            offers.note(batch.device_count, max(batch.share, budget.share))
        return {group: accumulators.results() for group, accumulators in of_group.items()}

    @cached_property
    def _class_numbers(self) -> Mapping[str, int]:
        return {sample: number for number, sample in enumerate(self._classes.samples)}

    def _for_device(self, share: Scope, device: str) -> Scope:
        # The types of other samples would pass for those of this device.
        kinds = {path: share.kinds[path] for path in share.layout.names}
        return replace(share, kinds=kinds).of_device(device, owner_of(self._state, device) or META_GROUP)


def _shares_of(group: Scope) -> Sequence[Scope]:
    """Return a scope for each sample that adds to a group. Its aggregates have only the sample's series."""
    if group.devices:
        return [share for share in group.devices if share.where != NULL]
    series: dict[str, list[KnownSeries]] = {}
    for known in group.series:
        series.setdefault(split_series(known.path)[0], []).append(known)
    return [
        Scope(group.rules, (), tuple(series[device]), group.kinds, (), tuple(calls.values()), call_numbers=tuple(calls))
        for device, calls in calls_by_device(group.aggregates).items()
    ]


def _sample_of(share: Scope) -> str:
    return split_series(share.series[0].path)[0]


def _arguments_of(
    part: ClassRows, accumulators: Accumulators, budget: ValueBudget
) -> list[tuple[int, tuple[Column, ...]]]:
    """Evaluate the arguments of each call for the rows of some devices. Returns them with the index of the call."""
    batch = Batch(part.rows, part.scope.layout, budget)
    return [(feed.call, accumulators.arguments(batch, feed)) for feed in part.scope.feeds] if len(part.rows) else []


def _add_by_time(
    part: ClassRows, arguments: Sequence[tuple[int, tuple[Column, ...]]], accumulators: Accumulators
) -> None:
    """Add the rows of some devices as if they were those of one series, whose timestamps may repeat."""
    times = part.rows.times
    order = times.argsort(kind="stable")
    times = times[order]
    for call, columns in arguments:
        accumulators.add(call, Rows(times, tuple([column.where(order) for column in columns])), None)
