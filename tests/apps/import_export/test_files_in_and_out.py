"""`iotdb-cluster import` and `export`: large files, bad rows, what goes on where it ended, and the original's CSV."""

import csv
import itertools
import json
import tracemalloc
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from typer.testing import CliRunner, Result

from iotdb_cluster.apps.import_export.exporter import formats
from iotdb_cluster.apps.import_export.exporter.exporter import PARTS_SUFFIX, State
from iotdb_cluster.apps.import_export.importer.importer import open_import
from iotdb_cluster.apps.import_export.importer.layout import ImportOptions
from iotdb_cluster.apps.import_export.importer.loader import STATE_SUFFIX, load
from iotdb_cluster.apps.import_export.importer.sources import csv_table
from iotdb_cluster.apps.import_export.tool_form import quoted, unquoted
from iotdb_cluster.cli import main
from iotdb_cluster.client import result as results
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import CommandRefused, OutcomeUnknown, RequestError
from iotdb_cluster.types.precision import Precision
from tests.nodes.rig import RunningNode, one_node

pytestmark = pytest.mark.slow

ROWS = 95


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningNode]:
    with one_node(tmp_path_factory.mktemp("node"), enable_auto_create_schema=True) as running:
        with Session([running.client_address]) as session:
            columns = [range(ROWS), [f"n {at}" for at in range(ROWS)]]
            session.insert_tablet("root.out.d", ["n", "note"], ["INT32", "TEXT"], range(ROWS), columns)
        yield running


@pytest.fixture
def small_pieces(monkeypatch: pytest.MonkeyPatch) -> None:
    """Pieces of a thousand short lines."""
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 10_000)


@pytest.fixture
def run(node: RunningNode) -> Callable[..., Result]:
    address = f"{node.client_address[0]}:{node.client_address[1]}"

    def invoke(name: str, *arguments: object) -> Result:
        return CliRunner().invoke(main.app, [name, *map(str, arguments), "--node", address])

    return invoke


@pytest.fixture
def rows_of(run: Callable[..., Result]) -> Callable[[str], list[dict[str, Any]]]:
    return lambda query: json.loads(run("sql", "--format", "json", "-e", query).stdout)


class Taker:
    """A session that takes tables and knows no series."""

    precision = Precision.MS

    def __init__(self) -> None:
        self.rows = 0
        self.tables = 0
        self.peak_bytes = 0

    def insert_table(self, rows: pa.Table, *, device: str, time: str) -> int:
        self.rows += len(rows)
        self.tables += 1
        self.peak_bytes = max(self.peak_bytes, pa.total_allocated_bytes())
        return len(rows) * (rows.num_columns - 2)

    @contextmanager
    def query(self, sql: str) -> Iterator[Any]:
        assert sql.startswith("SHOW TIMESERIES")
        yield NoSeries()


class NoSeries(list[Any]):
    """The answer to SHOW TIMESERIES where there are none."""

    columns = ("timeseries", "dataType")


def take(file: Path, **options: Any) -> Taker:
    taker = Taker()
    with open_import({file.name: file}, ImportOptions(**options), "UTC", taker) as job:
        load(job, taker)
    return taker


# -- import ------------------------------------------------------------------------------------------------------------


def test_a_large_csv_file_needs_the_memory_of_a_piece(tmp_path: Path) -> None:
    file = tmp_path / "large.csv"
    with file.open("w") as out:
        out.write("time,root.a.b.x,root.a.b.y\n")
        out.writelines(f"{n},{n},text {n}\n" for n in range(1_000_000))
    small = tmp_path / "small.csv"
    small.write_text("time,root.a.b.x\n1,1\n")
    take(small)  # loads whatever Arrow loads on demand
    before = pa.total_allocated_bytes()
    tracemalloc.start()
    try:
        taker = take(file)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert (1_000_000, 25_000_000) < (taker.rows + 1, file.stat().st_size)
    assert peak_bytes + taker.peak_bytes - before < 5 * csv_table.PIECE_BYTES + 5_000_000


