"""Headers, separators, encodings and bad rows of text files."""

import pytest

from iotdb_cluster.apps.import_export.importer.layout import ImportOptions, parse_types
from iotdb_cluster.apps.import_export.importer.sources import csv_table
from iotdb_cluster.errors import RequestError, ValueRefused
from tests.apps.import_export.rig import steps

A, B = "2024-03-14 10:00", "2024-03-14 10:10"
ROWS = f"{A},20.5,44\n{B},20.75,45\n"
PLAIN = f"time,temp,rh\n{ROWS}"
HEADER = "Logger 7\ntime,temp,rh\n,°C,%\n"
VALUES = {"temp": [20.5, 20.75], "rh": [44, 45]}

SAME_TABLE = {
    "title": f"Hall 1, export of the logger\n\n{PLAIN}",
    "title padded by a spreadsheet": f"Hall 1,,\n,,\n{PLAIN},,\n,,\n",
    "keys and values above": f"Serial,4711\nTime zone,UTC\nStart,{A}\nEnd,{B}\nInterval,600\n{PLAIN}",
    "padded keys and values": f"Serial,4711,\nStart time,{A},\n{PLAIN}",
    "a date as the title": f"2024-03-15\n{PLAIN}",
    "a quote in the title": f'Pipe 5"\n{PLAIN}',
    "comments": f"# made by a logger\n{PLAIN.replace(B, f'# battery changed, 2 cells{chr(10)}{B}')}// end\n",
    "names in a comment": f"# time,temp,rh\n{ROWS}",
    "names in a comment between blanks": f"# date time temp rh\n{ROWS.replace(',', ' ')}",
    "a comment below the names": f"time,temp,rh\n# hall 1, north wall, logger B\n{ROWS}",
    "units": f"time,temp,rh\nyyyy-mm-dd hh:mm,[°C],[%]\n{ROWS}",
    "units without a word for time": f"When,temp,rh\nUTC,°C,%RH\n{ROWS}",
    "the types of RDB": f"time,temp,rh\n20d,14n,14n\n{ROWS}",
    "a rule below the names": f"time,temp,rh\n----,----,--\n{ROWS}",
    "the whole header again": f"{HEADER}{A},20.5,44\n\ufeff{HEADER}{B},20.75,45\n",
    "a closing line": f"{PLAIN}End of report\n\x1a",
    "separators after the rows only": f"time,temp,rh\n{A},20.5,44,\n{B},20.75,45,\n",
    "a separator after the names only": f"time,temp,rh,\n{ROWS}",
    "a separator after some rows": f"time,temp,rh\n{A},20.5,44,,\n{B},20.75,45\n",
    "an empty first column": "".join(f",{line}\n" for line in PLAIN.splitlines()),
    "blanks after separators": PLAIN.replace(",", ", "),
    "quotes after blanks": f'"time", "temp", "rh"\n"{A}", "20.5", "44"\n"{B}", "20.75", "45"\n',
    "a line of blanks": PLAIN.replace(f"\n{B}", f"\n   \n{B}"),
    "columns between blanks": f"date        time   temp   rh\n{A}  20.5   44 \n  {B}  20.75  45\n",
    "bars": PLAIN.replace(",", "|"),
    "semicolons and decimal commas": PLAIN.replace(",", ";").replace(".", ","),
    "Windows": ("\ufeff" + PLAIN.replace("\n", "\r\n\r\n")).encode(),
    "old Macs": PLAIN.replace("\n", "\r"),
    "UTF-16": PLAIN.encode("utf-16"),
    "UTF-32": PLAIN.encode("utf-32"),
}


@pytest.mark.parametrize("form", SAME_TABLE)
def test_a_table_gives_the_same_points_in_each_form(read, form):
    store = read(SAME_TABLE[form])
    assert (steps(A, 2), VALUES) == (store.times, store.values)


@pytest.mark.parametrize(
    ("text", "options"),
    [
        (f"time,a,b\n{PLAIN}time,a,b\n", {"header_line": 2}),
        (f"time,a,b\n{A},1,2\n{PLAIN}", {"skip_lines": "2"}),
        (f"time,temp,rh\n0,0,0\n{ROWS}Sum,41.25,89\nMean,20.6,44.5\n", {"skip_lines": "2-2,5-"}),
        (f"Zeit,T,F\n{ROWS}", {"names": ["time", "temp", "rh"]}),
        (PLAIN.replace(",", "^"), {"separator": "^"}),
        (f"x,time,temp,,rh\n1,{A},20.5,a,44\n2,{B},20.75,b,45\n", {"skip_columns": ["x", "4"]}),
    ],
)
def test_options_override_what_is_found(read, text, options):
    assert VALUES == read(text, **options).values


