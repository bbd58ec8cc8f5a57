"""Gives the series of a new line protocol device the data type to which the same field was widened in other devices.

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
"""The distinct schemas of some devices. Each maps the name of a measurement to its definition."""


def wide_creations(
    creations: Iterable[CreateSeriesPlan], table_of: Callable[[str], str | None], kinds_below: Callable[[str], Kinds]
) -> list[CreateSeriesPlan]:
    """Return plans that create those series of `creations` with a wider type whose field was widened in sibling
    devices.

    Siblings differ only in their tag values: `table_of` returns the path of a device without these, or None if it has
    no tags. `kinds_below` returns the distinct schemas of the devices below such a path.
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
    """Return the series that `devices` will have once `creations` are applied. `known` has their present series."""
    series = {device: known.kinds[kind] for device, kind in zip(devices, known.kind_of.tolist(), strict=True)}
    for creation in creations:
        new = {each.name: each for each in creation.measurements}
        # Similar devices must share one mapping, or each would be planned by itself.
        before = {id(series[device]): series[device] for device in creation.devices}
        after = {key: {**kind, **new} for key, kind in before.items()}
        series |= {device: after[id(series[device])] for device in creation.devices}
    return device_kinds([series[device] for device in devices])


def _as_widened_in(kinds: Kinds, new: Measurement) -> Measurement | None:
    """Return the series `new` with the wider data type that the series of the same name have in the device schemas
    `kinds`.

    Return None unless all of these have the same wider type, and at least one got it by a widening.
    """
    namesakes = [kind[new.name] for kind in kinds if new.name in kind]
    if not any(former_types(each.data_type, each.props) for each in namesakes):
        return None
    wide, *others = {each.data_type for each in namesakes}
    return widened_to(new, wide) if not others and can_widen(new.sql_type, wide) else None
