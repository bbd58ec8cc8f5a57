"""Plain queries in IoTDB's SQL, from a few rows of one series to all rows of a long one."""

import statistics
from collections.abc import Iterator, Mapping
from contextlib import ExitStack
from typing import NamedTuple

import numpy as np
from numpy.typing import ArrayLike

from bench.answers import check
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.writers import BEGIN_MS
from iotdb_cluster.client.session import Session

SECOND_MS, HOUR_MS = 1_000, 3_600_000
LONG_HOURS = 556
"""The long series has a point each second, 2 million in all."""
DEVICES, SERIES, DEVICE_ROWS = 100, 10, 2_000
TAGS, TAG_POINTS = 1_000, 1_000
UNFLUSHED_SERIES, UNFLUSHED_POINTS = 6, 86_100
ROUNDS = 7


class Question(NamedTuple):
    sql: str
    expected: ArrayLike
    repeats: int = 1
    """How often the query runs for one measurement. A small query is too short to be measured alone."""


def reads(run: Run) -> None:
    """Small, wide and long queries with warm caches, in CPU time of all nodes.

    The clusters take turns, and each figure is the median of seven rounds. With two nodes, each point has one replica,
    and the client asks the node that does not have it.
    """
    data = Data(run.scale)
    with ExitStack() as stack:
        sessions = {cluster: stack.enter_context(_loaded(cluster, data)) for cluster in run.clusters}
        for name, question in data.questions():
            if run.only in name:
                _measure(run, name, question, sessions)


class Data:
    """A long series, a plant of dense devices, a sparse device, and a device whose rows are not flushed."""

    def __init__(self, scale: float) -> None:
        random = np.random.default_rng(164)

        def walks(*shape: int) -> np.ndarray:
            return (50 + random.normal(0, 0.1, shape).cumsum(axis=-1)).round(2)

        self._long = walks(max(2, round(LONG_HOURS * scale)) * HOUR_MS // SECOND_MS)
        self._plant = walks(max(2, round(DEVICES * scale)), SERIES, DEVICE_ROWS)
        self._tags = walks(max(40, round(TAGS * scale)), TAG_POINTS)
        self._unflushed = walks(UNFLUSHED_SERIES, max(5, round(UNFLUSHED_POINTS * scale)))

    def write_history(self, session: Session) -> None:
        def insert(device: str, names: list[str], times: np.ndarray, columns: np.ndarray) -> None:
            session.insert_tablet(f"root.plant.{device}", names, ["DOUBLE"] * len(names), times, list(columns))

        times = _times(len(self._long))
        for rows in np.array_split(np.arange(len(times)), 4):
            insert("shaker", ["g"], times[rows], self._long[None, rows])
        session.execute("FLUSH")
        for number, columns in enumerate(self._plant):
            insert(f"hall.d{number:03}", [f"s{place}" for place in range(SERIES)], _times(DEVICE_ROWS), columns)
        session.execute("FLUSH")
        for number, values in enumerate(self._tags):
            insert("plc", [f"t{number:04}"], _times(TAG_POINTS) + number, values[None])

    def write_unflushed(self, session: Session) -> None:
        """Write one series after the other, as a program does that copies them from elsewhere."""
        for number, values in enumerate(self._unflushed):
            session.insert_tablet("root.copy.d", [f"s{number}"], ["DOUBLE"], _times(len(values)), [values])
        session.insert_tablet("root.copy.d", ["rare"], ["DOUBLE"], _times(5), [np.arange(5.0)])

    def questions(self) -> Iterator[tuple[str, Question]]:
        long, plant, one = self._long, self._plant, self._plant[1, 3]
        first_100 = f"WHERE time < {BEGIN_MS + 100 * SECOND_MS}"
        wide = plant[:, :, :100].reshape(-1, 100).T
        yield "100 rows of 1,000 series", Question(f"SELECT * FROM root.plant.hall.* {first_100}", wide)
        yield "100 rows of 1,000 series, by LIMIT", Question("SELECT * FROM root.plant.hall.* LIMIT 100", wide)
        hours = f"GROUP BY ([{BEGIN_MS}, {BEGIN_MS + len(long) * SECOND_MS}), 1h)"
        means = long.reshape(-1, HOUR_MS // SECOND_MS).mean(axis=1)
        yield "repeated hourly means of one series", Question(f"SELECT avg(g) FROM root.plant.shaker {hours}", means, 5)
        device = "root.plant.hall.d001"
        yield "100 rows of one series", Question(f"SELECT s3 FROM {device} {first_100}", one[:100], 20)
        newest = f"SELECT s3 FROM {device} ORDER BY TIME DESC LIMIT 10"
        yield "the newest 10 rows of one series", Question(newest, one[:-11:-1], 20)
        yield "a mean of one series", Question(f"SELECT avg(s3) FROM {device}", [one.mean()], 20)
        yield "SELECT LAST of one series", Question(f"SELECT LAST s3 FROM {device}", one[-1:], 20)
        yield "all rows of a long series", Question("SELECT g FROM root.plant.shaker", long)
        yield "`stddev` of a long series", Question("SELECT stddev(g) FROM root.plant.shaker", [long.std(ddof=1)])
        yield "one tag of a sparse device", Question("SELECT t0007 FROM root.plant.plc", self._tags[7], 5)
        rare = Question("SELECT first_value(rare) FROM root.copy.d", [0], 5)
        yield "the first of five points beside many unflushed rows", rare


def _times(count: int) -> np.ndarray:
    return BEGIN_MS + SECOND_MS * np.arange(count)


def _loaded(cluster: Cluster, data: Data) -> Session:
    """Load the data into a new cluster, and return a session with the node that is to answer the queries."""
    cluster.restart(empty=True, replica_num=1)
    for database in ("plant", "copy"):
        cluster.session.execute(f"CREATE DATABASE root.{database} WITH DATA_REGION_GROUP_NUM=1")
    holder = cluster.leader_of("plant")
    data.write_history(cluster.session)
    cluster.flush()
    data.write_unflushed(cluster.session)
    asked = next((node for node in cluster.local.nodes if node is not holder), holder)
    return Session([(asked.ip, asked.client_port)], dialect="current", timeout_ms=600_000)


def _measure(run: Run, name: str, question: Question, sessions: Mapping[Cluster, Session]) -> None:
    costs_ms: dict[Cluster, list[float]] = {cluster: [] for cluster in sessions}
    for session in sessions.values():
        check(session.query(question.sql).to_arrow(), question.expected, question.sql)
    for _ in range(ROUNDS):
        for cluster, session in sessions.items():
            before_s = cluster.cpu_s()
            for _ in range(question.repeats):
                session.query(question.sql).to_arrow()
            costs_ms[cluster].append(1000 * (cluster.cpu_s() - before_s) / question.repeats)
    for cluster, own in costs_ms.items():
        run.add(f"{name}, CPU ms", cluster, statistics.median(own))
