"""`iotdb-cluster sql`: runs statements of an argument, of standard input, or of a prompt."""

import sys
from pathlib import Path

from rich.console import Console

from iotdb_cluster.cli.shell.statements import Quit, Statements
from iotdb_cluster.client.session import Session


def run_sql(session: Session, text: str | None, shape: str, output: Path | None, *, guard: bool = False) -> None:
    """Run `text`, or standard input, or a prompt if that is a terminal; raises the error of a statement."""
    console = Console(soft_wrap=False)
    with session:
        if text is None and sys.stdin.isatty():
            from iotdb_cluster.cli.shell.prompt import ask_to_confirm, ask_to_continue, run_prompt

            statements = Statements(
                session, console, shape=shape, output=output, guard=guard, go_on=ask_to_continue, confirm=ask_to_confirm
            )
            run_prompt(session, statements, console)
            return
        try:
            Statements(session, console, shape=shape, output=output, guard=guard).run(
                sys.stdin.read() if text is None else text
            )
        except Quit:
            return
