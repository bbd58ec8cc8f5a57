"""Reports how much memory the series of a node take, and below which paths most of them are."""

from collections.abc import Iterator

from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.metagroup.databases.tag_keys import TagKeys
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.settings import Settings
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.storage.timeseries.schema.crowds import Crowd
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.paths import nodes_of, series_path
from iotdb_cluster.types.status.report import CrowdedPath, HiddenAlias, Sample, SeriesReport

_MOST_PATHS = 3


def series_bytes(groups: DataGroups, state: MetaState) -> int:
    """Return the memory of a node's series, tag keys and tables, which counts against `series_memory_limit_mb`."""
    return sum([member.store.schema.series_bytes for member in groups]) + state.memory_bytes


def series_report(groups: DataGroups, settings: Settings, state: MetaState) -> SeriesReport:
    stores = [member.store for member in groups]
    by_path: dict[str, Crowd] = {}
    for crowd in [crowd for store in stores for crowd in store.schema.crowds()]:
        # A spread database has the same path in several groups.
        known = by_path.get(crowd.path, crowd._replace(series=0, size_bytes=0))
        series = known.series + crowd.series
        by_path[crowd.path] = known._replace(series=series, size_bytes=known.size_bytes + crowd.size_bytes)
    largest = sorted(by_path.values(), key=lambda crowd: -crowd.size_bytes)[:_MOST_PATHS]
    hidden = sorted([each for store in stores for each in store.schema.hidden_aliases(_MOST_PATHS)])[:_MOST_PATHS]
    return SeriesReport(
        count=sum([store.schema.series_count for store in stores]),
        size_bytes=series_bytes(groups, state),
        limit_bytes=settings.series_memory_limit_mb * MIB,
        crowded_paths=tuple([_crowded_path(crowd, state.tag_keys) for crowd in largest]),
        hidden_aliases=tuple([_hidden_alias(*each) for each in hidden]),
    )


def _hidden_alias(device: str, alias: str, name: str) -> HiddenAlias:
    text = current_path_text(device)
    names = (current_path_text(series_path(device, each)).removeprefix(f"{text}.") for each in (alias, name))
    return HiddenAlias(device, text, *names)


def _crowded_path(crowd: Crowd, tag_keys: TagKeys) -> CrowdedPath:
    depth = len(nodes_of(crowd.example))
    keys = tag_keys.keys_of(crowd.example)
    tags_by_level = dict(enumerate(keys, start=depth - len(keys)))
    return CrowdedPath(
        path=crowd.path,
        text=current_path_text(crowd.path),
        series=crowd.series,
        size_bytes=crowd.size_bytes,
        level=crowd.level,
        tag=tags_by_level.get(crowd.level, ""),
        is_in_measurements=crowd.level == depth,
    )


def series_samples(report: SeriesReport) -> Iterator[Sample]:
    """Yield the metrics about series. They name tag keys but no paths, because the metrics need no login."""
    yield Sample("series", {}, report.count)
    yield Sample("series_memory_bytes", {}, report.size_bytes)
    yield Sample("series_memory_limit_bytes", {}, report.limit_bytes)
    for tag in sorted({crowded.tag for crowded in report.crowded_paths if crowded.tag}):
        series = sum([crowded.series for crowded in report.crowded_paths if crowded.tag == tag])
        yield Sample("series_by_tag", {"tag": tag}, series)