def test_long_lines_make_small_tables(tmp_path: Path) -> None:
    file = tmp_path / "long.csv"
    file.write_text("time,root.a.b.y(TEXT)\n" + "".join(f"{n},{'x' * 1_000_000}\n" for n in range(10)))
    assert 5 == take(file).tables


def test_one_large_row_group_of_parquet_is_read_in_pieces(tmp_path: Path) -> None:
    file = tmp_path / "large.parquet"
    rows = 400_000
    columns = {"time": range(rows), **{f"root.a.b.c{at}": range(rows) for at in range(4)}}
    pq.write_table(pa.table(columns), file, row_group_size=rows, use_dictionary=False, compression="none")
    del columns
    before = pa.total_allocated_bytes()
    taker = take(file)
    assert rows == taker.rows
    assert taker.peak_bytes - before < 10_000_000 < file.stat().st_size


@pytest.mark.parametrize("ending", ["csv", "parquet"])
def test_a_row_without_a_time_goes_to_the_bad_rows_with_the_reason(
    run: Callable[..., Result], rows_of: Callable[..., Any], tmp_path: Path, ending: str
) -> None:
    file, bad, series = tmp_path / f"some.{ending}", tmp_path / "bad.csv", f"root.bad.{ending}.x"
    if ending == "csv":
        file.write_text(f"Time,{series}\n1,10\n,20\n3,30\n")
    else:
        pq.write_table(pa.table({"Time": [1, None, 3], series: [10, 20, 30]}), file)
    refused = run("import", file)
    assert 1 == refused.exit_code
    line = "line 3" if ending == "csv" else "row 2"
    assert line in str(refused.exception)
    done = run("import", file, "--bad-rows", bad)
    assert (1, "2 points\n") == (done.exit_code, done.stdout)
    head, (number, reason, *cells) = csv.reader(bad.read_text().splitlines())
    assert ["line", "reason"] == head
    assert (line.split()[1], ["", "20"]) == (number, cells)
    assert "it has no time" == reason
    assert [10, 30] == [row[series] for row in rows_of(f"SELECT x FROM root.bad.{ending}")]


def test_bad_lines_that_come_again_are_in_the_file_once(
    run: Callable[..., Result], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, small_pieces: None
) -> None:
    file, bad = tmp_path / "some.csv", tmp_path / "bad.csv"
    file.write_text(
        "time,root.twice.d.x(INT32)\n" + "".join(f"{n},{'x' if n % 700 == 3 else n}\n" for n in range(2_500))
    )
    insert, written = InternalSession.insert_table, itertools.count(1)

    def loses_the_second(self: Session, rows: pa.Table, **names: str) -> int:
        if next(written) == 2:
            raise OutcomeUnknown("the node is gone")
        return insert(self, rows, **names)

    monkeypatch.setattr(InternalSession, "insert_table", loses_the_second)
    ended = run("import", file, "--bad-rows", bad)
    assert 1 == ended.exit_code
    assert "import --resume goes on where this one ended" in ended.stderr
    done = run("import", file, "--bad-rows", bad, "--resume")
    assert (1, "2496 points\n") == (done.exit_code, done.stdout)
    assert ["line", "5", "705", "1405", "2105"] == [row[0] for row in csv.reader(bad.read_text().splitlines())]


def test_bytes_that_are_no_text_are_a_bad_line_alone(
    run: Callable[..., Result], rows_of: Callable[..., Any], tmp_path: Path
) -> None:
    file, bad = tmp_path / "latin.csv", tmp_path / "bad.csv"
    file.write_bytes("time,root.latin.d.t(TEXT)\n1,grün\n".encode() + "2,grün\n".encode("latin-1") + b"3,ok\n")
    assert "line 3: is not UTF-8" in str(run("import", file, "--bad-rows", bad).exception)
    refused = run("import", file, "--encoding", "utf-8")
    assert "line 3, column 'root.latin.d.t(TEXT)': 'gr\\udcfcn' is not UTF-8" in str(refused.exception)
    assert 1 == run("import", file, "--encoding", "utf-8", "--bad-rows", bad).exit_code
    assert ["grün", "ok"] == [row["root.latin.d.t"] for row in rows_of("SELECT t FROM root.latin.d")]
    assert "2,grün\n".encode("latin-1").strip() in bad.read_bytes()


