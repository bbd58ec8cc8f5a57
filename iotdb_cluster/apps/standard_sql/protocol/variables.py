"""The variables of a session, which SET changes and SHOW returns. PostgreSQL calls them run-time parameters."""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from iotdb_cluster.apps.standard_sql.catalog.names import quoted_name
from iotdb_cluster.apps.standard_sql.engine import Engine
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.apps.standard_sql.protocol.tokens import Kind, tokens_of
from iotdb_cluster.protocol.postgres.pg_types import SERVER_MAJOR

VALUE_MAX_CHARACTERS = 10_000

_FIXED = {
    "server_version": f"{SERVER_MAJOR}.0",
    "server_version_num": f"{SERVER_MAJOR}0000",
    "server_encoding": "UTF8",
    "integer_datetimes": "on",
    "is_superuser": "off",
    "in_hot_standby": "off",
    "lc_collate": "C",
    "lc_ctype": "C",
    "max_identifier_length": "63",
    "max_index_keys": "32",
    "transaction_isolation": "read committed",
}


class _OneValue(NamedTuple):
    """The only supported value of a variable whose other values would change results."""

    value: str
    spellings: str
    """A regular expression for the values that mean the same."""


_ONE_VALUE = {
    "client_encoding": _OneValue("UTF8", "utf-?8|unicode|sql_ascii"),
    "datestyle": _OneValue("ISO, MDY", r"iso(\s*,\s*(mdy|ymd|dmy))?"),
    "intervalstyle": _OneValue("postgres", "postgres"),
    "standard_conforming_strings": _OneValue("on", "on|true"),
    "bytea_output": _OneValue("hex", "hex"),
    "role": _OneValue("none", "none"),
}

_WITHOUT_EFFECT = {
    "application_name": "",
    "client_min_messages": "notice",
    "default_table_access_method": "heap",
    "default_transaction_isolation": "read committed",
    "escape_string_warning": "on",
    "extra_float_digits": "1",
    "geqo": "on",
    "idle_in_transaction_session_timeout": "0",
    "idle_session_timeout": "0",
    "jit": "off",
    "lc_messages": "C",
    "lc_monetary": "C",
    "lock_timeout": "0",
    "row_security": "on",
    "synchronous_commit": "on",
    "transaction_timeout": "0",
    "work_mem": "4MB",
}
"""The variables that are accepted but have no effect, with their defaults. Tools set them on their own."""

REPORTED = (
    *("server_version", "server_encoding", "client_encoding", "DateStyle", "IntervalStyle", "TimeZone"),
    *("integer_datetimes", "standard_conforming_strings", "application_name", "is_superuser", "session_authorization"),
    *("default_transaction_read_only", "in_hot_standby"),
)
"""The variables whose changes are reported to the client."""

_UNITS_MS = {"": 1, "ms": 1, "s": 1_000, "min": 60_000, "h": 3_600_000, "d": 86_400_000}
_BOOLEANS = dict.fromkeys(("on", "true", "yes", "1"), "on") | dict.fromkeys(("off", "false", "no", "0"), "off")
_POSIX_ZONE = re.compile(r"(?i)(GMT|UTC)?([-+]?)([0-9]{1,2})(:00)?")


class _LoginPath(str):
    """The search path that the login has set by default.

    Unlike in an equal string from SET, the order of the schemas is not the user's choice, so it does not decide between
    tables of the same name."""


