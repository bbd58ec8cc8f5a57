"""All names under which line protocol stores one measurement are known to belong together."""

import pytest

from iotdb_cluster.types.path_parts import appended_keys, plain_measurement
from iotdb_cluster.types.tag_paths import keyed_name, reserved_name


@pytest.mark.parametrize(("measurement", "plain"), [("press", "press"), ("press,old", "press"), ("a\\b", "a\\b")])
def test_the_parts_of_a_measurement_have_one_plain_name(measurement, plain):
    parts = [
        keyed_name(measurement, ["zone", "a,b"]),
        reserved_name(measurement, []),
        reserved_name(measurement, ["z"]),
    ]
    assert all(appended_keys(measurement, part) for part in parts)
    assert {plain} == set(map(plain_measurement, [measurement, *parts]))
