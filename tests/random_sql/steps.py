"""What a scenario does, step by step: `apply` says what it means, `play` does it to the cluster.

`apply` raises `Mistake` for a step that makes no sense after those before it; a shorter scenario leaves such steps out.
"""

import math
import time
from dataclasses import dataclass
from typing import Any, Protocol

from iotdb_cluster.errors import RequestError, StatusCode
from tests.random_sql import oracle
from tests.random_sql.cluster import Cluster, Found
from tests.random_sql.database import Database, Mistake, Value
from tests.random_sql.listing import Listing, rows_of
from tests.random_sql.oracle import FIRST_TIME, LAST_TIME, Answer, Near
from tests.random_sql.select import Select


class Wrong(Exception):
    """The cluster answered otherwise than it should; the text says what was expected and what came."""


class Step(Protocol):
    """One thing that is done to the cluster, or asked of it."""

    def apply(self, database: Database) -> None: ...

    def play(self, cluster: Cluster, database: Database) -> None:
        """`database` is as it must be after the step."""


@dataclass(frozen=True)
class Create:
    """A new series."""

    path: str
    data_type: str

    def __str__(self) -> str:
        return f"CREATE TIMESERIES {self.path} WITH DATATYPE={self.data_type}, ENCODING=PLAIN"

    def apply(self, database: Database) -> None:
        database.create(self.path, self.data_type)

    def play(self, cluster: Cluster, database: Database) -> None:
        cluster.do(str(self))


@dataclass(frozen=True)
class Write:
    """Rows of one device: as a tablet, as a batch of rows of texts, as an INSERT for each, or as a sparse block."""

    device: str
    types: tuple[tuple[str, str], ...]
    rows: tuple[tuple[int, tuple[Value, ...]], ...]
    way: str

    def __str__(self) -> str:
        names = ", ".join(f"{name} {data_type}" for name, data_type in self.types)
        shown = [f"{at}: {', '.join(map(repr, values))}" for at, values in self.rows[:20]]
        more = [f"... {len(self.rows)} rows in all"] if len(self.rows) > 20 else []
        return f"{self.way} {self.device} ({names}) " + "; ".join(shown + more)

    def apply(self, database: Database) -> None:
        for at, values in self.rows:
            for (name, data_type), value in zip(self.types, values, strict=True):
                database.write(f"{self.device}.{name}", data_type, at, value)

    def play(self, cluster: Cluster, database: Database) -> None:
        cluster.write(self.device, self.types, self.rows, self.way)


@dataclass(frozen=True)
class Delete:
    """The points from one time to another, both included; None is no bound."""

    pattern: str
    first: int | None
    last: int | None

    def __str__(self) -> str:
        bounds = [f"time {op} {time}" for op, time in ((">=", self.first), ("<=", self.last)) if time is not None]
        return f"DELETE FROM {self.pattern}" + (f" WHERE {' AND '.join(bounds)}" if bounds else "")

    def apply(self, database: Database) -> None:
        first = FIRST_TIME if self.first is None else self.first
        database.delete(self.pattern, first, LAST_TIME if self.last is None else self.last)

    def play(self, cluster: Cluster, database: Database) -> None:
        cluster.do(str(self))


@dataclass(frozen=True)
class Drop:
    """Series with their points."""

    pattern: str

    def __str__(self) -> str:
        return f"DELETE TIMESERIES {self.pattern}"

    def apply(self, database: Database) -> None:
        database.drop(self.pattern)

    def play(self, cluster: Cluster, database: Database) -> None:
        cluster.do(str(self))


@dataclass(frozen=True)
class Widen:
    """Another type for a series. The cluster must refuse it exactly if the database has not taken it."""

    path: str
    data_type: str
    node: int

    def __str__(self) -> str:
        return f"ALTER TIMESERIES {self.path} SET DATA TYPE {self.data_type}"

    def apply(self, database: Database) -> None:
        database.widen(self.path, self.data_type)

    def play(self, cluster: Cluster, database: Database) -> None:
        is_possible = database.series[self.path].data_type == self.data_type
        try:
            cluster.session(self.node, "current").execute(str(self))
        except RequestError as error:
            if is_possible or error.code != StatusCode.METADATA_ERROR:
                raise Wrong(f"answered {error}") from None
            return
        if not is_possible:
            raise Wrong("expected a refusal")


@dataclass(frozen=True)
class Expire:
    """A time to live by which everything before a time has expired; None ends it."""

    database: str
    before: int | None

    def __str__(self) -> str:
        if self.before is None:
            return f"UNSET TTL TO {self.database}"
        return f"SET TTL TO {self.database} {int(time.time() * 1000) - self.before}ms"

    def apply(self, database: Database) -> None:
        database.expire(self.database, self.before)

    def play(self, cluster: Cluster, database: Database) -> None:
        cluster.do(str(self))


@dataclass(frozen=True)
class Command:
    """What changes nothing that could be seen: `flush`, `merge`."""

    text: str

    def __str__(self) -> str:
        return self.text

    def apply(self, database: Database) -> None:
        pass

    def play(self, cluster: Cluster, database: Database) -> None:
        cluster.do(self.text)


