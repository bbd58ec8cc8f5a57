"""What `iotdb-cluster import` makes of a CSV file: separators, types, gaps, devices, and what it refuses."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

import pytest

from iotdb_cluster.errors import RequestError
from iotdb_cluster.files import csv_text
from iotdb_cluster.files.columns import TIME, ImportOptions, parse_types
from iotdb_cluster.files.csv_file import CsvFile
from iotdb_cluster.files.input_file import Survey
from iotdb_cluster.types.schema import DataType

DAY_MS = 86_400_000

Read = Callable[..., tuple[CsvFile, Survey, dict[str, list[Any]]]]


@pytest.fixture
def read(tmp_path: Path) -> Read:
    """Reads a text as a file with these options: the file, what the survey found, and all columns."""

    def run(text: str | bytes, **options: Any) -> tuple[CsvFile, Survey, dict[str, list[Any]]]:
        path = tmp_path / "some.csv"
        path.write_bytes(text.encode() if isinstance(text, str) else text)
        file = CsvFile(path, ImportOptions(**options), ZoneInfo("Europe/Berlin"))
        survey = file.survey(lambda done: None, skip_bad=False)
        for each in file.columns.measured:
            known = (each.given, survey.types[each.heading], DataType.TEXT)
            file.types[each.heading] = next(kind for kind in known if kind is not None)
        columns: dict[str, list[Any]] = {}
        for part in file.parts(None, None):
            for name in part.table.column_names:
                columns.setdefault(name, []).extend(part.table.column(name).to_pylist())
        return file, survey, columns

    return run


def names_of(types: Sequence[DataType | None]) -> list[str | None]:
    return [None if each is None else each.name for each in types]


# -- types -------------------------------------------------------------------------------------------------------------


def test_a_type_follows_from_the_whole_file(read: Read, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(csv_text, "PIECE_BYTES", 1_000)
    rows = "".join(
        f"{n},{n},{n if n < 1_500 else n + 0.5},{'true' if n % 2 else 'false'},{n} s\n" for n in range(2_000)
    )
    _, survey, columns = read("time,whole,late,yes,text\n" + rows, prefix="root.a.d")
    assert ["INT64", "DOUBLE", "BOOLEAN", "TEXT"] == names_of(list(survey.types.values()))
    assert [1499.0, 1500.5] == columns["root.a.d.late"][1499:1501]
    assert {} == survey.odd


@pytest.mark.parametrize("mark", ["", "n/a", "NA", "#N/A", "null", "NULL", "None", "-", "--", "NaN", "nan", " ", "?"])
def test_a_mark_for_no_value_is_a_gap_among_numbers(read: Read, mark: str) -> None:
    _, survey, columns = read(f"time,root.a.d.x,root.a.d.y\n1,1,1.5\n2,{mark},{mark}\n3,3,\n")
    assert ["INT64", "DOUBLE"] == names_of(list(survey.types.values()))
    assert ([1, None, 3], [1.5, None, None]) == (columns["root.a.d.x"], columns["root.a.d.y"])


def test_in_a_column_of_text_only_an_empty_cell_is_a_gap(read: Read) -> None:
    _, _, columns = read("time,root.a.d.x\n1,one\n2,-\n3,none\n4,\n")
    assert ["one", "-", "none", None] == columns["root.a.d.x"]


def test_a_column_without_values_has_no_type(read: Read) -> None:
    _, survey, _ = read("time,root.a.d.x,root.a.d.y\n1,,-\n2,,\n")
    assert [None, None] == names_of(list(survey.types.values()))


def test_more_marks_can_be_named(read: Read) -> None:
    _, survey, columns = read("time,root.a.d.x\n1,1\n2,-9999\n3,Fehler\n", no_value=("-9999", "fehler"))
    assert (["INT64"], [1, None, None]) == (names_of(list(survey.types.values())), columns["root.a.d.x"])


def test_what_made_a_column_of_numbers_text_is_told(read: Read, monkeypatch: pytest.MonkeyPatch) -> None:
    _, survey, _ = read("time,root.a.d.x,root.a.d.note\n1,1,a\n2,2,b\n3,n.v.,5\n4,off,c\n5,5,d\n")
    assert {"root.a.d.x": (4, "n.v.")} == survey.odd
    monkeypatch.setattr(csv_text, "PIECE_BYTES", 20)
    _, survey, _ = read("time,root.a.d.x\n" + "".join(f"{n},{n}\n" for n in range(50)) + "50,later\n51,52\n")
    assert {"root.a.d.x": (52, "later")} == survey.odd


def test_a_heading_may_say_the_type_and_units_are_none(read: Read) -> None:
    text = "time,root.a.d.x(FLOAT),root.a.d.y:INT32,root.a.d.z (bar)\n1,1,2,3\n"
    file, _, columns = read(text)
    assert ["FLOAT", "INT32", None] == names_of([each.given for each in file.columns.measured])
    assert [TIME, "root.a.d.x", "root.a.d.y", "root.a.d.z (bar)"] == list(columns)


def test_types_are_given_by_name() -> None:
    expected = {"a": DataType.INT32, "root.x.b": DataType.TEXT}
    assert expected == parse_types("a=INT32, root.x.b=text")
    with pytest.raises(RequestError, match="'a=INT' is not name=TYPE with a TYPE out of BOOLEAN, INT32"):
        parse_types("a=INT")


# -- how people write CSV ----------------------------------------------------------------------------------------------


@pytest.mark.parametrize("separator", [";", "\t", "|"])
def test_other_separators_come_with_a_decimal_comma(read: Read, separator: str) -> None:
    rows = [["Zeit", "Öldruck, innen", "n"], ["01.02.2024 10:00", "20,5", "1"], ["01.02.2024 10:01", "-1,25e3", "2"]]
    file, survey, columns = read("".join(separator.join(row) + "\n" for row in rows), prefix="root.a.d")
    assert ["DOUBLE", "INT64"] == names_of(list(survey.types.values()))
    assert [20.5, -1250.0] == columns["root.a.d.Öldruck, innen"]
    assert "separated by" in file.form


def test_a_comma_beside_a_point_is_no_decimal_comma(read: Read) -> None:
    _, survey, _ = read("time;x;y\n1;1.234;1,5\n2;2;2.5\n3;1,5;3,5\n", prefix="root.a.d")
    assert ["TEXT", "TEXT"] == names_of(list(survey.types.values()))
    assert {"x": (4, "1,5"), "y": (3, "2.5")} == survey.odd


def test_quoted_texts_may_hold_separators_quotes_and_lines(read: Read, monkeypatch: pytest.MonkeyPatch) -> None:
    texts = ["a,b", 'say "hi"', "two\nlines", '5" pipe', "", "end"]
    cells = ['"a,b"', '"say ""hi"""', '"two\nlines"', '5" pipe', "", "end"]
    text = "time,root.a.d.x\n" + "".join(f"{n},{cells[n % 6]}\n" for n in range(60))
    for size in (7, 64, 1_000_000):
        monkeypatch.setattr(csv_text, "PIECE_BYTES", size)
        _, _, columns = read(text)
        assert (list(range(60)), [each or None for each in texts] * 10) == tuple(columns.values())


