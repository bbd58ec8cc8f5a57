"""The CSV of IoTDB's export tool keeps every value, and usual CSV with its headings stays usual CSV."""

import csv
import io
import math
from itertools import product

import pytest

from iotdb_cluster.apps.import_export.importer.sources import csv_table
from iotdb_cluster.errors import ValueRefused

STRINGS = [
    'valve "B" open', '3/4" pipe', '{"state":"run","n":1}', "two\nlines\r", "a,b", "C:\\new\\", "\\c", "", " pad ",
    "007", "'=1", "null", 'say ""hi""', '"', '",', '\\"', "root.a,b", "Größe",
]  # fmt: skip
ALPHABET = ['"', ",", "\\", "\n", "n", "c"]


def exported(text):
    """A string as the tool writes it."""
    cell = text if text.startswith("root.") else f'"{text}"'
    return cell.replace("\\", "\\\\").replace(",", "\\,").replace("\n", "\\n").replace("\r", "\\r")


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
@pytest.mark.parametrize("type_name", ["", "(TEXT)"])
def test_strings_are_kept(read, type_name, line_end):
    rows = [f"{at},{exported(text)},{exported(text)}" for at, text in enumerate(STRINGS, 1)]
    store = read(line_end.join([f"Time,root.p.x{type_name},root.p.y{type_name}", *rows, ""]))
    assert ({"x": STRINGS, "y": STRINGS}, False) == (store.values, "--form" in store.notes)


def test_all_short_strings_of_special_characters_are_kept(read, monkeypatch):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 10_000)
    texts = ["".join(each) for length in range(5) for each in product(ALPHABET, repeat=length)]
    rows = [f"{at},{exported(text)},{exported(text)}\n" for at, text in enumerate(texts, 1)]
    assert {"x": texts, "y": texts} == read("Time,root.p.x,root.p.y\n" + "".join(rows)).values


@pytest.mark.parametrize("text", [each for each in STRINGS if each != 'say ""hi""'])
def test_one_string_is_enough_to_find_the_form(read, text):
    assert {"x": [text]} == read(f"Time,root.p.x\n1,{exported(text)}\n").values


@pytest.mark.parametrize("has_types", [False, True])
def test_other_types_are_kept(read, has_types):
    types = {"day": "DATE", "raw": "BLOB", "n": "DOUBLE", "lost": "DOUBLE", "hex": "TEXT", "a,b": "DOUBLE"}
    names = ["`a\\,b`" if name == "a,b" else name for name in types]
    headings = [f"root.p.{name}" + f"({kind})" * has_types for name, kind in zip(names, types.values(), strict=True)]
    rows = ["-5,,,1.0E300,,,1.5", '5,2024-02-29,0x0aff,NaN,NaN,"0x0aff",', "6,2024-03-01,0x,-Infinity,,null,"]
    store = read("\n".join([",".join(["Time", *headings]), *rows]))
    values = {name: ["NaN" if repr(each) == "nan" else each for each in found] for name, found in store.values.items()}
    assert ([-5, 5, 6], list(types.values())) == (store.times, list(store.types.values()))
    assert [[20240229, 20240301], [b"\n\xff", b""], [1e300, "NaN", -math.inf], ["NaN"], ["0x0aff"], [1.5]] == list(
        values.values()
    )


def test_nan_can_be_made_a_gap(read):
    for options in ({"no_value": ["nan"]}, {"form": "plain"}):
        assert {"x": [1.5]} == read("Time,root.p.x\n1,NaN\n2,1.5\n", **options).values


def test_rows_of_devices_are_kept(read):
    text = 'Time,Device,note(TEXT)\n1,root.p.`a\\,b`,"say "hi""\n1,root.p.c,""\n'
    assert [['say "hi"'], [""]] == list(read(text, prefix="").values.values())


def test_a_file_for_earlier_tools_has_escaped_quotes_and_plain_commas(read):
    text = 'Time,root.p.x,root.p.y\n1,hello,2\n2,"hello, \\"world\\"",3\n'
    assert {"x": ["hello", 'hello, "world"'], "y": [2, 3]} == read(text).values


@pytest.mark.parametrize("text", ['say "hi"', '"', "a,b", "two\nlines", "C:\\new", "C:\\new, old", 'a",b', "\\\\pc\\x"])
def test_usual_csv_with_the_same_headings_stays_usual(read, text):
    out = io.StringIO()
    csv.writer(out).writerows([("Time", "root.p.x"), (1, text), (2, "word")])
    fits_both_forms = text in ('say "hi"', '"', 'a",b')
    assert {"x": [text, "word"]} == read(out.getvalue(), form="plain" * fits_both_forms).values


def test_doubled_quotes_alone_fit_both_forms_and_are_a_doubt(read):
    text = 'Time,root.p.x\n1,"a ""b"" c"\n'
    with pytest.raises(ValueRefused, match="--form 'iotdb'.* --form 'plain'"):
        read(text)
    assert ['a "b" c'] == read(text, form="plain").values["x"]
    assert ['a ""b"" c'] == read(text, form="iotdb").values["x"]


def test_a_row_that_is_cut_off_is_a_bad_row_with_its_line(read, tmp_path):
    text = 'Time,root.p.x\n1,"a\\nb\\,c"\n2,"d\\,e"\n3,"cut o'
    with pytest.raises(ValueRefused, match=r"line 4, column 'root\.p\.x': \"cut o does not end with its closing quote"):
        read(text)
    assert {"x": ["a\nb,c", "d,e"]} == read(text, bad_rows=tmp_path / "bad.csv").values


def test_the_file_of_a_logger_with_the_same_first_headings_stays_usual(read):
    text = "Time,Device,x\n,,bar\n2024-03-14 10:00,a,NaN\n2024-03-14 10:00,b,1.5\n2024-03-14 10:10,a,2.5\n"
    for lines in (text, text.replace(",,bar\n", "")):
        assert {"a.x": [2.5], "b.x": [1.5]} == read(lines, device_columns=["Device"]).values


@pytest.mark.parametrize("cell", ["45351", "2023-02-29", "20241301"])
def test_a_date_must_exist(read, cell):
    with pytest.raises(ValueRefused, match=f"line 3, .* '{cell}' is not of type DATE"):
        read(f"Time,root.p.day(DATE)\n1,2024-02-29\n2,{cell}\n")


@pytest.mark.parametrize("headings", ["Time,root.p.x(TEXT)", "Time,Device,x(TEXT)", "Time,Device,x"])
def test_an_export_without_rows_needs_no_prefix(read, headings):
    assert {} == read(f"{headings}\n", prefix="").values
