"""Archives, workbooks, JSON and Parquet, which are recognised by their content."""

import bz2
import gzip
import io
import lzma
from datetime import date, datetime, time
from decimal import Decimal

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.errors import RequestError
from tests.apps.import_export.containers import changed, workbook, zipped
from tests.apps.import_export.rig import imported, ms, steps

CSV = b"time,temp\n2024-03-14 10:00,20.5\n2024-03-14 10:10,20.75\n"
TIMES, TEMP = steps("2024-03-14 10:00", 2), {"temp": [20.5, 20.75]}
MOMENTS = pa.array(TIMES, pa.timestamp("ms", "UTC"))


def parquet(**columns):
    out = io.BytesIO()
    pq.write_table(pa.table(columns), out)
    return out.getvalue()


SHEET = [
    ["Hall 1"],
    [],
    ["Day", "Clock", "temp"],
    [None, None, "°C"],
    [date(2024, 3, 14), time(10), 20.5],
    [date(2024, 3, 14), time(10, 5), "#DIV/0!"],
    [date(2024, 3, 14), time(10, 10), 20.75],
]
FORMS = {
    "gzip": gzip.compress(CSV),
    "bzip2": bz2.compress(CSV),
    "xz": lzma.compress(CSV),
    "zip": zipped(**{"a.csv": CSV[:32], "b/b.csv.gz": gzip.compress(CSV[:10] + CSV[32:]), "__MACOSX/._a.csv": b"\0"}),
    "workbook": workbook(log=SHEET),
    "Parquet": parquet(temp=TEMP["temp"], at=MOMENTS),
    "Parquet in gzip": gzip.compress(parquet(time=[at / 1000 for at in TIMES], temp=TEMP["temp"])),
    "JSON Lines": b'{"ts": 1710410400, "temp": 20.5}\n\n{"temp": 20.75, "ts": 1710411000, "other": null}\n',
    "JSON": b'[\n {\n  "Time": "2024-03-14T10:00Z", "temp": 20.5\n },{"Time": "2024-03-14T10:10Z", "temp": 20.75}\n]',
}


@pytest.mark.parametrize("form", FORMS)
def test_the_content_shows_the_format(read, form):
    store = read(FORMS[form])
    assert (TIMES, TEMP) == (store.times, store.values)


def test_an_option_chooses_the_sheet_or_the_files(read):
    assert TEMP == read(workbook(notes=[["Read me"]], log=SHEET)).values
    book = workbook(notes=[["Serial", 7]], log=SHEET)
    with pytest.raises(RequestError, match="pass the sheet to import with --sheet, one of notes, log"):
        read(book)
    assert TEMP == read(book, member="log").values
    archive = zipped(**{"readme.txt": "Hello", "data.csv": CSV})
    with pytest.raises(RequestError, match="some.csv/readme.txt: a line must name the time"):
        read(archive)
    assert TEMP == read(archive, member="*.csv").values


def test_a_workbook_has_times_and_exact_numbers(read):
    rows = [["time", "x", "code"], [datetime(2024, 3, 14), 1.002, "007"], [datetime(2024, 3, 14, 0, 10), 998, "1,5"]]  # noqa: DTZ001
    store = read(workbook(log=rows))
    assert (steps("2024-03-14", 2), {"x": [1.002, 998], "code": ["007", "1,5"]}) == (store.times, store.values)


def test_json_keeps_its_strings_and_all_digits(read):
    text = '{"time": "2024-03-14", "a": "1.5", "n": 9007199254740993, "in": {"on": true}, "list": [1, "b"]}'
    assert {"a": ["1.5"], "n": [2**53 + 1], "in_on": [True], "list": ['[1, "b"]']} == read(text).values


def test_the_types_of_parquet_become_those_of_series(read):
    columns = {
        "small": pa.array([1, 2], pa.uint8()),
        "unsigned": pa.array([1, 2**63 - 1], pa.uint64()),
        "huge": pa.array([1, 2**64 - 1], pa.uint64()),
        "price": pa.array([Decimal("1.002"), None]),
        "day": [date(2024, 2, 29), None],
        "state": pa.array(["on", "007"]).dictionary_encode(),
    }
    store = read(parquet(at=MOMENTS, **columns))
    assert ["INT32", "INT64", "TEXT", "DOUBLE", "DATE", "TEXT"] == list(store.types.values())
    expected = [[1, 2], [1, 2**63 - 1], ["1", str(2**64 - 1)], [1.002], [20240229], ["on", "007"]]
    assert expected == list(store.values.values())


