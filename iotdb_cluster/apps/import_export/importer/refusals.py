"""Collects the reasons to refuse an import, so that one message names all the options that its files need."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from iotdb_cluster.apps.import_export.importer.layout import Layout
from iotdb_cluster.errors import ValueRefused

_NOTHING_WRITTEN = ". Nothing was written"


class Refusals:
    """The messages of the checks that have failed so far."""

    def __init__(self) -> None:
        self._messages: list[str] = []
        self._assumption = ""

    def add(self, message: str) -> None:
        """Keep a message. The first one after `assume` begins with that assumption."""
        self._messages.append(self._assumption + message.removesuffix(_NOTHING_WRITTEN))
        self._assumption = ""

    def assume(self, assumption: str) -> None:
        """Say that the checks go on with a guess in place of a missing option, on which their reasons may depend."""
        self._assumption = f"{assumption}, "

    def error(self) -> ValueRefused:
        return ValueRefused(". Also, ".join(self._messages) + _NOTHING_WRITTEN)

    @contextmanager
    def collecting(self, *, assumption: str = "") -> Iterator[None]:
        """Keep the `ValueRefused` that ends a block, and go on after the block, in that case with an `assumption`."""
        try:
            yield
        except ValueRefused as error:
            self.add(error.message)
            if assumption:
                self.assume(assumption)

    def raise_with_doubts(self, layouts: Sequence[Layout]) -> None:
        """Raise `ValueRefused` with all messages, and with all doubts about the first file that has any."""
        if layout := next((layout for layout in layouts if layout.doubts), None):
            is_named = any(last.startswith((f"{layout.file}:", f"{layout.file},")) for last in self._messages[-1:])
            first, *others = dict.fromkeys(layout.doubts)
            for doubt in (first if is_named else f"{layout.file}: {first}", *others):
                self.add(doubt)
        if self._messages:
            raise self.error()
