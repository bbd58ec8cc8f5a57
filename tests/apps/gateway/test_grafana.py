"""What the backend of the Grafana plugin `apache-iotdb-datasource` asks the gateway, and what it can read.

The requests were recorded between the plugin itself and a gateway.
"""

import json
from typing import Any

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.examples import EXAMPLES
from tests.apps.gateway.rig import ROOT, Http

DASHBOARD = EXAMPLES / "grafana-weather.json"
MINUTE_MS = 60_000
START = 1_765_900_800_000
END = START + 3 * MINUTE_MS


@pytest.fixture
def database(session: Session, database: str) -> str:
    """Three minutes of the station `ulm`, and a point of another one whose name needs quotes."""
    times = list(range(START, END, 20_000))
    names = ["temperature", "pressure", "dew_point", "wind_speed"]
    session.insert_tablet(f"root.{database}.ulm", names, ["DOUBLE"] * 4, times, [[float(n) for n in range(9)]] * 4)
    session.insert_row(f"root.{database}.ulm", times[0], ["sky"], ["clear.cold"])
    session.insert_row(f"root.{database}.ulm", times[1], ["rain"], [True])
    session.insert_row(f"root.{database}.`bad tölz`", START, ["temperature"], [7.5])
    return database


def panel(http: Http, expression: list[str], path: str, control: str = "", condition: str = "") -> Any:
    times = {"startTime": START, "endTime": END}
    asked = {"expression": expression, "prefixPath": [path], **times, "condition": condition, "control": control}
    return http.post("/grafana/v1/query/expression", asked).json


def variable(http: Http, sql: str) -> Any:
    return http.post("/grafana/v1/variable", {"sql": sql}).json


def menu(http: Http, *names: str) -> Any:
    """The names that the editor of a panel offers behind those that were chosen."""
    return http.post("/grafana/v1/node", ["root", *names]).json


@pytest.mark.parametrize(("item", "control"), [("sky", ""), ("count(sky)", "GROUP BY([1700000000, 1800000000), 2d)")])
def test_a_panel_may_show_january_1970(http: Http, database: str, item: str, control: str) -> None:
    times = {"startTime": 1_700_000_000, "endTime": 1_800_000_000}
    asked = {"expression": [item], "prefixPath": [f"root.{database}.ulm"], "control": control, **times}
    assert "code" not in http.post("/grafana/v1/query/expression", asked).json


def test_save_and_test(http: Http) -> None:
    welcome = {"code": 200, "message": "SUCCESS_STATUS", "timestamp_precision": "ms"}
    assert welcome == http.get("/grafana/v1/login").json
    refused = http.get("/grafana/v1/login", headers={"Authorization": "Basic cm9vdDp3cm9uZw=="}).json
    assert (801, True) == (refused["code"], "password" in refused["message"]), "the plugin shows the message"
    assert 401 == http.get("/grafana/v1/login", headers={}).status


def test_a_panel_with_means_of_a_minute(http: Http, database: str) -> None:
    sent = (
        f'{{"expression":["AVG(temperature)"],"prefixPath":["root.{database}.ulm"],"startTime":{START},"endTime":{END},'
        f'"condition":"","control":" group by([{START},{END}),1m)"}}'
    )
    headers = {**ROOT, "Content-Type": "application/json", "Accept-Encoding": "gzip"}
    assert {
        "expressions": [f"AVG(root.{database}.ulm.temperature)"],
        "columnNames": None,
        "timestamps": [START, START + MINUTE_MS, START + 2 * MINUTE_MS],
        "values": [[1.0, 4.0, 7.0]],
    } == http.post("/grafana/v1/query/expression", sent, headers=headers).json


def test_an_error_has_a_code_and_a_message(http: Http, database: str) -> None:
    answer = panel(http, ["nofn(temperature)"], f"root.{database}.ulm")
    assert (True, True) == (answer["code"] > 200, "nofn" in answer["message"])


def test_a_panel_has_no_null_among_texts_and_numbers_for_booleans(http: Http, database: str) -> None:
    answer = panel(http, ["rain", "sky"], f"root.{database}.ulm")
    assert [[None, 1], ["clear.cold", ""]] == answer["values"]


def test_a_panel_can_be_aligned_by_device(http: Http, database: str) -> None:
    control = f" group by([{START},{END}),1m) fill(previous) limit 2 align by device"
    answer = panel(http, ["avg(temperature) as mean"], f"root.{database}.ulm", control, "temperature > 1")
    assert [[f"root.{database}.ulm"] * 2, [2.0, 4.0]] == answer["values"]


def test_menus_lead_to_a_series(http: Http, database: str) -> None:
    assert database in menu(http)
    assert ["`bad tölz`", "ulm"] == menu(http, database)
    assert ["dew_point", "pressure", "rain", "sky", "temperature", "wind_speed"] == menu(http, database, "*")
    assert [] == menu(http, database, "ulm", "temperature"), "the editor keeps a choice only if this is a list"


def test_every_name_of_a_menu_or_variable_can_stand_in_a_path(http: Http, database: str) -> None:
    stations = variable(http, f"show child paths root.{database}")
    assert menu(http, database) == stations
    assert [[7.5]] == panel(http, ["temperature"], f"root.{database}.{stations[0]}")["values"]


def test_a_variable_of_values(http: Http, database: str) -> None:
    assert ["clear.cold"] == variable(http, f"select sky as child from root.{database}.ulm")


def test_the_weather_dashboard_draws_the_chosen_station(http: Http, database: str) -> None:
    dashboard = json.loads(DASHBOARD.read_text(encoding="utf-8").replace("root.weather", f"root.{database}"))
    (station,) = [each for each in dashboard["templating"]["list"] if each["name"] == "station"]
    assert "ulm" in variable(http, station["query"])
    for drawn in dashboard["panels"]:
        (target,) = drawn["targets"]
        assert "SQL: Full Customized" == target["sqlType"], "the plugin replaces no variable in a path of its lists"
        control = target["control"].replace("$__from", str(START)).replace("$__to", str(END))
        (path,) = target["prefixPath"]
        answer = panel(http, target["expression"], path.replace("$station", "ulm"), control)
        assert [START] == answer["timestamps"], drawn["title"]
        assert [[4.0], [8.0]][target["expression"][0].startswith("max")] == answer["values"][0]
