"""Sorted devices are divided by database without a look at each one."""

from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.types.block import database_runs

STATE = MetaState(databases=("root.a", "root.a-b", "root.a0", "root.b.a"))
DEVICES = st.lists(st.sampled_from(["a", "a-b", "a/", "a0", "b"]), min_size=1, max_size=3).map(
    lambda names: ".".join(["root", *names])
)


@given(st.sets(DEVICES, min_size=20).map(sorted))
def test_each_device_is_in_a_run_of_its_database(devices: list[str]) -> None:
    found = [
        (device, owner)
        for owner, low, high in database_runs(devices, STATE.database_of)
        for device in devices[low:high]
    ]
    assert [(device, STATE.database_of(device)) for device in devices] == found


def test_a_fleet_is_one_run() -> None:
    devices = sorted(f"root.a.d{number}" for number in range(1_000))
    assert [("root.a", 0, 1_000)] == list(database_runs(devices, STATE.database_of))
