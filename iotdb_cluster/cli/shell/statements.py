"""Runs statements and the commands of the prompt, and shows their results."""

import re
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pyarrow as pa
from rich.console import Console

from iotdb_cluster.apps.standard_sql.protocol.effects import question_before
from iotdb_cluster.cli.shell import standard
from iotdb_cluster.cli.shell.table import show_table
from iotdb_cluster.client.interactive.advice import message_with_hints, notes_for
from iotdb_cluster.client.interactive.confirmations import confirmation_for
from iotdb_cluster.client.interactive.interrupts import cancelled_when_interrupted
from iotdb_cluster.client.interactive.schema_lookup import parsed
from iotdb_cluster.client.interactive.script import COMMAND, first_of, is_complete
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.result import Result
from iotdb_cluster.client.tables.arrow import with_blob_texts
from iotdb_cluster.errors import CommandRefused, StatusError
from iotdb_cluster.sql.rules import RULES
from iotdb_cluster.sql.tree import Query
from iotdb_cluster.system.new_files import synced
from iotdb_cluster.system.terminal import utf_8_output
from iotdb_cluster.types.dialect import STANDARD
from iotdb_cluster.types.messages.wording import plural

_PICTURE = re.compile(r"""(?!select\s)(?P<path>(?P<quote>['"]?).+?\.png(?P=quote))(?:\s|$)""", re.IGNORECASE)
"""Matches the PNG file at the start of the arguments of `\\plot`. Its path may have spaces, with or without quotes."""

HELP = """\
A statement ends with ; or where it is complete; an empty line sends what is there.

  SHOW TIMESERIES root.plant.**                                      which series there are
  SELECT temperature FROM root.plant.press WHERE time > now() - 1d   their values
  SELECT avg(temperature) FROM root.plant.press GROUP BY([2024-03-01, now()), 1d)
  SELECT LAST temperature FROM root.plant.*                          the newest values
  INSERT INTO root.plant.press(time, temperature) VALUES(now(), 20.5)
  DELETE FROM root.plant.press.** WHERE time < now() - 30d           values; DELETE TIMESERIES: whole series
"""
_COMMANDS_HELP = """\
  \\dialect [NAME]                 show or switch the dialect of SQL: current, 2020, or standard for joins
  \\plot [FILE.png] [SELECT ...]   draw a query, or the last one, here or into a file
  \\i FILE                         run the statements of a file
  help, \\h                        this page; docs/sql.md has every statement with an example
  exit, quit, \\q                  leave (so does Ctrl-D); Ctrl-C ends a query that runs
"""
WORDS = {"help": "\\h", "?": "\\h", "exit": "\\q", "quit": "\\q"}
"""Words that new users type at a prompt, with the commands that they stand for. No statement begins with them."""
TABLE = "table"

INCLUDE_DEPTH = 8


class Quit(Exception):
    """The user has entered a command to leave the prompt."""


