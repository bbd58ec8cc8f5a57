"""The console's times are unambiguous, and its charts put each point where the time axis says."""

from datetime import datetime
from zoneinfo import ZoneInfo

import pytest
from playwright.sync_api import expect

from tests.apps.gateway.console_rig import BEGIN, HOUR_MS, browser, chart_of, counts, hours, needs_chromium, visit

__all__ = ["browser", "visit"]
pytestmark = [pytest.mark.process, needs_chromium]

RECORD_PLOTS = """() => {
  const Plot = uPlot;
  window.uPlot = Object.assign(function (...given) { return (window.lastPlot = new Plot(...given)); }, Plot);
}"""


def charted(visit, http, view, zone="Europe/Berlin"):
    """Open a chart. Its last panel is `lastPlot` for scripts."""
    page = visit(http, "/#import", timezone_id=zone)
    expect(page.locator(".drop")).to_be_visible()
    page.evaluate(RECORD_PLOTS)
    page.goto(http.url + view)
    expect(page.locator(".u-over").first).to_be_visible()
    return page


def clocks_of(seconds, zone):
    return [datetime.fromtimestamp(second, ZoneInfo(zone)) for second in seconds]


@pytest.mark.parametrize(
    ("zone", "first", "last"),
    [("Europe/Berlin", "2026-10-25 12:00", "2026-11-03"), ("America/Santiago", "2026-09-06 12:00", "2026-09-15")],
)
def test_the_ticks_of_days_stand_at_midnight(visit, http, session, database, zone, first, last):
    session.insert_row(f"root.{database}.d", BEGIN, ["s"], [1.5])
    page = charted(visit, http, chart_of(f"root.{database}.d", "s") + f"&from={first}&to={last}", zone)
    ticks, labels = page.evaluate("[lastPlot.axes[0]._splits, lastPlot.axes[0]._values]")
    clocks = clocks_of(ticks, zone)
    assert ({"00:00"}, 9) == ({f"{clock:%H:%M}" for clock in clocks}, len(clocks))
    assert [f"{clock.day} {clock:%b}" for clock in clocks] == [label.split("\n")[0] for label in labels]


@pytest.mark.parametrize(
    ("zone", "starts"),
    [("America/Santiago", {"00:00", "01:00"}), ("Europe/Berlin", {"00:00"}), ("Asia/Kolkata", {"00:30"})],
)
def test_the_windows_of_a_year_are_local_days(visit, http, session, database, zone, starts):
    times = [BEGIN + 3 * HOUR_MS * at for at in range(8 * 365)]
    session.insert_tablet(f"root.{database}.d", ["s"], ["DOUBLE"], times, [[1.5] * len(times)])
    page = charted(visit, http, chart_of(f"root.{database}.d", "s") + hours(0, 24 * 365), zone)
    first, *others = page.evaluate("lastPlot.data[0]")
    clocks = [f"{clock:%H:%M}" for clock in clocks_of(others, zone)]
    assert (BEGIN / 1_000, starts) == (first, set(clocks))
    assert len(clocks) in (364, 365) and clocks.count("01:00") <= 1


def test_a_spike_at_the_start_of_the_range_is_inside_the_plot(visit, http, session, database):
    times = [BEGIN + 6_000 * at for at in range(3_000)]
    session.insert_tablet(f"root.{database}.d", ["s"], ["DOUBLE"], times, [[1.0, 99.0] + [1.0] * 2_998])
    page = charted(visit, http, chart_of(f"root.{database}.d", "s"))
    assert page.evaluate("lastPlot.data[0][0] >= lastPlot.scales.x.min && lastPlot.scales.y.max >= 99")


def test_a_panel_without_points_lines_up_with_the_others(visit, http, session, database):
    device = f"root.{database}.d"
    session.execute(f"CREATE TIMESERIES {device}.later WITH DATATYPE=DOUBLE ATTRIBUTES(unit='bar')")
    session.insert_rows([(device, BEGIN, ["s"], [1.5]), (device, BEGIN + 9 * HOUR_MS, ["later"], [2.5])])
    page = charted(visit, http, chart_of(device, "s", "later") + hours(0, 1))
    first, second = page.locator(".u-over").evaluate_all(
        "(all) => all.map((plot) => [plot.offsetLeft, plot.offsetWidth])"
    )
    assert first == second


def test_the_repeated_hour_shows_its_offset_everywhere(visit, http, session, database):
    summer = 1_792_888_860_000  # 2026-10-25 02:41+02:00
    session.insert_tablet(f"root.{database}.d", ["s"], ["DOUBLE"], [summer, summer + 50 * 60_000], [[1.5, 2.5]])
    page = charted(visit, http, chart_of(f"root.{database}.d", "s") + "&from=2026-10-25T00:41Z&to=2026-10-25T01:35Z")
    start, end = page.get_by_label("From"), page.get_by_label("To", exact=True)
    expect(start).to_have_value("2026-10-25 02:41:00+02:00")
    expect(end).to_have_value("2026-10-25 02:35:00+01:00")
    assert end.evaluate("field => field.scrollWidth <= field.clientWidth")
    assert {"02:50\n+02:00", "02:10\n+01:00"} <= set(page.evaluate("lastPlot.axes[0]._values"))
    page.locator(".u-over").hover(position={"x": 5, "y": 20})
    expect(page.locator(".tip b")).to_have_text("2026-10-25 02:41:00+02:00")
    end.fill("2026-10-25 02:33+01:00")
    end.press("Enter")
    page.get_by_role("button", name="Open in SQL").click()
    expect(page.locator(".answer td.time")).to_have_text(["2026-10-25 02:41:00+02:00", "2026-10-25 02:31:00+01:00"])


def test_a_capital_m_is_not_taken_for_minutes(visit, http, session, database):
    session.insert_row(f"root.{database}.d", BEGIN, ["s"], [1.5])
    page = visit(http, chart_of(f"root.{database}.d", "s") + "&from=now-1h&to=now")
    expect(counts(page)).to_have_text(["0"])
    page.get_by_label("From").fill("now-1M")
    page.keyboard.press("Enter")
    expect(page.get_by_role("alert")).to_contain_text("could mean minutes or months")
