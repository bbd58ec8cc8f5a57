"""Text after a closing quote is never stored with some of its quotes missing."""

import csv

import pytest

from iotdb_cluster.errors import ValueRefused

A, B, C = (f"2024-03-14 10:{minute}0" for minute in range(3))


@pytest.mark.parametrize("separator", [",", ";", "\t", "|", ", "])
@pytest.mark.parametrize("cell", ['"valve "B" open"', '"3/4" pipe', '""x', '"two\nlines"!'])
def test_text_after_a_closing_quote_is_a_bad_row(read, tmp_path, separator, cell):
    rows = [("time", "n", "x"), (A, "1", '"good"'), (B, "2", cell), (C, "3", '5" pipe')]
    text = "".join(separator.join(row) + "\n" for row in rows)
    with pytest.raises(ValueRefused, match=r"line 3, column 'x': .* does not end with its closing quote\. Double"):
        read(text)
    assert {"n": [1, 3], "x": ["good", '5" pipe']} == read(text, bad_rows=tmp_path / "bad.csv").values
    with (tmp_path / "bad.csv").open(newline="") as file:
        assert cell == list(csv.reader(file))[1][-1].strip()


def test_the_form_of_the_old_tool_has_the_rule_too(read):
    with pytest.raises(ValueRefused, match=r"line 2, column 'root\.p\.x': .* closing quote"):
        read('Time,root.p.x\n1,"3/4" pipe\n', form="tool")


def test_blanks_after_a_closing_quote_are_no_text(read):
    assert {"x": [1.5], "y": [2.5]} == read(f'time,x,y\n{A},"1.5" ,"2.5"\t\n').values


def test_a_skipped_column_may_have_stray_quotes_unless_they_swallow_a_row(read):
    assert {"n": [1, 2]} == read(f'time,x,n\n{A},"a" b,1\n{B},c,2\n', skip_columns=["x"]).values
    with pytest.raises(ValueRefused, match="line 2, column 'x'"):
        read(f'time,x,n\n{A},"a,1\n{B},"c",2\n{C},d,3\n', skip_columns=["x"])


def test_a_comment_with_stray_quotes_is_left_out_and_a_heading_is_a_doubt(read):
    text = f'time,"x" (bar)\n{A},1\n"Pump 2" was off\n{B},2\n'
    with pytest.raises(ValueRefused, match=r'the heading "x" \(bar\) has text after its closing quote. Pass --names'):
        read(text)
    assert {"x": [1, 2]} == read(text, names=["time", "x"]).values
