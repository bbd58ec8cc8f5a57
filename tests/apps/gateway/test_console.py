"""The web console in a real browser. Each test is one visit; `test_console_routes` has the details of the routes."""

import re
import shutil
import subprocess
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from time import time_ns
from urllib.parse import urlencode

import pyarrow as pa
import pytest
from playwright.sync_api import Locator, Page, Route, expect

from iotdb_cluster.client.jobs import JobReporter
from iotdb_cluster.client.session import Session
from iotdb_cluster.types.helpers.sizes import MIB
from tests.apps.gateway.console_rig import (
    BEGIN,
    HOUR_MS,
    PROXY_NAME,
    Visit,
    browser,
    chart_of,
    counts,
    downloaded,
    hours,
    log_in,
    needs_chromium,
    run,
    visit,
)
from tests.apps.gateway.rig import ROOT, Http, gateway
from tests.apps.standard_sql.port.rig import sql_port, write_works
from tests.cli.outage_cases import OUTAGE_CASES
from tests.client.internal import internal
from tests.nodes.rig import IP, RunningNode, free_ports, new_nodes, one_node, running, wait_for
from tests.project.pages import PROJECT, blocks_in

__all__ = ["browser", "visit"]
pytestmark = [pytest.mark.process, needs_chromium]


@pytest.fixture(scope="module")
def machine(session: Session, new_name: Callable[[], str]) -> str:
    """A device with 100 minutes of seconds, one of them in the state `fault`. Tests only read it."""
    device, seconds = f"root.{new_name()}.press", range(6_000)
    columns = {
        "temperature": [20 + at % 60 / 10 for at in seconds],
        "oil": [22 + at % 60 / 10 for at in seconds],
        "pressure": [101_325.4 + at for at in seconds],
        "state": ["fault" if at == 3_001 else "running" for at in seconds],
    }
    times = [BEGIN + 1_000 * at for at in seconds]
    session.insert_tablet(device, list(columns), ["DOUBLE"] * 3 + ["TEXT"], times, list(columns.values()))
    return device


def find(page: Page, text: str, name: str) -> Locator:
    """The row of the only series that a search finds."""
    page.get_by_label("Find a series").fill(f"{text} {name}")
    expect(page.locator(".tree .total")).to_have_text("1 series found")
    return page.locator(".tree .series", has_text=name)


def series_in_view(page: Page, count: int) -> Locator:
    """Scroll past the databases of other tests to the listed series, because only visible ones get their values."""
    series = page.locator(".tree .series")
    series.nth(count - 1).evaluate("row => row.scrollIntoView()")
    return series


# -- data


RECORD_CUT_LABELS = """() => {
  window.cutLabels = [];
  const draw = CanvasRenderingContext2D.prototype.fillText;
  CanvasRenderingContext2D.prototype.fillText = function (text, x, y) {
    if (x + this.measureText(text).actualBoundingBoxRight > this.canvas.width) window.cutLabels.push(text);
    if (text === "22:21:00") window.hasLastLabel = true;
    draw.call(this, text, x, y);
  };
}"""


def test_the_end_of_a_range_is_cut_off_neither_in_its_field_nor_on_the_axis(
    visit: Visit, http: Http, machine: str
) -> None:
    page = visit(http, chart_of(machine, "oil"))
    expect(counts(page)).to_have_text("6000")
    end = page.get_by_label("To", exact=True)
    default_end = end.input_value()

    page.evaluate(RECORD_CUT_LABELS)
    page.get_by_label("From", exact=True).fill("2023-11-14 22:20")
    end.fill("2023-11-14 22:21:00.001")
    end.press("Enter")
    wait_for(lambda: page.evaluate("window.hasLastLabel"), "the axis is drawn")
    fits = end.evaluate("field => field.scrollWidth <= field.clientWidth")

    assert ("2023-11-14 23:53:20", True, []) == (default_end, fits, page.evaluate("window.cutLabels"))


def test_a_first_visit_in_a_cluster_that_counts_in_nanoseconds(visit: Visit, tmp_path: Path) -> None:
    with (
        one_node(tmp_path, timestamp_precision="ns") as node,
        gateway([node.client_address]) as http,
        Session([node.client_address]) as session,
    ):
        page = visit(http)
        expect(page.locator(".plot")).to_contain_text("No data yet")
        expect(page.locator(".health")).to_have_text("healthy")
        session.insert_row("root.fine.d", 1_709_539_200_123_456_789, ["s"], [1.5])
        page.reload()
        expect(page.get_by_title("2024-03-04 08:00:00.123456789")).to_have_text("1.5")
        page.locator(".u-over").hover()
        expect(page.locator(".tip b")).to_have_text("2024-03-04 08:00:00.123456789")
        for time in (-1, 1_000):
            session.insert_row("root.fine.d", time, ["s"], [2.5])
        page.get_by_role("link", name="SQL").click()
        run(page, "SELECT s FROM root.fine.d")
        expect(page.locator(".answer td.time")).to_have_text(
            ["1969-12-31 23:59:59.999999999", "1970-01-01 00:00:00.000001", "2024-03-04 08:00:00.123456789"]
        )


def test_the_tree_tells_loading_from_failed_and_comes_in_pages(
    visit: Visit, http: Http, session: Session, database: str
) -> None:
    session.insert_row(f"root.{database}.rack", BEGIN, [f"s{at}" for at in range(130)], [1.5] * 130)
    page = visit(http, "/#cluster")
    held: list[Route] = []
    page.route("**/api/tree*", lambda route: held.append(route))
    with page.expect_request("**/api/tree*"):
        page.get_by_role("link", name="Data").click()
    expect(page.locator(".loading")).to_have_count(2)
    held[0].abort()
    expect(page.get_by_role("alert")).to_contain_text(["The gateway does not respond."] * 2)
    page.unroute("**/api/tree*")
    page.locator(".tree").get_by_role("button", name="Try again").click()
    page.goto(http.url + chart_of(f"root.{database}.rack", "s0"))
    page.get_by_role("treeitem", name="30 more").click()
    page.get_by_role("treeitem", name="s128").focus()
    page.keyboard.press("ArrowDown")
    page.keyboard.press("Enter")
    expect(page.locator(".legend .name")).to_contain_text(["s0", "s129"])
    expect(page.locator(":focus")).to_have_attribute("aria-selected", "true")


def test_magnitudes_get_panels_and_states_a_band(visit: Visit, http: Http, machine: str) -> None:
    page = visit(http, "/#cluster")
    page.evaluate(
        "() => { const fill = CanvasRenderingContext2D.prototype.fillText;"
        " CanvasRenderingContext2D.prototype.fillText = function (text, ...more)"
        " { document.documentElement.dataset.drawn += ` ${text}`; return fill.call(this, text, ...more); }; }"
    )
    page.goto(http.url + chart_of(machine, "temperature", "pressure", "oil", "state"))
    expect(page.locator(".panel .keys")).to_have_text(["temperatureoil", "pressure", "state"])
    # The second of fault is less than a pixel wide, but splits the band in two.
    drawn = re.compile(r" 22:20 14 Nov 2023 22:30 .* running running")
    expect(page.locator("html")).to_have_attribute("data-drawn", drawn)
    expect(page.locator(".legend").get_by_title("101325.4")).to_have_text("101,325.4")
    page.get_by_role("button", name="One axis").click()
    expect(page.locator(".panel")).to_have_count(2)


