"""Health checks for continuous queries."""

from collections.abc import Iterator

from iotdb_cluster.health.problem import Finding, about_query, duration_text
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.messages.wording import counted

BUSY_MAX_S = 600
"""How long a continuous query may have work due without catching up before it counts as lagging."""


def failing(survey: HealthSurvey) -> Iterator[Finding]:
    for query in survey.newest.continuous_queries:
        if query.is_failing:
            reason = query.error.rstrip(".") or "SHOW CONTINUOUS QUERIES has the reason"
            yield about_query(query.name, f"does not compute all its results: {reason}.")


def lagging(survey: HealthSurvey) -> Iterator[Finding]:
    for query in survey.newest.continuous_queries:
        if query.busy_s > BUSY_MAX_S and not query.is_failing:
            yield about_query(
                query.name,
                f"has not caught up for {duration_text(query.busy_s)}. If ComputedUntil in SHOW CONTINUOUS QUERIES "
                "advances, it is working through history. Otherwise check the load of the meta group's leader.",
            )


def expiry_waiting(survey: HealthSurvey) -> Iterator[Finding]:
    for query in survey.newest.continuous_queries:
        if query.expiry_wait_s is not None:
            yield about_query(
                query.name,
                f"has yet to read expired points of {', '.join(query.expiring) or 'a database'}, which have waited "
                f"for {duration_text(query.expiry_wait_s)}. They are deleted unread after ttl_max_wait_s, or when a "
                "disk gets low. To keep them longer, lengthen the TTL.",
            )


def results_lost(survey: HealthSurvey) -> Iterator[Finding]:
    for query in survey.newest.continuous_queries:
        if query.losses:
            example = f": {query.first_loss}" if query.first_loss else ""
            yield about_query(
                query.name,
                f"may have missing or outdated results in {counted(query.losses, 'time range')}{example}. "
                f"SHOW CQ LOSSES lists them, and 'ALTER CQ {query.name} CLEAR LOSSES' ends this warning.",
            )
