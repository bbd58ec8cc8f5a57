"""Tells a user which continuous queries and pipes are affected by a DELETE, a change of type, or a change of alias.

A statement returns these sentences as warnings after it has run. For a DELETE or a change of type, EXPLAIN CHANGES
returns them beforehand, so that the SQL prompt and the console can show them when they ask for confirmation. The
sentences name only what SHOW CQS and SHOW PIPES would show to the same user.
"""

from collections.abc import Iterator, Sequence
from typing import assert_never

from iotdb_cluster.cluster.controllers.retention.dependants import Dependants, dependants_of
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.requests.dependant_names import may_list, names_text
from iotdb_cluster.server.requests.permissions import Permissions
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.types.paths import ROOT, WILDCARD, node_of, series_path, split_series
from iotdb_cluster.types.patterns import ANY_NODES, BELOW, WILDCARDS
from iotdb_cluster.types.schema import ALIAS, DataType

_OF_FLOATS = (
    "stored FLOAT values keep their bits as DOUBLE, so -999.9 becomes -999.9000244, and a condition such as "
    "f != -999.9 no longer leaves it out. Write CAST(f AS FLOAT) != -999.9 in such conditions"
)


async def find_dependants(
    state: MetaState, finder: CatalogReader, patterns: Sequence[str], *, matches_below: bool = False
) -> Dependants:
    """Find the continuous queries and pipes that read or write the series of these patterns.

    Call it before the change, which may remove the aliases of the series.
    """
    named = [pattern for pattern in patterns if pattern != ROOT]
    below = [pattern + BELOW for pattern in patterns if matches_below and not pattern.endswith(ANY_NODES)]
    found = dependants_of(state, [*named, *below])
    # The statement may name a series by its alias, and a query by its measurement, or the other way round.
    # That matters only if a query names another series of the same devices, so the schema is rarely read.
    with_names = [pattern for pattern in named if split_series(pattern)[1] not in WILDCARDS]
    siblings = [_renamed(pattern, WILDCARD) for pattern in with_names]
    if dependants_of(state, [*named, *below, *siblings]) == found:
        return found
    synonyms: set[str] = set()
    for pattern, matches in (await finder.named(with_names)).items():
        for series in matches:
            synonyms.add(_renamed(pattern, split_series(series.path)[1]))
            if alias := dict(series.schema.props).get(ALIAS):
                synonyms.add(_renamed(pattern, node_of(alias)))
    return dependants_of(state, [*named, *below, *sorted(synonyms)])


async def effects_of(
    statement: sql.SeriesChange, state: MetaState, finder: CatalogReader, rules: Rules, permissions: Permissions
) -> list[str]:
    """Return sentences that tell the user how a statement affects continuous queries and pipes, one for each effect.

    Widening a FLOAT series also gets a sentence about comparisons, even if no query or pipe depends on the series.
    """
    match statement:
        case sql.DeleteData(patterns, first, last) | sql.DeleteByValue(sql.DeleteData(patterns, first, last)):
            if first > last:
                return []
            dependants = await find_dependants(state, finder, patterns, matches_below=rules.matches_below)
            return list(_of_deleted_points(dependants, permissions))
        case sql.DeleteTimeseries(patterns):
            dependants = await find_dependants(state, finder, patterns, matches_below=rules.matches_below)
            return list(_of_deleted_series(dependants, permissions))
        case sql.SetDataType(pattern, data_type):
            effects = list(_of_widening(await find_dependants(state, finder, [pattern]), rules, permissions))
            if data_type != DataType.DOUBLE.name:
                return effects
            old_types = {series.data_type for series in (await finder.named([pattern]))[pattern]}
            return [_OF_FLOATS, *effects] if DataType.FLOAT in old_types else effects
        case _:
            assert_never(statement)


def effect_of_lost_alias(state: MetaState, path: str, alias: str, permissions: Permissions) -> str:
    """Return a warning that names the continuous queries which read a series only by its former alias, or ""."""
    by_alias = dependants_of(state, [_renamed(path, node_of(alias))]).readers
    by_measurement = dependants_of(state, [path]).readers
    stopped = [query for query in by_alias if query not in by_measurement]
    if not stopped:
        return ""
    return (
        f"these continuous queries name the series by its former alias {alias}, and no longer read it: "
        f"{names_text(stopped, permissions)}. Drop them, and create them again with the measurement"
    )


def _of_deleted_points(dependants: Dependants, permissions: Permissions) -> Iterator[str]:
    if dependants.followers:
        yield (
            f"these continuous queries follow a DELETE, and change or remove their results in its time range: "
            f"{names_text(dependants.followers, permissions)}. A TTL frees space without touching them"
        )
    if pipes := [pipe for pipe in dependants.following_pipes if pipe.options.carries_deletes]:
        yield f"these pipes follow a DELETE, and delete at their centres, too: {names_text(pipes, permissions)}"
    yield from _of_sources(dependants, permissions)


def _of_deleted_series(dependants: Dependants, permissions: Permissions) -> Iterator[str]:
    # The results of a writer are deleted by the same statement.
    if queries := [query for query in dependants.followers if query not in dependants.writers]:
        yield (
            "the results that these continuous queries have stored for the series stay: "
            f"{names_text(queries, permissions)}. `iotdb-cluster rename` carries them along to a new name. For a new "
            "type, see docs/corrections.md"
        )
    # Only the user of a pipe with --deletes expects the centre to follow.
    if pipes := [pipe for pipe in dependants.senders if pipe.options.carries_deletes]:
        names = names_text(pipes, permissions)
        yield f"DELETE TIMESERIES is not replicated, so the centres of these pipes keep the series: {names}"
    yield from _of_sources(dependants, permissions)


def _of_sources(dependants: Dependants, permissions: Permissions) -> Iterator[str]:
    """Yield warnings about the queries and pipes that write the deleted series, and can restore them only in part."""
    if dependants.writers:
        yield (
            "these continuous queries write the series, and can compute only those results again whose raw points "
            f"still exist: {names_text(dependants.writers, permissions)}"
        )
    if dependants.receivers:
        yield (
            "these pipes write the series, and can send only those points again that their edges still have: "
            f"{names_text(dependants.receivers, permissions)}"
        )


def _of_widening(dependants: Dependants, rules: Rules, permissions: Permissions) -> Iterator[str]:
    if dependants.followers:
        names = names_text(dependants.followers, permissions)
        yield f"these continuous queries widen their results, too, if those need it: {names}"
    if dependants.following_pipes:
        names = names_text(dependants.following_pipes, permissions)
        yield f"these pipes widen the series at their centres, too: {names}"
    for pipe in dependants.receivers:
        if may_list(pipe, permissions):
            writer = f"the pipe {pipe.name} writes to {rules.path_text(pipe.target.path)}"
        else:
            writer = "a pipe that you may not list writes the series"
        yield (
            f"{writer}, and leaves out a series whose type is narrower at its edge: make sure that the edge has the "
            "new type, too"
        )


def _renamed(pattern: str, last_node: str) -> str:
    return series_path(split_series(pattern)[0], last_node)