def test_a_typed_range_survives_a_reload_and_the_back_button_undoes_it(visit: Visit, http: Http, machine: str) -> None:
    page = visit(http, chart_of(machine, "temperature"), timezone_id="Europe/Berlin")
    expect(counts(page)).to_have_text(["6000"])
    page.get_by_label("From").fill("2023-11-31")
    page.keyboard.press("Enter")
    expect(page.get_by_role("alert")).to_contain_text("“2023-11-31” is not a time")
    page.get_by_label("From").fill("2023-11-14 23:20")
    page.get_by_label("To", exact=True).fill("2023-11-14 23:21")
    page.keyboard.press("Enter")
    expect(counts(page)).to_have_text(["60"])
    assert page.url.endswith("&from=2023-11-14T22:20:00Z&to=2023-11-14T22:21:00Z")
    page.reload()
    expect(counts(page)).to_have_text(["60"])
    page.get_by_role("button", name="Zoom out").press("Enter")
    expect(counts(page)).to_have_text(["120"])
    expect(page.get_by_role("button", name="Zoom out")).to_be_focused()
    page.go_back()
    expect(counts(page)).to_have_text(["60"])
    page.get_by_role("button", name="Open in SQL").click()
    expect(page.get_by_role("status")).to_contain_text("60 rows in")


