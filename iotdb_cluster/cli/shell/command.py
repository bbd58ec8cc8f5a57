"""The command `iotdb-cluster sql`."""

import sys
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from iotdb_cluster.cli.options import DialectOption, NodeOption, PasswordOption, UserOption, ZoneOption, zone_named
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.system.lasting_objects import lasting_objects
from iotdb_cluster.system.option_defaults import RESULT_FORMATS


def sql(
    node: NodeOption = None,
    user: UserOption = "root",
    password: PasswordOption = "root",
    ask_password: Annotated[bool, typer.Option("-W", "--ask-password", help="Ask for the password.")] = False,
    execute: Annotated[
        list[str] | None,
        typer.Option("-e", "--execute", metavar="SQL", help="Execute the statement and exit; repeatable."),
    ] = None,
    shape: Annotated[
        str,
        typer.Option("--format", metavar="|".join(RESULT_FORMATS), help="Default: the ending of --output, or table."),
    ] = "",
    output: Annotated[Path | None, typer.Option("-o", "--output", help="File for the result of one query.")] = None,
    guard: Annotated[bool, typer.Option("--guard", help="In CSV, write =1+1 as '=1+1, for spreadsheets.")] = False,
    time_zone: ZoneOption = None,
    timeout: Annotated[float, typer.Option(help="Seconds that a call for rows may take.")] = 60,
    dialect: DialectOption = None,
) -> None:
    """Run SQL from a prompt, from -e, or from standard input.

    A statement that fails ends the command with exit status 1, except at the prompt.
    """
    with lasting_objects():
        from iotdb_cluster.cli.console import EscapingConsole
        from iotdb_cluster.cli.shell.statements import TABLE, Quit, Statements
        from iotdb_cluster.cli.target import logged_in

    ending = output.suffix.removeprefix(".").lower() if output else ""
    shape = shape or (ending if ending in RESULT_FORMATS else TABLE)
    if shape not in RESULT_FORMATS:
        raise CommandRefused(f"--format {shape}: one of {', '.join(RESULT_FORMATS)} is needed")
    if ask_password:
        password = typer.prompt("password", hide_input=True, err=True)
    zone, console = zone_named(time_zone), EscapingConsole(soft_wrap=False)
    with (
        logged_in(node, user, password, timeout_ms=int(timeout * 1000), time_zone=zone, dialect=dialect) as session,
        suppress(Quit),
    ):
        statements = partial(Statements, session, console, shape=shape, output=output, guard=guard and shape == "csv")
        if execute or not sys.stdin.isatty():
            statements().run("\n;".join(execute) if execute else sys.stdin.read())
        else:
            from iotdb_cluster.cli.shell.prompt import ask_to_confirm, ask_to_continue, run_prompt

            run_prompt(session, statements(go_on=ask_to_continue, confirm=ask_to_confirm), console)
