"""The writes with which release 0.8.0 breaks its files, and the points that they must leave.

After the first turn, some series are deleted and created again with another type. The other series are so many that
these deletions stay pending.
"""

from dataclasses import dataclass

START = 1_760_832_000_000
TURN_MS = 7_200_000

VALUES = {
    "BOOLEAN": lambda number: number % 3 == 0,
    "INT32": lambda number: number,
    "INT64": lambda number: -number,
    "DOUBLE": lambda number: number / 4,
    "TEXT": lambda number: f"state {number}",
}


@dataclass(frozen=True)
class Device:
    path: str
    retyped: dict[str, tuple[str, str]]
    """The old and the new type of some measurements."""
    others: int = 80
    rows: int = 12
    is_sparse: bool = False

    def types(self, turn):
        others = {f"s{number:03}": "DOUBLE" for number in range(self.others)}
        return others | {name: types[turn > 0] for name, types in self.retyped.items()}

    def points(self, turn):
        """The times and values of each measurement. No two measurements have the same."""
        types = self.types(turn)
        found = {}
        for place, (name, data_type) in enumerate(types.items()):
            rows = range(place, self.rows, len(types)) if self.is_sparse else range(self.rows)
            first = START + turn * TURN_MS
            found[name] = [
                (first + row * (TURN_MS // self.rows), VALUES[data_type](place + turn + row // 5)) for row in rows
            ]
        return found

    def expected(self, turns):
        found = {name: [] for name in self.types(0)}
        for turn in range(turns):
            for name, points in self.points(turn).items():
                if turn or name not in self.retyped:
                    found[name] += points
        return found


DEVICES = (
    Device("root.plain.pump", {"running": ("INT64", "BOOLEAN")}),
    Device("root.scaled.pump", {"flow": ("TEXT", "DOUBLE"), "s050x": ("INT32", "DOUBLE")}, others=140, rows=150),
    Device("root.opposite.east", {"level": ("DOUBLE", "INT32")}),
    Device("root.opposite.west", {"level": ("INT32", "DOUBLE")}),
    Device("root.sparse.plc", {"flow": ("TEXT", "DOUBLE"), "s150x": ("INT64", "DOUBLE")}, 298, 600, is_sparse=True),
)

BROKEN_TURNS = 4
"""After so many turns, the release has merged the files of each database."""


def write_turn(session, turn):
    if turn == 0:
        for device in DEVICES:
            types = device.types(0)
            session.insert_tablet(device.path, list(types), list(types.values()), [0], _row_of(types))
            session.execute(f"DELETE FROM {device.path}.*")
    for device in DEVICES:
        if turn == 1:
            for name, (_, data_type) in device.retyped.items():
                session.execute(f"DELETE TIMESERIES {device.path}.{name}")
                session.execute(f"CREATE TIMESERIES {device.path}.{name} {data_type}")
        points = device.points(turn)
        session.insert_rows([(device.path, time, [name], [value]) for name in points for time, value in points[name]])
    session.execute("FLUSH")


def _row_of(types):
    """A row that only creates the series."""
    return [[VALUES[data_type](0)] for data_type in types.values()]
