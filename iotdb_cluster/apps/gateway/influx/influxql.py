"""Runs the few InfluxQL statements that clients and setup scripts send in addition to their writes."""

import re
from http import HTTPStatus
from itertools import islice
from typing import Any

from iotdb_cluster.apps.gateway.names import last_name, path_of, sql_path
from iotdb_cluster.apps.gateway.requests import HttpRefused
from iotdb_cluster.apps.line_protocol.paths import DEFAULT_POLICIES, DevicePaths
from iotdb_cluster.client.connections.statuses import is_transient
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.types.path_parts import POLICY_SIGN, other_parts
from iotdb_cluster.types.paths import nodes_of
from iotdb_cluster.types.tag_paths import measurement_and_keys

STATEMENTS_MAX_COUNT = 1_000

_STATEMENT = re.compile(r'(?:"(?:[^"\\]++|\\.)*+"?|[^";]++)++', re.DOTALL)
_NAME = r"""("(?:[^"\\]++|\\.)++"|[^\s";]++)"""
_DURATION = re.compile(r"(?:[0-9]++(?:mo|ms|[ywdhms])?+)*+|INF", re.IGNORECASE)
_FOR_EVER = re.compile(r"(?:0++[a-z]*+)*+|INF", re.IGNORECASE)
_OPTIONS = r"(?:\s+DURATION\s+(\w++))?(?:\s+REPLICATION\s+\d++)?(?:\s+SHARD\s+DURATION\s+\w++)?"
_FORMS = {
    "create": rf"CREATE\s+DATABASE\s+(?:IF\s+NOT\s+EXISTS\s+)?{_NAME}(?:\s+WITH{_OPTIONS}(?:\s+NAME\s+{_NAME})?)?",
    "create_policy": rf"CREATE\s+RETENTION\s+POLICY\s+{_NAME}\s+ON\s+{_NAME}{_OPTIONS}(\s+DEFAULT)?",
    "drop": rf"DROP\s+DATABASE\s+(?:IF\s+EXISTS\s+)?{_NAME}",
    "databases": r"SHOW\s+DATABASES",
    "policies": rf"SHOW\s+RETENTION\s+POLICIES(?:\s+ON\s+{_NAME})?",
    "tag_keys": rf"SHOW\s+TAG\s+KEYS(?:\s+ON\s+{_NAME})?(?:\s+FROM\s+{_NAME})?",
}
"""The pattern of each supported statement, keyed by the method of `InfluxQL` that receives the pattern's groups."""

Series = list[dict[str, Any]]


