"""Completes keywords, functions, and the paths that the server knows."""

import re
import time
from collections.abc import Callable, Iterable
from itertools import accumulate

from prompt_toolkit.completion import CompleteEvent, Completer, Completion
from prompt_toolkit.document import Document

from iotdb_cluster.errors import ClusterError
from iotdb_cluster.sql.v2020 import FUNCTIONS, RESERVED
from iotdb_cluster.types.paths import nodes_of

KEYWORDS = RESERVED | {
    "ALIGNED", "AS", "ASC", "ATTRIBUTES", "BETWEEN", "CASE", "CLUSTER", "CONSISTENCY", "DATABASE", "DATABASES",
    "DATANODES", "DESC", "EXPLAIN", "FULL", "FUNCTIONS", "HAVING", "KILL", "LAST", "LIKE", "ORDER", "QUERIES", "REGEXP",
    "TAGS", "TIME_ZONE",
}  # fmt: skip
COMMANDS = ("\\dialect", "\\h", "\\i", "\\plot", "\\q")
_END_OF = dict.fromkeys(FUNCTIONS, "(") | dict.fromkeys(KEYWORDS, " ")
"""The character that is added after a completed word: a parenthesis for a function, and a space for a keyword."""
PATHS_KEPT_S = 30.0
COMPLETIONS_MAX = 200

_WORD = re.compile(r"(?:[\w.\\]|`[^`]*`?)*\Z")


class SqlCompleter(Completer):
    """The tab completer of the SQL prompt.

    It asks the server for paths at most every 30 seconds, unless `forget` is called. It completes no paths if that
    request fails.
    """

    def __init__(self, paths: Callable[[], list[str]], *, now_s: Callable[[], float] = time.monotonic) -> None:
        self._ask = paths
        self._now_s = now_s
        self._asked_at = float("-inf")
        self._paths: list[str] = []

    def forget(self) -> None:
        """Ask for the paths again next time, because a statement may have changed them."""
        self._asked_at = float("-inf")

    def get_completions(self, document: Document, complete_event: CompleteEvent) -> Iterable[Completion]:
        found = _WORD.search(document.text_before_cursor)
        word = found[0] if found else ""
        for text in self.candidates(word)[:COMPLETIONS_MAX]:
            end = _END_OF.get(text, "")
            if not document.text_after_cursor.startswith(end):
                text += end
            yield Completion(text, start_position=-len(word))

    def candidates(self, word: str) -> list[str]:
        """Return the completions of `word`: keywords, functions, series, commands, or the next level of a path.

        Case is ignored, except in a word that begins with `root.` or with a backslash.
        """
        if not word:
            return []
        if word.startswith("\\"):
            return [command for command in COMMANDS if command.startswith(word)]
        if word.startswith("root."):
            typed = _plain(word)
            return sorted({_next_node(path, len(typed)) for path in self._known() if _plain(path).startswith(typed)})
        names = {nodes_of(path)[-1] for path in self._known()}
        lower = _plain(word.lower())
        words = sorted(names) + [*sorted(FUNCTIONS), "root", "time", *sorted(KEYWORDS)]
        return [each for each in dict.fromkeys(words) if _plain(each.lower()).startswith(lower)]

    def _known(self) -> list[str]:
        if self._now_s() - self._asked_at > PATHS_KEPT_S:
            self._asked_at = self._now_s()
            try:
                self._paths = self._ask()
            except ClusterError:
                # Ignore the error while the user types. The statement itself will show it.
                self._paths = []
        return self._paths


def _plain(text: str) -> str:
    """Remove backquotes, so that names are found without typing them."""
    return text.replace("`", "")


def _next_node(path: str, length: int) -> str:
    """Return the shortest prefix of a path that ends with a whole level and has at least `length` characters.

    Backquotes are not counted.
    """
    return next(above for above in accumulate(nodes_of(path), "{}.{}".format) if len(_plain(above)) >= length)
