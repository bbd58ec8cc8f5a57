"""Reads XML as a stream of elements. The memory for that is bounded, whatever the document contains."""

from collections.abc import Iterator
from typing import IO, NamedTuple
from xml.parsers import expat

DEPTH_MAX = 64
NAMES_MAX_COUNT = 10_000
"""The most distinct names of elements and attributes in a document. The parser keeps each name until the end."""
TOKEN_MAX_BYTES = 1024 * 1024
"""The maximum size of a tag, a comment, or the text between two tags. A cell of Excel has at most 32,767 characters."""
_READ_BYTES = 32 * 1024


class XmlLimitExceeded(Exception):
    """A document would need too much memory.

    The message names the limit, and continues a sentence about the document.
    """


class Element(NamedTuple):
    """An XML element whose end tag has been read. Its name and that of its parent have no namespace prefix."""

    name: str
    parent: str
    attributes: dict[str, str]
    text: str
    """The text after the element's last child, or its whole content if it has no child."""


class _Collector:
    """Receives the events of the XML parser, and collects the elements that have ended."""

    def __init__(self) -> None:
        self.ended: list[Element] = []
        self.has_seen_tag = False
        self.texts: list[str] = []
        self._open: list[tuple[str, dict[str, str]]] = [("", {})]

    def start(self, name: str, attributes: dict[str, str]) -> None:
        if len(self._open) > DEPTH_MAX:
            raise XmlLimitExceeded(f"has more than {DEPTH_MAX} elements inside each other")
        self._open.append((name.rpartition(":")[2], attributes))
        self.texts.clear()
        self.has_seen_tag = True

    def end(self, _name: str) -> None:
        name, attributes = self._open.pop()
        self.ended.append(Element(name, self._open[-1][0], attributes, "".join(self.texts)))
        self.texts.clear()
        self.has_seen_tag = True


def elements_of(stream: IO[bytes]) -> Iterator[Element]:
    """Yield each element after its children. Raises `XmlLimitExceeded`, or `ExpatError` for a damaged document."""
    collector, names = _Collector(), dict[str, str]()
    parser = expat.ParserCreate(intern=names)
    parser.buffer_text = True
    parser.StartElementHandler = collector.start
    parser.EndElementHandler = collector.end
    parser.CharacterDataHandler = collector.texts.append
    parser.StartDoctypeDeclHandler = _refuse_document_type
    bytes_without_tag = 0
    while data := stream.read(_READ_BYTES):
        collector.has_seen_tag = False
        parser.Parse(data, False)
        bytes_without_tag = 0 if collector.has_seen_tag else bytes_without_tag + len(data)
        if bytes_without_tag > TOKEN_MAX_BYTES:
            raise XmlLimitExceeded(f"has a tag or a string of more than {TOKEN_MAX_BYTES >> 20} MB")
        if len(names) > NAMES_MAX_COUNT or sum(map(len, names)) > TOKEN_MAX_BYTES:
            raise XmlLimitExceeded(f"has more than {NAMES_MAX_COUNT:,} names, or {TOKEN_MAX_BYTES >> 20} MB of them")
        yield from collector.ended
        collector.ended.clear()
    parser.Parse(b"", True)
    yield from collector.ended


def _refuse_document_type(*_declaration: object) -> None:
    """Refuse a DOCTYPE, because it can define entities, which let a few bytes stand for gigabytes."""
    raise XmlLimitExceeded("has a DOCTYPE")
