"""Files as laboratory instruments write them."""

import os
import subprocess
import sys

import pytest

from iotdb_cluster.apps.import_export.importer.importer import open_import
from iotdb_cluster.apps.import_export.importer.layout import ImportOptions
from iotdb_cluster.apps.import_export.importer.sources import csv_table
from iotdb_cluster.errors import ValueRefused
from tests.apps.backup.conftest import Server
from tests.apps.import_export.rig import Store, ms
from tests.nodes.rig import one_node

ROWS = "time,co2\n2024-01-10 12:00:00,410.5\n2024-01-10 12:00:01,411.5\n"


def samples_at(*clocks):
    return "Sample,flow,Time\n" + "".join(f"{number},18.5,{clock}\n" for number, clock in enumerate(clocks, 1))


@pytest.mark.parametrize("piece_bytes", [20, 2_000])
@pytest.mark.parametrize(
    ("clocks", "expected"),
    [
        (["08:48:31", "08:49:44.5"], ["12 08:48:31", "12 08:49:44.500"]),
        (["11:59 PM", "12:01 AM", "4:00 PM", "8:00 AM"], ["12 23:59", "13 00:01", "13 16:00", "14 08:00"]),
        (["23:58", "00:01", "23:59", "00:02"], ["12 23:58", "13 00:01", "12 23:59", "13 00:02"]),
        (["23:00", "24:00", "01:00"], ["12 23:00", "13 00:00", "13 01:00"]),
        (["00:10", "23:50"], ["12 00:10", "12 23:50"]),
        (["00:20", "00:10", "23:50", "23:40"], ["12 00:20", "12 00:10", "11 23:50", "11 23:40"]),
        (["08:00", "06:00", "00:00", "22:00"], ["12 08:00", "12 06:00", "12 00:00", "11 22:00"]),
    ],
)
def test_the_start_gives_times_of_day_their_date(read, monkeypatch, piece_bytes, clocks, expected):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", piece_bytes)
    store = read(samples_at(*clocks), start_time="2022-09-12")
    assert ms(*(f"2022-09-{each}" for each in expected)) == list(store.points["Sample"])


def test_the_end_of_summer_time_begins_no_day(read):
    store = read(samples_at("23:30", "02:30", "02:00", "03:00"), start_time="26.10.2024", zone="Europe/Berlin")
    assert ms("2024-10-26 21:30", "2024-10-27 00:30", "2024-10-27 01:00", "2024-10-27 02:00") == store.times


def test_a_first_column_without_a_name_of_a_time_is_a_doubt(read):
    with pytest.raises(ValueRefused, match="no heading says which column .* --time-column 'Sample'"):
        read("Sample,flow\n1,18.5\n2,17.5\n", start_time="2022-09-12", time_format="s")
    assert "" == read("Time (s),flow\n1,18.5\n2,17.5\n", start_time="2022-09-12").notes


def test_each_device_begins_on_the_first_day(read):
    text = "Time,pump,flow\n08:00,a,1\n20:00,a,2\n08:00,b,3\n20:00,b,4\n"
    store = read(text, start_time="2022-09-12", device_columns=["pump"])
    assert ms("2022-09-12 08:00", "2022-09-12 20:00") == store.times


@pytest.mark.parametrize(
    ("clocks", "start", "message"),
    [
        (["08:48:31"], "", "--start-time 2024-03-14"),
        (["00:00:05"], "2022-09-12 10:00", "Pass only a date"),
        (["08:00", "09:00", "10"], "2022-09-12", "'10' is not a time of day"),
        (["08:00", "09:00", ""], "2022-09-12", "has no time"),
        (["2022-09-12 08:00"], "2022-09-12", "has no numbers that count from --start-time"),
    ],
)
def test_the_number_of_a_sample_never_becomes_its_time(read, clocks, start, message):
    with pytest.raises(ValueRefused, match=message):
        read(samples_at(*clocks), start_time=start)


@pytest.mark.parametrize(
    "above",
    [
        "Model:\tGA-1\nTimezone:\tEurope/Copenhagen",
        "Europe/Copenhagen,Timezone:",
        "# timezone = Europe/Copenhagen",
        '"Time Zone","UTC+01:00"',
        "site,height,timezone\nroof,12,Europe/Copenhagen\n",
    ],
)
def test_a_zone_above_the_table_counts(read, above):
    store = read(f"{above}\n{ROWS}")
    assert (ms("2024-01-10 11:00"), "") == (store.times[:1], store.notes)


