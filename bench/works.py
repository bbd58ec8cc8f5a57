"""A factory whose collectors write all day, and the 20 panels of its dashboard, as Grafana writes their SQL."""

import json
from base64 import b64encode
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import NamedTuple
from urllib.request import Request, urlopen

import numpy as np
import psycopg
import pyarrow as pa
from numpy.typing import NDArray

from bench.systems.cluster import Cluster
from bench.systems.servers import QuestDb
from bench.systems.system import Protocol, wait_for
from bench.writers import LOOPBACK
from tests.client.internal import internal

HOUR_S = 3_600
END_S = 1_767_344_400
"""The history ends on 2 January 2026 at 09:00 UTC."""

_PERIODS_S = {"power": 9_001, "temp": 14_009, "speed": 5_003, "flow": 7_001, "parts": 86_399}
_LOGIN = {"Authorization": f"Basic {b64encode(b'root:root').decode()}"}


class Table(NamedTuple):
    name: str
    units: int
    halls: int
    step_s: int
    fields: tuple[str, ...]


PRESSES = Table("press", 30, 3, 1, tuple(_PERIODS_S))
METERS = Table("meter", 2_000, 8, 900, ("power", "parts"))


class Screen(NamedTuple):
    length_s: int
    window_s: int


def _values(field: str, seconds: NDArray[np.int64], units: NDArray[np.int64]) -> NDArray[np.float64]:
    """Compute a slow wave with noise."""
    period = _PERIODS_S[field]
    return (abs((seconds + units * 977) % period - period // 2) + seconds % 1009 * ((seconds + units) % 997) % 83) / 100


def _values_in_sql(field: str) -> str:
    """Write `_values` as an expression of the second `t` and the unit `d`."""
    period = _PERIODS_S[field]
    return f"(abs((t + d * 977) % {period} - {period // 2}) + (t % 1009) * ((t + d) % 997) % 83) / 100.0"


class Works:
    """The factory's database in one system. Its clock moves on with each write, so all systems have equal rows."""

    def __init__(self, system: Cluster | QuestDb) -> None:
        self.system = system
        self.now_s = END_S

    def connect(self) -> psycopg.Connection:
        connection = self.system.connect() if isinstance(self.system, QuestDb) else self.system.connect("works")
        connection.prepare_threshold = None
        return connection

    def cpu_s(self) -> float:
        """Return the CPU time so far of all processes of the system."""
        return self.system.cpu_s() + (self.system.gateway_cpu_s() if isinstance(self.system, Cluster) else 0)

    def load_history(self, hours: int) -> None:
        """Write the last 12 hours one by one, and the others 12 at a time. The last half hour stays in memory."""
        for table in (PRESSES, METERS):
            self._create(table)
        while hours:
            length = min(12, max(1, hours - 12))
            for table in (PRESSES, METERS):
                self._load(table, END_S - hours * HOUR_S, length * HOUR_S)
            if isinstance(self.system, Cluster):
                self.system.session.execute("FLUSH")
            hours -= length
        self.load_seconds(HOUR_S // 2)

    def load_seconds(self, count: int) -> None:
        self._load(PRESSES, self.now_s, count)
        self.now_s += count

    def write_second(self) -> None:
        """Send the next row of each press as line protocol."""
        units = np.arange(PRESSES.units)
        columns = {field: _values(field, np.full_like(units, self.now_s), units) for field in PRESSES.fields}
        cells = [",".join(f"{field}={values[unit]}" for field, values in columns.items()) for unit in units]
        self._write_lines(f"press,hall=h{unit % PRESSES.halls},unit=u{unit} {cells[unit]}" for unit in units)
        self.now_s += 1

    def add_meters(self, count: int) -> None:
        self._write_lines(f"meter,hall=h0,unit=n{self.now_s}_{number} power=1.5" for number in range(count))

    def add_meters_by_street(self, count: int) -> None:
        """Add meters whose id comes before their other tag, so that no two have the same parent in the schema."""
        lines = (f"water,id=n{self.now_s}_{number},street=s{number % 200} litres=1.5" for number in range(count))
        self._write_lines(lines)

    def wait_for_writes(self, connection: psycopg.Connection) -> None:
        """Wait until queries see all writes. QuestDB acknowledges them earlier."""
        if isinstance(self.system, QuestDb):
            behind = "SELECT sum(sequencerTxn - writerTxn) FROM wal_tables()"
            wait_for(lambda: connection.execute(behind).fetchone() == (0,), "QuestDB has applied its writes")

    def ask_over_http(self, sql: str) -> list[tuple]:
        response = self._post("/api/standard_sql?database=works", json.dumps({"sql": sql, "row_limit": 100_000}))
        return list(zip(*json.loads(response)["columns"], strict=True))

    def panels(self, screen: Screen) -> dict[str, str]:
        return self.charts(screen) | self.small_panels(screen)

    def charts(self, screen: Screen) -> dict[str, str]:
        """Write the panels that read the whole range of a screen."""
        during = self.during(screen.length_s)

        def chart(items: str, where: str = "", by: str = "", window_s: int = 0, table: str = "press") -> str:
            window_s = window_s or screen.window_s
            rest = f"{by and f'{by}, '}{items} FROM {table} WHERE {during}{where and f' AND {where}'}"
            if isinstance(self.system, QuestDb):
                return f"SELECT time, {rest} SAMPLE BY {window_s}s"
            start = f"floor(extract(epoch from time)/{window_s})*{window_s}"
            return f'SELECT {start} AS "time", {rest} GROUP BY 1{by and ", 2"} ORDER BY 1'

        return {
            "power": chart("avg(power)", "unit = 'u3'"),
            "temperature": chart("avg(temp)", "unit = 'u14'"),
            "speed": chart("avg(speed)", "unit = 'u22'"),
            "flow": chart("avg(flow)", "unit = 'u7'"),
            "band": chart("min(temp), avg(temp), max(temp)", "unit = 'u5'"),
            "three curves": chart("max(speed)", "unit IN ('u1','u12','u26')", "unit"),
            "ten curves": chart("avg(power)", "hall = 'h1'", "unit"),
            "by hall": chart("avg(flow)", by="hall"),
            "parts an hour": chart("max(parts) - min(parts)", "hall = 'h0'", "unit", HOUR_S),
            "Fahrenheit": chart("avg(temp * 1.8 + 32)", "unit = 'u9'"),
            "while running": chart("avg(power)", "hall = 'h2' AND speed > 5"),
            "meters": chart("sum(power)", by="hall", window_s=HOUR_S, table="meter"),
            "mean": f"SELECT avg(power) FROM press WHERE hall = 'h0' AND {during}",
            "top five": f"SELECT unit, avg(temp) AS t FROM press WHERE {during} GROUP BY 1 ORDER BY 2 DESC LIMIT 5",
        }

    def small_panels(self, screen: Screen) -> dict[str, str]:
        newest_first = f"{self.during(screen.length_s)} ORDER BY time DESC"
        newest_rows = "SELECT DISTINCT ON (unit) unit, time, power, temp FROM press ORDER BY unit, time DESC"
        if isinstance(self.system, QuestDb):
            newest_rows = "SELECT unit, time, power, temp FROM press LATEST ON time PARTITION BY unit"
        return {
            "gauge": f"SELECT time, power FROM press WHERE unit = 'u2' AND {newest_first} LIMIT 1",
            "thermometer": f"SELECT time, temp FROM press WHERE unit = 'u17' AND {newest_first} LIMIT 1",
            "newest rows": newest_rows,
            "alarms": f"SELECT time, unit, temp FROM press WHERE temp > 70.5 AND {newest_first}, unit LIMIT 20",
            "raw points": f"SELECT time, speed FROM press WHERE unit = 'u4' AND {self.during(900)} ORDER BY 1",
            "variable": "SELECT DISTINCT hall FROM press ORDER BY 1",
        }

    def during(self, length_s: int) -> str:
        first, last = (datetime.fromtimestamp(self.now_s - 1 - ago_s, UTC) for ago_s in (length_s, 0))
        return f"time BETWEEN '{first:%Y-%m-%dT%H:%M:%S}.317Z' AND '{last:%Y-%m-%dT%H:%M:%S}.317Z'"

    def _create(self, table: Table) -> None:
        if isinstance(self.system, Cluster):
            self.system.leader_of("works")
            internal(self.system.session).tag_keys(f"root.works.{table.name}", ["hall", "unit"])
            return
        columns = "time TIMESTAMP, hall SYMBOL, unit SYMBOL, " + ", ".join(f"{field} DOUBLE" for field in table.fields)
        with self.connect() as connection:
            connection.execute(f"CREATE TABLE {table.name} ({columns}) TIMESTAMP(time) PARTITION BY DAY WAL")

    def _load(self, table: Table, first_s: int, length_s: int) -> None:
        row_count = length_s // table.step_s
        if isinstance(self.system, QuestDb):
            fields = ", ".join(map(_values_in_sql, table.fields))
            with self.connect() as connection:
                connection.execute(
                    f"INSERT INTO {table.name} "
                    f"SELECT cast(t * 1000000L AS timestamp), 'h' || (d % {table.halls}), 'u' || d, {fields} FROM ("
                    f"SELECT {first_s}L + (x - 1) / {table.units} * {table.step_s} AS t, (x - 1) % {table.units} AS d "
                    f"FROM long_sequence({row_count * table.units}))"
                )
            return
        seconds = np.tile(first_s + table.step_s * np.arange(row_count), table.units)
        units = np.arange(table.units).repeat(row_count)
        paths = [f"root.works.{table.name}.h{unit % table.halls}.u{unit}" for unit in range(table.units)]
        devices = pa.DictionaryArray.from_arrays(units.astype(np.int32), paths)
        columns = {field: _values(field, seconds, units) for field in table.fields}
        self.system.session.insert_table(pa.table({"time": 1000 * seconds, "device": devices, **columns}))

    def _write_lines(self, lines: Iterable[str]) -> None:
        self._post("/write?db=works", "".join(f"{line} {self.now_s}000000000\n" for line in lines))

    def _post(self, path: str, body: str) -> bytes:
        url = f"http://{LOOPBACK}:{self.system.port(Protocol.LINES, 'works')}{path}"
        with urlopen(Request(url, body.encode(), _LOGIN), timeout=120) as response:
            return bytes(response.read())
