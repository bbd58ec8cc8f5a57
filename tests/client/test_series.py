"""Reading a series: type and group are found, batches put together, and the reader ended."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from typing import Any

import numpy as np
import pytest

from iotdb_cluster.client.admin.calls import MetaClient, ask_report
from iotdb_cluster.client.admin.series import SeriesReader
from iotdb_cluster.errors import PathNotFound, RemoteError, StorageGroupUnknown, UnknownGroup
from iotdb_cluster.protocol.payloads.batches import encode_batch
from iotdb_cluster.protocol.payloads.schemas import encode_schemas
from iotdb_cluster.protocol.rpc.dispatch import Access, Method
from iotdb_cluster.protocol.rpc.listener import ThriftServer
from iotdb_cluster.protocol.wire.idl import STRUCTS
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.schema import DataType, TimeseriesSchema
from iotdb_cluster.types.status.report import GroupReport, Report
from tests.protocol.rpc.rig import serving

GROUP = "root.a"
PATH = "root.a.d.s"


def read_series(meta: Any, path: str, **options: Any) -> Any:
    with SeriesReader(meta) as reader:
        return reader.read(path, **options)


@dataclass
class Cluster:
    """Three nodes' meta and data ports; `data` has the series that every member of the group holds."""

    nodes: list[Node] = field(default_factory=list)
    data: dict[str, tuple[DataType, list[int], list[Any]]] = field(default_factory=dict)
    databases: list[str] = field(default_factory=lambda: [GROUP])
    coming: list[str] = field(default_factory=list)
    """Databases that were made elsewhere, of which a node hears when it levels with the leader."""
    owner: int = 1
    members: tuple[int, ...] = (1, 2)
    batch: int = 2
    seen: list[tuple[int, str]] = field(default_factory=list)
    requests: list[Any] = field(default_factory=list)
    open: dict[int, tuple[Any, int]] = field(default_factory=dict)

    def meta_table(self, number: int) -> dict[str, Callable[..., Any]]:
        return {
            "requestCommitIndex": self.commit_index,
            "report": lambda c: STRUCTS["NodeReport"].make(json=self.report(number).to_json()),
        }

    def commit_index(self, header: Any, connection: Any) -> int:
        self.databases += self.coming
        return 1

    def report(self, number: int) -> Report:
        group = GroupReport(NodeId(1), "leader", NodeId(1), 1, 1, 1, 1, tuple(map(NodeId, self.members)))
        return Report(
            node=self.nodes[number - 1],
            client_port=1,
            pid=1,
            blind=False,
            version="0",
            cluster_name="",
            cluster_id=None,
            table_version=1,
            members=tuple(self.nodes),
            groups=(replace(group, header=None), group),
            storage_groups=dict.fromkeys(self.databases, NodeId(self.owner)),
        )

    def data_table(self, number: int) -> dict[str, Callable[..., Any]]:
        def at_member(method: Callable[..., Any]) -> Callable[..., Any]:
            def run(*args: Any) -> Any:
                self.seen.append((number, method.__name__))
                header = getattr(args[0], "header", args[0])
                if number not in self.members or header.nodeIdentifier != self.owner:
                    raise UnknownGroup("this node is not a member of that group")
                return method(*args)

            return run

        return {
            "pullTimeSeriesSchema": at_member(self.schema),
            "querySingleSeries": at_member(self.query),
            "fetchSingleSeries": at_member(self.fetch),
            "endQuery": at_member(self.end),
        }

    def schema(self, request: Any, connection: Any) -> Any:
        found = [TimeseriesSchema(p, d[0]) for p, d in sorted(self.data.items()) if p.startswith(request.prefixPath)]
        return STRUCTS["PullSchemaResp"].make(schemaBytes=encode_schemas(found))

    def query(self, request: Any, connection: Any) -> int:
        self.requests.append(request)
        self.open[len(self.requests)] = (request, 0)
        return len(self.requests)

    def fetch(self, header: Any, reader_id: int, connection: Any) -> bytes:
        request, at = self.open[reader_id]
        data_type, times, values = self.data.get(request.path, (DataType(request.dataTypeOrdinal), [], []))
        self.open[reader_id] = (request, at + self.batch)
        part = slice(at, at + self.batch)
        if not times[part]:
            return b""
        column = values[part] if data_type is DataType.TEXT else np.array(values[part])
        return encode_batch(data_type, np.array(times[part], np.int64), column)

    def end(self, header: Any, requester: Any, query_id: int, connection: Any) -> None:
        for reader_id, (request, _) in list(self.open.items()):
            if (request.queryId, request.requester.nodeIdentifier) == (query_id, requester.nodeIdentifier):
                del self.open[reader_id]


