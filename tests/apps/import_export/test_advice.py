"""Advice works: the options that a refusal names, passed to the command as they are printed, give the right points."""

import re
import shlex
from dataclasses import asdict
from pathlib import Path

import pytest
import typer
from typer.testing import CliRunner

from iotdb_cluster.cli import import_command
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.precision import Precision
from tests.apps.backup.conftest import Server
from tests.apps.import_export.rig import PREFIX, SAMPLES, Store, imported, ms, steps
from tests.apps.import_export.test_samples import AUTUMN, RIGHT, THREE, TWO
from tests.nodes.rig import one_node
from tests.project.followers import Followers, points_below

A, B, C = (f"2024-03-14 10:{minute}0" for minute in range(3))
NAMES = r"the names of its {} columns are missing above line {}\. Pass them as (--names) time,"
EPW = "year,month,day,hour,minute,flags,temp,dew,rh,pressure,direct,normal"

# The file; the first options; the refusal, whose group is the advice; what only the user knows; times; values.
REFUSED_SAMPLES = [
    ("autumn_sorted_by_clock.csv", "", r"2 of 6 rows would be overwritten, .* such as (--time-zone=\S+)\.", "", AUTUMN,
     {"kWh": [1.5, 2.5, 3.5, 4.5, 5.5, 6.5]}),
    ("buoy_gaps.txt", "", r"column 'WSPD', line 4: 'MM' .* TEXT, and 2 more\. .* pass (--null .*?);", "", THREE,
     {"WSPD": [12, 4.5], "PRES": [1012, 1012.5], "WTMP": [10.5, 9.5]}),
    ("hash_header.dat", "", NAMES.format(5, 6), "n,time,temp,depth,salt", THREE,
     {"n": [1, 2, 3], "temp": [7.25, 7.5, 7.75], "depth": [3.5, 3.75, 4], "salt": [30.5, 30.5, 30.75]}),
    ("hour_24_minute_60.epw", "--time-zone UTC", NAMES.format(12, 9), EPW, steps("2024-03-14 22:00", 3, 60),
     {"minute": [60] * 3, "flags": ["A7A7"] * 3, "temp": [5.5, 5, 4.5], "dew": [2.5, 2, 1.5], "rh": [81, 82, 83],
      "pressure": [100400, 100350, 100300], "direct": [0] * 3, "normal": [1415] * 3}),
    ("iotdb_by_device.csv", "", r"2 of 4 rows would be overwritten, .* pass (--device-column '\w+')", "", TWO,
     {"root.samples.iotdb3.a.temp": [20.5, 20.75], "root.samples.iotdb3.a.n": [7, 8],
      "root.samples.iotdb3.b.temp": [18.25, 18.5], "root.samples.iotdb3.b.n": [1, 2]}),
    ("nan_time.csv", "", "line 2, column 'time': 'NaN' is not a time.* (--bad-rows) FILE", "bad.csv", TWO[:1],
     {"temp": [20.5]}),
    ("narrow_by_tag.csv", "--device-column ''", "2 of 4 rows would be overwritten, .* pass (--device-column)", "Tag",
     TWO, {"FIC101.PV.Value": [61.5, 62], "TI205.PV.Value": [18.25, 18.5]}),
    ("no_header.csv", "", NAMES.format(3, 1), "time,temp,rh", THREE, {"temp": [20.5, 20.75, 21], "rh": [44, 45, 46]}),
    ("seconds_since_start.lvm", "", "no column has times.* pass (--start-time '.*')", "--time-format s --time-column 1",
     ms("2024-03-14 10:00:00.250", "2024-03-14 10:00:00.750", "2024-03-14 10:00:01.250"),
     {"Pressure": [1.5, 1.75, 2], "Temperature": [20.5, 20.75, 21]}),
    ("sections.mon", "--bad-rows bad.csv", NAMES.format(5, 14), "date,time,pressure,temp,salt", THREE,
     {"pressure": [10.25, 10.5, 10.75], "temp": [9.5, 9.75, 10], "salt": [0.125, 0.25, 0.375]}),
    ("spring_gap.csv", "--time-zone Europe/Berlin", r"2 of 5 rows .* no summer time, pass (--time-zone=\S+)\.", "",
     steps("2024-03-31 00:30", 5, 30), {"temp": [1, 2, 3, 4, 5]}),
]  # fmt: skip

