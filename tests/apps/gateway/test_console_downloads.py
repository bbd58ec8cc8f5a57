"""A download of the console has exactly what was asked for, or fails visibly."""

import codecs
import shutil
import subprocess
from datetime import UTC, date, datetime, time, timedelta
from itertools import groupby
from random import Random
from statistics import fmean
from time import time_ns
from xml.etree import ElementTree
from zoneinfo import ZoneInfo

import pytest
from playwright.sync_api import expect

from iotdb_cluster.apps.import_export.importer.comparing.verification import verify
from iotdb_cluster.apps.import_export.importer.importer import open_import
from iotdb_cluster.apps.import_export.importer.layout import ImportOptions
from iotdb_cluster.apps.import_export.importer.loader import load
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from tests.apps.gateway.console_rig import (
    BEGIN,
    HOUR_MS,
    browser,
    chart_of,
    counts,
    download,
    downloaded,
    hours,
    log_in,
    needs_chromium,
    run,
    visit,
)
from tests.apps.gateway.rig import gateway
from tests.apps.standard_sql.port.rig import sql_port
from tests.nodes.rig import IP

__all__ = ["browser", "visit"]
pytestmark = [pytest.mark.process, needs_chromium]

DAY_MS = 24 * HOUR_MS
REPEATED_HOUR = 1_792_886_400_000  # 2026-10-25 02:00+02:00 in Berlin
CLOCK_CHANGES = {
    "America/Santiago": ("2026-09-06T04:00Z", "2026-04-05T03:00Z"),
    "Africa/Cairo": ("2026-04-23T22:00Z", "2026-10-29T21:00Z"),
    "Australia/Lord_Howe": ("2026-10-03T15:30Z", "2026-04-04T15:00Z"),
    "America/Havana": ("2025-03-09T05:00Z", "2025-11-02T05:00Z"),
    "Europe/Berlin": ("2026-03-29T01:00Z", "2026-10-25T01:00Z"),
    "Asia/Kathmandu": ("2026-01-31T18:15Z",),
}
"""For each zone, the times around which the seeded test downloads. Kathmandu has no change, but an odd offset.

The rules of the browser, the system and the package tzdata must agree there. For Havana in November 2026, they do not.
"""
MINUTES = {"minute": 1, "10 minutes": 10, "15 minutes": 15, "hour": 60, "day": 1_440, "week": 10_080, "month": 43_200}


@pytest.fixture
def importer(node):
    with InternalSession([node.client_address], dialect="2020") as opened:
        yield opened


def iso(time_ms):
    return f"{datetime.fromtimestamp(time_ms // 1_000, UTC):%FT%T}.{time_ms % 1_000:03}Z"


def time_of(row):
    return round(datetime.fromisoformat(row[0] + row[1].removeprefix("UTC")).timestamp() * 1_000)