def test_parquet_takes_the_types_that_are_given(
    run: Callable[..., Result], rows_of: Callable[..., Any], tmp_path: Path
) -> None:
    file = tmp_path / "typed.parquet"
    pq.write_table(pa.table({"time": [1], "root.typed.d.x": [5], "root.typed.d.y": [2**40]}), file)
    assert 0 == run("import", file, "--types", "x=FLOAT").exit_code
    assert ["FLOAT", "INT64"] == sorted(row["DataType"] for row in rows_of("SHOW TIMESERIES root.typed.d.*"))
    refused = run("import", file, "--types", "y=INT32")
    assert "'1099511627776' is not of type INT32" in str(refused.exception)
    refused = run("import", file, "--types", "y=FLOAT")
    assert "root.typed.d.y is INT64 in the cluster, not FLOAT. For another type, see" in str(refused.exception)
    pq.write_table(pa.table({"time": [1], "root.typed.e.y": [2**40]}), file)
    refused = run("import", file, "--types", "y=INT32")
    assert "row 1, column 'root.typed.e.y': '1099511627776' is not of type INT32" in str(refused.exception)
    refused = run("import", file, "--types", "z=INT32")
    assert "has no column 'z'; it has root.typed.e.y" in str(refused.exception)


def test_a_file_that_has_no_room_for_a_note_beside_it_is_imported_all_the_same(
    run: Callable[..., Result], tmp_path: Path
) -> None:
    file = tmp_path / "some.csv"
    file.write_text("time,root.ro.d.x\n1,1\n")
    # A directory where the note would be: as on a read-only disk, but for root, too.
    (tmp_path / (file.name + STATE_SUFFIX)).mkdir()
    done = run("import", file)
    assert (0, "1 point\n") == (done.exit_code, done.stdout)
    assert "without this file --resume begins at the first row" in done.stderr


def test_rows_that_are_older_than_a_time_to_live_are_named_and_the_others_are_written(
    run: Callable[..., Result], rows_of: Callable[..., Any], tmp_path: Path
) -> None:
    run("sql", "-e", "SET STORAGE GROUP TO root.short", "-e", "SET TTL TO root.short 30d")
    old, now = ["2020-01-01T10:00:00.000+01:00", "2020-01-01T11:00:00.000+01:00"], datetime.now(UTC).isoformat()
    wide, long = tmp_path / "wide.csv", tmp_path / "long.csv"
    wide.write_text(f"time,root.short.a.x,root.short.b.x\n{old[0]},1,2\n{old[1]},,4\n{now},5,\n")
    long.write_text(f"time,machine,x\n{old[1]},c,1\n{old[0]},d,2\n{now},d,3\n")
    for arguments in (wide,), (long, "--device-column", "machine", "--prefix", "root.short"):
        done = run("import", *arguments, "--time-zone", "Europe/Berlin")
        assert (1, "1 point\n") == (done.exit_code, done.stdout)
        assert (
            f"not written: 2 rows, from {old[0]} to {old[1]}. root.short keeps points for 30 days only" in done.stderr
        )
        assert "'UNSET TTL TO root.short'" in done.stderr
    oldest = tmp_path / "oldest.csv"
    oldest.write_text(f"time,root.short.a.x\n{old[0]},1\n")
    done = run("import", oldest)
    assert (1, "0 points\n", True) == (done.exit_code, done.stdout, "not written: 1 row" in done.stderr)
    assert [{"root.short.a.x": 5, "root.short.d.x": 3}] == [
        {name: value for name, value in row.items() if value is not None and name != "Time"}
        for row in rows_of("SELECT ** FROM root.short")
    ]


