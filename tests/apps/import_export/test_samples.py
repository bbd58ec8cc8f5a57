"""Each file in `samples` with the points that it must give. Those that are refused at first are in `test_advice.py`."""

from dataclasses import asdict

import pytest

from tests.apps.import_export.rig import SAMPLES, imported, ms, steps

TWO, THREE = steps("2024-03-14 10:00", 2), steps("2024-03-14 10:00", 3)
AUTUMN = steps("2024-10-26 23:30", 6, 30)
DAY_74 = ms(*(f"2024-03-14 {clock}" for clock in ("00:00", "00:30", "01:30", "13:30")))
TEMP, X = {"temp": [20.5, 20.75]}, {"x": [1.5, 2, 2.5]}
BERLIN, PATHS = {"zone": "Europe/Berlin"}, {"prefix": ""}
HOBO = "(LGR S/N: 10000001"
FIELD = "MADE UP FIELD, XX"

# The file, its options, all of its times, and all of its series with their values.
RIGHT = [
    ("autumn_newest_first.csv", BERLIN, AUTUMN, {"temp": [1, 2, 3, 4, 5, 6]}),
    ("autumn_sorted_by_clock.csv", {"time_zone": "Europe/Berlin"}, AUTUMN, {"kWh": [1.5, 2.5, 3.5, 4.5, 5.5, 6.5]}),
    ("compact_days.csv", {}, steps("2024-03-14", 3, 1440), {"rain": [1.2, 0, 7.5]}),
    ("compact_minutes.csv", {}, THREE, {"level": [1.25, 1.5, 1.75]}),
    ("compact_seconds.csv", {}, THREE, {"level": [1.25, 1.5, 1.75]}),
    ("cp1252.csv", {"encoding": "cp1252"}, TWO, {"Temperatur (°C)": [20.5, 20.75]}),
    ("date_and_heure.csv", {}, TWO, {"Température": [20.5, 20.75]}),
    ("date_and_time.csv", {}, TWO, TEMP),
    ("date_and_time_other_names.csv", {}, THREE, {"temp": [20.5, 20.75, 21]}),
    ("date_and_timestamp.csv", {}, TWO, {"date": ["2024-03-14"] * 2, **TEMP}),
    ("day_of_year.csv", {}, DAY_74, {"temp": [1.5, 2.5, 3.5, 4.5]}),
    ("day_of_year.csv", {"time_columns": ["Year", "DOY", "HHMM"], "time_format": "%Y %j %H%M"}, DAY_74,
     {"temp": [1.5, 2.5, 3.5, 4.5]}),
    ("duckdb_decimal.parquet", {}, TWO, TEMP),
    ("dwd_hourly.txt", {"no_value": ["-999"]}, steps("2024-03-14", 4, 60),
     {"STATIONS_ID": [9901] * 4, "QN_9": [3] * 4, "TT_TU": [4.1, 3.7, 2.9], "RF_TU": [88, 90, 93], "eor": ["eor"] * 4}),
    ("excel_days.csv", {}, THREE, {"temp": [20.5, 20.75, 21]}),
    ("formula_text.csv", {}, steps("2024-03-14 10:00", 4), {"note": ["=1+1", "+49 30 1234", "- valve shut", "@home"]}),
    ("grafana_sep.csv", {}, TWO, {"hall": [20.5, 20.75], "lab": [18.25, 18.5]}),
    ("grafana_units.csv", {}, TWO, {"hall": [20.5, 20.8], "load": [44, 45.5], "power": ["950 W", "1.02 kW"]}),
    ("grafana_utf16.csv", {}, TWO, {"Küche": [20.5, 20.75]}),
    ("header_again.csv", {}, TWO, TEMP),
    ("hobo.csv", BERLIN, steps("2024-03-14 16:30", 3, 30),
     {f"Temp, °C {HOBO}, SEN S/N: 10000001)": [4.207, 4.311, 4.415], f"End Of File {HOBO})": ["Logged"]}),
    ("hobo_no_title.csv", {"time_zone": "-05:00"}, steps("2024-03-14 16:30", 3, 30),
     {"Temperature (°C)": [4.21, 4.31, 4.42]}),
    ("home_assistant.csv", {}, ms(*(f"2024-03-14 10:{minute:02}" for minute in (0, 7, 10))),
     {"sensor.hall_temperature.state": [20.5, 20.75], "binary_sensor.hall_door.state": ["off", "on"]}),
    ("id_first.csv", {}, TWO, {"id": [150000001, 150000002], **TEMP}),
    ("influx1_by_tag.csv", {}, TWO, {"air.hall.temp": [20.5, 20.75], "air.lab.temp": [18.25, 18.5]}),
    ("influx2_annotated.csv", {}, TWO, {"air.hall.temp": [20.5, 20.75], "air.hall.hum": [44, 45]}),
    ("int96.parquet", BERLIN, THREE, X),
    ("iotdb_by_device.csv", PATHS, TWO,
     {"root.samples.iotdb3.a.temp": [20.5, 20.75], "root.samples.iotdb3.a.n": [7, 8],
      "root.samples.iotdb3.b.temp": [18.25, 18.5], "root.samples.iotdb3.b.n": [1, 2]}),
    ("iotdb_by_time.csv", PATHS, TWO,
     {"root.samples.iotdb1.temp": [20.5], "root.samples.iotdb1.note": ["left, then right", "C:\\logs"],
      "root.samples.iotdb1.n": [7, 8]}),
    ("iotdb_new_types.csv", PATHS, TWO[:1],
     {"root.samples.iotdb2.name": ["pump"], "root.samples.iotdb2.day": [20240314],
      "root.samples.iotdb2.seen": TWO[:1]}),
    ("knmi.txt", {}, steps("2024-03-14 23:00", 3, 60), {"STN": [999] * 3, "T": [41, 37, 35], "U": [88, 91]}),
    ("leading_zeros.csv", {}, THREE, {"batch": ["007", "012", "1E5"], "temp": [20.5, 20.75, 21]}),
    ("logger.csv.gz", {}, TWO, TEMP),
    ("logger.xlsx", {}, TWO, TEMP),
    ("long_id.csv", {}, TWO, {"iccid": ["89490200001234567891", "89490200001234567892"]}),
    ("month_name.csv", {}, TWO, {"flow": [61.5, 62]}),
    ("narrow_by_tag.csv", {}, TWO, {"FIC101.PV.Value": [61.5, 62], "TI205.PV.Value": [18.25, 18.5]}),
    ("narrow_mixed.csv", {}, TWO,
     {"Flow.Value": [61.5, 62], "Level.Value": [1.25, 1.5], "Pump.Value": ["Running", "Stopped"]}),
    ("nested.json", {}, steps("2024-03-14 10:00", 2, 60), {"value": [410.5, 620]}),
    ("no_header.csv", {"names": ["time", "temp", "rh"]}, THREE, {"temp": [20.5, 20.75, 21], "rh": [44, 45, 46]}),
    ("noaa_daily.csv", {}, steps("2024-03-14", 2, 1440),
     {"STATION": ["XXW00099901"] * 2, "NAME": [FIELD] * 2, "PRCP": [0.12, 0], "TMAX": [54, 57], "TMIN": [38, 41]}),
    ("noaa_hourly.csv", {}, steps("2024-03-14", 3, 60),
     {"STATION": [99901099999] * 3, "SOURCE": [4] * 3, "NAME": [FIELD] * 3, "TMP": ["+0041,1", "-0037,1", "+9999,9"]}),
    ("pandas_all_none.parquet", {}, THREE, X),
    ("pandas_autumn.parquet", BERLIN, AUTUMN, {"x": [1, 2, 3, 4, 5, 6]}),
    ("pandas_filtered.parquet", {}, [*TWO, *ms("2024-03-14 10:40")], {"x": [1.5, 2, 4]}),
    ("pandas_index_unnamed.parquet", {}, THREE, {"temp": [20.5, 20.75, 21], "rh": [44, 45, 46]}),
    ("pandas_row_numbers.csv", {}, TWO, TEMP),
    ("pandas_second_time.parquet", {}, THREE, {**X, "received": [at + 1000 for at in THREE]}),
    ("pandas_text_time.parquet", {}, THREE, X),
    ("periods.csv", {}, steps("2024-03-14 10:00", 2, 15), {"irradiation": [101.5, 110.5]}),
    ("serial_number_rows.csv", {}, steps("2024-03-14 10:00", 3, 30),
     {"1": [18.25, 18.5, 18.75], "2": [47.5, 47, 46.5]}),
    ("soil_ts.csv", {}, THREE, {"Ta": [4.25, 4.5, 4.75], "Ts": [6.5, 6.25, 7.75]}),
    ("spark.parquet", {}, THREE, X),
    ("spring_gap.csv", {"time_zone": "+01:00"}, steps("2024-03-31 00:30", 5, 30), {"temp": [1, 2, 3, 4, 5]}),
    ("thousands_comma_tabs.txt", {}, THREE, {"counter": [998, 1002, 1250], "temp": [20.5, 20.75, 21]}),
    ("thousands_point.csv", {}, THREE, {"Zähler": [998, 1002, 1250], "Temperatur": [20.5, 20.75, 21]}),
    ("toa5.dat", {}, THREE,
     {"RECORD": [0, 1, 2], "BattV_Min": [12.81, 12.8, 12.79], "AirTC_Avg": [4.25, 4.75], "RH": [88.1, 87.5, 86]}),
    ("trailing_separator.csv", {}, TWO, TEMP),
    ("twin_headings.csv", {}, steps("2024-03-14 10:00", 2, 5),
     {"Yield": [5000, 5170], "DC power": [1200, 1250], "DC power_2": [900, 910], "DC voltage": [410.5, 411.5],
      "DC voltage_2": [388.5, 389.5]}),
    ("units_row.csv", {}, TWO, {**TEMP, "rh": [44, 45]}),
    ("us_short_year.csv", {}, steps("2024-03-14 10:00", 2, 1440), TEMP),
    ("utc_suffix.csv", BERLIN, TWO, {"entry_id": [1, 2], "field1": [20.5, 20.75]}),
    ("wincc.csv", {"skip_columns": ["Validity", "Time_ms"]}, [*TWO, *ms("2024-03-14 10:11")],
     {"Tank_Level.VarValue": [61.5, 62], "Tank_Temp.VarValue": [18.25, 18.5], "$RT_OFF$.VarValue": [0]}),
    ("zone_in_heading.csv", BERLIN, TWO, TEMP),
]  # fmt: skip


