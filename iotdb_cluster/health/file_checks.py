"""Health checks for damaged or rewritten files, and for flushes and compactions that have failed."""

from collections.abc import Iterator, Sequence

from iotdb_cluster.health.copy_texts import missing_room_text
from iotdb_cluster.health.problem import Finding, about_node, duration_text, timestamp_text
from iotdb_cluster.health.survey import GroupSurvey, HealthSurvey
from iotdb_cluster.types.damage import REWRITE_ADVICE, set_aside_advice, shell_word
from iotdb_cluster.types.status.report import FailedJobReport, FailureCause, Report, UnavailableReport, group_name


def damaged(survey: HealthSurvey) -> Iterator[Finding]:
    for node, report in survey.reports.items():
        for header in report.damaged_groups:
            if header in survey.groups and set(survey.groups[header].voters) - {node}:
                remedy = _repair_text(survey, report, survey.groups[header])
            else:
                remedy = (
                    "There is no other replica, so queries that need the file fail. Stop the node, and "
                    + set_aside_advice("DATA_DIR")
                )
            yield about_node(report.node, f"has a damaged file in {group_name(header)}; its log names it. {remedy}.")
        if waiting := [file.path for file in report.start_files if file.rewritten_ms is None]:
            yield about_node(
                report.node,
                f"has damage in {', '.join(waiting)}. It writes the content again from memory as soon as its disk has "
                "room. Do not stop the node until then, because a start needs that content.",
            )


def _repair_text(survey: HealthSurvey, report: Report, group: GroupSurvey) -> str:
    copy = report.snapshot_of(group.header)
    if copy is not None and copy.lacks_room:
        return f"It {missing_room_text(report, [group])} to fetch the data from another replica. Make room on its disk"
    unavailable = [each for each in report.unavailable_ranges if each.header == group.header]
    if not unavailable:
        return "It fetches the data from another replica. Check its disk"
    times = ", ".join(
        f"{each.database or 'a database'} "
        f"from {timestamp_text(each.first, report)} to {timestamp_text(each.last, report)}"
        for each in unavailable
    )
    remedy = _unavailable_remedy(survey, unavailable)
    return f"No other replica has served {times}. Queries of other times and all writes go on. {remedy}"


def _unavailable_remedy(survey: HealthSurvey, unavailable: Sequence[UnavailableReport]) -> str:
    if decayed := [each for each in unavailable if not each.is_invalid]:
        options = " ".join(f"--give-up {shell_word(each.path or 'FILE')}" for each in decayed)
        way_out = (
            f"check the disks, stop one of the damaged nodes, and give up its files, here with 'iotdb-cluster check "
            f"DATA_DIR {options}'. A backup can then add their rows again"
        )
    else:
        way_out = f"report this as a bug: the file was written wrongly, and no disk is to blame. Then {REWRITE_ADVICE}"
    if awaited := sorted({node for each in unavailable for node in each.awaited}):
        nodes = survey.addresses_of(awaited)
        return f"The repair waits for {nodes} to run and catch up. Only if that is impossible, {way_out}"
    return f"The other replicas cannot vouch for these times either. If 'status' shows no other cause, {way_out}"


def rewritten(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        if ages_ms := {file.path: file.rewritten_ms for file in report.start_files if file.rewritten_ms is not None}:
            yield about_node(
                report.node,
                f"found damage in {', '.join(ages_ms)}, and wrote the content again from memory "
                f"{duration_text(min(ages_ms.values()) / 1000)} ago. Nothing is lost. "
                "Make a backup, and check its disk.",
            )


def flush_failing(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        for job in report.failed_flushes:
            effect = (
                "Its memory is full, so it takes" if job.refuses_writes else "Once its memory is full, it will take"
            )
            yield about_node(
                report.node,
                f"has given up a flush in {group_name(job.header)}, because it would have lost or changed points. "
                f"Its log keeps them, so nothing is lost. {effect} no writes for that group. "
                + _retry_text(job, "flush_failed"),
            )


def compaction_failing(survey: HealthSurvey) -> Iterator[Finding]:
    for report in survey.reports.values():
        for job in report.failed_compactions:
            yield about_node(report.node, _compaction_text(job))


def _compaction_text(job: FailedJobReport) -> str:
    paused = f"has paused background work ({job.work}) in {group_name(job.header)}"
    effect = f"Nothing is lost, but queries get slower over time. {_next_attempt_text(job)}"
    if job.cause == FailureCause.MEMORY:
        return (
            f"{paused}, because its machine had only the reserve of memory left. {effect} "
            "If this lasts, stop other programs on that machine, or give it more memory."
        )
    if job.cause == FailureCause.DEATHS:
        return (
            f"{paused}, because it has died repeatedly during the same job. {effect} "
            "Unless these were power cuts, give the machine more memory, and report the event job_paused as a bug."
        )
    return (
        f"has given up a compaction in {group_name(job.header)}, because it would have lost or changed points. "
        f"The old files stay, so nothing is lost. {_retry_text(job, 'compaction_failed')}"
    )


def _next_attempt_text(job: FailedJobReport) -> str:
    return f"Attempt {job.attempts + 1} is due in {duration_text(job.retry_in_ms / 1000)}."


def _retry_text(job: FailedJobReport, event: str) -> str:
    return (
        f"{_next_attempt_text(job)} The event {event} in its log has the cause. "
        "If only this node fails, check its memory and disk. Otherwise, report that event as a bug."
    )
