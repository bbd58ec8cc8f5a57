"""Random rows with gaps, NaN and clock changes, written both to a cluster and to a real PostgreSQL."""

import math
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from random import Random

import psycopg
import pyarrow as pa

from iotdb_cluster.types.precision import Precision
from tests.apps.standard_sql.engine.rig import Database, at

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)

ZONES = ["UTC", "Europe/Berlin", "America/St_Johns", "Asia/Kathmandu", "Australia/Lord_Howe", "America/Santiago"]

MOMENTS = [
    at("2024-03-31 01:00"),  # Berlin skips an hour.
    at("2024-04-06 15:00"),  # Lord Howe repeats half an hour. Half a day later, Santiago repeats the end of a day.
    at("2024-10-27 01:00"),  # Berlin repeats an hour.
    at("2010-11-07 02:31"),  # St John's goes back from 00:01 to the day before.
    at("1970-01-01 00:00"),
]
"""The rows lie around one or two of these times."""

SPAN = timedelta(hours=30)

FIELDS: dict[str, tuple[str, pa.DataType, Callable[[Random], object]]] = {
    "x": ("float8", pa.float64(), lambda random: math.nan if random.random() < 0.005 else random.randint(-99, 99) / 4),
    "f": ("real", pa.float32(), lambda random: random.randint(-40, 40) / 2),
    "n": ("bigint", pa.int64(), lambda random: random.randint(-9, 999) + (2**60 if random.random() < 0.003 else 0)),
    "k": ("integer", pa.int32(), lambda random: random.randint(-5, 5)),
    "ok": ("boolean", pa.bool_(), lambda random: random.random() < 0.5),
    "s": ("text", pa.string(), lambda random: random.choice(["on", "off", "a_b", "", "Ü"])),
}
"""Each field's types in PostgreSQL and Arrow, and its values. Sums of these decimals are exact in any order."""

DEVICES = {
    "m": {f"m.{line}.{site}": (line, site) for line in "abc" for site in ("ulm", "graz")}
    | {"`m,site`.linz": (None, "linz")},
    "e": {"e.a.ulm": ("a", "ulm"), "e.d.ulm": ("d", "ulm")},
}
"""The devices of each table, with their tags `line` and `site`."""


def load(random: Random, moments: list[datetime], database: Database, postgres: psycopg.Connection) -> None:
    """Some rows end up in files and some in memory, and a range of one device is deleted again."""
    per_second = database.session.precision.per_second
    is_ns = database.session.precision is Precision.NS
    for table, devices in DEVICES.items():
        database.session.tag_keys(f"root.{database.name}.{table}", ["line", "site"])
        fields = ", ".join(f"{name} {FIELDS[name][0]}" for name in sorted(FIELDS))
        time_ns = "time_ns bigint," if is_ns else ""
        postgres.execute(
            f"CREATE TABLE {table} (time timestamptz, {time_ns} line text, site text, {fields}, device text)"
        )
        for number, (path, tags) in enumerate(devices.items()):
            device = f"root.{database.name}.{path}"
            rows = _rows(random, moments, per_second, has_all_fields=number == 0)
            halves = [sorted(rows)[start::2] for start in (0, 1)]
            for times in halves:
                names = {name for time in times for name in rows[time]}
                columns = {name: pa.array([rows[time].get(name) for time in times], FIELDS[name][1]) for name in names}
                database.session.insert_tablet(device, pa.table({"time": times, **columns}))
                if random.random() < 0.3:
                    database.execute("FLUSH")
            with postgres.cursor().copy(f"COPY {table} FROM STDIN") as copy:
                for time, row in rows.items():
                    moment = EPOCH + timedelta(microseconds=time * 1_000_000 // per_second)
                    times_of_row = [moment, time] if is_ns else [moment]
                    copy.write_row([*times_of_row, *tags, *map(row.get, sorted(FIELDS)), device.replace("`", "")])

    first = int(moments[0].timestamp())
    database.execute(
        f"DELETE FROM $.m.b.ulm.* WHERE time >= {first * per_second} AND time < {(first + 7200) * per_second}"
    )
    postgres.execute(
        "DELETE FROM m WHERE (line, site) = ('b', 'ulm') "
        f"AND time >= to_timestamp({first}) AND time < to_timestamp({first + 7200})"
    )


def _rows(random: Random, moments: list[datetime], per_second: int, *, has_all_fields: bool) -> dict[int, dict]:
    """The values by time. Many times are whole quarters of an hour, where buckets begin and devices meet."""
    names = [name for name in FIELDS if has_all_fields or random.random() < 0.8] or ["x"]
    rows = {}
    for moment in moments:
        quarters = range(-int(SPAN.total_seconds()), int(SPAN.total_seconds()), 900)
        silent = {name: random.randrange(len(quarters)) for name in names}
        for number, offset in enumerate(quarters):
            if random.random() < 0.4:
                continue
            time = (int(moment.timestamp()) + offset) * per_second
            time += random.choice([0, 0, 0, -1, random.randrange(1, 800 * per_second)])
            present = [name for name in names if random.random() < 0.8 and not 0 <= number - silent[name] < 30]
            if present:
                rows[time] = {name: FIELDS[name][2](random) for name in present}
    return rows
