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

    def add(self, message: str) -> None:
        self._messages.append(message.removesuffix(_NOTHING_WRITTEN))

    @contextmanager
    def collecting(self) -> Iterator[None]:
        """Keep the `ValueRefused` that ends a block, and go on after the block."""
        try:
            yield
        except ValueRefused as error:
            self.add(error.message)

    def raise_with_doubts(self, layouts: Sequence[Layout]) -> None:
        """Raise `ValueRefused` with all messages, and with all doubts about the first file that has any."""
        messages = list(self._messages)
        if layout := next((layout for layout in layouts if layout.doubts), None):
            is_named = bool(messages) and messages[-1].startswith((f"{layout.file}:", f"{layout.file},"))
            first, *others = dict.fromkeys(layout.doubts)
            messages += [first if is_named else f"{layout.file}: {first}", *others]
        if messages:
            raise ValueRefused(". Also, ".join(messages) + _NOTHING_WRITTEN)