def test_a_date_above_the_names_may_stand_in_the_column_of_the_times(read):
    assert {"temp": [20.5]} == read(f"Serial,4711\nExported,{B}\ntemp,time\n20.5,{A}\n").values


@pytest.mark.parametrize(
    "text",
    [
        f"# hall 1, north wall, logger B\n{ROWS}",
        f"Exported,by anna,2024-03-15\n{ROWS}",
        f"Logger:,hall,north\n{ROWS}",
        f"Serial,A4711\n{ROWS}",
        *(
            f"{title}\n{ROWS.replace(',', ' ')}"
            for title in ("[Data of channel one]", "*** Measured values ***", "Range = twenty m", "# made by a logger")
        ),
    ],
)
def test_a_comment_or_a_title_never_becomes_the_names(read, text):
    with pytest.raises(ValueRefused, match="columns are missing above line 2"):
        read(text)


def test_equal_headings_are_numbered_with_names_that_are_free(read):
    text = f"time,a,a,a_2,a\n{A},1,2,3,4\n"
    store = read(text)
    assert {"a": [1], "a_3": [2], "a_2": [3], "a_4": [4]} == store.values
    assert "equal headings are numbered: a_3, a_4" in store.notes
    assert {"a": [1], "a_2": [3], "a_4": [4]} == read(text, skip_columns=["a_3"]).values


def test_a_buoy_has_its_time_in_five_columns_and_its_units_in_a_comment(read):
    store = read("#YY  MM DD hh mm WSPD\n#yr  mo dy hr mn m/s\n2024 03 14 10 00  5.0\n2024 03 14 10 10  5.5\n")
    assert (steps(A, 2), {"WSPD": [5, 5.5]}) == (store.times, store.values)


def test_a_late_letter_of_another_encoding_stops_the_import(read):
    rows = "".join(f"{1_700_000_000 + n};{'ä' * 500}\n" for n in range(1_200))
    with pytest.raises(ValueRefused, match=r"line 1202: is not UTF-8.* --encoding 'cp1252' \(läuft\)"):
        read(f"time;state\n{rows}".encode() + "1800000000;läuft\n".encode("cp1252"))


@pytest.mark.parametrize(
    ("heading", "encoding"),
    [("Öl", "cp1252"), ("Čas", "cp1250"), ("Вес", "cp1251"), ("温度", "gb18030"), ("温度", "shift_jis")],
)
def test_no_encoding_is_guessed(read, heading, encoding):
    text = f"time,{heading}\n{A},20.5\n".encode(encoding)
    with pytest.raises(ValueRefused, match=rf"line 1: is not UTF-8.* --encoding '{encoding}' \({heading}\)"):
        read(text)
    assert {heading: [20.5]} == read(text, encoding=encoding).values


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be"])
def test_utf_16_without_a_mark_needs_its_name(read, encoding):
    with pytest.raises(ValueRefused, match=f"--encoding '{encoding}'"):
        read(PLAIN.encode(encoding))
    assert VALUES == read(PLAIN.encode(encoding), encoding=encoding).values


def test_a_byte_order_mark_counts_more_than_the_option(read):
    assert {"Öl": [1]} == read(f"time,Öl\n{A},1\n".encode("utf-8-sig"), encoding="cp1252").values


def test_quoted_strings_may_hold_separators_quotes_and_lines(read, monkeypatch):
    texts = ["a,b", 'say "hi"', "two\nlines", '5" pipe', "end"]
    cells = ['"a,b"', '"say ""hi"""', '"two\nlines"', '5" pipe', "", "end"]
    text = "time,root.p.x\n" + "".join(f"{n},{cells[n % 6]}\n" for n in range(18))
    for size in (7, 64, 1_000_000):
        monkeypatch.setattr(csv_table, "PIECE_BYTES", size)
        assert {"x": texts * 3} == read(text).values


def test_a_long_string_may_consist_of_other_separators(read):
    assert {"x": [";" * 200_000]} == read(f'time,x\n{A},"{";" * 200_000}"\n').values


def test_backslashes_are_escapes_only_in_the_files_of_iotdb(read):
    head = "Time,root.p.x(TEXT)\n"
    assert ['say "hi", you'] == read(head + '1,"say \\"hi\\"\\, you"\n').values["x"]
    assert ["\\\\server\\share", "C:\\"] == read(head + '1,"\\\\server\\share"\n2,"C:\\"\n').values["x"]
    assert ["a\\\\b"] == read(head + '1,"a\\\\b"\n', form="plain").values["x"]


def test_the_rows_show_the_separator_if_the_names_have_another(read):
    assert {"Flow": [49, 48]} == read(f"Date; Time; Flow;\n{A} 49\n{B} 48\n").values