def test_windows_line_ends_a_byte_order_mark_and_empty_lines_do_no_harm(read: Read) -> None:
    _, _, columns = read(b'\xef\xbb\xbf"time",root.a.d.x\r\n\r\n1,1\r\n\r\n2,2\r\n\r\n')
    assert [[1, 2], [1, 2]] == list(columns.values())


def test_quoted_numbers_with_a_decimal_comma_are_numbers_unless_the_comma_may_separate_thousands(read: Read) -> None:
    _, _, columns = read(b'time,root.a.d.x,root.a.d.y\n1,"21,5",7\n2,"1,125","3,25"\n3,22,8\n')
    assert [[1, 2, 3], [21.5, 1.125, 22], [7, 3.25, 8]] == list(columns.values())
    _, _, columns = read(b'time,root.a.d.x\n1,"1,125"\n')
    assert ["1,125"] == columns["root.a.d.x"]


def test_line_ends_of_old_macs_are_refused_with_the_way_out(read: Read) -> None:
    with pytest.raises(RequestError, match='CR alone; "tr '):
        read(b"time,x\r1,1\r2,2\r")


def test_a_file_of_excel_on_windows_is_read_with_its_encoding(read: Read) -> None:
    text = "Zeit;Öldruck;Zustand\n1;2,5;läuft\n".encode("cp1252")
    with pytest.raises(RequestError, match="is not UTF-8: 'Zeit;.*say --encoding cp1252"):
        read(text, prefix="root.a.d")
    _, _, columns = read(text, prefix="root.a.d", encoding="cp1252")
    assert {"root.a.d.Öldruck": [2.5], "root.a.d.Zustand": ["läuft"]}.items() <= columns.items()
    with pytest.raises(RequestError, match="is UTF-16; 'iconv"):
        read("time,x\n1,1\n".encode("utf-16"))


# -- columns and series ------------------------------------------------------------------------------------------------


def test_a_column_may_name_the_device_of_each_row(read: Read) -> None:
    text = "Maschine,Zeit,Temp (°C)\npress-1,1,20.5\npress-2,1,21\npress-1,2,22\n"
    file, survey, columns = read(text, device_column="Maschine", prefix="root.plant")
    assert (1, (1,), ["Temp (°C)"]) == (1, file.columns.times, [each.measurement for each in file.columns.measured])
    assert ["press-1", "press-2"] == list(survey.devices)
    assert ["press-1", "press-2", "press-1"] == columns["Maschine"]