@pytest.mark.parametrize("names", [(), ("--device-column", "machine", "--prefix", "root.gone")])
def test_an_import_does_not_go_on_in_a_cluster_without_its_series(
    run: Callable[..., Result], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, small_pieces: None, names: Any
) -> None:
    file = tmp_path / "some.csv"
    heading = "time,machine,x" if names else "time,root.gone.d.t,root.gone.d.x"
    file.write_text(f"{heading}\n" + "".join(f"{1_700_000_000 + n},d,{n}\n" for n in range(2_500)))
    insert, written = InternalSession.insert_table, itertools.count(1)

    def loses_some(self: Session, rows: pa.Table, **columns: str) -> int:
        if next(written) in (2, 3):
            raise OutcomeUnknown("the node is gone")
        return insert(self, rows, **columns)

    monkeypatch.setattr(InternalSession, "insert_table", loses_some)
    assert 1 == run("import", file, *names).exit_code
    assert "the node is gone" in str(run("import", file, *names, "--resume").exception)
    run("sql", "-e", "DELETE STORAGE GROUP root.gone")
    refused = run("import", file, *names, "--resume")
    assert "this cluster has none of the series that the import has written; run it without" in str(refused.exception)
    assert f"{2_500 if names else 5_000} points\n" == run("import", file, *names).stdout
    run("sql", "-e", "DELETE STORAGE GROUP root.gone")


def test_ctrl_c_says_how_to_go_on(
    run: Callable[..., Result], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, small_pieces: None
) -> None:
    file = tmp_path / "some.csv"
    file.write_text("time,root.int.d.x\n" + "".join(f"{n},{n}\n" for n in range(2_000)))
    insert, written = InternalSession.insert_table, itertools.count(1)

    def interrupted(self: Session, rows: pa.Table, **names: str) -> int:
        if next(written) == 2:
            raise KeyboardInterrupt
        return insert(self, rows, **names)

    monkeypatch.setattr(InternalSession, "insert_table", interrupted)
    ended = run("import", file)
    assert (130, "") == (ended.exit_code, ended.stdout)
    assert "import --resume goes on where this one ended" in ended.stderr


# -- export ------------------------------------------------------------------------------------------------------------


@pytest.fixture
def small_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Parts of 20 rows out of pages of 10."""
    monkeypatch.setattr(formats, "PART_ROWS", 20)
    monkeypatch.setattr(InternalSession.query, "__kwdefaults__", {"fetch_size": 10})


def ends_after(pages: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """The next result that is read fails behind so many pages."""
    tables = results.Result.tables

    def lost(self: results.Result) -> Iterator[pa.Table]:
        monkeypatch.setattr(results.Result, "tables", tables)
        yield from itertools.islice(tables(self), pages)
        raise OutcomeUnknown("the node is gone")

    monkeypatch.setattr(results.Result, "tables", lost)


@pytest.mark.parametrize("source", ["root.out.d", "SELECT * FROM root.out.d"])
@pytest.mark.parametrize("ending", ["csv", "json", "parquet"])
def test_an_export_that_ended_early_goes_on_where_it_was(
    run: Callable[..., Result],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    small_parts: None,
    source: str,
    ending: str,
) -> None:
    whole, file = tmp_path / f"whole.{ending}", tmp_path / f"some.{ending}"
    assert f"{ROWS} rows\n" == run("export", source, whole).stdout
    parts = tmp_path / (file.name + PARTS_SUFFIX)
    ends_after(5, monkeypatch)
    ended = run("export", source, file)
    assert 1 == ended.exit_code
    assert "export --resume goes on where this one ended" in ended.stderr
    assert 40 == State(**json.loads((parts / "state.json").read_text())).rows
    assert not file.exists()
    asked: list[str] = []
    query = InternalSession.query
    monkeypatch.setattr(
        InternalSession, "query", lambda self, sql, **more: asked.append(sql) or query(self, sql, **more)
    )
    assert f"{ROWS} rows\n" == run("export", source, file, "--resume").stdout
    select, moment = "SELECT d FROM root.out WHERE time >=", "1970-01-01T00:00:00.{:03}+00:00".format
    only_columns, rest = f"{select} {moment(1)} AND time <= {moment(0)}", f"{select} {moment(40)}"
    assert (["SHOW DATABASES", only_columns, rest] if source == "root.out.d" else [source]) == asked
    assert (
        whole.read_bytes() == file.read_bytes() if ending != "parquet" else pq.read_table(whole) == pq.read_table(file)
    )
    assert [file, whole] == sorted(tmp_path.iterdir())


FURTHER = {"raw": "BLOB", "day": "DATE", "at": "TIMESTAMP", "word": "STRING", "note": "TEXT", "plain": "TEXT"}
"""Measurements of a device, with their types in today's SQL."""
RAW = [b"\xff\x00\xfe", b"", None, b"plain", *[b"x"] * 30]
NOTE = ["grün".encode(), b"gr\xfcn", None, b"0x61", *[b"y"] * 29, b"\x80"]


