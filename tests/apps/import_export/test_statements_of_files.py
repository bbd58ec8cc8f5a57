"""If a file states its zone, the order of its dates or its units, the import uses that, or stops."""

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import ValueRefused
from tests.apps.backup.conftest import command
from tests.apps.import_export.rig import imported, ms
from tests.nodes.rig import one_node

BERLIN, NEW_YORK = "Europe/Berlin", "America/New_York"
JULY = "time,level\n2024-07-10 12:00,1.5\n2024-07-10 12:10,2.5\n"


@pytest.mark.parametrize(
    ("above", "right_zone"),
    [
        ("Time shown in UTC", "UTC"),
        ("Time Offset = -06:00:00", "America/Denver"),
        ("Time Zone,(UTC) Coordinated Universal Time", "UTC"),
        ("# Time reference: Universal time (UT)", "UTC"),
        ("Instrument number = UTC-8", "-08:00"),
        ("UTC Offset (hrs): 5.5", "Asia/Kolkata"),
        ("Time Zone: -7", "America/Phoenix"),
        ("Time Zone: Eastern Standard Time", NEW_YORK),
        ("Time Zone: (UTC-05:00) Eastern Time (US & Canada)", NEW_YORK),
        ("All times are EDT", NEW_YORK),
        ("Clock set to GMT+01:00", "Europe/London"),
        ("All times are given in Local Standard Time (LST)", "+01:00"),
        ("Site clock,Asia/Tokyo", "Asia/Seoul"),
        ("Start: 2024-07-10 12:00:00 UTC", "UTC"),
    ],
)
def test_a_zone_that_would_not_be_used_stops_the_import(read, above, right_zone):
    text = f"{above}\n{JULY}"
    with pytest.raises(ValueRefused, match=r"would be read in Europe/Berlin\. Pass their zone as --time-zone"):
        read(text, zone=BERLIN)
    assert read(JULY, zone=right_zone).times == read(text, zone=right_zone).times
    assert ms("2024-07-10 10:00") == read(text, zone=BERLIN, time_zone=BERLIN).times[:1]


@pytest.mark.parametrize(
    "above",
    [
        "Time Zone: (UTC+01:00) Amsterdam, Berlin, Bern, Rome",
        "Time zone: CET",
        "Timezone: Central European Time",
        "Time zone: Europe/Paris (UTC+01:00)",
        "Time Zone: local",
        "Exported 2024-07-11 08:00:00 UTC",
        "Zone 3,Offset = 0.5",
        "Irradiance Time Offset (h): 0.1761",
        "Gate: WEST",
    ],
)
def test_other_mentions_do_not(read, above):
    assert ms("2024-07-10 10:00") == read(f"{above}\n{JULY}", zone=BERLIN).times[:1]


def test_an_offset_must_hold_at_all_times_of_the_file(read):
    year = "Times in UTC+1\ntime,level\n2024-01-10 12:00,1.5\n2024-{}-10 12:00,2.5\n"
    assert ms("2024-01-10 11:00") == read(year.format("02"), zone=BERLIN).times[:1]
    with pytest.raises(ValueRefused, match="--time-zone"):
        read(year.format("12"), zone=BERLIN)


@pytest.mark.parametrize(
    "text",
    [
        "Times in EST\ntime,level\n2024-07-10T12:00Z,1.5\n",
        "Times in EST\ntime,level\n1720612800,1.5\n",
        "Site in EST time\ntime (UTC),level\n2024-07-10 12:00,1.5\n",
        "time,level\nUTC,m\n2024-07-10 12:00,1.5\n",
    ],
)
def test_the_cells_and_their_heading_count_before_the_lines_above(read, text):
    assert ms("2024-07-10 12:00") == read(text, zone=BERLIN).times


def test_a_file_without_headings_may_state_its_zone(read):
    text = "Logger clock = UTC-8\n2024-07-10 12:00,1.5\n2024-07-10 12:10,2.5\n"
    with pytest.raises(ValueRefused, match="--time-zone"):
        read(text, names=["time", "level"])


@pytest.mark.parametrize(
    ("header", "dates", "first"),
    [
        ("Date (DD/MM/YYYY),level", ["4/10/2024"], "2024-10-04"),
        ("Date ddmmyyyy,level", ["4/10/2024"], "2024-10-04"),
        ("Date (DD-MM-YYYY),level", ["4/10/2024", "4/25/2024"], "2024-04-10"),
        ("Date (DD/MM/YYYY),level", ["4/10/2024", "4/25/2024"], "2024-04-10"),
        ("Date,level\nmm/dd/yyyy,m", ["4/10/2024"], "2024-04-10"),
        ("Date def.: mm.dd.yyyy\nDate,level", ["04.10.2024"], "2024-04-10"),
    ],
)
def test_a_stated_order_counts_if_the_cells_match_it(read, header, dates, first):
    assert ms(first) == read("\n".join([header, *(f"{date},1.5" for date in dates)])).times[:1]