# The same with the text of a file.
REFUSED_TEXTS = {
    "one correction among many rows": (
        "time,x\n" + "".join(f"{TWO[0] + n},{n}\n" for n in range(200)) + f"{TWO[0] + 199},-1\n",
        "", "1 of 201 rows would be overwritten, .* (--keep-last)", "",
        [TWO[0] + n for n in range(200)], {"x": [*range(199), -1]}),
    "a word that is a value": (
        f'time,"mode, hall"\n{A},1\n{B},auto\n', "", "to store strings, pass (--types '.*')", "",
        TWO, {"mode, hall": ["1", "auto"]}),
    "a word with an apostrophe": (
        f"time,x\n{A},1\n{B},can't read\n", "", "pass (--null .*?);", "", TWO[:1], {"x": [1]}),
    "two words": (
        f"time,x,y\n{A},1,LO\n{B},ERR,2\n{C},3,3\n", "", "pass (--null .*?);", "", THREE, {"x": [1, 3], "y": [2, 3]}),
    "a word of one tag": (
        f"tag,time,value\na,{A},1\nb,{A},2\na,{B},3\nb,{B},auto\n", "", "of root.p.b.value.* pass (--types '.*')", "",
        TWO, {"a.value": [1, 3], "b.value": ["2", "auto"]}),
    "a column without a name beside one called 1": (
        f",time,1\nx,{A},5\n", "", r"or (--skip-column \S+)\.", "", TWO[:1], {"1": [5]}),
    "too few names": (
        f"time,x\n{A},1,2\n{B},3,4\n", "", "above line 2; line 1 has 2 cells. Pass them as (--names)", "time,x,y",
        TWO, {"x": [1, 3], "y": [2, 4]}),
    "names between semicolons above too many values between blanks": (
        f"MONITOR\n\nDate(yyyy/MM/dd); Time(hh:mm); Flow;\n\n{A} 49 0\n{B} 48 1\n", "", NAMES.format(4, 5),
        "date,time,flow,state", TWO, {"flow": [49, 48], "state": [0, 1]}),
    "a time column for each series": (
        f"Time,a,Time,b\n{A},1,{B},2\n", "", r"pass (--time-column \d), and --skip-column",
        "--skip-column 3 --skip-column b", TWO[:1], {"a": [1]}),
    "seconds under a heading for the time": (
        "Time (s),x\n0,1\n600,2\n", "", "implausible time 1970.* pass (--start-time) with", f"'{A}'",
        TWO, {"x": [1, 2]}),
    "a format without a year": (
        "time,x\n14 Mar 10:00,1\n", "--time-format '%d %b %H:%M'", "has no year; pass (--year)", "2024",
        TWO[:1], {"x": [1]}),
    "several lists in JSON": (
        f'{{"errors": [{{"code": 1}}], "a": {{"rows": [{{"time": "{A}", "x": 1}}, {{"time": "{B}", "x": 2}}]}}}}',
        "", "some.txt: has several lists of objects: errors, a.rows.* (--member .*)", "", TWO, {"x": [1, 2]}),
}  # fmt: skip


def csv(heading, *rows):
    return "\n".join([heading, *rows, ""])


def points(name, *times):
    """The points of a series that has the values 1, 2, 3 at these times."""
    return {name: {time: value for value, time in enumerate(ms(*times), 1)}}


BERLIN = "Europe/Berlin"
NIGHT = ["01:30", "02:00", "02:30", "03:00"]
MILLISECONDS = csv("time,ms,x", f"{A}:00,0,1", f"{A}:00,50,2")
JOINED = points("x", A, f"{A}:00.050")