def test_a_heading_may_have_a_type_or_several_lines(read):
    store = read(f'time,x(FLOAT),y:INT32,z (bar),"flow\n[l/s]"\n{A},1,2,3,4\n')
    assert {"x": "FLOAT", "y": "INT32", "z (bar)": "DOUBLE", "flow [l/s]": "DOUBLE"} == store.types


def test_types_are_given_by_name():
    assert {"a": "INT32", "root.x.b": "TEXT"} == ImportOptions(types=parse_types("a=INT32, root.x.b=text")).types
    with pytest.raises(ValueRefused, match="'a=INT' is not name=TYPE with a TYPE out of BOOLEAN, INT32"):
        ImportOptions(types=parse_types("a=INT"))


@pytest.mark.parametrize(
    "given", [{"nothing": 1}, {"prefix": 5}, {"names": "a"}, {"names": [1]}, {"types": {"a": 1}}, {"header_line": True}]
)
def test_options_from_json_are_checked(given):
    with pytest.raises(ValueRefused, match="option"):
        ImportOptions.from_json(given)


@pytest.mark.parametrize(
    ("text", "options", "expected"),
    [
        ("", {}, "a line must name the time and at least one series: it is empty"),
        ("time\n", {}, "a line must name the time and at least one series: 'time'"),
        ("time,a\n", {"prefix": ""}, "column 'a' is not the path of a series, such as .*. Pass --prefix"),
        ("time,root.x..a\n", {}, "column 'root.x..a' cannot be the name of a series: "),
        ("time,root.p.a,root.p.a\n", {}, "two columns are the series 'root.p.a'; pass --skip-column 3"),
        ("time,a,root.p.a\n", {}, "two columns are the series 'root.p.a'"),
        ("time,a\n", {"prefix": "plant"}, "does not begin with 'root'"),
        ("time,m,a\n1,root.x.d,1\n1,d,1\n", {"device_columns": ["m"], "prefix": ""}, "line 3: 'd' .* Pass --prefix"),
        ("time,m,a\n", {"device_columns": ["M"]}, "--device-column: .* has no column 'M'; it has time, m"),
        ("time,a\n", {"types": {"b": "TEXT"}}, "--types: .* has no column 'b'; it has a"),
        (f"{PLAIN}{A},2,3,4\n", {}, "line 4: 4 cells, but 3 columns"),
        (f"{PLAIN}{A}\n", {}, "line 4: 1 cell, but 3 columns"),
        (f"{PLAIN}{A};2;3\n", {}, "line 4: 1 cell, but 3 columns"),
        (f"{PLAIN}\nSum,3,4\n", {}, "line 5, column 'time': 'Sum' is not a time, such as .*--time-format"),
        (f"{PLAIN}#VALUE!,3,4\n", {}, "line 4, column 'time': '#VALUE!' is not a time"),
        (f"time,temp,rh\n,3,4\n{ROWS}", {}, "line 2: it has no time"),
        (f"time,,rh\n{ROWS}", {}, "line 2, column 2 has a value but no name; pass --names or --skip-column 2"),
        (f"time,a(INT32)\n{A},2147483648\n", {}, "line 2, column .*: '2147483648' is not of type INT32"),
        (f"time,a(BOOLEAN)\n{A},maybe\n", {}, "'maybe' is not of type BOOLEAN"),
        (f"m,time,a\n,{A},1\n", {"device_columns": ["m"]}, "line 2: it has no device"),
        (f'time,a\n{A},"a\n{B},b\n', {}, "line 2: a text in quotes begins here and does not end"),
        (f"{PLAIN}\x1b[2J,3,4\n", {}, r"'\\x1b\[2J' is not a time"),
        (b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR\0\0\1\0", {}, "is none of CSV, JSON, line protocol"),
        pytest.param("time" + "," * 100_000, {}, "has more than 100,000 columns", id="too wide"),
        (PLAIN, {"encoding": "nothing"}, "--encoding nothing: there is none of that name"),
        (PLAIN, {"skip_lines": "some"}, "--skip-lines some: pass a number"),
    ],
)
def test_what_cannot_be_read_is_named(read, text, options, expected):
    with pytest.raises(RequestError, match=expected):
        read(text, **options)


@pytest.mark.parametrize("size", [5, 1_000])
def test_bad_rows_are_set_aside_one_by_one(read, tmp_path, monkeypatch, size):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", size)
    text = 'time,root.p.x(INT32),t\n1,1,ä\n2,two,b\n3,3\nx,4,d\n5,5,"e\n6,6,f\n7,7,'.encode() + b"gr\xfcn"
    store = read(text, encoding="utf-8", bad_rows=tmp_path / "bad.csv")
    assert ([1, 6], [3, 4, 5, 6, 8]) == (store.times, sorted(line for line, _ in store.bad))
    assert "column 't': 'gr\\udcfcn' is not UTF-8" in dict(store.bad)[8]
