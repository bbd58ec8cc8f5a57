"""The health check for renames that have begun and not ended."""

from collections.abc import Iterator
from shlex import join

from iotdb_cluster.health.problem import Finding
from iotdb_cluster.health.survey import HealthSurvey


def unfinished(survey: HealthSurvey) -> Iterator[Finding]:
    for rename in survey.newest.renames:
        if not rename.old:
            yield Finding(f"rename {rename.id}", "A rename is unfinished. The main account can see its paths.")
            continue
        yield Finding(
            f"rename {rename.id}",
            f"The rename of {rename.old} to {rename.new} is unfinished, so a DELETE must name both paths. Unless it is "
            f"still running, repeat it: {join(['iotdb-cluster', 'rename', rename.old, rename.new])}",
        )
