"""A whole and a spread database, whose points the test knows. Any release from 0.7.0 on takes these changes."""

from iotdb_cluster import Session
from iotdb_cluster.client.admin.series import SeriesReader
from tests.project.followers import points_below

PLANT = "root.plant"
WHOLE, SPREAD = f"{PLANT}.whole", f"{PLANT}.spread"
DEVICES = [f"{database}.m{number}" for database in ("whole", "spread") for number in range(12)]


def create_plant(machine):
    with Session(machine.address, dialect="current") as session:
        session.execute(f"CREATE DATABASE {WHOLE}")
        session.execute(f"CREATE DATABASE {SPREAD} WITH DATA_REGION_GROUP_NUM=3")


def change_plant(machine, turn, before):
    """Add points, overwrite some of the turn before, and delete some. Returns the value of each series and time."""
    first = 100 * turn
    rows = [
        (device, time, 1_000 * turn + number + time / 4)
        for number, device in enumerate(DEVICES)
        for time in range(first - 60, first + 50)
    ]
    deleted = range(first - 70, first - 55)
    with Session(machine.address, dialect="current") as session:
        session.insert_rows([(f"{PLANT}.{device}", time, ["v"], [value]) for device, time, value in rows])
        session.execute(f"DELETE FROM {PLANT}.*.*.v WHERE time >= {deleted.start} AND time < {deleted.stop}")
    points = before | {(f"{device}.v", time): value for device, time, value in rows}
    return {(series, time): value for (series, time), value in points.items() if time not in deleted}


def plant_at(address):
    with Session(address, dialect="current") as session:
        return points_below(session, PLANT)


def replica_of(machine, series):
    """The points in this node's own replica. A query might read another one."""
    with SeriesReader((machine.host, machine.meta_port)) as reader:
        points = reader.read(series)
    return dict(zip(points.times.tolist(), points.values.tolist(), strict=True))


def plant_in_replicas_of(machine):
    return {
        (f"{device}.v", time): value
        for device in DEVICES
        for time, value in replica_of(machine, f"{PLANT}.{device}.v").items()
    }
