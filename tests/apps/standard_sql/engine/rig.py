"""An engine with a database of its own, and answers in a form that can be compared."""

import math
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any

import pyarrow as pa
import pytest

from iotdb_cluster.apps.standard_sql.engine import Engine, Limits, Parameter, Rows, parse
from iotdb_cluster.apps.standard_sql.errors import PgError
from iotdb_cluster.client.calls.device_calls import DeviceBlock
from iotdb_cluster.client.internal_session import InternalSession
from tests.nodes.rig import RunningNode

Row = tuple[Any, ...]


@dataclass
class Database:
    """`root.NAME`, whose schema is the engine's search path."""

    name: str
    session: InternalSession
    engine: Engine

    def execute(self, *statements: str) -> None:
        """Run statements of IoTDB's SQL. `$` stands for the path of the database."""
        for statement in statements:
            self.session.execute(statement.replace("$", f"root.{self.name}"))

    def rows(self, sql: str, *parameters: Parameter) -> list[Row]:
        with self.engine.execute(parse(sql), parameters) as rows:
            return read(rows)

    def plan(self, sql: str) -> list[str]:
        return [line.replace(f"{self.name}.", "") for (line,) in self.rows(f"EXPLAIN {sql}")]

    def columns(self, table: str) -> dict[str, str]:
        return {field.name: str(field.type) for field in self.engine.find_table(None, table).schema}

    def record_blocks(self) -> list[DeviceBlock]:
        """From now on, the returned list gets each block that the nodes send to this session."""
        query_devices = self.session.query_devices
        blocks = []

        def recorded(*arguments):
            for block in query_devices(*arguments):
                blocks.append(block)
                yield block

        self.session.query_devices = recorded
        return blocks

    def error(self, sql: str) -> PgError:
        with pytest.raises(PgError) as raised:
            self.rows(sql)
        return raised.value


@contextmanager
def opened(
    node: RunningNode, name: str, user: str = "root", password: str = "root", limits: Limits | None = None
) -> Iterator[Database]:
    with (
        InternalSession([node.client_address], user, password, dialect="current", time_zone="UTC") as session,
        closing(Engine(session, limits)) as engine,
    ):
        engine.search_path = [name]
        yield Database(name, session, engine)


def read(rows: Rows) -> list[Row]:
    found = []
    for batch in rows:
        columns = [map(plain, column.to_pylist()) for column in batch.columns]
        found += zip(*columns, strict=True)
    return found


def plain(value: Any) -> Any:
    """A value of Arrow or psycopg in one form for both. NaN becomes a string, so that it equals itself."""
    match value:
        case pa.MonthDayNano():
            return timedelta(days=30 * value.months + value.days, microseconds=value.nanoseconds // 1000)
        case list():
            return [plain(each) for each in value]
        case datetime() if value.tzinfo:
            return value.astimezone(UTC)
        case float() | Decimal() if math.isnan(value):
            return "NaN"
        case Decimal():
            return int(value) if value == int(value) else float(value)
    return value


def at(text: str) -> datetime:
    """A time in UTC."""
    return datetime.fromisoformat(text).replace(tzinfo=UTC)