class Statements:
    """The runner of SQL statements and backslash commands.

    It runs them in order, and raises `RequestError` or `CommandRefused` for the first one that fails.
    """

    def __init__(
        self,
        session: InternalSession,
        console: Console,
        *,
        shape: str = TABLE,
        output: Path | None = None,
        guard: bool = False,
        go_on: Callable[[], bool] | None = None,
        confirm: Callable[[str], bool] | None = None,
    ) -> None:
        """Create a runner that shows results on `console`, or writes them to `output`.

        `go_on` is called between two screens of rows. Without it, rows are not paged, and elapsed times are not shown.
        `confirm` asks the user before a statement that may delete or change data.
        """
        self._session = session
        self._console = console
        self._shape = shape
        self._output = output
        self._guard = guard
        self._go_on = go_on
        self._confirm = confirm
        self._last_query = ""
        self._depth = 0
        self._paused_s = 0.0

    def run(self, text: str) -> None:
        position = 0
        while True:
            # A command may have switched the dialect, and with it the escapes in strings.
            each, position = self._first_of(text, position)
            if not each:
                return
            each = WORDS.get(each.lower(), each)
            if each.startswith(COMMAND):
                self._command(each)
            elif self._is_standard:
                self._standard_statement(each)
            else:
                self._statement(each)

    @property
    def _is_standard(self) -> bool:
        return self._session.dialect == STANDARD

    def _first_of(self, text: str, position: int) -> tuple[str, int]:
        if self._is_standard:
            return standard.first_of(text, position)
        return first_of(text, RULES[self._session.dialect], position)

    def is_complete(self, text: str) -> bool:
        """Tell whether Enter at the prompt should run the text, instead of beginning another line."""
        if self._is_standard:
            return text.strip().lower() in WORDS or standard.is_complete(text)
        return is_complete(text, RULES[self._session.dialect])

    def _standard_statement(self, sql: str) -> None:
        question = question_before(sql)
        if self._confirm and question and not self._confirm(question):
            raise CommandRefused("cancelled: nothing was changed")
        with cancelled_when_interrupted(self._session):
            self._execute(sql)
        if self._session.warning:
            print(self._session.warning, file=sys.stderr)

    def _statement(self, sql: str) -> None:
        with cancelled_when_interrupted(self._session):
            confirmation = confirmation_for(self._session, sql) if self._confirm else None
            if self._confirm and confirmation and confirmation.series and not self._confirm(confirmation.message):
                raise CommandRefused("cancelled: nothing was changed")
            try:
                rows = self._execute(sql)
            except StatusError as error:
                error.message = message_with_hints(self._session, sql, error)
                raise
            for note in notes_for(self._session, sql, found_nothing=rows == 0):
                print(note, file=sys.stderr)

    def _execute(self, sql: str) -> int | None:
        """Run a statement and show its result. Returns the number of rows of a query."""
        begun, self._paused_s = time.perf_counter(), 0.0
        result = self._session.execute(sql)
        if result is None:
            self._tell("done", begun)
            return None
        self._last_query = sql
        with result, cancelled_when_interrupted(self._session):
            rows = self._show(result)
        self._tell(f"{rows:,} {plural(rows, 'row')}", begun)
        return rows

    def _show(self, result: Result) -> int:
        result.has_texts = self._shape != "parquet"
        if self._shape == TABLE:
            if self._output is not None:
                with synced(self._output.open("w", encoding="utf-8")) as text_file:
                    return show_table(result, Console(file=text_file))
            if self._go_on is None:
                return show_table(result, self._console)
            return show_table(result, self._console, max(5, self._console.height - 6), self._pause)
        return self._write(result)

    def _write(self, result: Result) -> int:
        """Write a result as CSV, JSON or Parquet, and return the number of its rows."""
        # Most statements only show a table, and should not wait for these imports.
        from iotdb_cluster.apps.import_export.exporter.formats import PARQUET, WRITERS
        from iotdb_cluster.apps.import_export.guard import guarded_tables

        write = WRITERS[self._shape]
        tables = result.tables() if self._is_standard else map(with_blob_texts, result.tables())
        rows: tuple[pa.Schema, Iterator[pa.Table]] = result.schema, tables
        rows = guarded_tables(*rows) if self._guard else rows
        if self._output is not None:
            with synced(self._output.open("wb")) as file:
                return write(*rows, file)
        if self._shape == PARQUET and sys.stdout.isatty():
            raise CommandRefused("cannot write Parquet to a terminal; use --output FILE")
        out = utf_8_output()
        try:
            return write(*rows, out)
        finally:
            out.flush()

    def _pause(self) -> bool:
        """Ask whether to show more rows. The time spent waiting for the user is not counted as the statement's."""
        assert self._go_on is not None
        begun = time.perf_counter()
        try:
            return self._go_on()
        finally:
            self._paused_s += time.perf_counter() - begun

    def _command(self, line: str) -> None:
        name, _, rest = line.partition(" ")
        rest = rest.strip()
        match name:
            case "\\q" | "\\quit":
                raise Quit
            case "\\h" | "\\help" | "\\?":
                self._console.print(f"{standard.HELP if self._is_standard else HELP}\n{_COMMANDS_HELP}", markup=False)
            case "\\dialect":
                if rest:
                    self._session.dialect = rest.lower()
                self._console.print(f"the dialect is {self._session.dialect}", highlight=False, style="dim")
            case "\\i":
                self._include(_path_of(rest))
            case "\\plot":
                self._plot(rest)
            case _:
                raise CommandRefused(f"{name}: unknown command; type \\h for help")

    def _include(self, path: Path) -> None:
        if self._depth == INCLUDE_DEPTH:
            raise CommandRefused(f"{path}: files that include each other more than {INCLUDE_DEPTH} levels deep")
        try:
            text = path.read_text(encoding="utf-8")
        except OSError as error:
            raise CommandRefused(f"{path}: {error.strerror or error}") from error
        except UnicodeDecodeError as error:
            raise CommandRefused(f"{path}: is not UTF-8 text: {error.reason} at byte {error.start}") from error
        self._depth += 1
        try:
            self.run(text)
        finally:
            self._depth -= 1

    def _plot(self, rest: str) -> None:
        from iotdb_cluster.cli.shell.chart import curves_of, draw_in_terminal, draw_png

        picture = _PICTURE.match(rest)
        path = _path_of(picture["path"]) if picture else None
        sql = (rest[picture.end() :] if picture else rest).strip() or self._last_query
        if not sql:
            raise CommandRefused("\\plot: nothing was queried yet")
        statement = None if self._is_standard else parsed(sql, RULES[self._session.dialect], self._session)
        if isinstance(statement, Query) and statement.into:
            raise CommandRefused("\\plot: a SELECT INTO would write its points; plot a query of its target instead")
        with cancelled_when_interrupted(self._session):
            result = self._session.query(sql)
        with result, cancelled_when_interrupted(self._session):
            curves = curves_of(result)
        self._last_query = sql
        if self._session.warning:
            print(self._session.warning, file=sys.stderr)
        if path is None:
            self._console.print(draw_in_terminal(curves, self._console.width, zone=result.zone))
        else:
            draw_png(curves, path, result.zone)
            self._console.print(f"drawn into {path}", markup=False, highlight=False)

    def _tell(self, what: str, begun: float) -> None:
        if self._go_on is not None:
            taken_s = time.perf_counter() - begun - self._paused_s
            self._console.print(f"{what} in {taken_s:.3f} s", highlight=False, style="dim")


def _path_of(argument: str) -> Path:
    """Turn an argument into a path, without surrounding quotes.

    A terminal adds such quotes when a file is dropped into it.
    """
    is_quoted = argument.startswith(("'", '"')) and argument.endswith(argument[0])
    return Path(argument[1:-1] if is_quoted else argument)
