"""Imports files without a cluster, into a store that keeps what a cluster would."""

import csv
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from types import SimpleNamespace

import pyarrow as pa

from iotdb_cluster.apps.import_export.importer.importer import open_import
from iotdb_cluster.apps.import_export.importer.layout import STORED_AS, ImportOptions
from iotdb_cluster.apps.import_export.importer.loader import ImportResult, load
from iotdb_cluster.client.tables.arrow import type_name_of
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType

SAMPLES = Path(__file__).parent / "samples"
PREFIX = "root.p"


class Listing(list):
    columns = ("timeseries", "dataType")


@dataclass
class Store:
    """The part of a `Session` that an import uses. Series are named without `PREFIX`."""

    types: dict = field(default_factory=dict)
    points: dict = field(default_factory=dict)
    """By series, the value of each time."""
    precision: Precision = Precision.MS
    layouts: list = field(default_factory=list)
    bad: list = field(default_factory=list)
    """Number and reason of the rows that were set aside."""
    result: ImportResult | None = None
    owners: dict = field(default_factory=dict)
    """Tag keys, by their path and their number."""

    def claim_tag_keys(self, database, claims, known_version, *, takes_additions=False):
        for path, keys in claims:
            self.owners.setdefault((path, len(keys)), tuple(keys))
        found = [SimpleNamespace(path=path, keys=keys) for (path, _), keys in self.owners.items()]
        return SimpleNamespace(found=found, added=None, version=len(found), separatesPolicies=True)

    def insert_columns(self, rows, *, tag_keys_version=None):
        fields, *cells = rows.cells()
        for row, place, at in zip(*cells, strict=True):
            name, kind, _ = fields[place]
            series = f"{rows.devices[row]}.{name}".removeprefix(f"{PREFIX}.")
            assert STORED_AS[self.types.setdefault(series, kind.name)] is kind
            number = rows.numbers[at].view("f8" if kind in (DataType.FLOAT, DataType.DOUBLE) else "i8").item()
            value = rows.texts[number].decode() if kind is DataType.TEXT else number
            self.points.setdefault(series, {})[int(rows.times[row])] = value

    def insert_table(self, table: pa.Table, *, device: str, time: str) -> int:
        count = 0
        for column in (each for each in table.schema if each.name not in (device, time)):
            for path, at, value in zip(*(table[name].to_pylist() for name in (device, time, column.name)), strict=True):
                if value is not None:
                    series = f"{path}.{column.name}".removeprefix(f"{PREFIX}.")
                    kind = self.types.setdefault(series, type_name_of(column))
                    assert STORED_AS[kind] is STORED_AS[type_name_of(column)]
                    self.points.setdefault(series, {})[at] = value
                    count += 1
        return count

    @contextmanager
    def query(self, sql: str):
        assert sql.startswith("SHOW TIMESERIES")
        paths = {name if name.startswith("root.") else f"{PREFIX}.{name}": kind for name, kind in self.types.items()}
        yield Listing((path_text(path), STORED_AS[kind].name) for path, kind in paths.items())

    @property
    def values(self) -> dict:
        """By series, the values in the order of their times."""
        return {series: [value for _, value in sorted(points.items())] for series, points in self.points.items()}

    @property
    def times(self) -> list[int]:
        return sorted({at for points in self.points.values() for at in points})

    @property
    def notes(self) -> str:
        return "\n".join(note for layout in self.layouts for note in layout.notes)


def imported(*paths: Path, zone="UTC", store=None, bad_rows=None, unpacked_max_bytes=10**9, **options) -> Store:
    """Import files below `PREFIX`, or raise the refusal. The count must be that of the distinct points."""
    store = store or Store()
    before = sum(map(len, store.points.values()))
    given = ImportOptions(**{"prefix": PREFIX, **options})
    sources = {path.name: path for path in paths}
    with open_import(
        sources, given, zone, store, skip_bad=bool(bad_rows), unpacked_max_bytes=unpacked_max_bytes
    ) as job:
        store.layouts = job.layouts
        done = load(job, store, bad_rows=bad_rows)
    store.result = done
    assert sum(map(len, store.points.values())) - before == done.points
    if bad_rows:
        with bad_rows.open(errors="surrogateescape", newline="") as file:
            store.bad = [(int(row[0]), row[1]) for row in list(csv.reader(file))[1:]]
    assert len(store.bad) == done.bad
    return store


def ms(*texts: str) -> list[int]:
    """Times in ISO 8601, which are UTC unless they have an offset."""
    return [
        round(
            datetime.fromisoformat(text if "+" in text else f"{text}Z" if " " in text else f"{text} 00Z").timestamp()
            * 1000
        )
        for text in texts
    ]


def steps(first: str, count: int, minutes: int = 10) -> list[int]:
    """Times at equal distances."""
    return [ms(first)[0] + number * minutes * 60_000 for number in range(count)]