def test_a_date_and_a_time_of_day_belong_together(read: Read) -> None:
    _, _, columns = read("Datum;Uhrzeit;x\n01.02.2024;10:00:30;1\n", prefix="root.a.d")
    assert [1_706_778_030_000] == columns[TIME]
    _, _, columns = read("x,when\n1,1970-01-02\n", prefix="root.a.d", time_columns=("when",))
    assert [DAY_MS - 3_600_000] == columns[TIME]


def test_rows_that_would_overwrite_each_other_are_counted(read: Read) -> None:
    rows = "".join(f"{n // 5},m{n % 5},{n}\n" for n in range(50))
    assert 40 == read("time,machine,x\n" + rows, prefix="root.a.d")[1].repeated
    assert 0 == read("time,machine,x\n" + rows, prefix="root.a", device_column="machine")[1].repeated


@pytest.mark.parametrize(
    ("text", "options", "expected"),
    [
        ("", {}, "the first line must name the time and at least one series"),
        ("time\n", {}, "the first line must name the time and at least one series"),
        ("time,a\n", {}, "column 'a' is not the path of a series, such as root.plant.press.temperature. Say --prefix"),
        ("time,root.x..a\n", {}, "column 'root.x..a' cannot be the name of a series: "),
        ("time,a,a\n", {"prefix": "root.x"}, "two columns are called 'a'"),
        ("time,a,root.x.a\n", {"prefix": "root.x"}, "two columns are the series 'root.x.a'"),
        ("time,a\n", {"prefix": "plant"}, "does not begin with 'root'"),
        (
            "time,m,a\n1,root.x.d,1\n1,d,1\n",
            {"device_column": "m"},
            "line 3, .* 'd' is not a whole path, .* Say --prefix",
        ),
        (
            "time,m,a\n",
            {"device_column": "M", "prefix": "root.x"},
            "--device-column: .* has no column 'M'; it has time, m",
        ),
        ("time,a\n", {"prefix": "root.x", "types": {"b": DataType.TEXT}}, "--types: .* has no column 'b'; it has a"),
        ("time,root.x.d.a\n1,2,3\n", {}, "line 2: 3 cells, but 2 columns"),
        ("time,root.x.d.a\n\n1,2\nx,3\n", {}, "line 4, column 'time': 'x' is not a time, such as 2024-02-01 10:00"),
        ("time,root.x.d.a\n1,2\n,3\n", {}, "line 3, it has no time"),
        ("time,root.x.d.a\n3/4/2024,3\n", {}, "'3/4/2024' does not say whether the day or the month comes first"),
        ("time,root.x.d.a(INT32)\n1,2147483648\n", {}, "line 2, column .*: '2147483648' is not of type INT32"),
        ("time,root.x.d.a(BOOLEAN)\n1,maybe\n", {}, "'maybe' is not of type BOOLEAN"),
        ("m,time,a\n,1,1\n", {"device_column": "m", "prefix": "root.x"}, "line 2, it has no device"),
        ('time,root.x.d.a\n1,"a\n2,b\n', {}, "line 2: a text in quotes begins here and does not end"),
    ],
)
def test_what_cannot_be_read_is_named(read: Read, text: str, options: dict[str, Any], expected: str) -> None:
    with pytest.raises(RequestError, match=expected):
        read(text, **options)


def test_bad_records_are_handed_over_one_by_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "some.csv"
    lines = [
        "time,root.a.d.x(INT32),root.a.d.t(TEXT)",
        "1,1,a",
        "2,two,b",
        "3,3",
        "x,4,d",
        '5,5,"e',
        "6,6,f",
        "7,7,gr\xfcn",
    ]
    path.write_bytes("\n".join(lines).encode("latin-1"))
    bad: list[tuple[int, str]] = []
    for size in (5, 1_000):
        monkeypatch.setattr(csv_text, "PIECE_BYTES", size)
        bad.clear()
        file = CsvFile(path, ImportOptions(), ZoneInfo("UTC"))
        file.types = {"root.a.d.x(INT32)": DataType.INT32, "root.a.d.t(TEXT)": DataType.TEXT}
        times = [
            at
            for part in file.parts(None, lambda line, _, why: bad.append((line, why)))
            for at in part.table[TIME].to_pylist()
        ]
        assert [1, 6] == times
        assert [3, 4, 5, 6, 8] == sorted(line for line, _ in bad)
        assert "column 'root.a.d.t(TEXT)': 'gr\\udcfcn' is not UTF-8" in [why for _, why in bad]
