"""Selects the facts of `offered.py` that the manual shows. Only these are promised to programs.

For each release, `python -m tests.surface.shown` writes them to `released.txt`, in place of those of the last release.
"""

import re
import tempfile
from collections.abc import Iterable
from pathlib import Path

import iotdb_cluster
from tests.project.pages import MANUAL
from tests.surface.offered import RELEASED, offered

CODE = re.compile(r"^ *```.*?^ *```|`[^`\n]+`", re.DOTALL | re.MULTILINE)
"""A block of code, or code within a line. A word of the prose, such as "read", is not the name of anything."""

PEP_249 = {*iotdb_cluster.__all__} - {"Session", "DataWarning"}
"""The manual promises the DB-API as a whole, without listing its names."""

CONSOLE_ROUTE = re.compile(r"/api/(cluster|search|sql|tree|uploads)\b")
"""Only the console's own page calls these. The other routes are protocols that the manual promises as a whole."""

HISTOGRAM_PART = re.compile(r"_(bucket|sum|count)$")


class Manual:
    """The names that some pages show as code."""

    def __init__(self, pages: Iterable[str]) -> None:
        self._code = "\n".join(code for page in pages for code in CODE.findall(page))
        self._words = set(re.findall(r"\w+", self._code))

    def shows(self, fact: str) -> bool:
        """True if the pages have every name that a program needs in order to rely on this line of `offered`."""
        kind, _, rest = fact.partition(" ")
        match kind:
            case "thrift" | "report":  # Clients and nodes of the release send these, whatever the manual says.
                return True
            case "python":
                return self._shows_python(rest)
            case "command":
                return self._shows_command(rest)
            case "http":
                return not CONSOLE_ROUTE.search(rest)
            case "json":
                source, _, keys = rest.partition(": ")
                return not CONSOLE_ROUTE.search(source) if "/" in source else self._has_words(keys)
            case "metric":
                name = rest.partition("{")[0]
                return self._has_words(name) or self._has_words(HISTOGRAM_PART.sub("", name))
            case "log" | "problem":
                return self._has_words(rest)
        raise ValueError(f"no rule says whether the manual shows {fact!r}")

    def _shows_python(self, fact: str) -> bool:
        name, _, statement = fact.partition(" ")
        if name.partition(".")[0].partition("(")[0] in PEP_249:
            return True
        if statement.startswith("is a ") and not self._has_words(statement.removeprefix("is a ")):
            return False
        if statement.startswith("is argument "):  # A caller needs only the place of this argument.
            name = name.rpartition("(")[0]
        return self._has_words(re.sub(r"^errors\.|^types\.schema\.|__\w+__", "", name))

    def _shows_command(self, fact: str) -> bool:
        words = re.sub(r" ARGUMENT \d+|pip install iotdb-cluster|sbin/|\$", " ", fact).split()
        return all(re.search(rf"{re.escape(word)}(?![\w-])", self._code) for word in words)

    def _has_words(self, text: str) -> bool:
        return self._words >= set(re.findall(r"\w+", text))


if __name__ == "__main__":
    manual = Manual(page.read_text() for page in MANUAL)
    with tempfile.TemporaryDirectory() as temporary:
        facts = filter(manual.shows, offered(Path(temporary)))
    RELEASED.write_text("".join(f"{fact}\n" for fact in sorted(facts)))
