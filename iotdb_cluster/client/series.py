"""Reads series through the data port (interface page "A read, step by step")."""

import random
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Self, TypeVar

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.client.admin import DATA_SERVICE, MetaClient, connect_to_node, header_of
from iotdb_cluster.client.failover import Address, Failover, parse_address
from iotdb_cluster.columns.values import NATIVE
from iotdb_cluster.errors import (
    ClusterError,
    NoLeader,
    OutcomeUnknown,
    PathNotFound,
    RequestError,
    StorageGroupUnknown,
)
from iotdb_cluster.partition.ring import replicas_from, ring_order
from iotdb_cluster.partition.slots import slot_of
from iotdb_cluster.payloads.batches import NO_MORE, decode_batch
from iotdb_cluster.payloads.filters import encode_filter
from iotdb_cluster.payloads.schemas import decode_schemas
from iotdb_cluster.payloads.tables import TableLayout
from iotdb_cluster.rpc.caller import ThriftClient
from iotdb_cluster.rpc.nodes import node_struct
from iotdb_cluster.types import paths
from iotdb_cluster.types.filters import And, Compare, CompareOp, Filter, FilterKind, Not, Or, Scalar, ValueClass
from iotdb_cluster.types.identity import LogIndex, Node, NodeId
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.wire import structs

END_TIMEOUT_MS = 1_000
META_TIMEOUT_MS = 5_000
"""How long a node may take to report on the cluster, before the next one is asked."""

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Series:
    """The points of a series: strictly ascending times, and a value for each. TEXT values are `str`."""

    path: str
    data_type: DataType
    times: NDArray[np.int64]
    values: NDArray[Any]

    def __len__(self) -> int:
        return len(self.times)


@dataclass(frozen=True, slots=True)
class View:
    """The cluster, as one node reported it: slot owners, storage groups, and the number of replicas."""

    table: TableLayout
    storage_groups: tuple[str, ...]
    replica_num: int

    @classmethod
    def ask_up_to_date(cls, meta: MetaClient) -> Self:
        """As `ask`. Raises `OutcomeUnknown` until the node has applied all that was acknowledged before this call."""
        index = meta.commit_index()
        return cls.ask(meta, least=index)

    @classmethod
    def ask(cls, meta: MetaClient, least: LogIndex = 0) -> Self:
        """Ask a node. Raises `OutcomeUnknown` if it has applied less than `least` of the meta log."""
        report = meta.report()
        applied = max((group.last_applied for group in report.groups if group.header is None), default=0)
        if applied < least:
            raise OutcomeUnknown(f"the node has applied {applied} of the {least} entries of the meta log")
        sizes = (len(group.members) for group in report.groups if group.header is not None)
        table = meta.partition_table()
        return cls(table, tuple(sorted(report.storage_groups)), max(sizes, default=len(table.nodes)))

    def knows(self, path: str) -> bool:
        """True when a storage group above a series is known."""
        return any(paths.is_prefix(group, path) for group in self.storage_groups)

    def storage_group_of(self, path: str) -> str:
        """The longest storage group above a series; raises `StorageGroupUnknown`."""
        found = [group for group in self.storage_groups if paths.is_prefix(group, path)]
        if not found:
            raise StorageGroupUnknown(f"{path} is in no storage group")
        return max(found, key=len)

    def members_of(self, header: Node) -> tuple[Node, ...]:
        """The members of a header's group: the header, then the next nodes on the ring."""
        nodes = ring_order(node for node, _ in self.table.nodes)
        return replicas_from(nodes, header.identifier, self.replica_num)


def time_between(start: int | None, end: int | None) -> Filter | None:
    """A filter for times from `start` to `end`, both included; None is no bound."""
    bounds = [
        Compare(op, FilterKind.TIME, Scalar(ValueClass.LONG, time))
        for op, time in ((CompareOp.GTEQ, start), (CompareOp.LTEQ, end))
        if time is not None
    ]
    if len(bounds) == 2:
        return And(*bounds)
    return bounds[0] if bounds else None