def test_a_directory_of_parquet_files_is_one_table(tmp_path):
    for machine in ("press", "saw%201"):
        directory = tmp_path / "data" / f"machine={machine}"
        directory.mkdir(parents=True)
        more = {"rpm": [1, 2]} if machine == "press" else {}
        (directory / "part-0").write_bytes(parquet(at=MOMENTS, temp=TEMP["temp"], **more))
        (directory / ".part-0.crc").write_bytes(b"crc")
    expected = {"press.temp": TEMP["temp"], "press.rpm": [1, 2], "saw 1.temp": TEMP["temp"]}
    assert expected == imported(tmp_path / "data").values
    (tmp_path / "data" / "more.csv").write_bytes(CSV)
    with pytest.raises(RequestError, match="data: is a directory with other files than Parquet, such as more.csv"):
        imported(tmp_path / "data")


@pytest.mark.parametrize("pack", [gzip.compress, lambda content: zipped(a=content)])
def test_an_archive_may_not_unpack_beyond_the_limit(read, pack):
    with pytest.raises(RequestError, match="unpacks to more than 1.0 MB; .* --max-unpacked"):
        read(pack(CSV + b"\n" * 2_000_000), unpacked_max_bytes=2**20)


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (FORMS["gzip"][:-9], "cannot be unpacked"),
        (FORMS["zip"][:100], "cannot be unpacked"),
        (gzip.compress(gzip.compress(gzip.compress(FORMS["gzip"]))), "more than 3 archives inside each other"),
        (zipped(), "has 0 files"),
        (zipped(**{"xl/workbook.xml": "<"}), "is a damaged workbook"),
        (zipped(**{"META-INF/manifest.xml": ""}), "save it as .xlsx or CSV"),
        (b"\xd0\xcf\x11\xe0\xa1\xb1", "is an old or encrypted Excel workbook"),
        (b"TsFile\x04\0\x04root", "TsFiles cannot be read: export the points as CSV"),
        (gzip.compress(b"TsFile\x03\0"), "TsFiles cannot be read"),
        (b"TsFile000002\0", "TsFiles cannot be read"),
        (FORMS["Parquet"][:-20], "is not a Parquet file"),
        (parquet(time=MOMENTS, x=[[1], [2]]), "column 'x' has values of type list.*; pass --skip-column 2"),
        (b'{"time": 1710410400, "x": 1}\n{"time": 17', "line 2: is not a JSON object"),
        (b'{"time": 1710410400, "x": 1}\n{"time": "never", "x": 1}', "row 2, column 'time': 'never' is not a time"),
    ],
    ids=lambda each: each if isinstance(each, str) else "",
)
def test_a_file_that_cannot_be_read_is_named(read, content, message):
    with pytest.raises(RequestError, match=message):
        read(content)


def test_a_date_beyond_the_year_9999_is_a_bad_value(read):
    with pytest.raises(RequestError, match="row 2, column 'day': '.*' is not of type DATE"):
        read(parquet(time=MOMENTS, day=pa.array([0, 4_000_000], pa.date32())))


def test_a_date_and_a_clock_of_parquet_belong_together(read):
    store = read(parquet(date=[date(2024, 3, 14)] * 2, time=[time(10), time(10, 10)], x=[1, 2]))
    assert ms("2024-03-14 10:00", "2024-03-14 10:10") == store.times


def test_a_workbook_without_a_table_is_not_advised_to_choose_a_sheet(read):
    with pytest.raises(RequestError, match="no sheet has a row with two cells, for the time and at least one series$"):
        read(workbook(log=[["time"], ["2024-03-14 10:00"]]))


def test_a_workbook_with_an_invalid_style_is_refused_with_the_cause(read):
    book = changed(workbook(log=SHEET), **{"xl/styles.xml": lambda part: part.replace(b'val="2"', b'val="34"')})
    with pytest.raises(RequestError, match=r"damaged workbook: Max value is 14\. Save it again"):
        read(book)
