"""The limit on the fields and tags of a line."""

from unittest.mock import Mock

import pytest

from iotdb_cluster.apps.line_protocol import parser
from iotdb_cluster.apps.line_protocol.parser import parse
from iotdb_cluster.types.write_limits import ROW_FIELDS_MAX


def pairs(count, value="1"):
    return ",".join(f"k{number}={value}" for number in range(count))


def widths_and_refusals(line):
    """Parse a line between two others. Return the number of values and the refusals, both by line number."""
    widths, refused = {}, {}
    for batch in parse(f"m a=1 1\n{line}\nm a=2 3\n".encode(), "ms", 0):
        rows = batch.rows
        widths |= zip(batch.line_numbers, rows.shapes.widths[rows.shape_of].tolist(), strict=True)
        refused |= batch.refused
    return widths, refused


@pytest.mark.parametrize("form", ["m {} 2", "m {}", 'm s="text",{} 2', "m\\ n {} 2"])
def test_a_line_with_too_many_fields_is_refused_alone(form):
    widths, refused = widths_and_refusals(form.format(pairs(ROW_FIELDS_MAX + 1)))
    assert widths == {1: 1, 3: 1}
    assert "has more than 100000 fields" in refused[2]


def test_no_regular_expression_reads_a_long_string_without_escapes(monkeypatch):
    for name in ("_REST_OF_STRING", "_NOT_UTF8"):
        monkeypatch.setattr(parser, name, Mock(spec=[]))
    assert ({1: 1, 2: 2, 3: 1}, {}) == widths_and_refusals(f'm s="{"ä" * ROW_FIELDS_MAX}",v=1 2')


def test_line_breaks_in_strings_do_not_hide_fields():
    half = pairs(ROW_FIELDS_MAX // 2 + 1)
    _, refused = widths_and_refusals(f'm {half},s="\n",{half.replace("k", "j")} 2')
    assert "has more than 100000 fields" in refused[2]


def test_a_line_with_too_many_tags_is_refused_alone():
    widths, refused = widths_and_refusals(f"m,{pairs(ROW_FIELDS_MAX + 1)} a=1 2")
    assert widths == {1: 1, 3: 1}
    assert "has more than 100000 tags" in refused[2]


def test_a_line_at_the_limit_passes():
    assert widths_and_refusals(f"m,t=1 {pairs(ROW_FIELDS_MAX)} 2") == ({1: 1, 2: ROW_FIELDS_MAX, 3: 1}, {})


def test_equals_signs_in_a_string_are_not_fields():
    assert widths_and_refusals(f'm s="{pairs(ROW_FIELDS_MAX + 1)}" 2') == ({1: 1, 2: 1, 3: 1}, {})
