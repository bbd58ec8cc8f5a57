"""The interactive SQL prompt, with history, completion and paging."""

import os
from pathlib import Path

from prompt_toolkit import PromptSession
from prompt_toolkit.history import FileHistory, History, InMemoryHistory
from prompt_toolkit.key_binding import KeyBindings, KeyPressEvent
from prompt_toolkit.shortcuts import CompleteStyle
from rich.console import Console

from iotdb_cluster.cli.shell.completion import SqlCompleter
from iotdb_cluster.cli.shell.statements import Quit, Statements
from iotdb_cluster.client.base_session import READING, first_words
from iotdb_cluster.client.interactive.script import may_have_password
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import ClusterError
from iotdb_cluster.system.manual import with_manual_paths

HISTORY_VARIABLE = "IOTDB_HISTORY"
HISTORY_FILE = "~/.iotdb_cluster_history"


class _PrivateHistory(FileHistory):
    """A history file that only its owner can read, and that leaves out statements with a password."""

    def __init__(self, file: Path) -> None:
        super().__init__(file)
        file.touch(0o600)
        if file.is_file():
            file.chmod(0o600)

    def append_string(self, string: str) -> None:
        if not may_have_password(string):
            super().append_string(string)


def run_prompt(session: InternalSession, statements: Statements, console: Console) -> None:
    completer = SqlCompleter(session.paths)
    keys = KeyBindings()

    @keys.add("enter")
    def _enter(event: KeyPressEvent) -> None:
        buffer = event.current_buffer
        ends_with_empty_line = buffer.document.current_line.strip() == ""
        if statements.is_complete(buffer.text) or ends_with_empty_line:
            buffer.validate_and_handle()
        else:
            buffer.insert_text("\n")

    prompt: PromptSession[str] = PromptSession(
        history=_history(console),
        completer=completer,
        complete_style=CompleteStyle.COLUMN,
        complete_while_typing=False,
        key_bindings=keys,
        multiline=True,
        prompt_continuation=lambda width, line, wrapped: "> ".rjust(width),
    )
    console.print(f"times are in {session.time_zone}; help shows examples, exit leaves", style="dim")
    console.print(f"the dialect is {session.dialect}; \\dialect switches it", style="dim", highlight=False)
    while True:
        try:
            text = prompt.prompt(f"{session.dialect} sql> ")
            statements.run(text)
        except EOFError, Quit:
            return
        except KeyboardInterrupt:
            console.print("interrupted", style="dim")
        except ClusterError as error:
            console.print(with_manual_paths(str(error)), style="red", markup=False, highlight=False)
        else:
            if first_words(text)[0] not in READING:
                completer.forget()


def ask_to_continue() -> bool:
    """Wait for a key between two screens; returns False for q, Ctrl-C and Ctrl-D."""
    keys = KeyBindings()
    for key, goes_on in (("enter", True), (" ", True), ("q", False), ("c-c", False), ("c-d", False)):
        keys.add(key)(lambda event, goes_on=goes_on: event.app.exit(result=goes_on))
    asked: PromptSession[bool] = PromptSession(key_bindings=keys, erase_when_done=True)
    return asked.prompt("-- Enter for more, q to stop -- ")


def ask_to_confirm(message: str) -> bool:
    """Ask the user to confirm a statement that may delete or change data. Only `y` and `yes` count as consent."""
    asked: PromptSession[str] = PromptSession()
    try:
        return asked.prompt(f"{message} Continue? [y/N] ").strip().lower() in ("y", "yes")
    except EOFError:
        return False


def _history(console: Console) -> History:
    file = Path(os.environ.get(HISTORY_VARIABLE) or os.path.expanduser(HISTORY_FILE))
    if str(file) == HISTORY_FILE:
        console.print(f"no history is saved: this user has no home directory; {HISTORY_VARIABLE} names a file")
        return InMemoryHistory()
    try:
        return _PrivateHistory(file)
    except OSError as error:
        console.print(
            f"no history is saved in {file}: {error.strerror}; {HISTORY_VARIABLE} names another file", markup=False
        )
        return InMemoryHistory()
