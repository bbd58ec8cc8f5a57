"""Executes ALTER TIMESERIES ... UPSERT LIKE, which carries the alias, tags and attributes over to other series."""

from collections.abc import Sequence
from dataclasses import replace

from iotdb_cluster.errors import PathNotFound, RequestError, StatusCode
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.server.requests.statements.series import SeriesStatements
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.types.paths import nodes_of
from iotdb_cluster.types.patterns import is_wildcard
from iotdb_cluster.types.schema import ALIAS, ALIGNED, ATTRIBUTE, TAG, Properties, TimeseriesSchema, properties_of


async def upsert_like(update: UpdateContext, statement: sql.UpsertLike) -> None:
    """Copy the alias, tags and attributes of the source series to their targets, and create the missing targets.

    The targets are changed one by one. If the statement is run again after a timeout, it skips those that are done.
    """
    catalog = await update.finder.named([statement.source, statement.target])
    if not catalog[statement.source]:
        raise PathNotFound(f"Path [{statement.source}] does not exist")
    existing = {known.path: known.schema for known in catalog[statement.target]}
    for source in catalog[statement.source]:
        path = _target_of(source.path, statement)
        labels = _labels_of(source.schema)
        series = SeriesStatements(replace(update, deadline=update.node.context.write_deadline()))
        if path not in existing:
            try:
                await series.create(sql.CreateTimeseries(_copy_of(source.schema, path)))
                continue
            except RequestError as error:
                # A collector or a continuous query may have created the target meanwhile.
                if error.code is not StatusCode.PATH_ALREADY_EXIST_ERROR:
                    raise
                existing |= {known.path: known.schema for known in await _look_up_again(update, path)}
                if path not in existing:
                    raise
        if not set(labels) <= set(existing[path].props):
            await series.alter(sql.AlterTimeseries(path, sql.Alteration.UPSERT, labels))


async def _look_up_again(update: UpdateContext, path: str) -> Sequence[KnownSeries]:
    await update.finder.members.catch_up_again()
    return (await update.finder.named([path]))[path]


def _target_of(source_path: str, statement: sql.UpsertLike) -> str:
    *above, last = nodes_of(statement.target)
    if not is_wildcard(last):
        return statement.target
    matched = nodes_of(source_path)[len(nodes_of(statement.source)) - 1 :]
    return ".".join([*above, *matched])


def _labels_of(series: TimeseriesSchema) -> Properties:
    return tuple((key, value) for key, value in series.props if key == ALIAS or key.startswith((TAG, ATTRIBUTE)))


def _copy_of(series: TimeseriesSchema, path: str) -> TimeseriesSchema:
    """Return the schema of a series under a new path, without properties about its history, such as its former type."""
    of_type = properties_of(series.logical_type or series.data_type, aligned=ALIGNED in dict(series.props))
    return replace(series, path=path, props=tuple(sorted((*of_type, *_labels_of(series)))))