class InfluxQL:
    """Runs the InfluxQL statements of one request. `database` is the request's parameter `db`."""

    def __init__(self, session: InternalSession, database: str, paths: DevicePaths) -> None:
        self._session = session
        self._database = database
        self._paths = paths

    def results(self, text: str) -> list[dict[str, Any]]:
        """Run the statements in `text`, and return the result of each.

        Temporary errors and a refused login are raised, while other errors of a statement become its result.
        """
        if not text.strip():
            raise HttpRefused(HTTPStatus.BAD_REQUEST, 'missing required parameter "q"')
        parts = [found[0].strip() for found in islice(_STATEMENT.finditer(text), STATEMENTS_MAX_COUNT)]
        if len(parts) == STATEMENTS_MAX_COUNT:
            raise HttpRefused(HTTPStatus.BAD_REQUEST, f"a request has less than {STATEMENTS_MAX_COUNT} statements")
        return [{"statement_id": number, **self._result(each)} for number, each in enumerate(filter(None, parts))]

    def _result(self, statement: str) -> dict[str, Any]:
        for name, form in _FORMS.items():
            if found := re.fullmatch(form, statement, re.IGNORECASE):
                try:
                    series = getattr(self, name)(*map(_unquoted, found.groups("")))
                except RequestError as error:
                    if is_transient(error) or error.code == StatusCode.WRONG_LOGIN_PASSWORD_ERROR:
                        raise
                    return {"error": error.message}
                return {} if series is None else {"series": series}
        return {"error": f"'{statement[:80]}' is not supported here: send SQL to POST /rest/v2/query"}

    def create(self, database: str, duration: str, policy: str) -> None:
        """Create a database unless it exists.

        Only a new database gets the duration as its TTL, so running a setup script again deletes nothing.
        """
        if not _DURATION.fullmatch(duration):
            raise RequestError(f"the duration {duration[:40]!r} is not valid: write it as 7d, 1h30m or INF")
        is_new = database not in self._names(sql_path(database))
        if is_new and _FOR_EVER.fullmatch(duration):
            self._session.set_storage_group(path_of(database))
        elif is_new:
            # The node judges the duration as it was written, before it creates the database.
            self._session.execute(f"CREATE DATABASE {sql_path(database)} WITH TTL={duration}")
        if is_new and policy not in DEFAULT_POLICIES:
            self.create_policy(policy, database, duration, "")

    def create_policy(self, policy: str, database: str, duration: str, is_default: str) -> None:
        if is_default or self._paths.database_path(self._session, database, policy) == path_of(database):
            raise RequestError(
                f"this policy would be the database {database} itself: to change how long it keeps points, send "
                f"'SET TTL TO {sql_path(database)} 30d', with your duration, to POST /rest/v2/nonQuery"
            )
        self.create(f"{database}{POLICY_SIGN}{policy}", duration, "")

    def drop(self, database: str) -> None:
        """Drop a database, and the databases that hold its retention policies. An unknown name is not an error."""
        names = self._names()
        for name in filter(names.__contains__, self._policies(database, names).values()):
            self._session.execute(f"DELETE STORAGE GROUP {sql_path(name)}")

    def databases(self) -> Series:
        return [{"name": "databases", "columns": ["name"], "values": [[name] for name in self._names()]}]

    def policies(self, database: str) -> Series:
        ttls = {last_name(str(row[-2])): row[-1] for row in self._session.query("SHOW ALL TTL")}
        values = [
            [policy, _duration_text(ttls.get(name)), "168h0m0s", 1, policy == "autogen"]
            for policy, name in self._policies(database or self._database, self._names()).items()
        ]
        return [{"columns": ["name", "duration", "shardGroupDuration", "replicaN", "default"], "values": values}]

    def tag_keys(self, database: str, measurement: str) -> Series:
        """List the tag keys of the devices that exist and that the user may read, by measurement."""
        path = path_of(database or self._database)
        devices, depth = self._session.devices(f"{path}.**"), len(nodes_of(path))
        found: dict[str, set[str]] = {}
        for device, kind in zip(devices.paths, devices.kind_of.tolist(), strict=True):
            if nodes := nodes_of(device)[depth:]:
                name, keys = measurement_and_keys(nodes, devices.kinds[kind].tag_keys)
                found.setdefault(name, set()).update(keys)
        return [
            {"name": name, "columns": ["tagKey"], "values": [[key] for key in sorted(found[name])]}
            for name in sorted(found)
            if found[name] and measurement in ("", name)
        ]

    def _names(self, pattern: str = "") -> list[str]:
        return sorted(last_name(str(row[-1])) for row in self._session.query(f"SHOW STORAGE GROUP {pattern}"))

    def _policies(self, database: str, names: list[str]) -> dict[str, str]:
        """Return the name of the database that holds each retention policy of `database`.

        The result is keyed by policy. A database named `DATABASE@POLICY` counts as a policy, unless an earlier release
        has created it.
        """
        parts = other_parts(path_of(database), map(path_of, names), matches_below=True)
        own = {part.policy.removeprefix(POLICY_SIGN): database + part.policy for part in parts}
        new = {
            policy: name
            for policy, name in own.items()
            if self._session.claim_tag_keys(path_of(name), (), 0).separatesPolicies
        }
        return new | {"autogen": database}


def _unquoted(text: str) -> str:
    return re.sub(r"\\(.)", r"\1", text[1:-1]) if text[:1] == '"' else text


def _duration_text(ttl_ms: object) -> str:
    """Format a TTL as InfluxDB shows it, such as `168h0m0s`."""
    if not str(ttl_ms).isdecimal():
        return "0s"
    minutes, seconds = divmod(int(str(ttl_ms)) // 1_000, 60)
    return f"{minutes // 60}h{minutes % 60}m{seconds}s"