@pytest.fixture
def further(node: RunningNode) -> Iterator[Callable[[str], dict[str, Any]]]:
    """Returns the types of a device's series, and all rows with the bytes of their texts."""

    def found(device: str) -> dict[str, Any]:
        with Session([node.client_address], dialect="current") as session:
            types = {row[0].split(".")[-1]: row[3] for row in session.query(f"SHOW TIMESERIES {device}.*")}
            result = session.query(f"SELECT {', '.join(types)} FROM {device}")
            result.keeps_bytes = True
            rows = [column.cast(pa.binary()) if name.split(".")[-1] in ("raw", "note") else column
                    for name, column in zip(result.columns, result.to_arrow().columns[1:], strict=True)]  # fmt: skip
            return {"types": types, **{name: column.to_pylist() for name, column in zip(types, rows, strict=True)}}

    with Session([node.client_address], dialect="current") as session:
        for name, kind in FURTHER.items():
            session.execute(f"CREATE TIMESERIES root.further.d.{name} {kind}")
        for name, values in (("raw", RAW), ("note", NOTE)):
            rows = [(time, value) for time, value in enumerate(values) if value is not None]
            times, texts = zip(*rows, strict=True)
            session.insert_tablet("root.further.d", [name], ["TEXT"], times, [texts])
        session.insert_tablet(
            "root.further.d",
            ["day", "at", "word", "plain"],
            ["INT32", "INT64", "TEXT", "TEXT"],
            range(len(RAW)),
            [[20240229] * len(RAW), range(len(RAW)), ["w"] * len(RAW), ["p"] * len(RAW)],
        )
    yield found
    with Session([node.client_address]) as session:
        for group in ("further", "back"):
            with suppress(RequestError):
                session.execute(f"DELETE STORAGE GROUP root.{group}")


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_parquet_brings_back_every_byte_and_all_types(
    run: Callable[..., Result],
    further: Callable[[str], dict[str, Any]],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    small_parts: None,
    is_interrupted: bool,
) -> None:
    file = tmp_path / "some.parquet"
    source = "SELECT * FROM root.further.** ALIGN BY DEVICE"
    if is_interrupted:
        ends_after(3, monkeypatch)
        assert 1 == run("export", source, file).exit_code
    assert f"{len(RAW)} rows\n" == run("export", source, file, "--resume").stdout
    schema = pq.read_schema(file)
    assert {"raw": "binary", "note": "binary", "word": "string", "plain": "string"} == {
        name: str(schema.field(name).type) for name in ("raw", "note", "word", "plain")
    }
    table = pq.read_table(file)
    back = table.set_column(table.column_names.index("Device"), "Device", pa.array(["root.back.d"] * len(table)))
    pq.write_table(back, file)
    done = run("import", file, "--device-column", "Device")
    assert 0 == done.exit_code, done.exception
    found = further("root.back.d")
    assert FURTHER == found["types"]
    assert (RAW, NOTE) == (found["raw"], found["note"])
    assert further("root.further.d") == found


