"""The pages of the manual, and the one way in which their examples are run.

A page runs from top to bottom. Fenced blocks of `sh`, `python` and `sql` are examples:
- `sql` has one statement a line, in the current dialect. `sql 2020` uses the other one. Several need semicolons.
- `sql postgres` is one query in standard SQL, and may have Grafana's macros. Its search path has all schemas.
- `skip` after the language marks what a test cannot run, such as an installation.
- A tag after `skip` names the test that runs the example on a cluster of its own: see `tagged_examples.py`.
- `plant` marks the recipes that set up a plant, page after page. They run on the machines of `plant.py`.
- Any other block of a plant is a file, whose first line names its path. With `append`, it continues that file.
- `eventually` after `sql` or `plant` repeats the example until it has the expected output.
- A `text` block directly after an example is its expected output. For SQL, that is the whole last result, with two
  spaces between cells. Otherwise, each of its lines must occur in the output, in this order.
  In such a line, `...` stands for any text.
"""

import io
import os
import re
import subprocess
import sys
import textwrap
from collections.abc import Iterator, Mapping
from contextlib import chdir, closing, redirect_stdout
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

from iotdb_cluster.apps.standard_sql.engine import Engine, parse
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.result import Result
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import StatusError
from tests.apps.standard_sql.engine.grafana import without_macros
from tests.nodes.rig import wait_for

PROJECT = Path(__file__).resolve().parents[2]
GUIDE = sorted((PROJECT / "docs" / "guide").glob("*.md"))
MANUAL = [PROJECT / "README.md", *GUIDE, *sorted((PROJECT / "docs").glob("*.md"))]
INTERNALS = sorted((PROJECT / "docs" / "internals").rglob("*.md"))
SUITES = sorted((PROJECT / "tests").rglob("README.md"))
"""The pages that describe suites of tests."""

NODE = "127.0.0.1:55560"
"""The client port in examples."""
ZONE = "Europe/Berlin"

FENCED = re.compile(r"^ *```(\w+)([^\n]*)\n(.*?)^ *```(?:\n *```text\n(.*?)^ *```)?", re.DOTALL | re.MULTILINE)


@dataclass(frozen=True)
class Example:
    language: str
    options: list[str]
    code: str
    expected: list[str]


def blocks_in(text: str) -> list[Example]:
    """All fenced blocks, each with the output that follows it."""
    return [
        Example(language, options.split(), textwrap.dedent(code), textwrap.dedent(expected).splitlines())
        for language, options, code, expected in FENCED.findall(text)
    ]


def examples_of(page: Path) -> list[Example]:
    """The examples that a test can run on one node."""
    return [
        block
        for block in blocks_in(page.read_text())
        if block.language in ("sh", "python", "sql") and not {"skip", "plant"} & set(block.options)
    ]


def missing_line(expected: list[str], output: str) -> str | None:
    """The first expected line that the output lacks, if they are looked for in their order."""
    rest = " ".join(output.split())
    for line in expected:
        for part in filter(None, " ".join(line.split()).split("...")):
            _, found, rest = rest.partition(part)
            if not found:
                return line
    return None


@dataclass
class Reader:
    """Types examples in a directory that is also the home directory. `actual` replaces addresses and paths in them."""

    directory: Path
    actual: Mapping[str, str]
    environment: Mapping[str, str]
    login: Mapping[str, object] = field(default_factory=dict)
    """More arguments for the sessions that run SQL, such as a password."""

    def run(self, example: Example) -> str:
        """Run an example, check its output, and return it."""
        code = example.code
        for written, actual in self.actual.items():
            code = code.replace(written, actual)
        if example.language == "sql":
            if "postgres" in example.options:
                rows = self._standard_sql(code)
            elif "eventually" not in example.options:
                rows = self._sql(code, is_current="2020" not in example.options)
            expected = [re.split(r" {2,}", line) for line in example.expected]
            if "eventually" in example.options:
                wait_for(lambda: expected == self._results_so_far(code), code)
            elif expected:
                assert expected == rows, code
            return ""
        output = self.shell(code) if example.language == "sh" else self._python(code)
        missing = missing_line(example.expected, output)
        assert missing is None, f"{code}\nshould print {missing!r}, but printed:\n{output}"
        return output

    def shell(self, code: str) -> str:
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        environment = {**os.environ, "PATH": path, "HOME": str(self.directory), "TZ": ZONE, **self.environment}
        done = subprocess.run(
            ["bash", "-e", "-o", "pipefail", "-c", code],
            cwd=self.directory,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        assert 0 == done.returncode, f"{code}\n{done.stdout}"
        return done.stdout

    def _python(self, code: str) -> str:
        with chdir(self.directory), redirect_stdout(io.StringIO()) as output:
            exec(code, {})  # noqa: S102
        return output.getvalue()

    def _sql(self, code: str, *, is_current: bool) -> list[list[str]] | None:
        with Session(
            self.actual[NODE], time_zone=ZONE, dialect=None if is_current else "2020", **self.login
        ) as session:
            for text in code.splitlines():
                result = session.execute(text)
                rows = None if result is None else list(cells(result))
        return rows

    def _results_so_far(self, code: str) -> list[list[str]] | None:
        """Query the results of a continuous query. None until it has created their series."""
        try:
            return self._sql(code, is_current=True)
        except StatusError as error:
            if "matches no series" not in error.message:
                raise
            return None

    def _standard_sql(self, code: str) -> list[list[str]]:
        query = parse(without_macros(code, "2024-03-05T00:00:00Z", "2024-03-06T00:00:00Z"))
        with (
            InternalSession(self.actual[NODE], **self.login) as session,
            closing(Engine(session)) as engine,
        ):
            engine.search_path, engine.time_zone = engine.schemas(), ZONE
            result = engine.execute(query)
            rows = [list(map(_postgres_text_of, row.values())) for batch in result for row in batch.to_pylist()]
        assert rows, code
        return [result.schema.names, *rows]


def cells(result: Result) -> Iterator[list[str]]:
    """The heading and the rows of a result as strings."""
    yield [*(["Time"] if result.has_time else []), *result.columns]
    for row in result:
        texts = [_text_of(value) for value in row]
        if result.has_time:
            moment = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=row[0])
            texts[0] = moment.astimezone(result.zone).isoformat(timespec="milliseconds")
        yield texts


def _postgres_text_of(value: object) -> str:
    if isinstance(value, datetime):
        return value.astimezone(ZoneInfo(ZONE)).isoformat(" ").removesuffix(":00")
    return f"{value:g}" if isinstance(value, float) else _text_of(value)


def _text_of(value: object) -> str:
    if value is None:
        return "null"
    return str(value).lower() if isinstance(value, bool) else str(value)