class Variables:
    """The variables of one session, by their names in lower case.

    It also keeps the engine's time zone, search path and pushdown equal to their variables.
    """

    def __init__(self, engine: Engine, user: str, search_path: Sequence[str], time_zone: str) -> None:
        self._engine = engine
        self._fixed = {**_FIXED, "session_authorization": user}
        self._checks: dict[str, Callable[[str], str]] = {
            "timezone": self._checked_time_zone,
            "search_path": _checked_search_path,
            "statement_timeout": _checked_timeout,
            **dict.fromkeys(("pushdown", "default_transaction_read_only", "transaction_read_only"), _checked_boolean),
        }
        self._defaults = {
            **self._fixed,
            **{name: only.value for name, only in _ONE_VALUE.items()},
            **_WITHOUT_EFFECT,
            "timezone": self._checked_time_zone(time_zone),
            "search_path": _LoginPath(", ".join(map(quoted_name, search_path))),
            "statement_timeout": "0",
            "pushdown": "on",
            "default_transaction_read_only": "off",
            "transaction_read_only": "off",
        }
        self.values: Mapping[str, str] = {}
        """The current values. The mapping is never changed in place, so a transaction can keep it for its rollback."""
        self.restore(self._defaults)

    def __getitem__(self, name: str) -> str:
        if name not in self.values:
            text = f'unrecognized configuration parameter "{name}": SHOW ALL lists those that exist'
            raise PgError(SqlState.UNDEFINED_OBJECT, text)
        return self.values[name]

    @property
    def statement_timeout_ms(self) -> int:
        """The statement timeout, or 0 if there is none."""
        return _milliseconds(self.values["statement_timeout"])

    def set(self, name: str, values: Sequence[str] | None) -> None:
        """Set a variable, or reset it to its default if `values` is None. Raises `PgError`."""
        current = self[name]
        if values is None:
            value = self._defaults[name]
        else:
            value = self._checked(name, ", ".join(map(quoted_name, values) if name == "search_path" else values))
        if value != current or name == "search_path":
            self.restore({**self.values, name: value})

    def set_default(self, name: str, value: str) -> None:
        """Make a value from the client's startup message the default of a variable, and reset all variables to their
        defaults. Raises `PgError`."""
        self[name]
        self._defaults = {**self._defaults, name: self._checked(name, value)}
        self.reset_all()

    def reset_all(self) -> None:
        self.restore(self._defaults)

    def restore(self, values: Mapping[str, str]) -> None:
        if values is self.values:
            return
        self.values = values
        self._engine.time_zone = values["timezone"]
        self._engine.search_path = _names_in(values["search_path"])
        self._engine.has_chosen_path = not isinstance(values["search_path"], _LoginPath)
        self._engine.pushdown = values["pushdown"] == "on"

    def _checked(self, name: str, value: str) -> str:
        """Validate a new value of a variable, and return it as SHOW will display it. Raises `PgError`."""
        if len(value) > VALUE_MAX_CHARACTERS:
            raise _invalid(value, f"it has more than {VALUE_MAX_CHARACTERS} characters")
        if name in self._fixed and value != self._fixed[name]:
            raise PgError(SqlState.CANT_CHANGE_RUNTIME_PARAM, f'parameter "{name}" cannot be changed')
        if only := _ONE_VALUE.get(name):
            if not re.fullmatch(only.spellings, value.strip("'"), re.IGNORECASE):
                text = f'"{name}" cannot be "{value}": this port only supports "{only.value}"'
                raise PgError(SqlState.FEATURE_NOT_SUPPORTED, text)
            return only.value
        return self._checks.get(name, str)(value)

    def _checked_time_zone(self, value: str) -> str:
        """Set the engine's time zone, and return its canonical name.

        The engine knows zones by name, so an offset of whole hours becomes a name such as `Etc/GMT-1`.
        """
        if offset := _POSIX_ZONE.fullmatch(value):
            prefix, sign, hours, minutes = offset.groups()
            # In PostgreSQL, a plain number counts to the east. The other forms count to the west, as the names do.
            is_east = (sign == "-") if prefix or minutes else (sign != "-")
            value = f"Etc/GMT{'-' if is_east else '+'}{int(hours)}"
        self._engine.time_zone = value
        return self._engine.time_zone


def _checked_search_path(value: str) -> str:
    return ", ".join(map(quoted_name, _names_in(value)))


def _names_in(search_path: str) -> list[str]:
    return [token.value for token in tokens_of(search_path) if token.kind != Kind.SYMBOL]


def _checked_timeout(value: str) -> str:
    milliseconds = _milliseconds(value)
    return f"{milliseconds}ms" if milliseconds else "0"


def _milliseconds(value: str) -> int:
    match = re.fullmatch(r"\s*([0-9]{1,10})\s*([a-z]*)\s*", value)
    if match is None or match[2] not in _UNITS_MS:
        raise _invalid(value, "use milliseconds, or a whole number with ms, s, min, h or d")
    return int(match[1]) * _UNITS_MS[match[2]]


def _checked_boolean(value: str) -> str:
    if value.lower() not in _BOOLEANS:
        raise _invalid(value, "use on or off")
    return _BOOLEANS[value.lower()]


def _invalid(value: str, advice: str) -> PgError:
    return PgError(SqlState.INVALID_PARAMETER_VALUE, f'invalid value "{value[:40]}": {advice}')