@dataclass(frozen=True)
class Restart:
    """One node stops and starts again."""

    node: int

    def __str__(self) -> str:
        return f"restart of node {self.node + 1}"

    def apply(self, database: Database) -> None:
        pass

    def play(self, cluster: Cluster, database: Database) -> None:
        cluster.restart(self.node)


@dataclass(frozen=True)
class Grow:
    """A node joins the cluster; databases move to it while the next steps are under way."""

    def __str__(self) -> str:
        return "a node is added"

    def apply(self, database: Database) -> None:
        pass

    def play(self, cluster: Cluster, database: Database) -> None:
        cluster.grow()


@dataclass(frozen=True)
class Spread:
    """A database gets another number of data groups; its buckets move while the next steps are under way."""

    database: str
    groups: int

    def __str__(self) -> str:
        return f"ALTER DATABASE {self.database} WITH DATA_REGION_GROUP_NUM={self.groups}"

    def apply(self, database: Database) -> None:
        if self.groups == 1 and self.database not in database.spread:
            raise Mistake(f"{self.database} is in one group already")
        database.spread.add(self.database)

    def play(self, cluster: Cluster, database: Database) -> None:
        cluster.spread(str(self))


@dataclass(frozen=True)
class Ask:
    """A SELECT at one of the nodes, in pages of `fetch_size` rows, compared with the oracle."""

    select: Select
    node: int
    fetch_size: int

    def __str__(self) -> str:
        return str(self.select)

    def apply(self, database: Database) -> None:
        pass

    def play(self, cluster: Cluster, database: Database) -> None:
        found = cluster.ask(str(self.select), node=self.node, fetch_size=self.fetch_size)
        try:
            expected = oracle.answer(self.select, database)
        except Mistake as mistake:
            if not 400 <= found.code < 500:
                raise Wrong(f"expected a refusal, since {mistake}\nfound {_shown(found)}") from None
            return
        if not _agrees(expected, found):
            raise Wrong(f"expected {_shown(expected)}\nfound    {_shown(found)}")


@dataclass(frozen=True)
class Show:
    """A SHOW or COUNT at one of the nodes, compared with the oracle."""

    listing: Listing
    node: int

    def __str__(self) -> str:
        return str(self.listing)

    def apply(self, database: Database) -> None:
        pass

    def play(self, cluster: Cluster, database: Database) -> None:
        found = cluster.ask(str(self.listing), node=self.node)
        try:
            expected = rows_of(self.listing, database)
        except Mistake as mistake:
            if not 400 <= found.code < 500:
                raise Wrong(f"expected a refusal, since {mistake}\nfound {_shown(found)}") from None
            return
        if found.code != 200 or expected != sorted(cells for _, cells in found.rows):
            raise Wrong(f"expected {expected}\nfound    {_shown(found)}")


@dataclass(frozen=True)
class Sentence:
    """Any statement of the grammar: whatever it means, it is answered, and not by an internal error."""

    text: str
    node: int

    def __str__(self) -> str:
        return self.text

    def apply(self, database: Database) -> None:
        pass

    def play(self, cluster: Cluster, database: Database) -> None:
        found = cluster.ask(self.text, node=self.node, fetch_size=100, pages=2)
        if 500 <= found.code < 600:
            raise Wrong(f"answered {found.code}: {found.message}")


# ---- comparing


def _agrees(expected: Answer, found: Found) -> bool:
    if found.code != 200 or expected.operation != found.operation or expected.columns != found.columns:
        return False
    if expected.apart is not None:
        return found.apart is not None and _same(expected.apart, found.apart)
    rows = [(at, list(cells)) for at, cells in expected.rows]
    if found.has_time:
        return _same(rows, found.rows)
    return _same([cells for _, cells in rows], [cells for _, cells in found.rows])


def _same(expected: Any, found: Any) -> bool:
    if isinstance(expected, (list, tuple)):
        return len(expected) == len(found) and all(map(_same, expected, found, strict=True))
    if isinstance(expected, Near):
        if found is None or math.isnan(expected.value) or math.isnan(found):
            return found is not None and math.isnan(expected.value) and math.isnan(found)
        return expected.value == found or abs(expected.value - found) <= expected.error
    if isinstance(expected, float) and isinstance(found, float):
        return expected == found or (math.isnan(expected) and math.isnan(found))
    return type(expected) is type(found) and bool(expected == found)


def _shown(answer: Answer | Found) -> str:
    if isinstance(answer, Found) and answer.code != 200:
        return f"{answer.code}: {answer.message}"
    columns = ", ".join(f"{name} {data_type}" for name, data_type in answer.columns)
    rows = answer.rows if answer.apart is None else answer.apart
    text = "\n           ".join([f"{answer.operation} ({columns})", *map(_row, rows[:10])])
    return text + (f"\n           ... {len(rows)} in all" if len(rows) > 10 else "")


def _row(row: Any) -> str:
    return repr(row)[:300]
