"""The columns of SHOW and COUNT for each kind of client. Clients rely on both their names and their order."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from iotdb_cluster.server.query.answer import Answer, Cell, table_answer
from iotdb_cluster.types.dialect import ClientProtocol
from iotdb_cluster.types.schema import DataType

TEXT, INT32, INT64 = DataType.TEXT, DataType.INT32, DataType.INT64

Row = Mapping[str, Cell]
"""The properties (facts) of one listed database, device or series, by name, for all kinds of client.

A missing property is shown as null.
"""


class Heading(NamedTuple):
    """A result column of SHOW or COUNT. `fact` is the key under which a `Row` has the column's value."""

    label: str
    fact: str
    data_type: DataType = TEXT


Columns = dict[ClientProtocol, list[Heading]]


def _texts(**labels: str) -> list[Heading]:
    return [Heading(label, fact) for fact, label in labels.items()]


DATABASES: Columns = {
    ClientProtocol.V2020: _texts(database="storage group"),
    ClientProtocol.V0_13: _texts(database="storage group"),
    ClientProtocol.V1: [
        Heading("Database", "database"),
        Heading("SchemaReplicationFactor", "replicas", INT32),
        Heading("DataReplicationFactor", "replicas", INT32),
        Heading("TimePartitionOrigin", "partition_origin", INT64),
        Heading("TimePartitionInterval", "partition_length", INT64),
    ],
}
DATABASE_DETAILS = [
    Heading(f"{bound}{kind}RegionGroupNum", fact, INT32)
    for kind in ("Schema", "Data")
    for bound, fact in (("", "groups"), ("Min", "least_groups"), ("Max", "most_groups"))
]
_STORAGE = _texts(database="storage group", stored_type="dataType", encoding="encoding", compression="compression")
TIMESERIES: Columns = {
    ClientProtocol.V2020: [*_texts(path="timeseries"), *_STORAGE],
    ClientProtocol.V0_13: [
        *_texts(path="timeseries", alias="alias"), *_STORAGE, *_texts(tags="tags", attributes="attributes"),
    ],
    ClientProtocol.V1: _texts(
        path="Timeseries", alias="Alias", database="Database", type="DataType", encoding="Encoding",
        compression="Compression", tags="Tags", attributes="Attributes", deadband="Deadband",
        deadband_parameters="DeadbandParameters", view_type="ViewType",
    ),
}  # fmt: skip
DEVICES: Columns = {
    ClientProtocol.V2020: _texts(path="devices"),
    ClientProtocol.V0_13: _texts(path="devices", aligned="isAligned"),
    ClientProtocol.V1: _texts(path="Device", aligned="IsAligned", template="Template", ttl="TTL(ms)"),
}
CHILD_PATHS: Columns = {
    **dict.fromkeys(ClientProtocol, _texts(path="ChildPaths", kind="NodeTypes")),
    ClientProtocol.V2020: _texts(path="child paths"),
}
CHILD_NODES: Columns = dict.fromkeys(ClientProtocol, _texts(name="ChildNodes"))
TTLS: Columns = {
    **dict.fromkeys(ClientProtocol, _texts(database="Device", ttl="TTL(ms)")),
    ClientProtocol.V2020: [Heading("storage group", "database"), Heading("ttl", "ttl", INT64)],
}
VERSIONS: Columns = {
    ClientProtocol.V2020: _texts(version_2020=" " * 8 + "version"),  # Clients of 2020 print the padding unchanged.
    ClientProtocol.V0_13: _texts(version="version"),
    ClientProtocol.V1: _texts(version="Version", build="BuildInfo"),
}


def count_columns(counted: str, *, by_level: bool) -> Columns:
    """Return the columns of COUNT for each kind of client."""
    data_type = INT32 if counted == "databases" else INT64
    columns: Columns = {
        ClientProtocol.V2020: [Heading("column", "path"), Heading("count", "count", TEXT if by_level else INT32)],
        ClientProtocol.V0_13: [Heading("Column", "path"), Heading("count", "count", data_type)],
        ClientProtocol.V1: [
            Heading("Column", "path"),
            Heading("count" if counted == "databases" else f"count({counted})", "count", data_type),
        ],
    }
    return {dialect: headings[0 if by_level else 1 :] for dialect, headings in columns.items()}


def answer_of(headings: list[Heading], rows: Iterable[Row]) -> Answer:
    """Build a result with a column for each heading, whose cells are the values of `heading.fact` in the rows."""
    cells = [[row.get(heading.fact) for heading in headings] for row in rows]
    return table_answer([(heading.label, heading.data_type) for heading in headings], cells)