def test_bytes_of_other_parquet_files_become_blobs_unless_another_type_is_given(
    run: Callable[..., Result], further: Callable[[str], dict[str, Any]], tmp_path: Path
) -> None:
    file = tmp_path / "other.parquet"
    raw = pa.array([b"\xff\0"], pa.binary(2))
    pq.write_table(pa.table({"time": [1], "root.back.d.raw": raw, "root.back.d.note": raw}), file)
    done = run("import", file, "--types", "note=TEXT")
    assert 0 == done.exit_code, done.exception
    assert {"types": {"raw": "BLOB", "note": "TEXT"}, "raw": [b"\xff\0"], "note": [b"\xff\0"]} == further("root.back.d")


def test_the_form_of_the_original_refuses_bytes_that_are_no_text(
    run: Callable[..., Result], further: Callable[[str], dict[str, Any]], tmp_path: Path
) -> None:
    refused = run("export", "SELECT raw FROM root.further.d", tmp_path / "some.csv", "--form", "tool")
    assert "the bytes 0xff00fe are not UTF-8" in str(refused.exception)


def test_csv_brings_back_every_byte(
    run: Callable[..., Result], further: Callable[[str], dict[str, Any]], tmp_path: Path
) -> None:
    file = tmp_path / "some.csv"
    assert 0 == run("export", "SELECT raw, note, plain FROM root.further.d", file).exit_code
    head, first, second, *_ = csv.reader(file.read_text().splitlines())
    assert ["Time", "root.further.d.raw(BLOB)", "root.further.d.note(BLOB)", "root.further.d.plain"] == head
    assert (["0xff00fe", "0x6772c3bc6e", "p"], ["0x", "0x6772fc6e", "p"]) == (first[1:], second[1:])
    file.write_text(file.read_text().replace("root.further", "root.back"))
    done = run("import", file)
    assert 0 == done.exit_code, done.exception
    found = further("root.back.d")
    assert {"raw": "BLOB", "note": "BLOB", "plain": "TEXT"} == found["types"]
    assert (RAW, NOTE) == (found["raw"], found["note"])
    file.write_text("time,root.back.d.raw(BLOB)\n1,0x61\n2,0x6\n")
    refused = run("import", file)
    assert "line 3, column 'root.back.d.raw(BLOB)': '0x6' is not of type BLOB" in str(refused.exception)
    assert RAW == further("root.back.d")["raw"]


def test_json_has_bytes_as_hexadecimal_digits(
    run: Callable[..., Result], further: Callable[[str], dict[str, Any]], tmp_path: Path
) -> None:
    file = tmp_path / "some.json"
    assert 0 == run("export", "SELECT raw, plain FROM root.further.d", file).exit_code
    first, *_ = json.loads(file.read_text())
    assert {"root.further.d.raw": "0xff00fe", "root.further.d.plain": "p"} == {
        name: value for name, value in first.items() if name != "Time"
    }


def test_an_export_goes_on_only_with_what_it_was(
    run: Callable[..., Result], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, small_parts: None
) -> None:
    file, source = tmp_path / "some.csv", "SELECT n FROM root.chg.d"
    run("sql", "-e", ";".join(f"INSERT INTO root.chg.d(timestamp, n) VALUES({at}, {at})" for at in range(10, 60)))
    ends_after(3, monkeypatch)
    assert 1 == run("export", source, file).exit_code
    assert "holds parts of another export" in str(run("export", "root.chg.d", file, "--resume").exception)
    run("sql", "-e", "INSERT INTO root.chg.d(timestamp, n) VALUES(1, 1)")
    assert "have changed" in str(run("export", source, file, "--resume").exception)
    run("sql", "-e", "DELETE FROM root.chg.d.* WHERE time <= 55")
    assert "has fewer rows" in str(run("export", source, file, "--resume").exception)
    assert "4 rows\n" == run("export", source, file).stdout
    assert [file] == list(tmp_path.iterdir())


