"""The predicted memory of changes is what the schema then counts."""

import random

import pytest

from iotdb_cluster.storage.timeseries.schema.growth import SchemaGrowth
from iotdb_cluster.storage.timeseries.schema.sizes import measurement_bytes
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.types.schema import DataType, Measurement

CREATION_NUMBER_BYTES = 8


@pytest.mark.parametrize("seed", range(30))
def test_a_batch_takes_its_predicted_memory_except_for_creation_numbers(seed):
    chance, schema = random.Random(seed), SchemaTree()
    schema.add_database("root.a")
    devices = ["root.a" + "".join(chance.choices([".x", ".`y.z`"], k=chance.randint(1, 7))) for _ in range(12)]
    series = [Measurement(f"s{number}", DataType.INT32) for number in range(5)]
    for _ in range(8):
        growth, predicted_bytes, changes = SchemaGrowth(schema), 0, []
        for _ in range(chance.randint(1, 3)):
            new, props = tuple(chance.sample(series, 2)), chance.choice([None, None, (), (("k", "é" * 500),)])
            for device in chance.sample(devices, 3):
                path = f"{device}.{new[0].name}"
                change = growth.of_new_series(device, new) if props is None else growth.of_properties(path, props)
                if change is not None:
                    growth.add(change)
                    predicted_bytes += change.size_bytes
                    changes.append((device, new, path, props))
        before_bytes = schema.size_bytes
        for device, new, path, props in changes:
            if props is None:
                schema.add_series("root.a", device, schema.lacking(device, new))
            else:
                schema.change_properties(path, props)
        tolerance = CREATION_NUMBER_BYTES * len(series) * len(changes)
        assert predicted_bytes == pytest.approx(schema.size_bytes - before_bytes, abs=tolerance)


@pytest.mark.parametrize("character", ["x", "é", "温", "🙂"])
def test_an_attribute_counts_with_the_width_of_its_characters(character):
    value = "x" * 10_000 + character
    assert measurement_bytes([Measurement("s", DataType.INT32, props=(("k", value),))]) >= value.__sizeof__()
