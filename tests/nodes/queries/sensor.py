"""One series for the tests of time-weighted aggregates."""

from tests.nodes.asking import rows

SECOND, MINUTE, HOUR, DAY = 1_000, 60_000, 3_600_000, 86_400_000


class Sensor:
    """A device with the series `s`."""

    def __init__(self, session, path):
        self.session, self.path = session, path

    def reports(self, points, data_type="DOUBLE"):
        self.session.insert_tablet(self.path, ["s"], [data_type], list(points), [list(points.values())])

    def ask(self, call, clauses=""):
        return [row[-1] for row in rows(self.session, f"SELECT {call} FROM {self.path} {clauses}")]

    def hourly(self, call, hours):
        return self.ask(call, f"GROUP BY ([0, {hours * HOUR}), 1h)")
