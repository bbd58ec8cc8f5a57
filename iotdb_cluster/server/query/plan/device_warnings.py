"""Messages about a path that stands for several devices, where users expect each device to count by itself.

IoTDB joins the comparisons of all matching series with AND, and combines each series of one path with each of another.
We give its clients the same results, and treat them as doubts (docs/sql.md, "Conditions on several devices").
"""

from collections.abc import Sequence

from iotdb_cluster.sql.expressions import Expression, MergedSeries, Path, text_of
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.sql.tree import Query
from iotdb_cluster.types.paths import split_series

_TEXT_MAX_LENGTH = 100


def is_of_several_devices(choices: Sequence[Expression]) -> bool:
    """Tell whether the series of a path belong to several devices, or to several groups of GROUP BY LEVEL."""
    if len(choices) < 2:
        return False
    first = _device_of(choices[0])
    return any(_device_of(choice) != first for choice in choices)


def warning_of_condition(path: Path, clause: str, query: Query, rules: Rules, *, is_apart: bool) -> str:
    """Return the warning for a condition whose path stands for several devices.

    `clause` is WHERE or HAVING. The condition `is_apart` if it is bound for a single device of a group.
    """
    if query.levels and clause == "HAVING":
        members = "groups"
        remedy = "To test each group by itself, query it alone"
    elif query.by_device or query.tags or (query.levels and is_apart):
        members = "devices"
        remedy = "To test each device by itself, write only the name of its measurement"
    else:
        members = "devices"
        remedy = f"To test each device by itself, {_by_device(query, rules)}"
    return (
        f"{_short_text(path, rules)} in {clause} stands for several {members}, and a row counts only if all of them "
        f"meet the condition at the same time. {remedy}"
        + (". To require all, join a comparison for each full path with AND" if members == "devices" else "")
    )


def warning_of_pairs(aggregate: Expression, query: Query, rules: Rules) -> str:
    return (
        f"{_short_text(aggregate, rules)} combines the series of each device with those of all other devices. "
        f"To combine only the series of one device, {_by_device(query, rules)}. To combine two devices, name both"
    )


def _by_device(query: Query, rules: Rules) -> str:
    clause = "GROUP BY DEVICE" if rules.has_2020_syntax else "ALIGN BY DEVICE"
    if query.levels:
        return f"replace GROUP BY LEVEL by {clause}"
    return f"add {clause}"


def _device_of(choice: Expression) -> str:
    if isinstance(choice, MergedSeries):
        return choice.name.rpartition(".")[0]
    return split_series(choice.path)[0] if isinstance(choice, Path) else ""


def _short_text(expression: Expression, rules: Rules) -> str:
    return text_of(expression, rules.path_text)[:_TEXT_MAX_LENGTH]
