"""The weather dashboard for Grafana's PostgreSQL source shows the sample data."""

import json

import pyarrow.csv
import pytest

from iotdb_cluster.examples import EXAMPLES
from tests.apps.standard_sql.engine.grafana import without_macros
from tests.apps.standard_sql.engine.rig import at, opened

SIX_HOURS_S = 6 * 3600


def test_each_panel_draws_the_chosen_station(node):
    dashboard = json.loads((EXAMPLES / "grafana-weather-postgresql.json").read_text())
    with opened(node, "weather") as database:
        samples = {}
        for station in ("greensboro", "sand_point"):
            rows = pyarrow.csv.read_csv(EXAMPLES / f"{station}.csv").slice(0, 100)
            samples[station] = rows.rename_columns([name.rpartition(".")[2] for name in rows.column_names])
            database.session.insert_tablet(f"root.weather.{station}", samples[station])

        (variable,) = [each for each in dashboard["templating"]["list"] if each["name"] == "station"]
        assert [("root.weather.greensboro",), ("root.weather.sand_point",)] == database.rows(variable["query"])

        start = at("1997-01-01 12:00").timestamp()
        window = [
            row for row in samples["sand_point"].to_pylist() if 0 <= row["time"].timestamp() - start < SIX_HOURS_S
        ]
        assert 4 == len(dashboard["panels"])
        for panel in dashboard["panels"]:
            (target,) = panel["targets"]
            sql = without_macros(target["rawSql"], dashboard["time"]["from"], dashboard["time"]["to"])
            sql = sql.replace("${station:sqlstring}", "'root.weather.sand_point'")
            field = panel["title"].lower().removeprefix("air ").replace(" ", "_")
            values = [row[field] for row in window]
            expected = max(values) if field == "wind_speed" else sum(values) / len(values)
            assert (start, pytest.approx(expected)) == database.rows(sql)[1]
            assert database.plan(sql)[0].startswith("Aggregates of all_devices; devices: 1 of 2")