@pytest.mark.parametrize(
    ("zone", "heading", "option"),
    [
        ("Europe/Oslo", "time", "UTC"),
        ("Europe/Oslo", "time (UTC)", "UTC"),
        ("(UTC+01:00) Amsterdam", "time", "UTC"),
        ("n/a", "time", ""),
    ],
)
def test_a_zone_that_is_overruled_or_unclear_gets_a_note(read, zone, heading, option):
    store = read(f"Timezone: {zone}\n{ROWS.replace('time', heading)}", time_zone=option)
    assert ms("2024-01-10 12:00") == store.times[:1]
    assert f"states the zone '{zone}', and its times are read in UTC" in store.notes


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
@pytest.mark.parametrize("text", [ROWS, '{"time": 1700000000, "co2": 410.5}\n{"time": 1700000001, "co2": 411.5}\n'])
def test_each_line_may_begin_with_a_byte_order_mark(read, encoding, text):
    data = b"".join(line.encode(encoding) for line in text.splitlines(keepends=True))
    assert {"co2": [410.5, 411.5]} == read(data).values


def test_a_byte_order_mark_inside_a_string_stays(read):
    assert {"note": ["a\n\ufeffb"]} == read('time,note\n2024-01-10,"a\n\ufeffb"\n').values


def test_the_preview_has_a_last_row_without_a_line_break(read):
    (layout,) = read(ROWS.rstrip()).layouts
    assert ["410.5", "411.5"] == [value for _, value in layout.preview["rows"]]


def test_line_protocol_in_too_fine_a_unit_is_refused_before_it_is_written(read):
    with pytest.raises(ValueRefused, match=r"line 1: .* January 1970"):
        read("m x=1 1700000000000\n", time_format="ns")


@pytest.mark.slow
def test_elapsed_times_in_line_protocol_are_judged_by_the_whole_file(tmp_path, monkeypatch):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 200)
    file = tmp_path / "run.lp"
    file.write_text("".join(f"run x=1 {minute * 60 * 10**9}\n" for minute in range(60)))
    with one_node(tmp_path / "node") as node:
        server = Server(node.client_address)
        server.run("import", file, "--prefix", "root.lab", "--time-format", "ns")
        assert [(60,)] == server.sql("SELECT count(x) FROM root.lab.run")


@pytest.mark.process
def test_previews_and_data_are_utf_8_in_an_ascii_locale(tmp_path):
    def output_of(*arguments):
        address = "{}:{}".format(*node.client_address)
        command = [sys.executable, "-m", "iotdb_cluster.cli.main", *arguments, "--node", address]
        ascii_only = os.environ | {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
        return subprocess.run(command, env=ascii_only, capture_output=True, check=True).stdout

    file = tmp_path / "some.csv"
    file.write_bytes("time,who\n2024-01-10,Zoë\n".encode())
    with one_node(tmp_path / "node", enable_auto_create_schema=True) as node:
        assert "Zoë".encode() in output_of("import", file, "--prefix", "root.lab.d", "--dry-run")
        output_of("import", file, "--prefix", "root.lab.d")
        assert "Zoë".encode() in output_of("read", "root.lab.d.who")
        assert "Zoë".encode() in output_of("sql", "--format", "csv", "-e", "SELECT who FROM root.lab.d")


@pytest.mark.parametrize("count", [2, 7])
def test_the_preview_of_line_protocol_has_a_last_row_without_a_line_break(tmp_path, count):
    file = tmp_path / "run.lp"
    file.write_text("run x=1i 1700000000\n" * (count - 1) + "run y=2i 1700000001")
    options = ImportOptions(prefix="root.lab", time_format="s")
    with open_import({file.name: file}, options, "UTC", Store(), skip_bad=False, unpacked_max_bytes=10**9) as job:
        (layout,) = job.layouts
    expected = [["1", ""], ["", "2"]] if count == 2 else [["1"]] * 5
    assert expected == [row[2:] for row in layout.preview["rows"]]


def test_a_label_that_contradicts_the_heading_is_a_doubt(read):
    with pytest.raises(ValueRefused, match="says 'Europe/Oslo', but its times would be read in UTC"):
        read(f"Timezone: Europe/Oslo\n{ROWS.replace('time', 'time (UTC)')}")