def test_a_query_without_times_goes_on_by_count(
    run: Callable[..., Result], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, small_parts: None
) -> None:
    source = "SELECT * FROM root.out.d ALIGN BY DEVICE"
    whole, file = tmp_path / "whole.csv", tmp_path / "some.csv"
    assert 0 == run("export", source, whole).exit_code
    ends_after(3, monkeypatch)
    assert 1 == run("export", source, file).exit_code
    assert f"{ROWS} rows\n" == run("export", source, file, "--resume").stdout
    assert whole.read_text() == file.read_text()


def test_row_groups_are_small_when_rows_are_long(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(formats, "PART_BYTES", 2_000)
    page = pa.table({"x": ["x" * 1_000]})
    with (tmp_path / "long.parquet").open("wb") as out:
        assert 6 == formats.write_parquet(page.schema, iter([page] * 6), out)
    assert 3 == pq.ParquetFile(out.name).num_row_groups


@pytest.mark.parametrize("ending", ["csv", "parquet"])
def test_many_devices_come_back_by_their_whole_paths(
    run: Callable[..., Result], rows_of: Callable[..., Any], tmp_path: Path, ending: str
) -> None:
    file, above = tmp_path / f"all.{ending}", f"root.back_{ending}"
    run("sql", "-e", f"CREATE TIMESERIES {above}.a.n WITH DATATYPE=INT32, ENCODING=RLE")
    run("sql", "-e", f"CREATE TIMESERIES {above}.`b-1`.f WITH DATATYPE=FLOAT, ENCODING=PLAIN")
    run("sql", "-e", f"INSERT INTO {above}.a(timestamp, n, t) VALUES(1, 5, '007')")
    run("sql", "-e", f"INSERT INTO {above}.`b-1`(timestamp, f, t) VALUES(1, 4.4, 'x')")
    listing = f"SHOW TIMESERIES {above}.**"
    series = {row["Timeseries"]: row["DataType"] for row in rows_of(listing)}
    values = rows_of(f"SELECT ** FROM {above}")
    assert 4 == len(series)
    assert "2 rows\n" == run("export", f"SELECT * FROM {above}.** ALIGN BY DEVICE", file).stdout
    run("sql", "-e", f"DELETE STORAGE GROUP {above}")
    assert [] == rows_of(listing)
    done = run("import", file, "--device-column", "Device")
    assert (0, "4 points\n") == (done.exit_code, done.stdout), done.exception
    assert f"2 devices below {above}" in done.stderr
    found = {row["Timeseries"]: row["DataType"] for row in rows_of(listing)}
    assert series.keys() == found.keys()
    assert series == found or ending == "csv", "CSV has no types"
    assert values == rows_of(f"SELECT ** FROM {above}")
    # The types of series that exist are found by the same names.
    assert "is TEXT in the cluster, not INT64" in str(
        run("import", file, "--device-column", "Device", "--types", "t=INT64").exception
    )


def test_an_export_that_needs_too_much_memory_names_the_form_that_needs_less(tmp_path: Path) -> None:
    file, times = tmp_path / "all.parquet", range(500)
    with one_node(tmp_path / "node", enable_auto_create_schema=True, query_memory_limit_mb=1) as small:
        with Session([small.client_address]) as session:
            for number in range(30):
                session.insert_tablet(
                    f"root.many.d{number}", list("abcdefghijklmnopqrst"), ["INT64"] * 20, times, [times] * 20
                )
        node = ("--node", "{}:{}".format(*small.client_address))
        assert "500 rows\n" == CliRunner().invoke(main.app, ["export", "root", str(file), *node]).stdout
        refused = CliRunner().invoke(main.app, ["export", "SELECT ** FROM root.many ORDER BY d0.a", str(file), *node])
        assert "or add ALIGN BY DEVICE" in str(refused.exception)
        done = CliRunner().invoke(main.app, ["export", "SELECT * FROM root.** ALIGN BY DEVICE", str(file), *node])
        assert "15000 rows\n" == done.stdout


def test_an_export_into_a_directory_that_is_not_there_or_of_no_known_form_is_refused(
    run: Callable[..., Result], tmp_path: Path
) -> None:
    assert "there is no directory" in str(run("export", "root.out.d", tmp_path / "none" / "x.csv").exception)
    assert "pass --format csv, json, parquet or lp" in str(run("export", "root.out.d", tmp_path / "x.txt").exception)
    assert "pass --format csv" in str(run("export", "root.out.d", tmp_path / "x.json", "--form", "tool").exception)
    assert "one of plain, tool" in str(run("export", "root.out.d", tmp_path / "x.csv", "--form", "other").exception)


# -- the original's CSV tool -------------------------------------------------------------------------------------------


def test_a_file_of_the_originals_tool_is_read_and_written_again(
    run: Callable[..., Result], rows_of: Callable[..., Any], tmp_path: Path
) -> None:
    # The example of the original's manual, and what its export writes.
    file, back = tmp_path / "fit.csv", tmp_path / "back.csv"
    text = (
        "Time,root.fit.d1.s1,root.fit.d1.s2,root.fit.d1.s3\n"
        "2018-01-01T08:00:00.001+08:00,100,'hello',true\n"
        '2018-01-01T08:00:00.002+08:00,,"it\'s",\n'
        "2018-01-01T08:00:00.003+08:00,900,'',false\n"
    )
    file.write_text(text)
    assert "7 points\n" == run("import", file, "--form", "tool").stdout
    assert ["hello", "it's", ""] == [row["root.fit.d1.s2"] for row in rows_of("SELECT s2 FROM root.fit.d1")]
    assert "3 rows\n" == run("export", "root.fit.d1", back, "--form", "tool", "--time-zone", "+08:00").stdout
    written = list(csv.reader(back.read_text().splitlines(), quoting=csv.QUOTE_NONE))
    wanted = list(csv.reader(text.splitlines(), quoting=csv.QUOTE_NONE))
    places = [wanted[0].index(name) for name in written[0]]
    assert [[row[place] for place in places] for row in wanted] == written


@pytest.mark.parametrize(
    "time", ["1514764800001", "2018/01/01 08:00:00.001+08:00", "2018-01-01T08:00:00.001+08:00[Asia/Shanghai]"]
)
def test_times_of_the_original_are_understood(
    run: Callable[..., Result], rows_of: Any, tmp_path: Path, time: str
) -> None:
    file = tmp_path / "some.csv"
    file.write_text(f"Time,root.fit2.d1.s1(INT32)\n{time},1\n")
    assert "1 point\n" == run("import", file, "--form", "tool").stdout
    assert ["2018-01-01T00:00:00.001Z"] == [row["Time"] for row in rows_of("SELECT s1 FROM root.fit2.d1")]


@pytest.mark.parametrize("text", ["", "a b", "it's", 'say "hi"', "'quoted'", '"quoted"', "né"])
def test_a_text_comes_back_out_of_its_quotes(text: str) -> None:
    assert [text] == unquoted(pa.array([quoted(text)])).to_pylist()


@pytest.mark.parametrize("text", ["a,b", "a\nb", "both ' and \"", "end\\"])
def test_a_text_that_the_tool_could_not_read_is_refused(text: str) -> None:
    with pytest.raises(CommandRefused, match="cannot stand in the form"):
        quoted(text)


def test_errors_of_the_system_are_one_line(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    def full(**_: object) -> None:
        raise OSError(28, "No space left on device", "/data/x.csv")

    monkeypatch.setattr(main, "app", full)
    with pytest.raises(SystemExit) as left:
        main.main()
    assert 1 == left.value.code
    assert "iotdb-cluster: /data/x.csv: No space left on device\n" == capsys.readouterr().err