# The file; the first options; and for every option that the refusal or the notes offer: what the user passes in
# addition to the first options, if more than the advice, and the points of `x` that are then stored.
OFFERS = {
    "an assumed unit": (
        csv("Time,x", "0,1", "10,2"), f"--start-time '{A}'", {"--time-format": ("min", points("x", A, B))}),
    "a unit that cannot be converted": (
        csv("Time (m),x", "0,1", "10,2"), f"--start-time '{A}'", {"--time-format": ("min", points("x", A, B))}),
    "an uptime that looks like a timestamp": (
        csv("Time (ms),x", "1728000000,1"), "",
        {"--start-time": ("'2024-02-23 10:00'", points("x", A)),
         "--time-format 's'": ("", points("x", "2024-10-04 00:00"))}),
    "standard time all year": (
        csv("Time (Eastern Standard Time),x", "2024-07-14 10:00,1"), "",
        {"--time-zone=-05:00": ("", points("x", "2024-07-14 15:00")),
         "--time-zone=America/New_York": ("", points("x", "2024-07-14 14:00"))}),
    "a zone above the table": (
        csv("Time Zone: (UTC+01:00) Amsterdam\ntime,x", "2024-07-14 10:00,1"), "",
        {"--time-zone": (BERLIN, points("x", "2024-07-14 08:00")),
         "--time-zone=Europe/Amsterdam": ("", points("x", "2024-07-14 08:00"))}),
    "a zone in a skipped line": (
        csv("Times in UTC-8\ntime,x", f"{A},1"), "--skip-lines 1",
        {"--time-zone": ("-08:00", points("x", "2024-03-14 18:00")),
         "--time-zone=-08:00": ("", points("x", "2024-03-14 18:00"))}),
    "an unknown zone": (
        csv("Time (SGT),x", f"{A},1"), "",
        {"--time-zone": ("Asia/Singapore", points("x", "2024-03-14 02:00"))}),
    "a column of absolute times": (
        csv("time,unix time,x", f"2024-03-14 11:00,{TWO[0] // 1000},1"), "",
        {"--time-column 'unix time'": ("", points("x", A)), "--time-zone": (BERLIN, points("x", A))}),
    "summer time below a fixed offset": (
        csv('"Time, GMT-07:00",x', "2020-07-01 10:00,1", "2020-11-01 01:30,2", "2020-11-01 01:30,3"), "",
        {"--time-zone=America/Los_Angeles": (
            "", points("x", "2020-07-01 17:00", "2020-11-01 08:30", "2020-11-01 09:30")),
         "--keep-all": ("", points("x", "2020-07-01 17:00", "2020-11-01 08:30", "2020-11-01 08:30:00.001")),
         "--keep-last": ("", {"x": dict(zip(ms("2020-07-01 17:00", "2020-11-01 08:30"), [1, 3], strict=True))})}),
    "no summer time, in autumn": (
        csv("Timezone: Europe/Berlin\ntime,x", *(f"2024-10-27 {clock},{n}" for n, clock in enumerate(NIGHT, 1))), "",
        {"--time-zone=+01:00": ("", points("x", *(f"2024-10-27 {clock}+01:00" for clock in NIGHT))),
         f"--time-zone={BERLIN}": (
            "", points("x", *(f"2024-10-27 {clock}+0{2 if clock < '03' else 1}:00" for clock in NIGHT)))}),
    "milliseconds that may be measured": (
        csv("time,ms,x", f"{A}:00,0,1", f"{A}:01,50,2"), "",
        {"--time-column 'time' --time-column 'ms'": ("", points("x", A, f"{A}:01.050")),
         "--time-column 'time'": ("", points("x", A, f"{A}:01"))}),
    "milliseconds beside a named time": (
        MILLISECONDS, "--time-column 1",
        {"--time-column 'time' --time-column 'ms'": ("", JOINED), "--keep-last": ("", {"x": {TWO[0]: 2}}),
         "--keep-all": ("", {"x": {TWO[0]: 1, TWO[0] + 1: 2}})}),
    "two columns of times": (
        csv("x,from,to", f"1,{A},{B}", f"2,{B},{C}"), "",
        {"--time-column 'from'": ("", points("x", A, B)), "--time-column 'to'": ("", points("x", B, C))}),
    "no summer time, in spring": (
        csv("Timezone: Europe/Berlin\ntime,x", "2024-03-31 02:30,1", "2024-03-31 04:00,2"), "",
        {"--time-zone=+01:00": ("", points("x", "2024-03-31 01:30", "2024-03-31 03:00")),
         f"--time-zone={BERLIN}": ("", points("x", "2024-03-31 01:30", "2024-03-31 02:00"))}),
    "lines with the same time": (
        f"m x=1 {TWO[0]}\nm x=2 {TWO[0]}\n", "",
        {"--keep-all": ("", {"m.x": {TWO[0]: 1, TWO[0] + 1: 2}}), "--keep-last": ("", {"m.x": {TWO[0]: 2}})}),
    "a fraction without a unit": (
        MILLISECONDS.replace("ms", "part"), "--time-column 1 --time-column 2 --time-format '%Y-%m-%d %H:%M:%S %f'",
        {"--names": ("time,ms,x", JOINED), "--time-column": ("time --time-column ms --names time,ms,x", JOINED)}),
    "a compact clock of either width": (
        csv("time,x", "20240314 13000000,1"), "--time-format '%Y%m%d %H%M%S%f'",
        {"--time-format '%Y%m%d %H%M%S%2f'": ("", points("x", "2024-03-14 13:00")),
         "--time-format '%Y%m%d %H%M%S%3f'": ("", points("x", "2024-03-14 01:30"))}),
    "a device with an apostrophe in its heading": (
        csv("time,pump's no,x", f"{A},7,1", f"{A},8,1", f"{B},7,2", f"{B},8,2"), "",
        {"--device-column 'pump'\\''s no'": ("", points("7.x", A, B) | points("8.x", A, B)),
         "--keep-all": ("", {"x": {TWO[0]: 1, TWO[0] + 1: 1, TWO[1]: 2, TWO[1] + 1: 2}}),
         "--keep-last": ("", points("x", A, B))}),
    "a device for each row": (
        csv("id,time,value", *(f"r{n},{A}:{n:02},{n + 1}" for n in range(12))), "",
        {"--device-column ''": ("", points("value", *(f"{A}:{n:02}" for n in range(12))))}),
}  # fmt: skip
QUOTED = r"(?:'[^']*'|\\')+"
OFFER = re.compile(rf"--[a-z-]+ {QUOTED}(?: --[a-z-]+ {QUOTED})*|--[a-z-]+(?:=[\w/:+-]+)?")


