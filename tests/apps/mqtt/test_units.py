"""A number with a unit never enters a series that has another one, although the subscriber may only write."""

import json

import pytest

from iotdb_cluster.apps.mqtt import units
from iotdb_cluster.apps.mqtt.mapping import Mapping
from tests.apps.mqtt.messages import message, printed
from tests.apps.mqtt.plant import NOW_MS, Plant

pytestmark = pytest.mark.slow

NUMERIC = Mapping("root.p", numeric_names=("t",))


def unit_of(root, path):
    with root.query(f"SHOW TIMESERIES {path}") as result:
        (row,) = result
        return json.loads(row[result.columns.index("Attributes")] or "{}").get("unit")


@pytest.mark.parametrize("mapping", [None, NUMERIC], ids=["plain", "--numeric"])
def test_a_value_in_another_unit_is_kept_as_a_string_beside_its_series(root, collector, mapping):
    plant = Plant(root, collector, mapping=mapping)
    root.execute(f"CREATE TIMESERIES {plant.prefix}.d.t DOUBLE ATTRIBUTES(unit='degC')")
    remarks = plant.store(plant.arrived(("d", '{"t": "70.7 °F", "h": 40}'), ("d/t", "21.5 °C"), ("d/t", "22")))
    assert {"d.t": {1: 21.5, 2: 22}, "d.t__text": {0: "70.7 °F"}, "d.h": {0: 40}} == plant.points()
    assert {} == remarks.refused
    assert any(
        "d.t__text takes values of" in text and "'degC', not '°F'" in text for _, text in remarks.notices.values()
    )


@pytest.mark.parametrize("is_one_batch", [False, True])
@pytest.mark.parametrize(("mapping", "first"), [(None, "1"), (NUMERIC, "1 W")], ids=["plain", "--numeric"])
def test_the_first_unit_of_a_series_outlasts_the_subscriber(root, collector, mapping, first, is_one_batch):
    plant = Plant(root, collector, mapping=mapping)
    sent = plant.arrived(("t", first), ("t", "900 W"), ("t", "1.1 kW"))
    for batch in [sent] if is_one_batch else [[each] for each in sent]:
        plant.store(batch)
    plant.restart()
    plant.store(plant.arrived(("t", "1.2 kW"), ("t", "800 W")))
    assert {"t": {0: 1, 1: 900, 4: 800}, "t__text": {2: "1.1 kW", 3: "1.2 kW"}} == plant.points()
    assert "W" == unit_of(root, f"{plant.prefix}.t")


def test_a_unit_that_may_be_another_spelling_diverts_nothing(root, collector):
    plant = Plant(root, collector)
    root.execute(f"CREATE TIMESERIES {plant.prefix}.t DOUBLE ATTRIBUTES(unit='Grad')")
    plant.store(plant.arrived(("t", "21.5 °C")))
    assert ({"t": {0: 21.5}}, "Grad") == (plant.points(), unit_of(root, f"{plant.prefix}.t"))


def test_a_corrected_unit_takes_effect_without_a_restart(root, collector, monkeypatch):
    plant = Plant(root, collector, mapping=NUMERIC)
    plant.store(plant.arrived(("t", "70 °F")))
    root.execute(f"ALTER TIMESERIES {plant.prefix}.t SET unit='°C'")
    monkeypatch.setattr(units, "REMEMBERED_S", 0)
    plant.store(plant.arrived(("t", "21 °C")))
    assert {"t": {0: 70, 1: 21}} == plant.points()


def test_a_user_neither_sets_nor_sees_the_unit_of_a_series_that_it_may_not_write(root, collector):
    root.execute("CREATE TIMESERIES root.foreign.d.a DOUBLE ATTRIBUTES(unit='V')")
    root.execute("CREATE TIMESERIES root.foreign.d.b DOUBLE")
    assert {} == collector.claim_units({"root.foreign.d.a": "W", "root.foreign.d.b": "W"})
    assert unit_of(root, "root.foreign.d.b") is None


def test_a_pattern_claims_nothing(root, collector):
    plant = Plant(root, collector)
    plant.store(plant.arrived(("t", "1")))
    assert {} == collector.claim_units({f"{plant.prefix}.*": "W"})
    assert unit_of(root, f"{plant.prefix}.t") is None


def test_a_dry_run_shows_where_another_unit_goes():
    lines = printed(message('{"t": "21 °C"}'), message('{"t": "70 °F"}'), numeric_names=("t",))
    assert any(".t__text " in line and line.endswith("70 °F") for line in lines)


@pytest.mark.parametrize("key", [b"au\xdfen", b"k" * 100_000], ids=["Latin-1", "too long"])
def test_a_bad_key_with_a_unit_costs_only_its_own_value(root, collector, key):
    plant = Plant(root, collector, mapping=Mapping("root.p", numeric_names=("*",)))
    remarks = plant.store(plant.arrived(("d", b'{"%b": "5 W", "t": "7 W"}' % key)))
    assert ({"d.t": {0: 7}}, [0]) == (plant.points(), list(remarks.refused))


def test_a_retained_message_that_is_skipped_claims_no_unit(root, collector):
    plant = Plant(root, collector, mapping=NUMERIC)
    plant.store([message("70 °F", "t", is_retained=True), *plant.arrived(("t", "21 °C"))])
    assert ({"t": {0: 21}}, "°C") == (plant.points(), unit_of(root, f"{plant.prefix}.t"))


def test_equal_numbers_of_one_message_keep_their_own_units(root, collector):
    plant = Plant(root, collector, mapping=NUMERIC)
    rows = [{"time": NOW_MS + at, "t": text} for at, text in enumerate(["2 W", "2 kW", "2 MW", 2])]
    plant.store(plant.arrived(("d", json.dumps(rows))))
    assert {"d.t": {0: 2, 3: 2}, "d.t__text": {1: "2 kW", 2: "2 MW"}} == plant.points()
