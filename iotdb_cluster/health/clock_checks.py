"""Health checks for the cluster clock, which is the time of day that the nodes agree on."""

from collections.abc import Iterator

from iotdb_cluster.health.problem import Finding, about_cluster, duration_text
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.dates.datetimes import utc_text


def jumped(survey: HealthSurvey) -> Iterator[Finding]:
    clock = survey.newest.clock
    # Each node knows only whether its own replicas have points at stake.
    if clock.ahead_ms <= 0 or not any(report.clock.has_unusual_jump for report in survey.reports.values()):
        return
    if clock.ignored_for_ms:
        effect = f"ignores that for {duration_text(clock.ignored_for_ms / 1_000)} more, and then catches up gradually"
    else:
        effect = "is catching up with it, and deletes points faster than usual"
    yield about_cluster(
        f"The clock has jumped ahead, or the cluster was off for long: the clock shows {utc_text(clock.time_ms)}, "
        f"which is {duration_text(clock.ahead_ms / 1_000)} later than the time that expiry uses. Expiry {effect}. "
        "If the clock is wrong, correct it. If it is right, wait, or run ACCEPT CLOCK, which first says what it would "
        "delete."
    )


def behind(survey: HealthSurvey) -> Iterator[Finding]:
    clock = survey.newest.clock
    if clock.is_far_behind:
        yield about_cluster(
            f"The clock shows {utc_text(clock.time_ms)}, but it has shown {utc_text(clock.time_ms - clock.ahead_ms)} "
            "before. If it is wrong now, correct it: points without a timestamp get this time, and a TTL may delete "
            "them after the correction. If it is right now, run ACCEPT CLOCK, so that expiry is safe from the next "
            "jump."
        )
