"""Writes of all shapes, through the product's own clients."""

from dataclasses import dataclass
from itertools import groupby
from random import Random

import pyarrow as pa

from tests.sim.stories.model import time_of
from tests.sim.stories.step import Step, needed
from tests.sim.stories.values import draw_value, is_finite

_ARROW_TYPES = {
    "BOOLEAN": pa.bool_(),
    "INT32": pa.int32(),
    "INT64": pa.int64(),
    "FLOAT": pa.float32(),
    "DOUBLE": pa.float64(),
    "TEXT": pa.string(),
}


@dataclass(frozen=True)
class Write(Step):
    """Writes the same ticks to some devices. It leaves out those that have expired."""

    database: str
    devices: tuple[str, ...]
    columns: tuple[str, ...]
    """Such as `s INT64`. The type counts only if the series is new."""
    ticks: tuple[int, ...]
    values: int = 0
    """The seed of the values."""
    form: str = "statements"
    has_gaps: bool = False
    is_odd: bool = False

    @classmethod
    def draw(cls, dice):
        devices = dice.all_or_some(dice.devices)
        return cls._draw_for(dice, devices, devices, dice.choice(list(_FORMS)))

    @classmethod
    def _draw_for(cls, dice, devices, likely_names, form):
        database = dice.choice(dice.databases)
        columns = dice.columns()
        ticks = dice.ticks_to_write()
        dice.note_write([f"{database}.{name}" for name in likely_names], columns, ticks)
        return cls(
            database, devices, columns, ticks, dice.randrange(1_000), form, dice.is_irregular(), dice.chance(0.2)
        )

    def play(self, run):
        rows = [row for device in self.devices for row in self._rows_of(run, f"{self.database}.{device}")]
        _FORMS[self.form](run, needed(rows))

    def _rows_of(self, run, device):
        """Create the missing series, and enter the rows into the model. Each is a device, a time and its values."""
        times = [time for time in map(time_of, self.ticks) if not run.model.is_expired(device, time)]
        rows = [(device, time, {}) for time in times]
        for name, data_type in map(str.split, self.columns):
            path = f"{device}.{name}"
            if path not in run.model.series:
                run.cluster.execute(f"CREATE TIMESERIES {path} {data_type}")
            series = run.model.create(path, data_type)
            random = Random(f"{self.values}/{path}")
            for _, _, cells in rows:
                value = draw_value(random, series.data_type, is_odd=self.is_odd)
                is_gap = self.has_gaps and random.random() < 0.5
                if not is_gap and (is_finite(value) or self.form in ("tablets", "tables")):
                    cells[name] = value
            run.model.write(series, {time: cells[name] for _, time, cells in rows if name in cells})
        return [(device, time, cells) for _, time, cells in rows if cells]


@dataclass(frozen=True)
class WriteLines(Write):
    """Writes line protocol. Each of its `devices` is a tag, such as `line=x`."""

    form: str = "lines"

    @classmethod
    def kind(cls):
        return Write.kind()

    @classmethod
    def draw(cls, dice):
        tags = tuple(dice.sample(("line=x", "line=y", "hall=x", "hall=y"), dice.randint(1, 2)))
        return cls._draw_for(dice, tags, [f"m.{tags[0].partition('=')[2]}"], "lines")

    def play(self, run):
        lines = []
        for tag in self.devices:
            key, value = tag.split("=")
            is_first = self.database not in run.model.tag_keys
            rows = self._rows_of(run, run.model.device_of_line(self.database, key, value))
            if is_first and not rows:
                # The series exist now, but no line will claim their key.
                run.cluster.session().tag_keys(f"{self.database}.m", [key])
            for _, time, cells in rows:
                fields = ",".join(f"{name}={_field(cell)}" for name, cell in cells.items())
                lines.append(f"m,{tag} {fields} {time}")
        body = "\n".join(needed(lines)).encode()
        outcome = run.line_writer.write(run.cluster.session(), self.database.removeprefix("root."), body, "ms")
        assert {} == outcome.refused, outcome.refused


def _field(value):
    if isinstance(value, str):
        return f'"{value}"'
    return f"{value}i" if type(value) is int else repr(value)


def _send_statements(run, rows):
    for device, own in _grouped(rows, lambda device: device):
        names = _names_in(own)
        tuples = [", ".join([str(time), *(_literal(cells.get(name)) for name in names)]) for _, time, cells in own]
        run.cluster.execute(f"INSERT INTO {device}(time, {', '.join(names)}) VALUES ({'), ('.join(tuples)})")


def _literal(value):
    return "null" if value is None else repr(value)


def _send_single_rows(run, rows):
    for device, time, cells in rows:
        run.cluster.session().insert_row(device, time, list(cells), list(cells.values()))


def _send_records(run, rows):
    run.cluster.session().insert_rows([(device, time, list(cells), [*cells.values()]) for device, time, cells in rows])


def _send_tablets(run, rows):
    """A tablet has no gaps, so each change of the measurements begins a new one."""
    for (device, names), own in groupby(rows, lambda row: (row[0], list(row[2]))):
        _, times, cells = zip(*own, strict=True)
        types = [run.model.series[f"{device}.{name}"].data_type for name in names]
        columns = [[each[name] for each in cells] for name in names]
        run.cluster.session().insert_tablet(device, names, types, list(times), columns)


def _send_tables(run, rows):
    """Devices share a table if their series have the same types."""

    def types_of(device):
        return {series.measurement: series.data_type for series in run.model.below(device)}

    for types, own in _grouped(rows, types_of):
        devices, times, cells = zip(*own, strict=True)
        columns = {"device": devices, "time": times}
        for name in _names_in(own):
            columns[name] = pa.array([each.get(name) for each in cells], _ARROW_TYPES[types[name]])
        run.cluster.session().insert_table(pa.table(columns))


def _grouped(rows, key_of_device):
    return [(key, list(own)) for key, own in groupby(rows, lambda row: key_of_device(row[0]))]


def _names_in(rows):
    return sorted({name for _, _, cells in rows for name in cells})


_FORMS = {
    "statements": _send_statements,
    "single rows": _send_single_rows,
    "records": _send_records,
    "tablets": _send_tablets,
    "tables": _send_tables,
}
