"""Reads settings from environment variables (docs/configuration.md, "Environment variables").

The name of a variable follows from its setting, so a new setting needs no line here.
"""

import re
from collections.abc import Iterator, Mapping
from difflib import get_close_matches
from typing import Any

from iotdb_cluster.errors import StartRefused
from iotdb_cluster.server.node.configuration.config_formats import value_of
from iotdb_cluster.settings import FIELDS, SECRET_VARIABLE, Settings, check_setting

PREFIX = "IOTDB_"

OF_MAIN_ACCOUNT = ("username", "password", "password_file")
"""The settings whose variables begin with `IOTDB_ROOT_`, because `IOTDB_PASSWORD` is the login of a client."""

OTHER_VARIABLES = frozenset(
    PREFIX + name
    for names in (
        ("NODE", "META", "USER", "PASSWORD", "PASSWORD_FILE", "DIALECT", "HISTORY", "CONNECT_TO"),
        ("TLS", "CA_FILE", "CERT_FILE", "KEY_FILE"),
        ("TO_USER", "TO_PASSWORD", "TO_PASSWORD_FILE", "TO_CA_FILE", "TO_CERT_FILE", "TO_KEY_FILE"),
        ("BROKER_USER", "BROKER_PASSWORD", "BROKER_PASSWORD_FILE"),
        ("PYTHON", "INSTALL_ROOT", "PASSWORD_HASH_ROUNDS", "GATEWAY_KEY", "STANDARD_SQL_SETTINGS"),
    )
    for name in names
)
"""The variables of clients, commands and child processes. They are not settings, but cause no warning either."""

IDENTIFYING = ("data_dir", "local_ip", "seed_nodes")
"""The settings whose environment variables describe a particular node.

If one of them is set, commands do not fall back to the default single node in the home directory.
"""

MISSPELLING_SIMILARITY = 0.8

_INJECTED_NAME = re.compile(r"_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT_\d+_(TCP|UDP|SCTP)(_\w+)?|ENV_\w+)$")
_INJECTED_ADDRESS = re.compile(r"(tcp|udp|sctp)://")


def variable_of(setting: str) -> str:
    return f"{PREFIX}{'ROOT_' if setting in OF_MAIN_ACCOUNT else ''}{setting.upper()}"


SETTING_OF = {variable_of(name): name for name in FIELDS}


def describes_node(environment: Mapping[str, str]) -> bool:
    """Return True if the environment describes a node, so that no configuration file is needed."""
    return any(environment.get(variable_of(name)) for name in IDENTIFYING)


def without_settings(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the environment without the variables that are settings, for a node that only its file describes.

    An example is each node of a local cluster. The variable with the cluster secret stays, because the commands that
    call such a node take the secret from the environment, too.
    """
    return {name: value for name, value in environment.items() if name not in SETTING_OF or name == SECRET_VARIABLE}


def settings_in_environment(environment: Mapping[str, str]) -> dict[str, Any]:
    """Return the settings that are set by environment variables. An invalid one raises `StartRefused`, which names it.

    An empty variable counts as absent, because templates leave one for each value that nobody has given. Only an empty
    password or password file is refused.
    """
    values: dict[str, Any] = {}
    for variable, text in _own_variables(environment):
        name = SETTING_OF.get(variable)
        if name is None:
            continue
        if not text:
            _check_may_be_empty(variable, name)
            continue
        try:
            text.encode()
        except UnicodeEncodeError:
            raise StartRefused(f"{variable}: the value is not UTF-8") from None
        values[name] = value_of(variable, name, text)
        check_setting(name, values[name], shown_as=variable)
    return values


def unknown_variables(environment: Mapping[str, str]) -> dict[str, str | None]:
    """Return the `IOTDB_` variables that nothing reads, each with the variable that was probably meant, or None."""
    known = {variable.removeprefix(PREFIX): variable for variable in (*SETTING_OF, *sorted(OTHER_VARIABLES))}
    unknown: dict[str, str | None] = {}
    for variable, _ in _own_variables(environment):
        if variable not in known.values():
            near = get_close_matches(variable.upper().removeprefix(PREFIX), known, 1, MISSPELLING_SIMILARITY)
            unknown[variable] = known[near[0]] if near else None
    return unknown


def _check_may_be_empty(variable: str, name: str) -> None:
    """Raise `StartRefused` if the empty variable is that of the password or of the password file.

    An empty variable otherwise counts as absent, which would make the well-known default password valid.
    """
    if name in ("password", "password_file"):
        raise StartRefused(f"{variable} is empty, so the password would be {Settings().password}: set it, or unset it")


def _own_variables(environment: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    for variable, text in sorted(environment.items()):
        if variable.upper().startswith(PREFIX) and not _is_injected(variable, environment):
            yield variable, text


def _is_injected(variable: str, environment: Mapping[str, str]) -> bool:
    """True for a variable that Kubernetes sets for a service, or Docker for a link, whose name begins with `iotdb`.

    Some have the name of a setting: the service `iotdb-http` gives `IOTDB_HTTP_PORT=tcp://10.96.0.7:18080`.
    """
    if variable.endswith("_PORT") and _INJECTED_ADDRESS.match(environment[variable]):
        return True
    if variable.endswith("_NAME") and environment[variable].startswith("/"):
        return _INJECTED_ADDRESS.match(environment.get(variable.removesuffix("NAME") + "PORT", "")) is not None
    return variable not in SETTING_OF and _INJECTED_NAME.search(variable) is not None