def start_of(time_ms, interval, zone):
    """Find the start of the interval that contains a time, with Python's calendar."""
    local = datetime.fromtimestamp(time_ms // 1_000, zone)
    day = local.date()
    first_day = {"day": day, "week": day - timedelta(day.weekday()), "month": date(day.year, day.month, 1)}.get(
        interval
    )
    if first_day:
        return round(datetime.combine(first_day, time(), zone).timestamp() * 1_000)

    def place(second):
        clock = datetime.fromtimestamp(second, zone)
        return divmod(60 * clock.hour + clock.minute, MINUTES[interval])

    second = time_ms // 60_000 * 60
    while place(second)[1] and place(second)[0] == place(second - 60)[0]:
        second -= 60
    return second * 1_000


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in (1, 2, 3))])
@pytest.mark.parametrize("zone", CLOCK_CHANGES)
def test_downloads_equal_the_written_points_around_changes_of_the_clocks(
    visit, http, session, importer, database, zone, seed
):
    random, device = Random(f"{zone} {seed}"), f"root.{database}.d"
    changes = [round(datetime.fromisoformat(text).timestamp() * 1_000) for text in CLOCK_CHANGES[zone]]
    times = {
        change + random.randint(-reach, reach)
        for change in changes
        for reach in [3 * HOUR_MS, 3 * DAY_MS, 70 * DAY_MS] * 100
    }
    times |= {change + quarter * HOUR_MS // 4 for change in changes for quarter in range(-8, 9)}
    points = {at: random.randint(-400, 400) / 4 for at in sorted(times)}
    session.insert_tablet(device, ["s"], ["DOUBLE"], list(points), [list(points.values())])
    page = visit(http, "/#import", timezone_id=zone)

    for interval in (None, *MINUTES):
        length = 60_000 * MINUTES.get(interval, 600)
        # The first interval is the one of the change, or an earlier one.
        change = changes[0] if seed == 0 else random.choice(changes)
        first = change + (
            random.randrange(length // 3) if seed == 0 and length == DAY_MS else -random.randrange(2 * length)
        )
        end = max(first, change) + random.randrange(length, 4 * length)
        page.goto(f"{http.url}{chart_of(device, 's')}&from={iso(first)}&to={iso(end)}")
        expect(counts(page)).to_have_text([str(sum(first <= at < end for at in points))])
        page.get_by_label("Rows of the download").select_option(f"Per {interval}" if interval else "Every point")
        rows = downloaded(page)
        found = [(time_of(row), *(float(cell) for cell in row[2:] if cell)) for row in rows]

        assert [f"{datetime.fromtimestamp(at // 1_000, ZoneInfo(zone)):%F %T}" for at, *_ in found] == [
            row[0][:19] for row in rows
        ]
        if interval is None:
            assert [(at, value) for at, value in points.items() if first <= at < end] == found
            with open_import({"chart.csv": download(page)}, ImportOptions(), "Asia/Tokyo", importer) as job:
                assert len(found) == verify(job, importer).equal
            continue
        probes = [*range(first, end, length // 4), end - 1]
        starts = sorted({start_of(at, interval, ZoneInfo(zone)) for at in probes})
        near = [at for at in points if first - 2 * length < at < end + 2 * length]
        figures = {}
        for start, own in groupby(near, lambda at, interval=interval: start_of(at, interval, ZoneInfo(zone))):
            values = [points[at] for at in own]
            figures[start] = (min(values), pytest.approx(fmean(values)), max(values))
        assert [(start, *figures.get(start, ())) for start in starts] == found, interval


def test_a_range_without_points_has_only_headings(visit, http, session, database):
    device = f"root.{database}.d"
    session.insert_row(device, BEGIN, ["level", "door", "state"], [1.5, True, "running"])
    page = visit(http, chart_of(device, "level", "door", "state") + hours(1, 2))
    expect(counts(page)).to_have_text(["0"] * 3)
    assert [] == downloaded(page)


def test_a_download_has_the_chosen_range_before_its_chart_has_arrived(visit, http, session, database):
    device, now = f"root.{database}.d", time_ns() // 1_000_000
    session.insert_tablet(device, ["s"], ["DOUBLE"], [now - 100 * DAY_MS, now - 60_000], [[1.5, 2.5]])
    page = visit(http, chart_of(device, "s") + "&from=now-24h&to=now")
    expect(counts(page)).to_have_text(["1"])
    page.route("**/api/sql*", lambda route: None if "count(" in route.request.post_data else route.continue_())
    page.get_by_role("button", name="1 y").click()
    assert ["1.5", "2.5"] == [row[-1] for row in downloaded(page)]
    page.get_by_label("From").fill("yesterday")
    page.get_by_role("button", name="Download CSV").click()
    page.get_by_role("button", name="Download CSV").click()
    expect(page.locator(".outcome")).to_contain_text("“yesterday” is not a time")


@pytest.mark.parametrize("cause", ["deleted", "forbidden"])
def test_a_download_without_one_of_its_series_fails_and_the_error_stays(visit, http, session, database, cause):
    device, user = f"root.{database}.d", f"{database}_rita"
    session.insert_row(device, time_ns() // 1_000_000, ["kept", "lost"], [1.5, 2.5])
    session.execute(f"CREATE USER {user} 'a secret'")
    for name in ("kept", "lost"):
        session.execute(f"GRANT USER {user} PRIVILEGES READ_TIMESERIES, CREATE_TIMESERIES ON {device}.{name}")
    page = visit(http, "/#import")
    page.clock.install()
    page.get_by_role("button", name="Log out").click()
    log_in(page, user, "a secret")
    expect(page.locator(".drop")).to_be_visible()
    page.goto(http.url + chart_of(device, "kept", "lost"))
    expect(counts(page)).to_have_text(["1", "1"])
    revocation = f"REVOKE USER {user} PRIVILEGES READ_TIMESERIES ON {device}.lost"
    session.execute(f"DELETE TIMESERIES {device}.lost" if cause == "deleted" else revocation)
    saved = []
    page.on("download", lambda file: saved.append(file))
    for count, rows in enumerate(("Every point", "Per hour"), 2):
        page.get_by_label("Rows of the download").select_option(rows)
        page.get_by_role("button", name="Download CSV").click()
        expect(page.get_by_role("alert")).to_contain_text(f"Nothing was downloaded. {device}.lost does not exist")
        session.insert_row(device, time_ns() // 1_000_000, ["kept"], [1.5])
        page.clock.fast_forward(5_000)
        expect(counts(page)).to_have_text([str(count)])
        expect(page.get_by_role("alert")).to_contain_text("Nothing was downloaded")
    assert [] == saved


def test_the_mean_of_a_float_has_the_digits_of_a_float(visit, http, session, database):
    device = f"root.{database}.d"
    session.insert_tablet(device, ["free", "held"], ["FLOAT"] * 2, [BEGIN, BEGIN + 1_000], [[20.1, 20.1]] * 2)
    page = visit(http, chart_of(device, "free", "held") + f"&join={device}.held")
    expect(counts(page)).to_have_text(["2", "2"])
    page.get_by_label("Rows of the download").select_option("Per day")
    assert [["20.1"] * 6] == [row[-6:] for row in downloaded(page)]


@pytest.fixture
def frost(node, database):
    """A device with a point in each half of the repeated hour, and with values that a spreadsheet may misread."""
    device = f"root.{database}.d"
    with Session([node.client_address]) as session:
        session.execute(f"CREATE TIMESERIES {device}.started TIMESTAMP")
        session.execute(f"CREATE TIMESERIES {device}.due DATE")
        session.execute(f"CREATE TIMESERIES {device}.raw BLOB")
        for at in (REPEATED_HOUR + 1_800_123, REPEATED_HOUR + HOUR_MS + 1_800_123):
            values = f"{at}, -4.9, '=1+1', {REPEATED_HOUR + HOUR_MS}, '2026-11-30', X'cafe'"
            session.execute(f"INSERT INTO {device}(time, `air °C`, note, started, due, raw) VALUES ({values})")
    return device


@pytest.mark.parametrize("view", ["", "&join={}.started"], ids=["as the gateway writes it", "held"])
def test_the_import_reads_a_download_back_in_another_zone(visit, http, session, importer, frost, tmp_path, view):
    chart = chart_of(frost, "`air °C`", "note", "started", "due", "raw")
    page = visit(http, chart + view.format(frost), timezone_id="Europe/Berlin")
    expect(counts(page)).to_have_text(["2"] * 5)
    file = shutil.copy(download(page), tmp_path / "frost.csv")
    select = f"SELECT * FROM {frost}"
    before = list(session.query(select))
    session.execute(f"DELETE FROM {frost}.*")

    with open_import({file.name: file}, ImportOptions(), "Asia/Tokyo", importer) as job:
        load(job, importer)

    assert file.read_bytes().startswith(codecs.BOM_UTF8)
    assert before == list(session.query(select))


def cells_in_libreoffice(files, directory):
    """Open CSV files, and return the type and the value of each cell, by file and row."""
    # Without its dialog, LibreOffice 7.4 ignores a byte order mark. These options name only the encoding.
    options = "--infilter=CSV:44,34,76,1,,0,false,false"
    profile = f"-env:UserInstallation={(directory / 'profile').as_uri()}"
    subprocess.run(
        ["soffice", profile, options, "--headless", "--convert-to", "fods", "--outdir", directory, *files], check=True
    )
    office = "{urn:oasis:names:tc:opendocument:xmlns:office:1.0}"

    def content(cell):
        value = cell.get(f"{office}date-value") or cell.get(f"{office}value") or "".join(cell.itertext()).strip()
        return cell.get(f"{office}value-type"), value

    sheets = [ElementTree.parse(file.with_suffix(".fods")) for file in files]
    return [[list(map(content, row)) for row in sheet.iterfind(".//{*}table-row")] for sheet in sheets]


@pytest.mark.long
@pytest.mark.may_skip
@pytest.mark.skipif(shutil.which("soffice") is None, reason="needs LibreOffice (Debian package libreoffice-calc)")
def test_libreoffice_opens_dates_as_dates_and_numbers_as_numbers(visit, node, frost, database, tmp_path):
    with sql_port(node) as port, gateway([node.client_address], pg_address=(IP, port.number)) as http:
        page = visit(http, chart_of(frost, "`air °C`", "note", "started"), timezone_id="Europe/Berlin")
        expect(counts(page)).to_have_text(["2"] * 3)
        files = [shutil.copy(download(page), tmp_path / "chart.csv")]
        page.get_by_role("link", name="SQL").click()
        run(page, f"SELECT LAST `air °C` FROM {frost}")
        files.append(shutil.copy(download(page), tmp_path / "last.csv"))
        page.get_by_label("Dialect").select_option("standard")
        run(page, f'SELECT max(time), min("air °C")::numeric(10,2), 20.1::real FROM {database}.d')
        expect(page.locator(".answer td")).to_have_text(["2026-10-25 02:30:00.123+01:00", "-4.90", "20.1"])
        files.append(shutil.copy(download(page), tmp_path / "standard.csv"))

    chart, last, standard = cells_in_libreoffice(files, tmp_path)

    when, frosty = [("date", "2026-10-25T02:30:00.12"), ("string", "UTC+01:00")], ("float", "-4.9")
    assert ("string", f"{frost}.`air °C`") in chart[0]
    assert [*when, frosty, ("string", "'=1+1"), ("date", "2026-10-25T02:00:00")] == chart[2]
    assert (when, True) == (last[1][:2], frosty in last[1])
    assert [*when, frosty, ("float", "20.1")] == standard[1]


def test_points_that_were_stored_in_seconds_can_be_downloaded(visit, http, session, database):
    device, seconds = f"root.{database}.d", BEGIN // 1_000
    session.execute(f"INSERT INTO {device}(time, s) VALUES ({iso(seconds)}, 1.5), ({iso(BEGIN)}, 2.5)")
    page = visit(http, f"{chart_of(device, 's')}&from={iso(seconds - HOUR_MS)}&to={iso(seconds + HOUR_MS)}")
    expect(counts(page)).to_have_text(["1"])
    assert [(seconds, "1.5")] == [(time_of(row), row[2]) for row in downloaded(page)]