@pytest.fixture
def run(monkeypatch, tmp_path):
    """Runs the command with a `Store` as its cluster, and returns its error or None."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TZ", "UTC")
    app = typer.Typer()
    app.command()(import_command.import_)

    def run_command(path: Path, options: str, store: Store):
        def into_store(files, options, login, bad_rows, *more, **flags):
            imported(*files, zone=login.zone, store=store, bad_rows=bad_rows, **asdict(options))

        monkeypatch.setattr(import_command, "_import", into_store)
        return CliRunner().invoke(app, [str(path), "--prefix", PREFIX, *shlex.split(options)]).exception

    return run_command


@pytest.fixture
def follow(run):
    """Runs the command until it is refused, and then again with the advice. Returns what that has stored."""

    def refused_then_advised(path: Path, options: str, refusal: str, own_part: str) -> Store:
        store = Store()
        error = run(path, options, store)
        assert isinstance(error, ValueRefused), error
        assert {} == store.points
        advice = re.search(refusal, error.message)
        assert advice, error.message
        assert None is run(path, f"{options} {advice[1]} {own_part}", store)
        return store

    return refused_then_advised


@pytest.mark.parametrize("case", REFUSED_SAMPLES, ids=lambda case: case[0])
def test_the_advice_for_a_sample_leads_to_its_points(follow, case):
    name, options, refusal, own_part, times, values = case
    store = follow(SAMPLES / name, options, refusal, own_part)
    assert (times, values) == (store.times, store.values)


@pytest.mark.parametrize("kind", REFUSED_TEXTS)
def test_the_advice_for_a_kind_of_file_leads_to_its_points(follow, tmp_path, kind):
    text, options, refusal, own_part, times, values = REFUSED_TEXTS[kind]
    (tmp_path / "some.txt").write_text(text)
    store = follow(tmp_path / "some.txt", options, refusal, own_part)
    assert (times, values) == (store.times, store.values)


@pytest.mark.parametrize("kind", OFFERS)
def test_every_option_that_a_message_offers_leads_to_its_points(run, tmp_path, kind):
    text, options, outcomes = OFFERS[kind]
    file, store = tmp_path / "some.csv", Store()
    file.write_text(text)
    error = run(file, options, store)
    assert set(outcomes) == set(OFFER.findall(error.message if error else store.notes))
    for offer, (own_part, expected) in outcomes.items():
        store = Store()
        # The option is repeatable, so the advice replaces the earlier ones instead of adding to them.
        kept = re.sub(r"--time-column \S+", "", options) if "--time-column" in offer else options
        assert None is run(file, f"{kept} {offer} {own_part}", store), offer
        assert expected == {series: store.points.get(series) for series in expected}, offer


@pytest.mark.slow
@pytest.mark.long
def test_a_query_and_a_pipe_get_the_points_of_each_advice_and_none_of_a_refused_file(tmp_path, monkeypatch):
    monkeypatch.setenv("TZ", "UTC")
    file = tmp_path / "some.txt"
    with one_node(tmp_path / "node") as node:
        server = Server(node.client_address)
        server.sql("INSERT INTO root.plant.d(time, v) VALUES (1, 1)")
        followers = Followers(node.client_address, "root.plant")
        expected = 1
        for number, (text, options, refusal, own_part, _, values) in enumerate(REFUSED_TEXTS.values()):
            file.write_text(text)
            prefix = f"root.plant.file{number}"
            words = ["import", file, "--prefix", prefix, *shlex.split(options)]
            said = " ".join(server.refusal(*words).replace(prefix, PREFIX).split())
            assert [] == server.sql(f"SHOW TIMESERIES {prefix}.**")
            server.run(*words, *shlex.split(f"{re.search(refusal, said)[1].replace(PREFIX, prefix)} {own_part}"))
            expected += sum(map(len, values.values()))
        with server.session() as session:
            assert expected == len(points_below(session, "root.plant"))
        followers.check()


@pytest.mark.parametrize(("digits", "unit"), [("100750", "us"), ("100250001", "ns")])
def test_times_that_differ_below_the_unit_of_the_cluster_name_the_setting(read, digits, unit):
    text = f"time,tag,x\n{A}:00.100250Z,a,1\n{A}:00.{digits}Z,a,2\n{A}:00.100250Z,b,3\n"
    with pytest.raises(ValueRefused, match=rf"differ only below the millisecond.* timestamp_precision: {unit}\."):
        read(text, device_columns=["tag"])
    store = read(text, device_columns=["tag"], store=Store(precision=Precision(unit)))
    assert {"a.x": [1, 2], "b.x": [3]} == store.values


def test_rows_with_equal_fine_times_do_not_get_that_advice(read):
    with pytest.raises(ValueRefused, match="If a column names the device"):
        read(f"time,x\n{A}:00.100250Z,1\n{A}:00.100250Z,2\n")


def test_each_sample_has_a_test():
    tested = {case[0] for case in [*RIGHT, *REFUSED_SAMPLES]}
    # Line protocol needs a node, so `test_import.py` has that sample.
    assert {".gitattributes", "README.md", "influx_export.lp"} == {each.name for each in SAMPLES.iterdir()} - tested


@pytest.mark.parametrize("heading", ["Operator's no", "a'$(touch made)'", "a long heading " * 5 + "end"])
@pytest.mark.parametrize(("cells", "types"), [(["007"], {}), (["n/a"], {}), (["1", "x"], {}), ([2**53 + 1], "DOUBLE")])
def test_advice_on_types_can_be_pasted_into_a_shell(read, heading, cells, types):
    text = f"time,{heading}\n" + "".join(f"2024-03-1{day},{cell}\n" for day, cell in enumerate(cells))
    try:
        advice = read(text, store=Store(types={heading: types} if types else {})).notes
    except ValueRefused as refusal:
        advice = refusal.message
    words = shlex.shlex(advice[advice.index("--types") :], posix=True)
    words.whitespace_split = True
    assert ["--types", heading] == [next(words), next(words).rpartition("=")[0]]


@pytest.mark.parametrize("cells", [("00:59", "01:59"), ("1:59 AM", "2:59 PM"), ("$0.13", "$0.21"), ("1 kWh", "2 kWh")])
def test_times_and_prices_are_never_taken_for_devices(read, cells):
    rows = [f"2024-03-{day} 10:00,{cells[day % 2]},{day}\n" for day in range(10, 30)]
    assert "--device-column" not in read("time,other,usage\n" + "".join(rows)).notes
    with pytest.raises(ValueRefused, match="would be overwritten") as refusal:
        read("time,other,usage\n" + "".join(f"2024-03-{n // 2} 10:00,{cells[n % 2]},{n}\n" for n in range(20, 40)))
    assert "--device-column '" not in refusal.value.message
