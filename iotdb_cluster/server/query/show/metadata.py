"""Serves IoTDB 0.10's `fetchMetadata` call: the type of a column, matching paths, or the whole tree as JSON."""

import json
from collections.abc import Callable
from typing import Any

from iotdb_cluster.errors import MetadataRefused, RequestError
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.functions.partial_aggregates import Function, result_type
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.paths import ROOT, name_of, nodes_of, stored_path
from iotdb_cluster.types.schema import DataType

HEAD = "===  Timeseries Tree  ===\n\n"


class MetadataQueries:
    """The handler of `fetchMetadata`. Errors in finding a series or its type have code 303, as in IoTDB 0.10."""

    def __init__(self, node: NodeParts, context: QueryContext, sees: Callable[[str], bool] | None) -> None:
        """Create the handler. `sees` tells whether the user may see a path, and None means that all are visible."""
        self._sees = sees or (lambda path: True)
        self._catalog = CatalogReader(node, context)

    async def data_type(self, column: str | None) -> DataType:
        """Return the type of a series, of `time`, or of `fn(series)`."""
        if column is None:
            raise MetadataRefused("COLUMN needs a columnPath")
        if column == "time":
            return DataType.INT64
        function, path = _split_function(column)
        path = stored_path(path)
        found = (await self._matching(path))[:1]
        if not found or found[0].path != path:
            raise MetadataRefused(f"{path} is not a time series")
        try:
            return found[0].data_type if function is None else result_type(function, found[0].data_type)
        except RequestError as refusal:
            raise MetadataRefused(refusal.message) from refusal

    async def paths(self, pattern: str | None) -> list[str]:
        """Return the full paths that a prefix or pattern matches, and that the user may see."""
        if pattern is None:
            raise MetadataRefused("ALL_COLUMNS needs a columnPath")
        return [path_text(series.path) for series in await self._matching(stored_path(pattern))]

    async def as_json(self) -> str:
        """Return the tree of the series and databases that the user may see as JSON, after a heading line."""
        state = await self._catalog.sync_meta()
        tree: dict[str, Any] = {ROOT: {}}
        for database in filter(self._sees, state.databases):
            _place(tree, database)
        for series in await self._matching(ROOT):
            schema = series.schema
            leaf = {
                "args": "{" + ", ".join(f"{key}={value}" for key, value in schema.props) + "}",
                "StorageGroup": state.database_of(schema.path),
                "DataType": schema.data_type.name,
                "Compressor": schema.compression.name,
                "Encoding": schema.encoding.name,
            }
            _place(tree, schema.path).update(leaf)
        return HEAD + json.dumps(tree, indent="\t", ensure_ascii=False)

    async def _matching(self, pattern: str) -> Any:
        try:
            return [each for each in (await self._catalog.find([pattern]))[pattern] if self._sees(each.path)]
        except RequestError as refusal:
            raise MetadataRefused(refusal.message) from refusal


def _split_function(column: str) -> tuple[Function | None, str]:
    name, parenthesis, rest = column.partition("(")
    if not parenthesis or not rest.endswith(")"):
        return None, column
    try:
        return Function(name.strip().lower()), rest[:-1].strip()
    except ValueError:
        raise MetadataRefused(f"{name[:60]!r} is not a function") from None


def _place(tree: dict[str, Any], path: str) -> dict[str, Any]:
    """Return the JSON object of a path in the tree, and create any missing objects on the way."""
    for node in nodes_of(path):
        tree = tree.setdefault(name_of(node), {})
    return tree
