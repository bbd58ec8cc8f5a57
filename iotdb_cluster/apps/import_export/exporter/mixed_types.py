"""Exports a query with ALIGN BY DEVICE whose devices have the same measurement with different types.

A column of a result has one type. So the cluster converts numbers, whose types an import could not restore, and refuses
other mixtures. This runs one query for each set of devices that have the same series. A measurement then gets one
column for each of its types, such as `x(INT32)` and `x(TEXT)`.
"""

import re
from collections import Counter
from collections.abc import Iterator

import pyarrow as pa

from iotdb_cluster.apps.import_export.exporter.series_columns import DEVICE
from iotdb_cluster.apps.import_export.importer.columns import WHOLE
from iotdb_cluster.client.connections.statuses import is_transient
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.result import TIME
from iotdb_cluster.client.tables.arrow import type_name_of
from iotdb_cluster.errors import RequestError
from iotdb_cluster.sql.names import path_text, quoted
from iotdb_cluster.types.paths import ROOT, name_of, nodes_of, split_series, stored_node, stored_path

_DEVICES_IN_QUERY = 200
_BY_DEVICE = re.compile(
    r"\s*(?P<series>SELECT\s(?:[^(`]|`[^`]*`)+?\sFROM\s(?:[^`]|`[^`]*`)+?)"
    r"(?P<rest>\s(?:WHERE\s(?:(?!\b(?:S?LIMIT|S?OFFSET|ORDER|GROUP|FILL)\b).)+?\s)?(?:GROUP|ALIGN)\s+BY\s+DEVICE)[\s;]*",
    re.IGNORECASE | re.DOTALL,
)
"""Matches a query with ALIGN BY DEVICE for raw points.

Only such a query gives the same rows when it is split by device.
"""


def split_by_types(session: InternalSession, query: str) -> tuple[pa.Schema, Iterator[pa.Table]] | None:
    """Run a query with ALIGN BY DEVICE whose measurements have mixed types, and return its columns and rows.

    Returns None for any other query, and for one that cannot be split by device, such as a query with functions,
    aliases or LIMIT.
    """
    found = _BY_DEVICE.fullmatch(query)
    if found is None:
        return None
    try:
        with session.query(f"{found['series']} WHERE time < 0 AND time > 0") as result:
            time, *series = result.schema
    except RequestError as error:
        if is_transient(error):
            raise
        return None  # Some items, such as an alias, are valid only by device. The query itself tells what is wrong.
    if not all(each.name.startswith(WHOLE) for each in series):
        return None
    fields: dict[tuple[str, str], pa.Field] = {}
    of_device: dict[str, set[tuple[str, str]]] = {}
    for each in series:
        device, measurement = split_series(stored_path(each.name))
        fields.setdefault((measurement, type_name_of(each)), each)
        of_device.setdefault(device, set()).add((measurement, type_name_of(each)))
    types = Counter(measurement for measurement, _ in fields)
    if len(types) == len(fields):
        return None
    columns = {
        (name, kind): field.with_name(path_text(name) + (f"({kind})" if types[name] > 1 else ""))
        for (name, kind), field in sorted(fields.items())
    }
    alike: dict[tuple[tuple[str, str], ...], list[str]] = {}
    for device, own in sorted(of_device.items()):
        alike.setdefault(tuple(sorted(own)), []).append(device)

    def tables() -> Iterator[pa.Table]:
        series_check = session.series_check(list(of_device))
        for own, devices in alike.items():
            names = ", ".join(_in_backticks(name) for name, _ in own)
            for first in range(0, len(devices), _DEVICES_IN_QUERY):
                some = devices[first : first + _DEVICES_IN_QUERY]
                paths = ", ".join(".".join([ROOT, *map(_in_backticks, nodes_of(device)[1:])]) for device in some)
                with session.query(f"SELECT {names} FROM {paths}{found['rest']}") as part:
                    part.keeps_bytes = True
                    for table in part.tables():
                        values = dict(zip(map(stored_node, table.column_names[2:]), table.columns[2:], strict=True))
                        arrays = [
                            values[key[0]] if key in own else pa.nulls(len(table), field.type)
                            for key, field in columns.items()
                        ]
                        yield pa.table([*table.columns[:2], *arrays], names=schema.names)
                # Each query looks for its series anew, and would not notice that one has vanished before it began.
                series_check.check(some, dict.fromkeys(some, frozenset(dict(own))))

    schema = pa.schema([time.with_name(TIME), pa.field(DEVICE, pa.string()), *columns.values()])
    return schema, tables()


def _in_backticks(node: str) -> str:
    """Quote a name in backticks, which suits both SQL dialects.

    They differ on which names, such as numbers, need backticks.
    """
    return quoted(name_of(node))
