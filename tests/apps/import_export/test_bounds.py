"""Workbooks, archives and Parquet files that are unusual, or stand for far more than their size."""

import lzma
import resource
import struct
import sys
import zipfile
from datetime import datetime, timedelta
from unittest.mock import Mock

import openpyxl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from openpyxl.utils.datetime import MAC_EPOCH
from openpyxl.xml.constants import SHEET_MAIN_NS

from iotdb_cluster.apps.import_export.importer.sources import containers, memory_limit, parquet_batches
from iotdb_cluster.apps.import_export.importer.sources.parquet_table import ParquetTable
from iotdb_cluster.errors import MalformedInput, ValueRefused
from tests.apps.import_export.containers import changed, workbook, zipped
from tests.apps.import_export.rig import imported, ms, steps

CSV = b"time,temp\n2024-03-14 10:00,20.5\n2024-03-14 10:10,20.75\n"
TEMP = {"temp": [20.5, 20.75]}
BOOK = workbook(log=[["time", "temp"], ["2024-03-14 10:00", 20.5], ["2024-03-14 10:10", 20.75]])
SHEET, STRINGS = "xl/worksheets/sheet2.xml", "xl/sharedStrings.xml"
ONLY_LINUX = pytest.mark.skipif(sys.platform != "linux", reason="other systems cannot limit the memory")


def with_rows(rows: str, strings: str = "") -> bytes:
    """The workbook with this XML after its last row, and with these shared strings."""
    relation = b'<Relationship Id="s" Type="/sharedStrings" Target="sharedStrings.xml"/>'
    kind = "application/vnd.openxmlformats-officedocument.spreadsheetml.sharedStrings+xml"
    part = f'<Override PartName="/{STRINGS}" ContentType="{kind}"/>'.encode()
    parts = {
        "[Content_Types].xml": lambda old: old.replace(b"</Types>", part + b"</Types>"),
        SHEET: lambda old: old.replace(b"</sheetData>", f"{rows}</sheetData>".encode()),
        STRINGS: f'<sst xmlns="{SHEET_MAIN_NS}">{strings}</sst>',
        "xl/_rels/workbook.xml.rels": lambda old: old.replace(b"</Rel", relation + b"</Rel"),
    }
    return changed(BOOK, **parts)


def test_empty_rows_after_the_last_value_are_not_converted(read):
    book = with_rows('<row r="1048576"><c r="XFD1048576" s="0"/></row>')
    assert TEMP == read(book, unpacked_max_bytes=50_000).values


def test_a_message_has_the_row_number_of_excel(read):
    with pytest.raises(ValueRefused, match="row 70000, column 'time': 'never'"):
        read(with_rows('<row r="70000"><c t="str"><v>never</v></c><c><v>1</v></c></row>'))


def test_a_string_has_its_runs_but_not_its_pronunciation(read):
    strings = "<si/><si><r><t>2024-03-14</t></r><r><t> 10:20</t></r><rPh sb='0' eb='1'><t>no</t></rPh></si>"
    row = '<row><c t="s"><v>1</v></c><c><f>A1*2</f><v>2.1E1</v></c></row>'
    store = read(with_rows(row, strings))
    assert (steps("2024-03-14 10:00", 3), [20.5, 20.75, 21]) == (store.times, store.values["temp"])


@pytest.mark.parametrize("setting", [{"epoch": MAC_EPOCH}, {"iso_dates": True}])
def test_a_workbook_may_store_its_dates_in_other_ways(tmp_path, setting):
    book = openpyxl.Workbook()
    for name, value in setting.items():
        setattr(book, name, value)
    book.active.append(["time", "on", "span"])
    book.active.append([datetime(2024, 3, 14, 10), True, timedelta(days=1)])  # noqa: DTZ001
    book.save(tmp_path / "book.xlsx")
    store = imported(tmp_path / "book.xlsx")
    assert (ms("2024-03-14 10:00"), {"on": [True], "span": ["24:00:00"]}) == (store.times, store.values)


def test_a_sheet_may_declare_too_small_a_size(read):
    assert TEMP == read(changed(BOOK, **{SHEET: lambda old: old.replace(b'"A1:B3"', b'"A1:A1"')})).values


def test_a_workbook_with_more_rows_than_excel_is_refused(read):
    with pytest.raises(MalformedInput, match="more than the 1,048,576 rows of Excel"):
        read(with_rows('<row r="99999999999999"/>'))


@ONLY_LINUX
def test_a_workbook_may_not_fill_the_memory(read, monkeypatch):
    monkeypatch.setattr(memory_limit, "UNPACKING_MAX_BYTES", 64 << 20)
    row = "<row>" + '<c t="s"><v>0</v></c>' * 10_000 + "</row>"
    with pytest.raises(ValueRefused, match="needs more than 64 MB of memory to unpack; save the sheet as CSV"):
        read(with_rows(row, f"<si><t>{'x' * 100_000}</t></si>"))


@pytest.mark.parametrize("method", [zipfile.ZIP_BZIP2, zipfile.ZIP_LZMA])
def test_members_in_bzip2_and_lzma_are_checked(read, method):
    archive = zipped(method, a=CSV)
    assert TEMP == read(archive).values
    checksum = zipfile.crc32(CSV).to_bytes(4, "little")
    with pytest.raises(MalformedInput, match="Bad CRC"):
        read(archive.replace(checksum, bytes(4)))


@ONLY_LINUX
def test_an_archive_may_not_ask_for_a_huge_dictionary(read):
    before = resource.getrlimit(resource.RLIMIT_DATA)
    usual, huge = (struct.pack("<BI", 0x5D, size) for size in (8 << 20, 3 << 30))
    with pytest.raises(ValueRefused, match="needs more than 512 MB of memory to unpack; unpack it first"):
        read(zipped(zipfile.ZIP_LZMA, a=CSV).replace(usual, huge))
    assert before == resource.getrlimit(resource.RLIMIT_DATA)


