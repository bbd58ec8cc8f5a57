"""Gives a new device of line protocol the type to which its field was widened in the other devices.

A collector may keep sending the old type after a widening. Its next device would otherwise get that type again.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import cache

from iotdb_cluster.storage.timeseries.schema.tree import DeviceKinds, device_kinds
from iotdb_cluster.types.plans import CreateSeriesPlan
from iotdb_cluster.types.schema import Measurement
from iotdb_cluster.types.widening import can_widen, former_types, widened_to, wider_types

Kinds = Sequence[Mapping[str, Measurement]]
"""The different sets of series of some devices."""


def wide_creations(
    creations: Iterable[CreateSeriesPlan], table_of: Callable[[str], str | None], kinds_below: Callable[[str], Kinds]
) -> list[CreateSeriesPlan]:
    """Plans for those of the new series that get a wider type than their first value has.

    `table_of` returns the path of a device without its tag values, or None if it has no tags.
    """
    kinds_of_table = cache(kinds_below)
    plans: list[CreateSeriesPlan] = []
    for creation in creations:
        if not any(wider_types(series.data_type) for series in creation.measurements):
            continue
        devices_of: dict[str | None, list[str]] = {}
        for device in creation.devices:
            devices_of.setdefault(table_of(device), []).append(device)
        for table, devices in devices_of.items():
            kinds = () if table is None else kinds_of_table(table)
            if wide := tuple(filter(None, [_as_widened_in(kinds, series) for series in creation.measurements])):
                plans.append(replace(creation, devices=tuple(devices), measurements=wide))
    return plans


def with_created(known: DeviceKinds, devices: Sequence[str], creations: Iterable[CreateSeriesPlan]) -> DeviceKinds:
    """The series that the devices will have after some plans."""
    series = {device: known.kinds[kind] for device, kind in zip(devices, known.kind_of.tolist(), strict=True)}
    for creation in creations:
        new = {each.name: each for each in creation.measurements}
        # Similar devices must share one mapping, or each would be planned by itself.
        before = {id(series[device]): series[device] for device in creation.devices}
        after = {key: {**kind, **new} for key, kind in before.items()}
        series |= {device: after[id(series[device])] for device in creation.devices}
    return device_kinds([series[device] for device in devices])


def _as_widened_in(kinds: Kinds, new: Measurement) -> Measurement | None:
    """Return a new series with the wider type that its namesakes in other devices have.

    Return None unless all of them have the same wider type, and at least one got it by a widening.
    """
    namesakes = [kind[new.name] for kind in kinds if new.name in kind]
    if not any(former_types(each.data_type, each.props) for each in namesakes):
        return None
    wide, *others = {each.data_type for each in namesakes}
    return widened_to(new, wide) if not others and can_widen(new.sql_type, wide) else None