@pytest.mark.parametrize(("name", "options", "times", "values"), RIGHT, ids=[each[0] for each in RIGHT])
def test_a_sample_gives_its_points(name, options, times, values):
    store = imported(SAMPLES / name, **options)
    assert (times, values) == (store.times, store.values)


def test_the_types_in_the_headings_of_iotdb_are_kept():
    assert ["STRING", "DATE", "TIMESTAMP"] == list(imported(SAMPLES / "iotdb_new_types.csv", prefix="").types.values())
    assert {"FLOAT", "INT32"} == set(imported(SAMPLES / "iotdb_by_device.csv", prefix="").types.values())


def test_the_layout_is_a_plain_value():
    (layout,) = imported(SAMPLES / "toa5.dat", zone="Europe/Berlin").layouts
    expected = {
        "format": "CSV",
        "encoding": "utf-8",
        "separator": ",",
        "decimal": ".",
        "header_line": 2,
        "data_line": 5,
        "time_columns": ["TIMESTAMP"],
        "time_format": "ymd",
        "time_zone": "Europe/Berlin",
        "device_columns": [],
        "rows": 3,
        "last": "2024-03-14T10:20:00.000+01:00",
    }
    assert expected.items() <= asdict(layout).items()
    assert ["2024-03-14T10:10:00.000+01:00", "1", "12.8", "", "87.5"] == layout.preview["rows"][1]
