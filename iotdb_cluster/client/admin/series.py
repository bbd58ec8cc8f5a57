"""Reads a series from one replica, through its data port (docs/internals/wire/cluster.md, "A read, step by step")."""

import random
from contextlib import suppress
from functools import partial
from typing import Any, Self

import numpy as np

from iotdb_cluster.client.admin.calls import DATA_SERVICE, NodeClient, ask_current_report
from iotdb_cluster.client.connections.failover import Address, Failover
from iotdb_cluster.columns.frames import Points
from iotdb_cluster.columns.values import NATIVE, TIME
from iotdb_cluster.errors import ClusterError, PathNotFound, StorageGroupUnknown
from iotdb_cluster.protocol.payloads.batches import NO_MORE, decode_batch
from iotdb_cluster.protocol.payloads.schemas import decode_schemas
from iotdb_cluster.protocol.rpc.caller import ThriftClient
from iotdb_cluster.protocol.rpc.nodes import node_struct
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.schema import DataType

TIMEOUT_MS = 30_000
END_TIMEOUT_MS = 1_000


class SeriesReader:
    """A reader of the replicas on one node, used to compare them with the replicas on other nodes.

    The node is given by its meta port. The reader learns the databases once, so it sees neither later databases nor
    moves. Only one thread at a time may use it. Its methods raise `RequestError`.
    """

    def __init__(self, meta: Address) -> None:
        self._report = ask_current_report(meta)
        data_port = self._report.node.data_address
        self._data = Failover([data_port], lambda at, left_ms: NodeClient(at, DATA_SERVICE, left_ms), TIMEOUT_MS)
        self._requester = node_struct(Node("client", 0, NodeId(random.randrange(1, 1 << 31)), 0))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._data.close()

    def read(self, path: str, *, data_type: DataType | None = None) -> Points:
        """Return all points of a series.

        If the series does not exist, raise `PathNotFound`, or return no points if `data_type` is given. A path that is
        in no database raises `StorageGroupUnknown` in both cases.
        """
        kind = self.data_type(path) if data_type is None else data_type
        return self._data.run(partial(self._read, path, kind), repeatable=True)

    def data_type(self, path: str) -> DataType:
        request = structs.PullSchemaRequest(prefixPath=path, header=self._header(path))
        answer = self._data.run(lambda client, ms: client.call("pullTimeSeriesSchema", (request,), ms), repeatable=True)
        for schema in decode_schemas(answer.schemaBytes):
            if schema.path == path:
                return schema.data_type
        raise PathNotFound(f"{path} does not exist")

    def _read(self, path: str, data_type: DataType, client: ThriftClient, timeout_ms: int) -> Points:
        header, query_id = self._header(path), random.randrange(1, 1 << 62)
        request = structs.SingleSeriesQueryRequest(
            path=path,
            queryId=query_id,
            requester=self._requester,
            header=header,
            withValueFilter=False,
            dataTypeOrdinal=int(data_type),
        )
        times, values = [np.empty(0, TIME)], [np.empty(0, NATIVE[data_type])]
        reader_id = client.call("querySingleSeries", (request,), timeout_ms)
        try:
            while (batch := client.call("fetchSingleSeries", (header, reader_id), timeout_ms)) != NO_MORE:
                _, more_times, more_values = decode_batch(batch)
                times.append(more_times)
                values.append(np.asarray(more_values, NATIVE[data_type]))
        finally:
            # If this fails, the node closes the reader after a while.
            with suppress(ClusterError):
                client.call("endQuery", (header, self._requester, query_id), END_TIMEOUT_MS)
        return Points(np.concatenate(times), np.concatenate(values))

    def _header(self, path: str) -> Any:
        header = self._report.header_of(split_series(path)[0])
        if header is None:
            raise StorageGroupUnknown(f"{path} is in no database")
        return next(node_struct(node) for node in self._report.members if node.identifier == header)
