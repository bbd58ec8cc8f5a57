"""The console on which commands show tables, colours and progress."""

import sys
from collections.abc import Iterable
from typing import Any

from rich.console import Console, ConsoleOptions, RenderableType
from rich.segment import Segment

from iotdb_cluster.system.terminal import escaped_text, unprotected


class EscapingConsole(Console):
    """A console of rich that escapes the control characters in its text. Rich itself would pass on ESC."""

    def __init__(self, *, stderr: bool = False, **options: Any) -> None:
        super().__init__(file=unprotected(sys.stderr if stderr else sys.stdout), **options)

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterable[Segment]:
        for segment in super().render(renderable, options):
            yield segment if segment.control else Segment(escaped_text(segment.text), segment.style)
