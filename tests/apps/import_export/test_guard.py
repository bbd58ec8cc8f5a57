"""The guard against formulas, and the CSV that all commands and downloads share."""

import csv
import io

import pyarrow as pa
import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.apps.import_export.csv_output import csv_of, with_few_quotes
from iotdb_cluster.apps.import_export.guard import guarded, unguarded

SIGNS = tuple("=+-@\uff1d\uff0b\uff0d\uff20")
TEXTS = st.lists(st.text("'\";,\t\r\n a1" + "".join(SIGNS), min_size=1, max_size=6), min_size=1, max_size=40)


def written(texts, **options):
    table = pa.table({"n": range(len(texts)), "text": texts})
    return b"".join(csv_of(table.schema, iter([table]), **options))


def rows_of(data, separator=","):
    return list(csv.reader(io.StringIO(data.decode(), newline=""), delimiter=separator))[1:]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("\n=1+1", "'\n'=1+1"),
        ("\uff1d1+1", "'\uff1d1+1"),
        ("a;=1+1", "a;'=1+1"),
        ("ok\r=1+1", "ok\r'=1+1"),
        ("-1+1", "'-1+1"),
        ("-5\n", "'-5\n"),
        ("-007", "'-007"),
    ],
)
def test_a_formula_gets_an_apostrophe(text, expected):
    assert [["0", expected]] == rows_of(written([text], guard=True))


@pytest.mark.parametrize("text", ["-3", "-4.90", "-1.5e-07", "a;b", "a\r\nb", "x=1", "it's"])
def test_numbers_and_ordinary_strings_stay(text):
    assert [["0", text]] == rows_of(written([text], guard=True))


@given(TEXTS)
def test_the_guard_can_be_undone(texts):
    assert texts == unguarded(guarded(pa.table({"text": texts}))["text"]).to_pylist()


@given(TEXTS, st.sampled_from(",;\t"))
def test_no_separator_makes_a_cell_begin_with_a_formula(texts, separator):
    cells = [cell for row in rows_of(written(texts, guard=True), separator) for cell in row]
    assert [] == [cell for cell in cells if cell.startswith(SIGNS) and not cell[1:].isdigit()]


@given(TEXTS)
def test_fewer_quotes_change_no_string(texts):
    assert texts == [text for _, text in rows_of(with_few_quotes(written(texts)))]
