"""Health checks for series that fill a node's memory, hide an alias, get values too fast, or are being renamed."""

from collections.abc import Iterator
from dataclasses import astuple
from math import ceil
from shlex import join

from iotdb_cluster.health.problem import Finding, about_cluster, about_node, duration_text
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.messages.overwrites import advice_on_fast_signal
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.status.moved_values import FAR_MOVE_NS, FAR_MOVE_WARNING_S
from iotdb_cluster.types.status.report import CrowdedPath, SeriesReport

_WARNING_SHARE = 0.5

_FULL_SHARE = 0.98
"""The share of the series memory limit from which a node counts as full.

A leader knows the free memory of the other members only roughly, so it may begin to refuse new series a little below
their limit.
"""

_NAMED_SHARE = 0.1

_REMEDY = (
    "If a writer puts ids into tags or names, let it send them as values. Then back up, and delete the series that "
    'you do not need. Or add memory, or raise the limit (docs/failures.md, "Too many series").'
)


def at_limit(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        if _share(report.series) >= _FULL_SHARE:
            yield about_node(report.node, f"takes no new series, and neither do its groups: {_use(report.series)}")


def near_limit(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        if _WARNING_SHARE <= _share(report.series) < _FULL_SHARE:
            yield about_node(
                report.node, f"has many series, and will refuse new ones at its limit: {_use(report.series)}"
            )


def alias_hidden(survey: HealthSurvey) -> Iterator[Finding]:
    found = {each for report in survey.reports.values() for each in report.series.hidden_aliases}
    if not found:
        return
    cause = (
        "An earlier release has taken a write under an alias for a new series, so the alias misses the older points."
    )
    named = sorted(astuple(each)[1:] for each in found if each.device)
    if not named:
        yield about_cluster(f"{cause} 'iotdb-cluster status' names the series.")
        return
    pairs = ", and ".join(f"{device}.{alias} hides the alias of {device}.{name}" for device, alias, name in named)
    device, alias, name = named[0]
    yield about_cluster(
        f"{cause} {pairs}. To join the first pair, pause its writers, and run "
        f"'SELECT {alias} INTO {device}({name}) FROM {device}' and 'DELETE TIMESERIES {device}.{alias}'. "
        "More pairs may be listed after these are gone."
    )


def change_waits(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        if report.needed_series_bytes:
            yield about_node(
                report.node,
                f"would need {ceil(report.needed_series_bytes / MIB)} MB for series, but its series_memory_limit_mb is "
                f"{report.series.limit_bytes // MIB}, so the change of nodes, replicas or groups waits. "
                "Restart it with more memory or a higher limit, delete series, or remove this node.",
            )


def _share(series: SeriesReport) -> float:
    return series.size_bytes / series.limit_bytes if series.limit_bytes else 0.0


def _use(series: SeriesReport) -> str:
    use = (
        f"{series.count:,} series take {round(series.size_bytes / MIB)} MB, "
        f"and series_memory_limit_mb is {series.limit_bytes // MIB}."
    )
    large = [crowded for crowded in series.crowded_paths if crowded.size_bytes >= _NAMED_SHARE * series.size_bytes]
    return " ".join([use, *map(_crowded, large), _REMEDY])


def _crowded(crowded: CrowdedPath) -> str:
    if crowded.tag:
        difference = f"in the tag '{crowded.tag}'"
    elif crowded.is_in_measurements:
        difference = "in the names of their measurements"
    else:
        difference = f"at level {crowded.level} of their paths"
    place = crowded.text or "a path that 'iotdb-cluster status' names"
    return f"{crowded.series:,} are below {place}, and differ most {difference}."


def too_fast(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        if report.far_move_age_s is not None and report.far_move_age_s < FAR_MOVE_WARNING_S:
            advice = advice_on_fast_signal(Precision(report.timestamp_precision or Precision.MS))
            yield about_node(
                report.node,
                f"received colliding values {duration_text(report.far_move_age_s)} ago that had to move by more than "
                f"{FAR_MOVE_NS // 10**6} ms, or were refused. Since it started, {report.moved_values.text()}. Some "
                f"series gets more values than this cluster's unit keeps apart. {advice}. This warning ends an hour "
                "after the last such value.",
            )


def rename_unfinished(survey: HealthSurvey) -> Iterator[Finding]:
    for rename in survey.newest.renames:
        if not rename.old:
            yield Finding(f"rename {rename.id}", "A rename is unfinished. The main account can see its paths.")
            continue
        yield Finding(
            f"rename {rename.id}",
            f"The rename of {rename.old} to {rename.new} is unfinished, so a DELETE must name both paths. Unless it is "
            f"still running, repeat it: {join(['iotdb-cluster', 'rename', rename.old, rename.new])}",
        )
