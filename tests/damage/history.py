"""A single node with a random history, and the knowledge of which file holds each of its values.

Every written value is unique. So the files can be searched for it without the product's readers.
"""

import struct
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from random import Random

import pyarrow.parquet as pq

from tests.apps.backup.conftest import Server
from tests.nodes.rig import ALONE, RunningNode, code, logged_in, new_nodes, running

DATABASES = ("root.plant", "root.site.north", "root.wide")
FIRST_VALUE = 7_000_000_001
TIMES = 12

Key = tuple[str, int]
"""A series and a timestamp."""


def points_of(server: Server) -> dict[Key, float]:
    points = {}
    with server.session() as session:
        for path, *_ in list(session.query("SHOW TIMESERIES root.**")):
            device, _, name = path.rpartition(".")
            points |= {(path, time): value for time, value in session.query(f"SELECT {name} FROM {device}")}
    return points


def files_of(directory: Path) -> dict[str, bytes]:
    return {
        str(path.relative_to(directory)): path.read_bytes() for path in sorted(directory.rglob("*")) if path.is_file()
    }


@dataclass
class History:
    node: RunningNode
    random: Random
    written: set[tuple[Key, int]] = field(default_factory=set)
    """Every value that was ever written, with its place."""
    points: dict[Key, float] = field(default_factory=dict)
    """What the node had when it stopped."""
    _values: count = field(default_factory=lambda: count(FIRST_VALUE))

    @property
    def server(self) -> Server:
        return Server(self.node.client_address, self.node)

    def values_in(self, name: str) -> set[int]:
        """The written values that a file holds."""
        path = self.node.directory / name
        data = str(pq.read_table(path).to_pylist()).encode() if path.suffix == ".parquet" else path.read_bytes()
        return {
            value
            for _, value in self.written
            if any(form in data for form in (b"%d" % value, struct.pack("<d", value), struct.pack("<q", value)))
        }

    def flushed_values(self) -> set[int]:
        names = [name for name in files_of(self.node.directory) if name.endswith(".parquet")]
        return {value for name in names for value in self.values_in(name)}

    def live(self, steps: int) -> None:
        actions = (self._insert, self._insert_texts, self._delete, self._change_type, self._widen, self._drop)
        with self.server.session() as session:
            for action in self.random.choices(actions, (24, 6, 4, 3, 5, 1), k=steps):
                database = self.random.choice(DATABASES)
                action(session, database, f"{database}.d{self.random.randrange(3)}", self.random.choice("ab"))

    def _new_point(self, device: str, name: str) -> tuple[int, int]:
        time, value = self.random.randrange(TIMES), next(self._values)
        self.written.add(((f"{device}.{name}", time), value))
        return time, value

    def _insert(self, session, database: str, device: str, name: str) -> None:
        last_values = dict(self._new_point(device, name) for _ in range(2))
        rows = ", ".join(map(str, last_values.items()))
        session.execute(f"INSERT INTO {device}(time, {name}) VALUES {rows}")

    def _insert_texts(self, session, database: str, device: str, name: str) -> None:
        """A row of IoTDB 0.10 is logged without its types."""
        time, value = self._new_point(device, name)
        with logged_in(self.node) as old_client:
            assert 200 == code(old_client.insert(device, time, **{name: str(value)}))

    def _delete(self, session, database: str, device: str, name: str) -> None:
        self._insert(session, database, device, name)
        session.execute(f"DELETE FROM {device}.{name} WHERE time <= {self.random.randrange(TIMES)}")

    def _change_type(self, session, database: str, device: str, name: str) -> None:
        self._insert(session, database, device, name)
        session.execute(f"DELETE TIMESERIES {device}.{name}")
        session.execute(f"CREATE TIMESERIES {device}.{name} {self.random.choice(['INT64', 'DOUBLE'])}")
        self._insert(session, database, device, name)

    def _widen(self, session, database: str, device: str, name: str) -> None:
        self._insert_texts(session, database, device, name)
        session.execute(f"ALTER TIMESERIES {device}.{name} SET DATA TYPE DOUBLE")
        if self.random.random() < 0.5:
            self._insert(session, database, device, name)

    def _drop(self, session, database: str, device: str, name: str) -> None:
        session.execute(f"DROP DATABASE {database}")
        session.execute(creation_of(database))


def creation_of(database: str) -> str:
    return f"CREATE DATABASE {database}" + (" WITH DATA_REGION_GROUP_NUM=3" if database == "root.wide" else "")


def stopped_node(directory: Path, seed: int) -> History:
    """Each start begins a segment. With an even seed, the meta log has lost its beginning to a snapshot."""
    (node,) = new_nodes(directory, 1, **ALONE, log_keep_entries=100, timestamp_precision=("ms", "us", "ns")[seed % 3])
    history = History(node, Random(seed))
    server = history.server
    with running([node]):
        server.sql(*map(creation_of, DATABASES), "CREATE USER reader 'a secret'")
        if seed % 2 == 0:
            server.sql(*(f"SET TTL TO root.other.** {days}d" for days in range(1, 101)))
        for _ in range(2):
            history.live(15)
            server.sql("FLUSH")
        history.live(8)
    for _ in range(2):
        with running([node]):
            history.live(8)
            history.points = points_of(server)
    return history
