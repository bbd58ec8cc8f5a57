"""A plain parser of line protocol, which reads one character after the other. It shares no code with the real one."""

import math
import re
import struct

from iotdb_cluster.apps.line_protocol.parser import PRECISIONS

INT64 = range(-(2**63), 2**63)


class Malformed(Exception):
    pass


class Reader:
    def __init__(self, text, at):
        self.text, self.at = text, at

    @property
    def next(self):
        return self.text[self.at : self.at + 1] or "\n"

    def skip(self, character):
        is_next = self.at < len(self.text) and self.next == character
        self.at += is_next
        return is_next

    def expect(self, character):
        if not self.skip(character):
            raise Malformed

    def skip_spaces(self):
        while self.skip(" "):
            pass

    def word(self, ends, escaped=""):
        """Read at least one character, up to one of `ends` or the end of the line."""
        word = ""
        while self.next not in ends + "\n":
            character, self.at = self.next, self.at + 1
            if character == "\\" and self.next in escaped:
                character, self.at = self.next, self.at + 1
            word += character
        if not word:
            raise Malformed
        return word

    def string(self):
        string = ""
        while not self.skip('"'):
            if self.at >= len(self.text):
                raise Malformed
            character, self.at = self.next, self.at + 1
            if character == "\\" and self.next in '"\\':
                character, self.at = self.next, self.at + 1
            string += character
        return string

    def line(self):
        """Return the measurement, the tags, each field as its name, its text and whether it is quoted, and the time."""
        begin = self.at
        self.skip_spaces()
        measurement, tags, fields, time = self.word(", ", ",= "), {}, [], None
        while self.skip(","):
            key = self.word(",= ", ",= ")
            self.expect("=")
            if key in tags:
                raise Malformed
            tags[key] = self.word(",= ", ",= ")
        self.expect(" ")
        self.skip_spaces()
        while not fields or self.skip(","):
            name = self.word(",= ", ",= ")
            self.expect("=")
            fields.append((name, self.string(), True) if self.skip('"') else (name, self.word('",= \r'), False))
        if self.skip(" "):
            self.skip_spaces()
            time = None if self.next in "\r\n" else self.word(" \r")
            self.skip_spaces()
        self.skip("\r")
        if self.next != "\n" or re.search("[\udc80-\udcff]", self.text[begin : self.at]):
            raise Malformed
        if time is not None and not (re.fullmatch("-?[0-9]+", time) and len(time) <= 30):
            raise Malformed
        return measurement, tags, fields, time


def value_of(text, cluster):
    """Return the type and the number of a value, or None for a gap. Raises `Malformed` or `OverflowError`."""
    if text in ("t", "T", "true", "True", "TRUE", "f", "F", "false", "False", "FALSE"):
        return "BOOLEAN", int(text[0] in "tT")
    if text == "NaN":
        return None
    if re.fullmatch(r"[+-]?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][+-]?[0-9]+)?|-?Infinity", text):
        if math.isinf(float(text)) and "Infinity" not in text:
            raise OverflowError
        return "DOUBLE", struct.unpack("q", struct.pack("d", float(text)))[0]
    if not re.fullmatch("-?[0-9]+[itn]|[0-9]+u", text):
        raise Malformed
    kind, number = "INT64", int(text[:-1])
    if text[-1] in "tn":
        kind, number = "TIMESTAMP", number * (1_000 if text[-1] == "t" else 1) // cluster.unit_ns
    if number not in INT64:
        raise OverflowError
    return kind, number


def time_ns_of(time, precision):
    if precision != "auto":
        return time * PRECISIONS[precision]
    return next((time * unit for unit in (10**9, 10**6, 10**3) if abs(time) * unit < 5 * 10**18), time)


def reference_of(body, precision, cluster):
    """Return the lines with values by number, the numbers of the lines with a refusal, and the count of all lines."""
    text, at = body.decode(errors="surrogateescape"), 0
    lines, refused, count = {}, set(), 0
    while at < len(text):
        number, reader = text.count("\n", 0, at) + 1, Reader(text, at)
        first_line = text[at:].partition("\n")[0]
        at += len(first_line) + 1
        if first_line.lstrip()[:1] in ("", "#"):
            continue
        count += 1
        try:
            measurement, tags, fields, time = reader.line()
            at, values = reader.at + 1, {}
            for name, value, is_quoted in fields:
                try:
                    if typed := ("TEXT", value) if is_quoted else value_of(value, cluster):
                        values[name] = typed
                except OverflowError:
                    refused.add(number)
            time_ns = None if time is None else time_ns_of(int(time), precision)
            if (time_ns or 0) not in INT64:
                raise Malformed
        except Malformed:
            refused.add(number)
            continue
        if values:
            lines[number] = measurement, tags, sorted(values.items()), time_ns
    return lines, refused, count
