"""The options and output helpers that several commands share."""

from pathlib import Path
from typing import Annotated

import typer

from iotdb_cluster.machine_zones import machine_zone
from iotdb_cluster.system.journald import print_error
from iotdb_cluster.system.manual import with_manual_paths
from iotdb_cluster.system.secret_files import secret_in_environment
from iotdb_cluster.types.dates.time_zones import normalised


def or_from_file(context: typer.Context, option: typer.CallbackParam, value: str) -> str:
    """Return the password that the user gave, or else the content of the file that `VARIABLE_FILE` names.

    This is the Typer callback of password options. `VARIABLE` stands for the option's environment variable. Without
    such a file, the option's default applies.
    """
    source = context.get_parameter_source(str(option.name))
    if source is not None and source.name != "DEFAULT":
        return value
    return secret_in_environment(str(option.envvar)) or value


ConfOption = Annotated[Path, typer.Option("-c", "--conf", metavar="CONF_DIR", help="Configuration directory.")]
TimeoutOption = Annotated[float, typer.Option("--timeout", metavar="SECONDS", help="How long to wait.")]
IfNeededOption = Annotated[
    bool, typer.Option("--if-needed", help="Exit with status 0 if the wanted state holds already.")
]
WHICH = "the running local cluster, or this machine"
ANY_NODE = "Any node. Of several, repeated or with commas, one that responds is used."
MetaOption = Annotated[
    list[str] | None,
    typer.Option("--meta", metavar="HOST:META_PORT", envvar="IOTDB_META", show_default=WHICH, help=ANY_NODE),
]
NodeOption = Annotated[
    list[str] | None,
    typer.Option("--node", metavar="HOST:CLIENT_PORT", envvar="IOTDB_NODE", show_default=WHICH, help=ANY_NODE),
]
UserOption = Annotated[str, typer.Option(metavar="NAME", envvar="IOTDB_USER", help="User name.")]
PasswordOption = Annotated[str, typer.Option(envvar="IOTDB_PASSWORD", callback=or_from_file, help="Password.")]
DialectOption = Annotated[
    str | None,
    typer.Option(
        metavar="current|2020|standard",
        show_default="IOTDB_DIALECT, or current",
        help="Dialect of SQL: see docs/dialect-2020.md and docs/standard-sql.md.",
    ),
]
ZoneOption = Annotated[
    str | None,
    typer.Option(
        metavar="ZONE",
        show_default="the zone of this machine",
        help="Zone of times without an offset, and of all times in the output: +08:00, Asia/Shanghai.",
    ),
]


def zone_named(option: str | None) -> str:
    """Return the time zone that a command's option names, or else that of this machine. Raises `RequestError`."""
    if option:
        return normalised(option)
    zone = machine_zone()
    if not zone.is_known:
        complain(f"warning: {zone.warning('--time-zone Europe/Berlin')}")
    return zone.zone_id


def complain(what: str) -> None:
    print_error(f"iotdb-cluster: {what}")


def say(what: str) -> None:
    print(with_manual_paths(what), flush=True)