def test_a_heading_that_the_cells_do_not_match_decides_nothing(read):
    with pytest.raises(ValueRefused, match="--time-format dmy or --time-format mdy"):
        read("Time (DD-MM-YYYY),level\n4/10/2024 9:15:00 AM,1.5\n")


def test_a_header_may_be_padded_with_zero_bytes(read):
    padded = "".join(line.ljust(64, "\0") + "\n" for line in ("Logger 7", "time,level"))
    assert {"level": [1.5, 2.5]} == read(padded + JULY.partition("\n")[2]).values
    with pytest.raises(ValueRefused):
        read(f"{padded}2024-07-10 12:00,1.5\n2024-07-10 12:10,2\0\0\n", types={"level": "DOUBLE"})


def test_two_files_with_different_units_are_refused(tmp_path):
    for name, unit, day in (("a.csv", "°C", 10), ("b.csv", "[°F]", 11)):
        (tmp_path / name).write_text(f"time,temp\n,{unit}\n2024-07-{day} 12:00,20\n")
    with pytest.raises(ValueRefused, match=r"b\.csv: root\.p\.temp is in '°F' here, but a\.csv has '°C'"):
        imported(tmp_path / "a.csv", tmp_path / "b.csv")


def test_each_device_has_the_unit_of_its_own_cells(tmp_path):
    mixed, later = tmp_path / "a.csv", tmp_path / "b.csv"
    mixed.write_text("time,device,temp\n2024-07-10 12:00,A,20 °C\n2024-07-10 12:00,B,68 °F\n")
    later.write_text("time,device,temp\n2024-07-11 12:00,B,21 °C\n2024-07-11 12:00,A,22 °C\n")
    with pytest.raises(ValueRefused, match=r"b\.csv: root\.p\.B\.temp is in '°C' here, but a\.csv has '°F'"):
        imported(mixed, later, device_columns=["device"])
    later.write_text("time,device,temp\n2024-07-11 12:00,B,70 °F\n2024-07-11 12:00,A,22 °C\n")
    assert {"A.temp": [20, 22], "B.temp": [68, 70]} == imported(mixed, later, device_columns=["device"]).values


@pytest.mark.slow
def test_units_become_attributes_and_a_conflict_is_named(tmp_path):
    with one_node(tmp_path / "node") as node, Session([node.client_address], dialect="current") as root:

        def run_import(units, values, *options, prefix="root.lab.d"):
            file = tmp_path / "some.csv"
            file.write_text(f"time,temp,rain,load,state\n{units}\n2024-07-10 12:00,{values}\n")
            address = "{}:{}".format(*node.client_address)
            return command("import", str(file), "--prefix", prefix, "--node", address, *options)

        def attributes(device):
            return {row[0].rpartition(".")[2]: row[7] for row in root.query(f"SHOW TIMESERIES {device}.*")}

        assert 0 == run_import(",°C,in'`,,-", "20,1,5 kW,idle").status
        stored = {"temp": '{"unit":"°C"}', "rain": '{"unit":"in\'`"}', "load": '{"unit":"kW"}', "state": None}
        assert stored == attributes("root.lab.d")

        done = run_import(",°F,,,", "68,1,5,idle")
        assert 1 == done.status
        assert "root.lab.d.temp is in '°F' here, but the series has '°C'" in " ".join(done.err.split())
        assert [20.0] == [value for _, value in root.query("SELECT temp FROM root.lab.d")]

        done = run_import(",Deg C,inches,,", "21,1,5,idle")
        assert (1, 1) == (done.status, done.err.count("--same-units"))
        assert 0 == run_import(",Deg C,inches,,", "21,1,5,idle", "--same-units", "--overwrite").status
        assert stored == attributes("root.lab.d")

        for device, series in (("aliased", "t1 DOUBLE ATTRIBUTES"), ("tagged", "temp DOUBLE TAGS")):
            root.execute(f"CREATE TIMESERIES root.lab.{device}.{series}(unit='°C')")
        root.execute("ALTER TIMESERIES root.lab.aliased.t1 UPSERT ALIAS=temp")
        for series in ("root.lab.aliased.t1", "root.lab.tagged.temp"):
            done = run_import(",°F,,,", "68,1,5,idle", prefix=series.rpartition(".")[0])
            assert f"{series} is in '°F' here, but the series has '°C'" in " ".join(done.err.split())

        root.execute("CREATE USER logger 'secret'")
        root.execute("GRANT USER logger PRIVILEGES INSERT_TIMESERIES ON root.lab")
        done = run_import(",°C,,,", "20,1,5,idle", "--user", "logger", "--password", "secret", prefix="root.lab.e")
        assert (0, True) == (done.status, "1 unit could not be stored" in done.err)
        assert {None} == set(attributes("root.lab.e").values())