@pytest.mark.parametrize("size", [7, 1_000])
def test_an_xz_file_may_have_several_streams(read, monkeypatch, size):
    monkeypatch.setattr(containers, "CHUNK_BYTES", size)
    streams = lzma.compress(CSV[:20], preset=0) + bytes(8) + lzma.compress(CSV[20:], preset=1)
    assert TEMP == read(streams).values
    with pytest.raises(MalformedInput, match="ends early"):
        read(streams[:-5])


def test_archives_inside_each_other_share_the_limit_on_files(read, monkeypatch):
    monkeypatch.setattr(containers, "_MEMBERS_MAX", 3)
    inner = zipped(a=CSV, b=CSV)
    with pytest.raises(ValueRefused, match="more than 3 files in all"):
        read(zipped(a=inner, b=inner))


def parquet_file(directory, column, **options):
    times = pa.array(steps("2024-03-14", len(column)), pa.timestamp("ms", "UTC"))
    pq.write_table(pa.table({"time": times, "note": column}), directory / "file", **options)
    return directory / "file"


@pytest.mark.parametrize("kind", [pa.string(), pa.large_binary(), pa.dictionary(pa.int32(), pa.string())])
def test_a_batch_of_parquet_counts_each_repetition_of_a_string(tmp_path, monkeypatch, kind):
    monkeypatch.setattr(parquet_batches, "BATCH_BYTES", 10_000)
    notes = pa.array([None, *["a"] * 98, *["x" * 1_000] * 101]).cast(kind)
    path = parquet_file(tmp_path, notes)
    batches = list(parquet_batches.batches_of(path, pq.ParquetFile(path)))
    assert notes.to_pylist() == [note for batch in batches for note in batch["note"].to_pylist()]
    lengths = [len(batch) for batch in batches]
    assert (True, True) == (lengths[0] >= 99, max(lengths[1:]) < 10)


def test_a_parquet_file_beyond_a_limit_is_refused_with_that_limit(tmp_path, monkeypatch):
    path = parquet_file(tmp_path, ["x" * 20_000_000], compression="zstd")
    with pytest.raises(ValueRefused, match="has rows of more than 16 MB"):
        imported(path)
    monkeypatch.setattr(parquet_batches, "UNPACKED_BASE_BYTES", 0)
    with pytest.raises(ValueRefused, match=r"has a row group that unpacks to more than \d MB"):
        imported(path)


@ONLY_LINUX
def test_a_page_of_parquet_may_not_ask_for_more_memory_than_its_file_declares(read, tmp_path):
    options = {"use_dictionary": False, "write_statistics": False, "compression": "zstd", "data_page_version": "1.0"}
    data = parquet_file(tmp_path, pa.array(["x" * 1_000_000]), **options).read_bytes()
    # The header of the page has its unpacked and its packed size. The former grows from 1,000,010 to 2,147,483,647,
    # which takes two more bytes in Thrift's compact protocol. So the latter shrinks by two.
    before, after = data.split(b"\x15\x94\x89\x7a\x15")
    forged = before + b"\x15\xfe\xff\xff\xff\x0f\x15" + bytes([after[0] - 4]) + after[1:]
    with pytest.raises(ValueRefused, match="needs more than 512 MB of memory to unpack; write it again"):
        read(forged)


def test_a_string_of_parquet_that_is_not_utf_8_is_refused(tmp_path):
    with pytest.raises(MalformedInput, match="is not a Parquet file that can be read: Invalid UTF8"):
        imported(parquet_file(tmp_path, pa.array([b"a", b"\xff"]).view(pa.string())))


def test_invalid_metadata_of_a_parquet_column_is_refused(read, tmp_path):
    optional, required = b"\x25\x02\x18\x04note", b"\x25\x00\x18\x04note"
    data = parquet_file(tmp_path, ["a", None], store_schema=False).read_bytes()
    with pytest.raises(MalformedInput, match="is not a Parquet file that can be read"):
        read(data.replace(optional, required))


def test_parquet_may_have_empty_row_groups_but_needs_a_plain_column(tmp_path):
    table = pq.read_table(parquet_file(tmp_path, ["a", "a"]))
    with pq.ParquetWriter(tmp_path / "file", table.schema) as writer:
        for part in (table[:0], table[:1], table[:0], table[1:]):
            writer.write_table(part)
    assert {"note": ["a", "a"]} == imported(tmp_path / "file").values
    pq.write_table(pa.table({"a": [[1]], "b": [[2]]}), tmp_path / "file")
    with pytest.raises(MalformedInput, match="no columns besides lists and structs"):
        imported(tmp_path / "file")


def test_the_footer_of_a_single_parquet_file_is_parsed_once(tmp_path, monkeypatch):
    pq.write_table(pa.table({"time": [1], "v": [0.5]}), path := tmp_path / "wide.parquet")
    monkeypatch.setattr(pq, "ParquetFile", opened := Mock(wraps=pq.ParquetFile))
    table = ParquetTable(Mock(path=path))
    assert [1, 1] == [len(list(table.batches(Mock()))) for _ in range(2)]
    assert [True, False, False] == [call.kwargs["metadata"] is None for call in opened.call_args_list]


def test_a_skipped_list_of_parquet_is_not_read(tmp_path):
    times = pa.array(steps("2024-03-14", 2), pa.timestamp("ms", "UTC"))
    pq.write_table(pa.table({"a": [[1], [2]], "b": [{"temp": 1}] * 2, "time": times, **TEMP}), tmp_path / "file")
    assert TEMP == imported(tmp_path / "file", skip_columns=["a", "b"]).values