class SeriesReader:
    """Reads series from a cluster; a context manager, for one thread at a time.

    `meta` are `host:meta_port` of one or more nodes. A series is read from a member of its group; if that fails, from
    the next one. With `at`, only the data port of that node is used. The reader caches slot owners and storage groups,
    and asks again if a read fails. Raises `RequestError`s.
    """

    def __init__(
        self,
        meta: Sequence[str | Address] | str,
        *,
        at: str | Address | None = None,
        timeout_ms: int = 20_000,
    ) -> None:
        given = [meta] if isinstance(meta, str) else meta
        addresses = [parse_address(node) if isinstance(node, str) else node for node in given]
        self._at = parse_address(at) if isinstance(at, str) else at
        self._timeout_ms = timeout_ms
        self._meta = Failover(
            addresses, lambda address, ms: MetaClient(address, timeout_ms=META_TIMEOUT_MS), timeout_ms
        )
        self._view: View | None = None
        self._data: dict[tuple[Address, ...], Failover[ThriftClient]] = {}
        chance = random.Random()
        self._requester = node_struct(Node("client", 0, NodeId(chance.randrange(1, 1 << 31)), 0))
        self._query_id = chance.randrange(1, 1 << 62)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """End all connections."""
        self._meta.close()
        for failover in self._data.values():
            failover.close()

    def read(
        self,
        path: str,
        *,
        start: int | None = None,
        end: int | None = None,
        where: Filter | None = None,
        data_type: DataType | None = None,
        storage_group: str | None = None,
    ) -> Series:
        """The points of a series from `start` to `end`, both included, that match `where`.

        Without `data_type`, the cluster is asked for it, and a series that does not exist raises `PathNotFound`. With
        it, such a series is empty.
        """
        between = time_between(start, end)
        condition = And(between, where) if between is not None and where is not None else between or where
        learnt_before = self._view is not None
        try:
            return self._read(path, condition, data_type, storage_group)
        except (OutcomeUnknown, NoLeader):
            raise
        except RequestError:
            if not learnt_before:
                raise
        self._view = None
        return self._read(path, condition, data_type, storage_group)

    def data_type(self, path: str, *, storage_group: str | None = None) -> DataType:
        """The type of a series; raises `PathNotFound`."""
        header = self._header(path, storage_group)

        def ask(client: ThriftClient, timeout_ms: int) -> Any:
            request = structs.PullSchemaRequest(prefixPath=path, header=node_struct(header))
            return client.call("pullTimeSeriesSchema", (request,), timeout_ms)

        for schema in decode_schemas(self._at_members(header, ask).schemaBytes):
            if schema.path == path:
                return schema.data_type
        raise PathNotFound(f"{path} does not exist")

    def _read(
        self, path: str, condition: Filter | None, data_type: DataType | None, storage_group: str | None
    ) -> Series:
        kind = self.data_type(path, storage_group=storage_group) if data_type is None else data_type
        header = self._header(path, storage_group)
        return self._at_members(
            header, lambda client, timeout_ms: self._read_at(client, header, path, kind, condition, timeout_ms)
        )

    def _read_at(
        self,
        client: ThriftClient,
        header: Node,
        path: str,
        data_type: DataType,
        condition: Filter | None,
        timeout_ms: int,
    ) -> Series:
        """Run one query on one member, from its first batch to its last."""
        head = node_struct(header)
        self._query_id += 1
        request = structs.SingleSeriesQueryRequest(
            path=path,
            filterBytes=None if condition is None else encode_filter(condition),
            queryId=self._query_id,
            requester=self._requester,
            header=head,
            withValueFilter=condition is not None and _looks_at_values(condition),
            dataTypeOrdinal=int(data_type),
        )
        batches: list[tuple[NDArray[np.int64], Any]] = []
        reader_id = client.call("querySingleSeries", (request,), timeout_ms)
        try:
            while (batch := client.call("fetchSingleSeries", (head, reader_id), timeout_ms)) != NO_MORE:
                _, times, values = decode_batch(batch)
                batches.append((times, values))
        finally:
            # If this fails, the node closes the reader after a while.
            with suppress(ClusterError):
                client.call("endQuery", (head, self._requester, self._query_id), min(timeout_ms, END_TIMEOUT_MS))
        return _joined(path, data_type, batches)

    def _header(self, path: str, storage_group: str | None) -> Node:
        if self._view is None:
            self._view = self._meta.run(lambda meta, timeout_ms: View.ask(meta), repeatable=True)
        if storage_group is None and not self._view.knows(path):
            # This node may not know a storage group yet that was just created through another node.
            self._view = self._meta.run(lambda meta, timeout_ms: View.ask_up_to_date(meta), repeatable=True)
        return header_of(self._view.table, slot_of(storage_group or self._view.storage_group_of(path)))

    def _at_members(self, header: Node, attempt: Callable[[ThriftClient, int], T]) -> T:
        """Call a member of the group. If it fails, the next member is called."""
        if self._at is not None:
            order: tuple[Address, ...] = (self._at,)
        else:
            assert self._view is not None
            order = tuple(node.data_address for node in self._view.members_of(header))
        failover = self._data.get(order)
        if failover is None:
            failover = self._data[order] = Failover(order, _connect, self._timeout_ms)
        return failover.run(attempt, repeatable=True)


def _connect(address: Address, timeout_ms: int) -> ThriftClient:
    return connect_to_node(address, DATA_SERVICE, timeout_ms)


def _looks_at_values(condition: Filter) -> bool:
    match condition:
        case And() | Or():
            return _looks_at_values(condition.left) or _looks_at_values(condition.right)
        case Not():
            return _looks_at_values(condition.inner)
        case Compare():
            return condition.kind is FilterKind.VALUE
    return False


def _joined(path: str, data_type: DataType, batches: list[tuple[NDArray[np.int64], Any]]) -> Series:
    if not batches:
        return Series(path, data_type, np.empty(0, np.int64), np.empty(0, NATIVE[data_type]))
    times = np.concatenate([times for times, _ in batches])
    if data_type is DataType.TEXT:
        texts = [value.decode("utf-8", "replace") for _, values in batches for value in values]
        return Series(path, data_type, times, np.array(texts, dtype=object))
    return Series(path, data_type, times, np.concatenate([values for _, values in batches]))
