"""A random table, written in a random form, is imported with the same values or refused. Damaged files never crash."""

import csv
import gzip
import io
import json
from datetime import UTC, datetime, timedelta
from random import Random
from zoneinfo import ZoneInfo

import pytest

from iotdb_cluster.errors import RequestError
from tests.apps.import_export.containers import workbook, zipped
from tests.apps.import_export.rig import SAMPLES

SEEDS = 60
ZONES = ["UTC", "Europe/Berlin", "America/New_York"]
DATES = ["%Y-%m-%d", "%d.%m.%Y", "%d.%m.%y", "%m/%d/%Y", "%m/%d/%y", "%d/%m/%Y", "%d-%b-%y", "%b %d, %Y", "%Y%m%d"]
WORDS = ["on", "off", "Störung", "a, b", 'say "hi"', "x;y", "two\nlines", "=1+1"]


def random_table(random):
    """The times, and the values of each column. Each column has a value in its first row."""
    first = datetime(2019, 1, 1, tzinfo=UTC) + timedelta(minutes=random.randrange(5 * 365 * 24) * 60)
    if random.random() < 0.3:
        first = random.choice([datetime(2024, 3, 30, 23, tzinfo=UTC), datetime(2024, 10, 26, 23, tzinfo=UTC)])
    step = timedelta(minutes=random.choice([30, 60, 1440 * 3]))
    times = [first + number * step for number in range(random.randint(8, 20))]
    makers = [
        lambda: round(random.uniform(-50, 50), random.choice([1, 2, 3])),
        lambda: round(random.uniform(0, 3e6), 2),
        lambda: random.randrange(900, 3_000),
        lambda: random.choice(WORDS),
        lambda: random.random() < 0.5,
    ]
    columns = {}
    for name in random.sample(["Temp (°C)", "flow", "Zähler", "state", "x 1"], random.randint(1, 4)):
        make = random.choice(makers)
        columns[name] = [make() if not row or random.random() < 0.9 else None for row in range(len(times))]
    return times, columns


def random_rows(random, times, columns, zone, decimal):
    """Headings and rows of strings."""
    date, clock = random.choice(DATES), random.choice(["%H:%M", "%H:%M:%S", "%I:%M:%S %p"])
    time_headings, time_cells = random.choice(
        [
            (["Timestamp"], lambda at: [f"{at.astimezone(zone):{date} {clock}}"]),
            (["Date", "Time"], lambda at: [f"{at.astimezone(zone):{date}}", f"{at.astimezone(zone):{clock}}"]),
            (["logged (UTC)"], lambda at: [f"{at:{date} {clock}}"]),
            (["when"], lambda at: [at.astimezone(zone).isoformat()]),
            (["epoch"], lambda at: [str(round(at.timestamp()))]),
        ]
    )
    group, unit = random.choice(["", "", " ", "," if decimal == "." else "."]), random.choice(["", "", " kWh", "%"])
    gap = random.choice(["", "NaN", "#N/A"])

    def cell(value, first):
        if value is None:
            return "" if isinstance(first, str) else gap
        if isinstance(value, str | bool):
            return str(value)
        return f"{value:,}".translate({ord(","): group, ord("."): decimal}) + unit

    place = random.choice([0, 0, len(columns)])
    rows = [[*list(columns)[:place], *time_headings, *list(columns)[place:]]]
    for row, at in list(enumerate(times))[:: random.choice([1, -1])]:
        cells = [cell(values[row], values[0]) for values in columns.values()]
        rows.append([*cells[:place], *time_cells(at), *cells[place:]])
    return rows


def random_file(random, times, columns, zone):
    if random.random() < 0.1:
        rows = [
            {"time": at.isoformat(), **{name: columns[name][row] for name in columns}} for row, at in enumerate(times)
        ]
        return "\n".join(map(json.dumps, rows)).encode()
    separator = random.choice(",;\t")
    # A file with nothing but 1,002 between semicolons, or 1.002 between commas, has fractions by convention.
    decimal = {",": ".", ";": ",", "\t": random.choice(".,")}[separator]
    rows = random_rows(random, times, columns, zone, decimal)
    if random.random() < 0.3:
        rows.insert(1, ["[unit]" if heading in columns else "" for heading in rows[0]])
    if random.random() < 0.3:
        rows.insert(random.randrange(3, len(rows)), random.choice([rows[0], ["# restart"], []]))
    rows[:0] = random.choice([[], [["Logger 7"], []], [["Serial", "4711"], ["Exported", "2025-01-01 10:00"]]])
    if decimal == "." and random.random() < 0.1:
        return workbook(log=rows)
    out, end = io.StringIO(), [""] * (random.random() < 0.2)
    quoting = random.choice([csv.QUOTE_MINIMAL, csv.QUOTE_ALL])
    csv.writer(out, delimiter=separator, quoting=quoting).writerows(row + end for row in rows)
    content = out.getvalue().encode(random.choice(["utf-8", "utf-8-sig", "utf-16"]))
    return random.choice([content, content, gzip.compress(content), zipped(log=content)])


@pytest.mark.slow
def test_a_random_table_is_imported_exactly_or_refused(read):
    refused = []
    for seed in range(SEEDS):
        random = Random(seed)
        times, columns = random_table(random)
        zone = random.choice(ZONES)
        try:
            store = read(random_file(random, times, columns, ZoneInfo(zone)), zone=zone)
        except RequestError as error:
            refused.append(f"{seed}: {error.message}")
            continue
        expected = {
            name: {
                round(at.timestamp()) * 1000: value
                for at, value in zip(times, values, strict=True)
                if value is not None
            }
            for name, values in columns.items()
        }
        assert expected == store.points, f"seed {seed}"
    assert [] == [each for each in refused if "--time-format dmy" not in each and "--decimal" not in each]
    assert len(refused) < SEEDS / 5


@pytest.mark.slow
def test_a_damaged_file_is_imported_or_refused_in_plain_words(read):
    files = sorted(each for each in SAMPLES.iterdir() if each.is_file())
    messages = []
    for seed in range(SEEDS):
        random = Random(seed)
        content = bytearray(random.choice(files).read_bytes())
        for _ in range(random.randint(1, 4)):
            at = random.randrange(len(content) + 1)
            content[at : at + random.randint(0, 3)] = bytes(
                random.choices(b'\0\n\r\t",;.-:e019 \xff\xc3', k=random.randint(0, 3))
            )
        try:
            read(bytes(content), zone="Europe/Berlin")
        except RequestError as error:
            messages.append(error.message)
    assert messages
    assert all(each.isprintable() for each in messages)
