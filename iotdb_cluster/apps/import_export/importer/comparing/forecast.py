"""Compares an import with the cluster before it writes, so that it replaces no stored value by accident.

A dry run and the console also learn what else it would do.
"""

from collections.abc import Callable, Collection

from iotdb_cluster.apps.import_export.importer.comparing.verification import Verdict, verify
from iotdb_cluster.apps.import_export.importer.grants import READ_PRIVILEGES, WRITE_PRIVILEGES, granted_paths
from iotdb_cluster.apps.import_export.importer.importer import ImportJob
from iotdb_cluster.apps.import_export.importer.layout import printable
from iotdb_cluster.apps.import_export.importer.parts import Progress
from iotdb_cluster.client.interactive.schema_lookup import SchemaLookup
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.paths import is_prefix, split_series
from iotdb_cluster.types.ttl_rules import rule_for


def check_effects(
    job: ImportJob,
    user: str,
    session: InternalSession,
    current_session: InternalSession,
    on_progress: Callable[[Progress], None],
    *,
    may_overwrite: bool,
) -> None:
    """Add what the cluster would refuse or replace to the layouts of a job that has no refusal.

    Raises `ValueRefused` if the user may not write one of the series, if all points are older than their TTL, or if
    stored points would get other values without `may_overwrite`.

    `session` is that of the import, and `current_session` has the current dialect.
    """
    types, notes = job.accepted_plan().types, job.layouts[0].notes
    schema = SchemaLookup(current_session)
    # Privileges apply to the real name of a series, not to its alias.
    series, existing = set(map(types.real_path, types.series)), set(map(types.real_path, types.existing))
    if forbidden := _outside(series, granted_paths(current_session, user, WRITE_PRIVILEGES)):
        remedy = _advice(job, "ask an administrator for WRITE_DATA there")
        where = _described(forbidden, schema)
        raise ValueRefused(f"user {user} lacks the privilege to write {where}. {remedy}")
    if unreadable := _outside(existing, granted_paths(current_session, user, READ_PRIVILEGES)):
        where = _described(unreadable, schema)
        notes.append(f"you may not read {where}, so stored points may be replaced without notice")
    ttl_rules = schema.ttl_rules()
    if existing or any(rule_for(split_series(path)[0], ttl_rules) for path in series):
        verdict = verify(job, session, on_progress)
        _check_expired(job, verdict)
        _check_replaced(job, verdict, may_overwrite=may_overwrite)


def check_stored_points(job: ImportJob, session: InternalSession, on_progress: Callable[[Progress], None]) -> None:
    """Raise `ValueRefused` if a job that has no refusal would give stored points other values.

    The files are read again only if their series have points in their time range. Series that the user may not read
    seem to have none.
    """
    plan = job.accepted_plan()
    spans = [(each.first, each.last) for each in plan.surveys if each.rows]
    spans += [(each.first, each.last) for each in plan.line_surveys if each.rows]
    if not plan.types.existing or not spans:
        return
    series = map(split_series, map(plan.types.real_path, plan.types.existing))
    devices, measurements = (sorted(set(own)) for own in zip(*series, strict=True))
    first, last = min(first for first, _ in spans), max(last for _, last in spans)
    if next(session.scan_pages(devices, measurements, first, last), None) is not None:
        _check_replaced(job, verify(job, session, on_progress), may_overwrite=False)


def _check_expired(job: ImportJob, verdict: Verdict) -> None:
    if not verdict.expired:
        return
    kept = verdict.equal + verdict.missing + verdict.different + verdict.rounded
    expired = counted(verdict.expired, "point")
    remedy = _advice(job, "ask an administrator for a longer TTL")
    if not kept:
        raise ValueRefused(f"the file has only points that are older than their TTL ({expired}). {remedy}")
    # The accounts of lines count the expired rows as stored.
    for layout in job.layouts:
        layout.account = ""
    refused = f", and {counted(verdict.bad.count, 'refused row')}" if verdict.bad.count else ""
    job.layouts[0].account = f"{counted(kept, 'point')} to store, {verdict.expired:,} too old{refused}"
    job.layouts[0].notes.append(f"the TTL keeps {expired} of the file from being stored. {remedy}")


def _check_replaced(job: ImportJob, verdict: Verdict, *, may_overwrite: bool) -> None:
    if not verdict.different:
        return
    effect = f"this import would replace {counted(verdict.different, 'stored point')} by other values"
    effect += f", such as {verdict.first_different}"
    if not may_overwrite:
        raise ValueRefused(f"{effect}. {_advice(job, 'pass --overwrite')}")
    job.layouts[0].notes.append(effect)


def _advice(job: ImportJob, remedy: str) -> str:
    """Return a remedy as a sentence. It also offers another path, unless the file has whole paths."""
    text = f"use another path in --prefix, or {remedy}" if job.layouts[0].prefix else remedy
    return text[0].upper() + text[1:]


def _outside(series: Collection[str], granted: Collection[str]) -> list[str]:
    return [path for path in series if not any(is_prefix(above, path) for above in granted)]


def _described(series: Collection[str], schema: SchemaLookup) -> str:
    others = f" and {len(series) - 1:,} more series" if len(series) > 1 else ""
    return printable(schema.text(min(series))) + others