def test_a_range_can_be_dragged_while_the_chart_follows_new_points(
    visit: Visit, http: Http, session: Session, database: str
) -> None:
    times = [time_ns() // 1_000_000 - 60_000 * at for at in range(30)]
    session.insert_tablet(f"root.{database}.live", ["level"], ["DOUBLE"], times, [[1.5] * 30])
    page = visit(http, "/#cluster")
    page.clock.install()
    page.goto(http.url + chart_of(f"root.{database}.live", "level"))
    expect(page.get_by_label("To", exact=True)).to_have_value("now")
    expect(counts(page)).to_have_text(["30"])
    page.locator(".u-over").hover(position={"x": 100, "y": 50})
    page.mouse.down()
    page.locator(".u-over").hover(position={"x": 150, "y": 60})
    session.insert_row(f"root.{database}.live", times[0] - 1, ["level"], [2.5])
    page.clock.fast_forward(5_000)
    expect(counts(page)).to_have_text(["31"])
    expect(page.locator(".u-select")).to_have_css("width", "50px")
    page.mouse.up()
    expect(page.get_by_label("To", exact=True)).not_to_have_value("now")


def test_the_range_moves_to_a_new_series_until_somebody_chooses_one(
    visit: Visit, http: Http, session: Session, machine: str, database: str
) -> None:
    for time in (1_500_000_000_000, 1_750_000_000_000):  # on both sides of the machine's points
        session.insert_row(f"root.{database}.old", time, ["level"], [1.5])
    page = visit(http, chart_of(machine, "temperature"))
    find(page, f"{database}.", "level").click()
    expect(counts(page)).to_have_text(["0", "1"])
    page.get_by_role("button", name="Remove level").click()
    page.get_by_role("button", name="All").click()
    expect(counts(page)).to_have_text(["6000"])
    find(page, f"{database}.", "level").click()
    expect(counts(page)).to_have_text(["6000", "0"])
    page.get_by_role("button", name="Remove temperature").click()
    expect(page.get_by_role("status")).to_contain_text("no points in this range")


def test_names_and_values_are_shown_as_they_are(visit: Visit, http: Http, session: Session, database: str) -> None:
    device, name, value = f"root.{database}.counter", "<img src=x onerror=alert(1)>", "<script>alert(2)</script>"
    session.insert_tablet(
        device, ["ticks", name], ["INT64", "TEXT"], [BEGIN, BEGIN + 1], [[2**53 + 1, -(2**63)], [value, value]]
    )
    page = visit(http, chart_of(device, "ticks", f"`{name}`"))
    expect(page.locator(".legend").get_by_title("9007199254740993")).to_have_text("9,007,199,254,740,993")
    expect(page.locator(".tree .series")).to_contain_text([name + value, "ticks-9,223,372,036,854,775,808"])
    page.get_by_role("button", name="Open in SQL").click()
    expect(page.locator(".answer td.number")).to_have_text(["9007199254740993", "-9223372036854775808"])
    expect(page.locator(".answer td:last-child")).to_have_text([value] * 2)
    page.get_by_role("button", name="Chart").click()
    page.locator(".u-over").first.hover(position={"x": 5, "y": 20})
    expect(page.locator(".tip strong")).to_have_text(["9,007,199,254,740,993", value])
    assert 0 == page.locator("img[src=x], main script").count()


def painted(page: Page, panel: int) -> list[bool]:
    """Whether a panel has a colour at a tenth, in the first and second third of the middle, and at nine tenths.

    Grids and labels are grey, and the second series is red. So only the first line and bands count.
    """
    script = """(panel) => {
        const canvas = panel.querySelector("canvas");
        const { offsetLeft, offsetWidth } = panel.querySelector(".u-over");
        return [0.1, 0.4, 0.6, 0.9].map((share) => {
            const left = offsetLeft + share * offsetWidth;
            const { data } = canvas.getContext("2d").getImageData(left, 0, 1, canvas.height);
            return data.some((red, at) => at % 4 === 0 && data[at + 3] > 20 && data[at + 1] - red > 60);
        });
    }"""
    found: list[bool] = page.locator(".panel").nth(panel).evaluate(script)
    return found


@pytest.mark.parametrize("count", [100, pytest.param(3_000, marks=pytest.mark.long)], ids=["raw points", "windows"])
def test_lines_and_bands_break_at_an_outage_until_their_values_are_held(
    visit: Visit, http: Http, session: Session, database: str, count: int
) -> None:
    device, times = f"root.{database}.freezer", [BEGIN + 60_000 * at for at in range(3 * count)]
    kept = times[:count] + times[-count:]
    columns = [[-17.0] * len(kept), ["running"] * len(kept)]
    session.insert_tablet(device, ["inside", "state"], ["DOUBLE", "TEXT"], kept, columns)
    session.insert_tablet(device, ["wall"], ["DOUBLE"], times, [[-16.0] * len(times)])
    ends = "&from=2023-11-14T22:13:20Z&to=" + datetime.fromtimestamp(times[-1] / 1000, UTC).strftime("%FT%TZ")
    page = visit(http, chart_of(device, "inside", "wall", "state") + ends)
    expect(page.locator(".panel .keys")).to_have_text(["insidewall", "state"])
    broken = [True, False, False, True]
    assert [broken, broken] == [painted(page, 0), painted(page, 1)]
    page.get_by_role("button", name="Hold values of state").click()
    page.reload()
    expect(page.locator(".panel")).to_have_count(2)
    assert [broken, [True] * 4] == [painted(page, 0), painted(page, 1)]
    page.get_by_role("button", name="Hold values of inside").click()
    expect(page.locator(".chart.busy")).to_have_count(0)
    assert [True] * 4 == painted(page, 0)


def green_at(page: Page, share: float, panel: int = 0) -> list[float]:
    """The heights at which a panel is clearly green, near a share of its width. The bottom is 0, and the top is 1."""
    script = """(panel, share) => {
        const { offsetLeft, offsetTop, offsetWidth, offsetHeight } = panel.querySelector(".u-over");
        const context = panel.querySelector("canvas").getContext("2d");
        const left = offsetLeft + share * offsetWidth - 5;
        return [...Array(offsetHeight).keys()].filter((row) => {
            const { data } = context.getImageData(left, offsetTop + row, 10, 1);
            return data.some((red, at) => at % 4 === 0 && data[at + 3] > 70 && data[at + 1] - red > 60);
        }).map((row) => 1 - row / offsetHeight);
    }"""
    return sorted({round(height, 1) for height in page.locator(".panel").nth(panel).evaluate(script, share)})


def point_at(page: Page, share: float, pixels: int = 0) -> Locator:
    """Moves the pointer to a share of the first panel's width and some pixels further. Returns the tip's values."""
    box = page.locator(".u-over").first.bounding_box()
    assert box is not None
    page.mouse.move(box["x"] + share * box["width"] + pixels, box["y"] + 10)
    return page.locator(".tip strong")


@pytest.mark.parametrize("count", [1, 2_000], ids=["raw points", "windows"])
def test_held_values_are_steps_from_the_value_before_the_range_with_a_weighted_mean(
    visit: Visit, http: Http, session: Session, database: str, count: int
) -> None:
    device = f"root.{database}.oven"
    points = {BEGIN - 1_000 * HOUR_MS: 300, BEGIN + 4 * HOUR_MS + 36_000: 100, BEGIN + 16 * HOUR_MS: 200}
    points |= {BEGIN + 4 * HOUR_MS + at: 200 for at in range(count)}
    session.insert_tablet(device, ["target"], ["INT64"], list(points), [list(points.values())])
    page = visit(http, chart_of(device, "target") + f"&limits=0:500:{device}.target" + hours(0, 20))
    page.get_by_role("button", name="Hold values").click()
    summary = page.locator(".legend td.number")
    expect(summary).to_have_text([str(count + 2), "100", "160.05", "300"])
    assert [[0.6], [0.2], [0.2], [0.4]] == [green_at(page, share) for share in (0.1, 0.3, 0.7, 0.9)]
    expect(point_at(page, 0.7)).to_have_text("100")

    page.goto(http.url + chart_of(device, "target") + hours(18, 20))
    expect(page.get_by_role("status")).to_contain_text("no points in this range")
    page.get_by_role("button", name="Hold values").click()
    expect(summary).to_have_text(["0", "200", "200", "200"])
    expect(page.get_by_role("status")).to_have_count(0)
    assert [True] * 4 == painted(page, 0)


def test_a_set_point_from_before_the_range_is_in_the_chart_and_if_held_in_the_download(
    visit: Visit, http: Http, session: Session, database: str
) -> None:
    oven, note = f"root.{database}.oven", 'a "b",\nc'
    session.insert_row(oven, BEGIN - 24 * HOUR_MS, ["target"], [860.0])
    session.insert_rows([(oven, BEGIN + 1_000, ["actual"], [855.5]), (oven, BEGIN + 2_000, ["note"], [note])])
    hour = "&from=2023-11-14T22:13:20Z&to=2023-11-14T23:13:20Z"
    page = visit(http, chart_of(oven, "target", "actual", "note") + hour, timezone_id="Europe/Berlin")
    expect(page.locator(".panel .keys", has_text="target")).to_contain_text("last value 860, from 2023-11-13 23:13:20")
    expect(page.locator(".zone")).to_have_text("Europe/Berlin")
    times = [[f"2023-11-14 23:13:{second}.000", "UTC+01:00"] for second in (20, 21, 22)]
    assert [[*times[1], "", "855.5", ""], [*times[2], "", "", note]] == downloaded(page)

    page.get_by_label("Hold values of target").click()
    page.get_by_label("Keep the choice for target").click()
    expect(page).not_to_have_url(re.compile("join="))
    other = visit(http, chart_of(oven, "target", "actual") + hour, timezone_id="Europe/Berlin")
    expect(other.get_by_label("Hold values of target")).to_have_attribute("aria-pressed", "true")
    expect(counts(other)).to_have_text(["0", "1"])
    assert [[*times[0], "860", ""], [*times[1], "860", "855.5"]] == downloaded(other)
    other.get_by_label("Hold values of target").click()
    other.reload()
    expect(counts(other)).to_have_text(["0", "1"])
    expect(other.get_by_label("Hold values of target")).to_have_attribute("aria-pressed", "false")


def test_a_download_has_the_figures_of_each_whole_interval_of_the_local_clock(
    visit: Visit, http: Http, session: Session, database: str
) -> None:
    oven, midnight = f"root.{database}.oven", 1_729_980_000_000  # 2024-10-27 in Berlin, which has 25 hours
    half_hours = [midnight + at * HOUR_MS // 2 for at in range(52)]
    session.insert_tablet(oven, ["actual"], ["DOUBLE"], half_hours, [list(map(float, range(52)))])
    changes = [midnight - 24 * HOUR_MS, midnight + HOUR_MS // 4, midnight + 2 * HOUR_MS]
    session.insert_tablet(oven, ["target", "mode"], ["INT64", "TEXT"], changes, [[20, 100, 60], ["a", "=b,c", "d"]])
    view = chart_of(oven, "actual", "target", "mode") + f"&join={oven}.target"
    page = visit(http, view + "&from=2024-10-26T22:40:00Z&to=2024-10-27T01:10:00Z", timezone_id="Europe/Berlin")
    expect(counts(page)).to_have_text(["5", "1", "1"])
    interval = page.get_by_label("Rows of the download")

    interval.select_option("Per hour")
    assert [
        ["2024-10-27 00:00:00.000", "UTC+02:00", "0", "0.5", "1", "20", "80", "100", "'=b,c"],
        ["2024-10-27 01:00:00.000", "UTC+02:00", "2", "2.5", "3", "100", "100", "100", ""],
        ["2024-10-27 02:00:00.000", "UTC+02:00", "4", "4.5", "5", "60", "60", "60", "d"],
        ["2024-10-27 02:00:00.000", "UTC+01:00", "6", "6.5", "7", "60", "60", "60", ""],
    ] == downloaded(page)
    for name, start, figures in (
        ("day", "2024-10-27", ["0", "24.5", "49"]),
        ("week", "2024-10-21", ["0", "24.5", "49"]),
        ("month", "2024-10-01", ["0", "25.5", "51"]),
    ):
        interval.select_option(f"Per {name}")
        assert [[f"{start} 00:00:00.000", "UTC+02:00", *figures]] == [row[:5] for row in downloaded(page)]

    page.get_by_label("From").fill("2024-01-01")
    page.keyboard.press("Enter")
    expect(counts(page)).to_have_text(["7", "3", "3"])
    interval.select_option("Per second")
    page.get_by_role("button", name="Download CSV").click()
    expect(page.get_by_role("alert")).to_contain_text("Choose a longer interval or a shorter range")


RECORD_VALUE_LABELS = """() => {
  const draw = CanvasRenderingContext2D.prototype.fillText;
  CanvasRenderingContext2D.prototype.fillText = function (text, x, y) {
    if (this.textAlign === "right") (this.canvas.labels ??= {})[text] = x >= this.measureText(text).width;
    draw.call(this, text, x, y);
  };
}"""


def test_series_that_vary_little_show_their_real_numbers_on_a_phone(
    visit: Visit, http: Http, session: Session, database: str
) -> None:
    device, seconds = f"root.{database}.lab", range(3_000)
    columns = {
        "mass": [(152_402 + at % 3) / 1_000 for at in seconds],
        "standard": [200.0001] * len(seconds),
        "meter": [1_234_567_890 + at / 300 for at in seconds],
        "door": [at < 1_500 for at in seconds],
    }
    times = [BEGIN + 1_000 * at for at in seconds]
    session.insert_tablet(device, list(columns), ["DOUBLE"] * 3 + ["BOOLEAN"], times, list(columns.values()))
    page = visit(http, "/#cluster", viewport={"width": 360, "height": 800}, is_mobile=True, has_touch=True)
    page.evaluate(RECORD_VALUE_LABELS)
    page.goto(http.url + chart_of(device, *columns))
    figures = page.locator(".legend td.number")
    expect(figures).to_contain_text(["152.402", "152.403", "152.404", *["200.0001"] * 3, "1,234,567,895"])
    expect(point_at(page, 0.5)).to_contain_text(["152.403", "200.0001"])
    expect(page.locator(".tip small").first).to_have_text("152.402 – 152.404")

    fitting = page.locator(".panel:not(.band) canvas").evaluate_all("(all) => all.map(({ labels }) => labels)")
    assert {"152.402", "152.404"} <= fitting[0].keys() and "1,234,567,895" in fitting[-1]
    assert [] == [label for labels in fitting for label, fits in labels.items() if not fits]
    assert 1 == len(set(page.locator(".u-over").evaluate_all("(all) => all.map((plot) => plot.offsetLeft)")))
    assert 1 == len(set(page.locator("button.option").evaluate_all("(all) => all.map((one) => one.offsetHeight)")))
    assert page.evaluate("document.documentElement.scrollWidth") <= 360


def test_the_search_box_works_by_keyboard(visit: Visit, http: Http, machine: str) -> None:
    page = visit(http, chart_of(machine, "state"))
    expect(counts(page)).to_have_text(["6000"])
    box = page.get_by_label("Find a series")
    box.fill(f"{machine} oil")
    box.press("Enter")
    expect(page.locator(".legend .name")).to_contain_text(["state", "oil"])
    box.press("Enter")  # The series is already in the chart, and stays there.
    box.fill(f"{machine} ure")
    box.press("ArrowDown")
    expect(page.locator(":focus .name")).to_have_text("pressure")
    page.keyboard.press("ArrowUp")
    expect(box).to_be_focused()
    box.press("ArrowDown")
    page.keyboard.press("ArrowDown")
    page.keyboard.press("Enter")
    expect(page.locator(".legend .name")).to_contain_text(["state", "oil", "temperature"])


def test_a_new_tab_returns_to_the_last_view(visit: Visit, http: Http, machine: str) -> None:
    page = visit(http, chart_of(machine, "oil", "pressure"))
    expect(counts(page)).to_have_text(["6000", "6000"])
    tab = page.context.new_page()
    tab.goto(http.url)
    expect(tab).to_have_title("oil, pressure – iotdb-cluster")
    expect(tab).to_have_url(page.url)


def test_a_finger_zooms_and_a_band_has_a_key(visit: Visit, http: Http, machine: str) -> None:
    phone = {"viewport": {"width": 390, "height": 844}, "has_touch": True, "is_mobile": True}
    page = visit(http, chart_of(machine, "oil", "state"), **phone)
    expect(counts(page)).to_have_text(["6000", "6000"])
    expect(page.locator(".band .states small")).to_have_text(["running", "fault"])
    plot = page.locator(".u-over").first
    plot.scroll_into_view_if_needed()
    box = plot.bounding_box()
    assert box is not None
    touches = page.context.new_cdp_session(page)
    for kind, share in (("touchStart", 0.25), ("touchMove", 0.5), ("touchMove", 0.75), ("touchEnd", None)):
        points = [] if share is None else [{"x": box["x"] + share * box["width"], "y": box["y"] + 40}]
        touches.send("Input.dispatchTouchEvent", {"type": kind, "touchPoints": points})
    expect(counts(page).first).to_have_text(re.compile(r"^(29|30)\d\d$"))


NGINX = """
daemon off; master_process off; pid nginx.pid; error_log stderr;
events {{}}
http {{
  access_log off;
  client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
  server {{
    listen 127.0.0.1:{port};
    location /plain/ {{ proxy_pass {url}/; }}
    {location}
  }}
}}
"""


@pytest.mark.may_skip
@pytest.mark.skipif(shutil.which("nginx") is None, reason="nginx is not installed (Debian package nginx-light)")
def test_behind_nginx_below_a_path(visit: Visit, http: Http, machine: str, tmp_path: Path) -> None:
    (port,) = free_ports(1)
    blocks = blocks_in((PROJECT / "docs/dashboards.md").read_text())
    location = next(block.code for block in blocks if "proxy_pass" in block.code)
    location = location.replace("http://127.0.0.1:18080", http.url)
    (tmp_path / "nginx.conf").write_text(NGINX.format(port=port, url=http.url, location=location))
    with subprocess.Popen(["nginx", "-p", tmp_path, "-c", "nginx.conf", "-e", "stderr"]) as nginx:
        try:
            wait_for((tmp_path / "nginx.pid").exists, "nginx listens")
            proxy = Http(f"http://{PROXY_NAME}:{port}")
            page = visit(proxy, "/db" + chart_of(machine, "oil"))
            # The recipe makes requests remote, so the default password of root logs nobody in.
            for statement in ("CREATE USER proxied 'long secret'", "GRANT READ_DATA ON root.** TO USER proxied"):
                assert 200 == http.post("/rest/v2/nonQuery", {"sql": statement}).status
            log_in(page, "proxied", "long secret")
            expect(counts(page)).to_have_text(["6000"])
            assert 6_000 == len(downloaded(page))
            page = visit(proxy, "/plain" + chart_of(machine, "oil"))
            expect(page.locator(".plot")).to_contain_text("proxy_set_header Host $http_host;")
            foreign = {**ROOT, "Origin": "http://other.example"}
            assert 403 == Http(f"http://127.0.0.1:{port}").post("/db/api/sql", "SHOW DATABASES", headers=foreign).status
        finally:
            nginx.terminate()


def test_no_value_holds_before_the_first_point_or_in_the_future(
    visit: Visit, http: Http, session: Session, database: str
) -> None:
    device = f"root.{database}.oven"
    now = (time_ns() // 1_000_000 - BEGIN) // HOUR_MS
    session.insert_tablet(device, ["ticks"], ["INT64"], [BEGIN + (now - 50) * HOUR_MS], [[2**53 + 1]])
    page = visit(http, chart_of(device, "ticks") + f"&join={device}.ticks" + hours(now - 100, now + 40))
    expect(counts(page)).to_have_text(["1"])
    assert [False, True, True, False] == painted(page, 0)
    page.get_by_label("From").fill("now-1h")
    page.keyboard.press("Enter")
    expect(counts(page)).to_have_text(["0"])
    expect(point_at(page, 0.01)).to_have_text("9,007,199,254,740,993")


def test_an_axis_is_set_by_hand_and_survives_a_reload(
    visit: Visit, http: Http, session: Session, database: str
) -> None:
    device = f"root.{database}.hall"
    times = [BEGIN + 60_000 * at for at in range(60)]
    columns = [[18.0] * 30 + [-9999.0] + [26.0] * 29, [35.0] * 60]
    session.insert_tablet(device, ["air", "roof"], ["DOUBLE"] * 2, times, columns)
    page = visit(http, chart_of(device, "air", "roof"))
    page.get_by_role("button", name="Axis of air").click()
    page.get_by_label("Minimum").fill("10")
    page.get_by_label("Maximum").fill("3")
    page.keyboard.press("Enter")
    expect(page.get_by_role("alert")).to_contain_text("cannot go from 10 to 3")
    page.get_by_label("Maximum").fill("30")
    page.keyboard.press("Enter")
    expect(page.get_by_role("button", name="Axis of air")).to_be_focused()
    page.reload()
    # The limits of one series must not hide another.
    expect(page.locator(".panel .keys")).to_have_text(["airsome values lie beyond the axis", "roof"])
    assert [[0.4], [0.8]] == [green_at(page, 0.2), green_at(page, 0.8)]
    page.get_by_role("button", name="Axis of air").click()
    page.get_by_label("Maximum").fill("")
    page.keyboard.press("Enter")
    expect(page.locator(".panel")).to_have_count(1)
    page.get_by_role("button", name="Axis of air").click()
    page.get_by_role("button", name="Automatic").click()
    expect(page.locator(".panel .keys")).to_have_text(["air", "roof"])
    assert "limits" not in page.url


def test_a_trip_of_one_second_shows_in_three_days(visit: Visit, http: Http, session: Session, database: str) -> None:
    device = f"root.{database}.`pump 1`"
    trips = [at == 36 * 3_600 for at in range(72 * 3_600)]
    columns = {
        "tripped": trips,
        "closed": [not trip for trip in trips],
        "state": ["fault" if trip else "running" for trip in trips],
        "bit": [int(trip) for trip in trips],
    }
    times = [BEGIN + 1_000 * at for at in range(len(trips))]
    session.insert_tablet(device, list(columns), ["BOOLEAN", "BOOLEAN", "TEXT", "INT32"], times, list(columns.values()))
    page = visit(http, chart_of(device, "tripped", "closed", "state") + hours(0, 72))
    expect(page.locator(".band")).to_have_count(3)
    assert [False, True, False] == [0.5 in green_at(page, share) for share in (0.4, 0.5, 0.6)]
    assert ["true", "false", "fault"] in [point_at(page, 0.5, pixels).all_inner_texts() for pixels in range(-3, 6)]
    page.goto(http.url + chart_of(device, "bit") + hours(0, 72))
    expect(page.locator(".panel .keys")).to_have_text(["bit"])
    assert 0.7 in green_at(page, 0.5)


def test_a_chattering_switch_shows_both_states_and_a_nan_ends_a_step(
    visit: Visit, http: Http, session: Session, database: str
) -> None:
    device = f"root.{database}.valve"
    times = [BEGIN + 1_000 * at for at in range(7_200)]
    session.insert_tablet(device, ["open"], ["BOOLEAN"], times, [[True, False] * 3_600])
    session.insert_tablet(device, ["target"], ["DOUBLE"], times[::2_400], [[1.0, float("nan"), 2.0]])
    page = visit(http, chart_of(device, "open") + hours(0, 2))
    expect(counts(page)).to_have_text(["7200"])
    assert {0.8} == {0.2, 0.8} & set(green_at(page, 0.5))
    page.goto(http.url + chart_of(device, "target") + f"&join={device}.target" + hours(0, 2))
    expect(counts(page)).to_have_text(["3"])
    assert [True, False, False, True] == painted(page, 0)


def test_the_search_shows_the_alias_or_description_that_matched(
    visit: Visit, http: Http, session: Session, database: str
) -> None:
    session.insert_row(f"root.{database}.plc", BEGIN, ["TT101", "TT102"], [1.5, 2.5])
    labels = "ALIAS=inlet ATTRIBUTES(description='Water <b>before</b> the boiler')"
    assert {} == http.post("/api/sql", f"ALTER TIMESERIES root.{database}.plc.TT101 UPSERT {labels}").json
    page = visit(http, chart_of(f"root.{database}.plc", "TT102"))
    find(page, f"{database}. boiler inlet", "TT").click()
    expect(page.locator(".tree .about")).to_have_text("inlet · Water <b>before</b> the boiler")
    expect(page.locator(".legend .name")).to_contain_text(["TT102", "TT101"])


def test_the_console_finds_the_same_outages_as_the_terminal(visit: Visit, http: Http) -> None:
    script = """async (cases) => {
        const { outagesOf, stretchAt } = await import("./outages.js");
        return cases.map((times) => outagesOf(times.map(stretchAt)).map(({ to }) => times.indexOf(to)));
    }"""
    found = visit(http, "/#import").evaluate(script, [times for times, _ in OUTAGE_CASES.values()])
    assert [expected for _, expected in OUTAGE_CASES.values()] == found


def test_units_stand_on_their_axes_and_old_values_show_their_age(
    visit: Visit, http: Http, session: Session, database: str
) -> None:
    device, now, hour = f"root.{database}.tank", time_ns() // 1_000_000, 3_600_000
    # The newest points are equally old. That is usual only for the series with a point every four hours.
    for name, unit, interval in (("silent", "°C", 60_000), ("slow", "<b>bar</b>", 4 * hour)):
        session.execute(f"CREATE TIMESERIES {device}.{name} WITH DATATYPE=DOUBLE ATTRIBUTES(unit='{unit}')")
        times = [now - 3 * hour - interval * at for at in range(5)]
        session.insert_tablet(device, [name], ["DOUBLE"], times, [[1.5] * 5])
    page = visit(http, chart_of(device, "silent", "slow"))
    expect(page.locator(".panel .unit")).to_have_text(["°C", "<b>bar</b>"])
    expect(series_in_view(page, 2)).to_have_text(["silent1.53 h ago", "slow1.5"])
    expect(page.locator(".tree .value.old")).to_have_count(1)


def test_a_point_in_the_future_is_marked_and_hides_no_present_value(
    visit: Visit, http: Http, session: Session, database: str
) -> None:
    device, now = f"root.{database}.freezer", time_ns() // 1_000_000
    session.insert_row(device, now + 365 * 86_400_000, ["both", "only"], [-20.5, 1.5])
    session.insert_row(device, now + 30_000, ["both", "right"], [5.5, 2.5])
    session.insert_row(device, now - 60_000, ["both"], [4.5])
    page = visit(http, chart_of(device, "both"))
    expect(series_in_view(page, 3)).to_have_text(["both5.5ahead", "onlyahead", "right2.5"])
    expect(page.get_by_label("To", exact=True)).to_have_value("now")
    session.execute(f"DELETE FROM {device}.* WHERE time > {now + 60_000}")
    expect(page.locator(".tree .ahead:not(:empty)")).to_have_count(0)


# -- SQL


def test_the_editor_completes_highlights_and_marks_an_error(visit: Visit, http: Http, machine: str) -> None:
    page = visit(http, "/#sql")
    editor = page.get_by_label("SQL", exact=True)
    editor.fill(f"SELECT avg(temperature) AS mean FROM {machine[:-3]}")
    editor.press("e")
    expect(page.get_by_role("option", name="press", exact=True)).to_be_visible()
    editor.press("Tab")
    expect(editor).to_have_value(f"SELECT avg(temperature) AS mean FROM {machine}")
    expect(page.locator(".token.keyword")).to_have_text(["SELECT", "AS", "FROM"])
    editor.press("Control+Enter")
    expect(page.locator(".answer td")).to_have_text("22.95")
    run(page, "\nSELECT '🙂' FROM root.a LIMIT many")
    expect(page.get_by_role("alert")).to_contain_text("line 2, column 30")
    expect(page.locator(".editor mark")).to_have_text("many")


def test_a_large_result_shows_its_first_rows_and_offers_the_rest(visit: Visit, http: Http, machine: str) -> None:
    page = visit(http, "/#sql")
    run(page, f"SELECT pressure FROM {machine}")
    expect(page.locator(".answer td.number").first).to_have_text("101325.4")
    page.reload()
    expect(page.get_by_role("status")).to_contain_text("The first 1,000 rows")
    with page.expect_download() as download:
        page.get_by_role("button", name="Download all rows").click()
    assert 6_001 == len(download.value.path().read_text().splitlines())
    page.get_by_role("button", name="Show up to 10,000 rows").click()
    expect(page.get_by_role("status")).to_contain_text("6,000 rows in")


def test_a_delete_says_what_it_touches_in_the_chosen_dialect_and_asks(
    visit: Visit, http: Http, session: Session, database: str
) -> None:
    line = f"root.{database}.line1"
    session.insert_rows([(device, 1, ["s"], [1.5]) for device in (line, f"{line}.press", f"{line}.oven")])
    page = visit(http, "/#sql")
    run(page, f"SELECT * FROM root.{database}")
    expect(page.get_by_text(f"try root.{database}.**")).to_be_visible()
    page.get_by_label("Dialect").select_option("2020")
    run(page, f"DELETE TIMESERIES {line}.*")
    expect(page.get_by_role("dialog")).to_contain_text("3 series")
    page.keyboard.press("Enter")
    expect(page.get_by_role("dialog")).to_have_count(0)
    page.get_by_label("Dialect").select_option("current")
    run(page, f"DELETE TIMESERIES {line}.*")
    expect(page.get_by_role("dialog")).to_contain_text("1 series")
    page.get_by_role("button", name="Run it").click()
    expect(page.get_by_role("status")).to_contain_text("Done")
    assert [f"{line}.oven.s", f"{line}.press.s"] == sorted(session.paths(line))


def test_a_ttl_without_a_unit_is_counted_first_and_refused(
    visit: Visit, http: Http, session: Session, database: str
) -> None:
    session.insert_rows([(f"root.{database}.press", at, ["s"], [1.5]) for at in (1, 2)])
    page = visit(http, "/#sql")
    run(page, f"SET TTL TO root.{database} 30")
    expect(page.get_by_role("dialog")).to_contain_text("2 of 2 points")
    page.get_by_role("button", name="Run it").click()
    expect(page.get_by_role("alert")).to_contain_text("the TTL 30 has no unit")


def test_a_link_changes_no_data(visit: Visit, http: Http, machine: str, database: str) -> None:
    page = visit(http, "/#sql")
    create = f"CREATE DATABASE root.{database}"
    for sql in (create, f"SELECT oil INTO root.{database}.d(oil) FROM {machine}", f"SHOW DATABASES ; {create}"):
        page.goto(f"{http.url}/#sql?{urlencode({'sql': sql})}")
        expect(page.get_by_label("SQL", exact=True)).to_have_value(sql)
        expect(page.get_by_role("status")).to_contain_text("This statement has not run")


def test_a_script_runs_in_order_and_ends_at_an_error_or_a_declined_question(
    visit: Visit, http: Http, session: Session, database: str
) -> None:
    device, page = f"root.{database}.d", visit(http, "/#sql")
    insert = f"INSERT INTO {device}(time, s) VALUES "
    select = f"SELECT s FROM {device}"
    run(page, f"{insert}(1, 'a;b');\n-- Look.\n{select}; {select} LIMIT many; {insert}(2, 'c')")
    expect(page.get_by_role("note")).to_have_text("1 later statement has not run.")
    expect(page.get_by_role("status")).to_contain_text(["Done", "1 row in"])
    expect(page.locator(".answer td:last-child")).to_have_text(["a;b"])
    expect(page.locator(".editor mark")).to_have_text("many")
    run(page, f"DELETE FROM {device}.s; {insert}(3, 'd')")
    page.get_by_role("button", name="Cancel").click()
    expect(page.get_by_role("note")).to_have_text("1 later statement has not run.")
    assert [(1, "a;b")] == list(session.query(f"SELECT s FROM {device}"))
    page.get_by_role("button", name="Run").click()
    page.get_by_role("button", name="Run it").click()
    expect(page.get_by_role("status")).to_contain_text(["Done", "Done"])
    assert [(3, "d")] == list(session.query(f"SELECT s FROM {device}"))


def test_only_the_selection_runs_and_an_into_asks_before_it_replaces(
    visit: Visit, http: Http, session: Session, database: str
) -> None:
    device = f"root.{database}.d"
    session.insert_row(device, 1, ["bar"], [35.0])
    lines = [f"SELECT bar * 10 INTO {device}(bar) FROM {device};", f"SELECT bar FROM {device};", "SHOW nonsense"]
    text = "\n".join(lines)
    page = visit(http, "/#sql")
    editor = page.get_by_label("SQL", exact=True)
    editor.fill(text)

    def run_line(line: str) -> None:
        start = text.index(line)
        editor.evaluate("(area, range) => area.setSelectionRange(...range)", [start, start + len(line)])
        editor.press("Control+Enter")

    run_line(lines[1])
    expect(page.get_by_role("status").first).to_contain_text("1 row in")
    assert [(1, 35.0)] == list(session.query(lines[1]))
    run_line(lines[2])
    expect(page.locator(".editor mark")).to_have_text("nonsense")
    assert lines[2] == editor.evaluate("(area) => area.value.slice(area.selectionStart, area.selectionEnd)")
    run_line(lines[0])
    expect(page.get_by_role("dialog")).to_contain_text("This replaces 1 point of 1 series")
    page.get_by_role("button", name="Run it").click()
    expect(page.get_by_role("status")).to_contain_text("1 row in")
    page.reload()
    expect(editor).to_have_value(text)
    assert [(1, 350.0)] == list(session.query(lines[1]))


@pytest.mark.long
def test_standard_sql_has_its_tables_beside_the_editor_and_a_chart(
    visit: Visit, node: RunningNode, session: Session
) -> None:
    write_works(session)
    with sql_port(node) as port, gateway([node.client_address], pg_address=(IP, port.number)) as http:
        page = visit(http, "/#sql", timezone_id="Europe/Berlin")
        page.get_by_label("Dialect").select_option("standard")
        page.get_by_label("Find a table or column").fill("lab.probe")
        page.keyboard.press("Enter")
        page.get_by_role("treeitem", name="pH").click()
        page.get_by_role("button", name="Run").click()
        expect(page.locator(".answer td")).to_have_text(["2024-03-31 01:00:00", "7.5"])
        means = "SELECT site || '<i>' AS site, median(strokes) FROM works.press GROUP BY 1 ORDER BY 1"
        run(page, f"SELECT time, site, temperature FROM works.press ORDER BY site; {means}")
        expect(page.get_by_role("status")).to_contain_text(["500 rows in", "2 rows in"])
        page.get_by_role("button", name="Chart").first.click()
        page.reload()
        expect(page.locator(".panel .keys span")).to_have_text(["bonn / temperature", "ulm / temperature"])
        expect(page.locator(".bars span")).to_have_text(["bonn<i>", "124.5", "ulm<i>", "124.5"])
        with page.expect_download() as download:
            page.get_by_role("button", name="Download CSV").first.click()
        assert 501 == len(download.value.path().read_text().splitlines())
        run(page, "SELECT nothing FROM works.press")
        expect(page.get_by_role("alert")).to_contain_text("nothing")

        page.get_by_label("Database", exact=True).select_option("works")
        run(page, "SELECT count(*) FROM all_devices")
        expect(page.locator(".answer td")).to_have_text(["500"])
        page.reload()
        expect(page.locator(".answer td")).to_have_text(["500"])
        with page.expect_download() as download:
            page.get_by_role("button", name="Download CSV").click()
        assert "500" == download.value.path().read_text().splitlines()[1]

        internal(session).relations.store_table("root.works", "machines", pa.table({"hall": ["north"]}))
        run(page, "CREATE VIEW halls AS SELECT hall FROM machines")
        expect(page.get_by_role("status")).to_contain_text("Done in")
        page.get_by_label("Find a table or column").fill("works.halls")
        page.get_by_role("treeitem", name="halls").click()
        run(page, "")
        page.get_by_role("treeitem", name="hall text").click()
        page.get_by_role("button", name="Run").click()
        expect(page.locator(".answer td")).to_have_text(["north"])
        run(page, "DROP TABLE machines")
        page.get_by_role("button", name="Run it").click()
        expect(page.get_by_role("status")).to_contain_text("Done in")
        assert ["halls"] == [each.name for each in internal(session).relations.list("root.works")]


# -- administration


def test_the_administration_page_shows_each_user_what_that_user_may_see(visit: Visit, tmp_path: Path) -> None:
    with (
        one_node(tmp_path) as node,
        gateway([node.client_address]) as http,
        Session([node.client_address], dialect="current") as session,
    ):
        for statement in (
            "CREATE DATABASE root.plant",
            "CREATE TIMESERIES root.plant.d.s DOUBLE",
            "CREATE DATABASE root.cellar WITH TTL=30d",
            "CREATE CQ hourly BEGIN SELECT avg(s) INTO root.means.d(s) FROM root.plant.d GROUP BY(1h) END",
            "CREATE USER `carla-1` 'a secret'",
            "GRANT READ_DATA ON root.lab.** TO USER `carla-1`",
        ):
            session.execute(statement)
        page = visit(http, "/#admin")

        def section(name: str) -> Locator:
            return page.get_by_role("region", name=name)

        expect(section("Problems")).to_contain_text("Everything is in order")
        assert 400 == http.post("/write", "m v=<img/src=x>", db="plant").status
        page.get_by_role("button", name="Refresh").click()
        expect(section("Problems")).to_contain_text("a node refused a write")
        expect(section("Last backup")).to_contain_text("no backup yet")
        expect(section("Refused writes").locator("tbody tr")).to_contain_text(["<img/src=x>"])
        expect(section("Continuous queries").locator("td")).to_contain_text(["hourly", "active", "root"])
        expect(section("TTLs").locator("td")).to_contain_text(["root.cellar", "30 days"])
        expect(section("Jobs")).to_contain_text("No job")
        subscriber = JobReporter(internal(session), "mqtt", "<i>hall</i>")
        subscriber.counts, subscriber.progress = {"bad_messages": 1}, BEGIN
        subscriber.note_drop("<img/src=y>")
        assert subscriber.report_now()
        page.get_by_role("button", name="Refresh").click()
        expect(section("Jobs").locator("td")).to_contain_text(["<i>hall</i>", "dropping", "bad_messages=1", "<img/src"])
        expect(section("Problems")).to_contain_text("The mqtt job <i>hall</i> dropped data")
        page.get_by_label("Privileges of carla-1").click()
        expect(section("Users")).to_contain_text("root.lab.**: READ_DATA")
        page.get_by_role("button", name="Log out").click()
        log_in(page, "carla-1", "a secret")
        expect(page.locator(".title")).to_contain_text("as of")
        expect(section("Continuous queries")).to_contain_text("You may not see this")
        expect(section("Users").locator("td:first-child")).to_have_text(["carla-1"])
        assert not re.search("plant|cellar", page.locator("main").inner_text())
        expect(section("Refused writes")).to_contain_text("No write")
        expect(section("Jobs")).to_contain_text("No job")


# -- users


def test_another_user_gets_neither_statements_nor_series_of_the_first(
    visit: Visit, http: Http, session: Session, machine: str, database: str
) -> None:
    session.insert_row(f"root.{database}.scale", BEGIN, ["weight"], [1.5])
    page = visit(http, "/#sql")
    run(page, "SHOW DEVICES")
    expect(page.get_by_role("status")).to_contain_text(" in ")
    run(page, f"CREATE USER {database}_carla 'a secret'")
    expect(page.get_by_role("status")).to_contain_text("Done")
    session.execute(f"GRANT USER {database}_carla PRIVILEGES READ_TIMESERIES ON root.{database}")
    stored = page.evaluate("JSON.stringify(localStorage) + location")
    assert (True, False) == ("SHOW DEVICES" in stored, "secret" in stored)
    page.get_by_role("button", name="Log out").click()
    assert "SHOW DEVICES" not in page.evaluate("JSON.stringify(localStorage) + location")
    page.goto(f"{http.url}{chart_of(machine, 'oil')}&series=root.{database}.scale.weight")
    log_in(page, f"{database}_carla", "wrong")
    expect(page.get_by_role("alert")).to_contain_text("user name or password is wrong")
    log_in(page, f"{database}_carla", "a secret")
    expect(page.locator(".legend .problem")).to_have_text(f"{machine}.oil does not exist, or you may not read it.")
    expect(counts(page)).to_have_text(["1"])


# -- cluster


def test_an_operator_sees_which_nodes_are_lost(visit: Visit, tmp_path: Path) -> None:
    with (
        running(new_nodes(tmp_path, 3)) as nodes,
        sql_port(nodes[0]) as port,
        gateway([node.client_address for node in nodes], pg_address=(IP, port.number)) as http,
    ):
        page = visit(http, "/#cluster")
        expect(page.locator(".health")).to_have_text("healthy")
        expect(page.locator(".node-card .lamp.good")).to_have_count(3)
        http.post("/rest/v2/nonQuery", {"sql": "CREATE DATABASE root.plant WITH DATA_REGION_GROUP_NUM=2"})
        regions = page.locator(".databases tbody tr", has_text="root.plant").locator(".region")
        expect(regions).to_have_count(2)
        expect(regions.locator(".member")).to_have_count(6)
        expect(page.locator(".zones")).to_contain_text(f"All nodes are in the zone {IP}")
        nodes[2].stop()
        address = ":".join(map(str, nodes[2].meta_address))
        expect(page.locator(".health")).to_have_text("degraded (2 of 3 nodes)")
        expect(page.get_by_role("alert")).to_contain_text(f"{address} does not respond")
        expect(page.locator(".groups .member.down")).to_have_text([f"{address} down"] * 4)
        expect(regions.locator(".member.down")).to_have_text([f"{address} down"] * 2)
        nodes[1].stop()
        expect(page.locator(".health")).to_have_text("unavailable (1 of 3 nodes)")
        # Statements that waited for their timeout would take all connections of the browser.
        page.get_by_role("link", name="Admin").click()
        expect(page.get_by_role("button", name="Refresh")).to_be_enabled(timeout=30_000)
        expect(page.get_by_label("TTLs")).to_contain_text("There is no quorum")
        expect(page.locator(".health")).to_have_text("unavailable (1 of 3 nodes)")
        page.get_by_role("link", name="SQL").click()
        run(page, "INSERT INTO root.plant.d(time, v) VALUES (now(), 1)")
        expect(page.locator(".output").get_by_role("alert")).to_contain_text("There is no quorum", timeout=30_000)
        page.get_by_label("Dialect").select_option("standard")
        run(page, "SELECT count(*) FROM information_schema.tables")
        expect(page.locator(".output").get_by_role("alert")).to_contain_text("There is no quorum", timeout=30_000)


def test_the_cluster_page_names_nodes_by_address_and_uses_plain_words(visit: Visit, http: Http) -> None:
    def during_a_removal(route: Route) -> None:
        state = route.fetch().json()
        cluster, (node,) = state["cluster"], state["cluster"]["nodes"]
        other = node | {"identifier": 77, "ip": "fd00::7", "meta_port": 9003, "alive": False, "state": "leaving"}
        move = {"source": 77, "target": node["identifier"], "slots": 5, "state": "fenced", "copies": []}
        problem = {"kind": "group_not_committing", "severity": "fault", "message": "The group 'data 77' is stuck."}
        cluster |= {"nodes": [node, other], "change": "node 77 is leaving", "moves": [move], "problems": [problem]}
        copy = {"node": 77, "header": 77, "state": "waiting for room", "missing_bytes": 7 * MIB}
        cluster["replica_copies"] = [copy | {"total_bytes": 90 * MIB, "copied_bytes": 30 * MIB}]
        state["members"]["data 77"] = [77]
        route.fulfill(json=state)

    page = visit(http, "/#cluster")
    page.route("**/api/cluster", during_a_removal)
    expect(page.locator(".tiles")).to_contain_text("node [fd00::7]:9003 is leaving")
    expect(page.get_by_role("alert")).to_contain_text("The group 'data of [fd00::7]:9003' is stuck.")
    expect(page.locator(".node-card.down")).to_contain_text("being removed")
    expect(page.locator(".moves")).to_contain_text("finishing, while its writes wait")
    expect(page.locator(".copies")).to_contain_text("30.0 MB of 90.0 MB [fd00::7]:9003 lacks 7.0 MB of free space")
    expect(page.locator(".groups tbody tr", has_text="data of [fd00::7]:9003")).to_contain_text("none")
    assert None is re.search(r"(?i)fenced|learner|\bterm\b|slot", page.locator("main").inner_text())
    page.unroute_all(behavior="wait")


def test_a_phone_has_everything_within_its_width(visit: Visit, http: Http, machine: str) -> None:
    phone = {"viewport": {"width": 360, "height": 800}, "is_mobile": True, "has_touch": True}
    page = visit(http, chart_of(machine, "pressure", "temperature"), **phone)
    expect(counts(page)).to_have_text(["6000"] * 2)
    parts = {"Data": ".legend", "SQL": ".editor", "Import": ".drop", "Cluster": ".tiles", "Admin": ".users"}
    for name, part in parts.items():
        if name != "Data":
            page.get_by_role("navigation").get_by_role("link", name=name).tap()
        expect(page.locator(part)).to_be_visible()
        assert page.evaluate("document.documentElement.scrollWidth") <= 360
    page.get_by_role("navigation").get_by_role("link", name="SQL").tap()
    run(page, f"SELECT oil FROM {machine} LIMIT 2; SELECT * FROM {machine} LIMIT 2; SHOW TIMESERIES {machine}.oil")
    expect(page.locator(".answer .rows")).to_have_count(3)
    expect(page.locator(".answer .rows.stacked")).to_have_count(2)
    is_cut_off = "(each) => each.scrollWidth > each.clientWidth || each.getBoundingClientRect().right > 360"
    assert [] == page.locator(".answer td").evaluate_all(f"(all) => all.filter({is_cut_off}).map((td) => td.innerText)")


# -- import


def test_a_file_is_previewed_corrected_and_imported(
    visit: Visit, http: Http, session: Session, database: str, tmp_path: Path
) -> None:
    file = tmp_path / "tank.csv"
    rows = "3/4/2024 08:00;61,5;7;früh\n3/4/2024 08:01;62,5;8;=1+1\nnever;1;9;spät\n"
    file.write_text(f"Zeit;Öl (°C);Nr;Schicht\n{rows}", encoding="cp1252")
    page = visit(http, "/#import", timezone_id="Europe/Berlin")
    page.locator("input[type=file]").set_input_files(file)
    start = page.get_by_role("button", name="Import", exact=True)
    expect(page.get_by_role("alert")).to_contain_text("is not UTF-8")
    page.get_by_role("button", name="Encoding: Windows, western").click()
    expect(page.get_by_role("alert")).to_contain_text("whether the day or the month comes first")
    expect(start).to_be_disabled()
    page.get_by_role("button", name="Time format: day, month, year").click()
    page.get_by_role("button", name="Leave out rows that cannot be read").click()
    page.get_by_label("Store below").fill(f"root.{database}.tank")
    page.get_by_label("Column Nr").select_option("Skip")
    expect(page.locator(".preview th small")).to_have_text([f"{database}.tank"] * 2)
    assert [] == session.paths(f"root.{database}")
    start.click()
    expect(page.get_by_role("status")).to_contain_text("4 points imported")
    expect(page.locator(".message .note")).to_contain_text("line 4")
    assert [(1_712_124_000_000, 61.5, "früh"), (1_712_124_060_000, 62.5, "=1+1")] == list(
        session.query(f"SELECT `Öl (°C)`, Schicht FROM root.{database}.tank")
    )
    page.get_by_role("link", name="Show the chart").click()
    expect(counts(page)).to_have_text(["2", "2"])
    with page.expect_download() as download:
        page.get_by_role("button", name="Download CSV").click()
    assert "'=1+1" in download.value.path().read_text()


def test_an_import_shows_its_doubts_and_what_becomes_of_each_line(visit, http, database, tmp_path):
    file = tmp_path / f"{database}.csv"
    rows = "".join(f"{1_700_000_000 + n},{n % 2},20.5\n" for n in range(6))
    file.write_text(f"time,sensor_id,value\n{rows}# end\n")
    page = visit(http, "/#import")
    page.locator("input[type=file]").set_input_files(file)
    expect(page.get_by_role("alert")).to_contain_text("take turns")
    page.get_by_role("button", name="No device column").click()
    expect(page.locator(".preview")).to_contain_text("8 lines: 6 to store, 0 refused, 2 skipped (1 header, 1 comment)")
    page.get_by_label("Store below").fill(f"root.{database}.tank")
    page.get_by_role("button", name="Import", exact=True).click()
    expect(page.locator(".message")).to_contain_text("8 lines: 6 stored, 0 refused")