@dataclass
class QueryContext:
    cluster: Cluster
    metas: list[ThriftServer]
    datas: list[ThriftServer]

    @property
    def meta(self) -> tuple[str, int]:
        return self.metas[0].address


@pytest.fixture
def running() -> Iterator[QueryContext]:
    cluster = Cluster()
    with ExitStack() as stack:
        metas = [stack.enter_context(serving(cluster.meta_table(n), service="MetaExtension")) for n in (1, 2, 3)]
        datas = [stack.enter_context(serving(cluster.data_table(n), service="DataExtension")) for n in (1, 2, 3)]
        cluster.nodes = [
            Node("127.0.0.1", meta.address[1], NodeId(number), data.address[1])
            for number, meta, data in zip((1, 2, 3), metas, datas, strict=True)
        ]
        yield QueryContext(cluster, metas, datas)


@pytest.mark.parametrize(
    ("data_type", "values", "dtype"),
    [
        (DataType.BOOLEAN, [True, False, True], np.bool_),
        (DataType.INT32, [1, -2, 3], np.int32),
        (DataType.INT64, [2**62, 0, -1], np.int64),
        (DataType.FLOAT, [0.5, 1.5, -2.5], np.float32),
        (DataType.DOUBLE, [0.1, 1e300, -2.5], np.float64),
        (DataType.TEXT, [b"x", "é".encode(), b""], object),
    ],
)
def test_a_series_of_each_type_is_read_batch_by_batch(
    running: QueryContext, data_type: DataType, values: list[Any], dtype: Any
) -> None:
    running.cluster.data[PATH] = (data_type, [1, 2, 5], values)
    series = read_series(running.meta, PATH)
    assert [1, 2, 5] == series.times.tolist()
    assert dtype == series.values.dtype
    assert values == series.values.tolist()
    assert {} == running.cluster.open


def test_a_series_that_does_not_exist_is_said_not_to_or_is_empty_when_its_type_is_given(running: QueryContext) -> None:
    running.cluster.data["root.a.d.s2"] = (DataType.INT32, [1], [1])
    with SeriesReader(running.meta) as reader:
        with pytest.raises(PathNotFound, match=PATH):
            reader.read(PATH)
        empty = reader.read(PATH, data_type=DataType.TEXT)
        assert (0, object) == (len(empty), empty.values.dtype)


def test_a_read_that_fails_half_way_begins_again(running: QueryContext) -> None:
    running.cluster.data[PATH] = (DataType.INT32, [1, 2, 3], [1, 2, 3])
    fetch, fetched = running.cluster.fetch, []

    def dies_once(header: Any, reader_id: int, connection: Any) -> bytes:
        fetched.append(reader_id)
        if len(fetched) == 2:
            connection.end(at_once=True)
        return fetch(header, reader_id, connection)

    methods: Any = running.datas[0]._dispatcher._service.methods
    methods["fetchSingleSeries"] = Method(dies_once, Access.ANYONE)
    assert [1, 2, 3] == read_series(running.meta, PATH, data_type=DataType.INT32).times.tolist()
    assert [1, 1, 2, 2, 2] == fetched


def test_one_node_alone_can_be_read(running: QueryContext) -> None:
    running.cluster.data[PATH] = (DataType.INT32, [1], [1])
    with SeriesReader(running.metas[1].address) as reader:
        assert [1] == reader.read(PATH).times.tolist()
    assert {2} == {number for number, _ in running.cluster.seen}
    with (
        SeriesReader(running.metas[2].address) as reader,
        pytest.raises(RemoteError, match="not a member"),
    ):
        reader.read(PATH)


def test_a_database_that_was_made_elsewhere_a_moment_ago_is_found(running: QueryContext) -> None:
    running.cluster.coming = ["root.new"]
    running.cluster.data["root.new.d.s"] = (DataType.INT32, [1], [1])
    assert [1] == read_series(running.meta, "root.new.d.s").times.tolist()
    with pytest.raises(StorageGroupUnknown, match=r"root\.c\.d\.s"):
        read_series(running.meta, "root.c.d.s")


def test_operators_ask_a_node_what_it_knows(running: QueryContext) -> None:
    with MetaClient(running.metas[1].address) as meta:
        assert running.cluster.report(2) == meta.report()
    assert running.cluster.report(1) == ask_report(running.metas[0].address)
    running.metas[0].close()
    assert ask_report(running.metas[0].address) is None
