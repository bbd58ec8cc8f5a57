"""Finds cells that begin with a quote, but do not end with their closing quote.

Readers of CSV accept `"3/4" pipe"`, and silently drop some of its quotes. After a stray quote they may also take the
following rows for a part of the cell.
"""

import re

import numpy as np

_QUOTE = ord('"')


class StrayQuotes:
    """Finds the cells with stray quotes in the records of one file.

    With `has_quotes`, a string in quotes may contain separators and line breaks, and doubles its own quotes.
    """

    def __init__(self, separator: str, *, has_quotes: bool, is_padded: bool) -> None:
        self._has_quotes = has_quotes
        self._is_border = np.zeros(256, np.bool_)
        self._is_border[list(f'{separator}\r\n"'.encode())] = True
        ends = rf"{re.escape(separator)}\r\n"
        blanks = "[ ]*+" if separator == "\t" else r"[ \t]*+"
        opening = rf'(?<![^{ends}]) *+"' if is_padded else rf'"(?<![^{ends}]")'
        if has_quotes:
            self._cell = re.compile(rf'{opening}(?>(?:[^"]++|"")*)"(?P<stray>{blanks}[^{ends}]++)?')
        else:
            self._cell = re.compile(rf'{opening}(?![^{ends}]*"{blanks}(?![^{ends}]))(?P<stray>[^{ends}]*+)')

    def cells_in(self, text: str) -> list[re.Match[str]]:
        return [cell for cell in self._cell.finditer(text) if cell["stray"] is not None]

    def are_in(self, records: bytes) -> bool:
        if b'"' not in records or (self._has_quotes and self._are_all_at_borders(records)):
            return False
        return bool(self.cells_in(records.decode("latin-1")))

    def _are_all_at_borders(self, records: bytes) -> bool:
        """True if every quote opens or closes a cell, or is doubled. This is the fast check for ordinary files."""
        data = np.frombuffer(b"\n" + records + b"\n", np.uint8)
        quotes = np.flatnonzero(data == _QUOTE)
        return bool(self._is_border[data[quotes[::2] - 1]].all() and self._is_border[data[quotes[1::2] + 1]].all())
