"""A plant's day: screens of 20 panels refresh with moving ranges, while collectors write and series appear."""

import statistics
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import UTC, datetime
from functools import partial
from queue import SimpleQueue
from threading import Event
from typing import NamedTuple

import psycopg

from bench.answers import check_rows
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.works import HOUR_S, Screen, Works

HOURS, DAY, WEEK = SCREENS = Screen(6 * HOUR_S, 20), Screen(24 * HOUR_S, 60), Screen(168 * HOUR_S, 600)
ROUNDS = 3
POOL_SIZE = 6
"""A browser sends so many requests at a time."""
WRITE_PAUSE_S = 0.25
UNREAD_WRITES = 1_700
FURTHER_METERS = 18_000

Answers = list[list[tuple]]


class _Viewer:
    """The connections of a dashboard's server to one system."""

    def __init__(self, works: Works, held: ExitStack) -> None:
        self.works = works
        self.connection = held.enter_context(works.connect())
        self.panel_waits_ms: list[float] = []
        self.write_waits_ms: list[float] = []
        self._pool: SimpleQueue[psycopg.Connection] = SimpleQueue()
        for _ in range(POOL_SIZE):
            self._pool.put(held.enter_context(works.connect()))

    # -- what happens before a refresh

    def write(self) -> None:
        for _ in range(5):
            self.works.write_second()

    def add_series(self) -> None:
        self.works.write_second()
        self.works.add_meters(1)

    def add_series_by_street(self) -> None:
        self.works.write_second()
        self.works.add_meters_by_street(1)

    def write_unread(self) -> None:
        for _ in range(UNREAD_WRITES):
            self.works.write_second()

    # -- refreshes

    def small_panels(self) -> Answers:
        return self._in_turn(self.works.small_panels(HOURS).values())

    def charts(self, screen: Screen) -> Answers:
        return self._in_turn(self.works.charts(screen).values())

    def new_statements(self) -> Answers:
        """Ask for windows that no earlier statement had. QuestDB would align these differently."""
        return self.charts(HOURS._replace(window_s=21 + self.works.now_s % 97))

    def one_chart(self) -> Answers:
        return self._in_turn([self.works.charts(HOURS)["power"]] * 4)

    def gauges(self) -> Answers:
        with ThreadPoolExecutor(POOL_SIZE) as threads:
            return list(threads.map(self._from_pool, [self.works.small_panels(HOURS)["gauge"]] * 5))

    def with_new_connections(self) -> Answers:
        answers = []
        for sql in self.works.panels(HOURS).values():
            with self.works.connect() as connection:
                answers.append(connection.execute(sql).fetchall())
        return answers

    def over_http(self) -> Answers:
        return [self.works.ask_over_http(sql) for sql in self.works.panels(HOURS).values()]

    def copy(self) -> Answers:
        sql = f"COPY (SELECT * FROM press WHERE {self.works.during(HOUR_S)}) TO STDOUT (FORMAT csv)"
        with self.connection.cursor().copy(sql) as lines:
            return [[(bytes(line),) for line in lines]]

    def all_screens(self) -> Answers:
        """Refresh all screens at once, while a collector writes rows that lie after their ranges."""
        by_panel = zip(*(self.works.panels(screen).values() for screen in SCREENS), strict=True)
        statements = [sql for of_screens in by_panel for sql in of_screens]
        is_done = Event()
        with ThreadPoolExecutor(1) as collector, ThreadPoolExecutor(POOL_SIZE) as threads:
            writing = collector.submit(self._write_until, is_done)
            try:
                answers = list(threads.map(self._from_pool, statements))
            finally:
                is_done.set()
            writing.result()
        # A statement without a range sees as many of the new rows as have arrived.
        return [rows for rows, sql in zip(answers, statements, strict=True) if "BETWEEN" in sql]

    def _write_until(self, is_done: Event) -> None:
        while not is_done.is_set():
            began_s = time.monotonic()
            self.works.write_second()
            self.write_waits_ms.append(1000 * (time.monotonic() - began_s))
            is_done.wait(WRITE_PAUSE_S)

    def _in_turn(self, statements: Iterable[str]) -> Answers:
        return [self.connection.execute(sql).fetchall() for sql in statements]

    def _from_pool(self, sql: str) -> list[tuple]:
        connection = self._pool.get()
        try:
            began_s = time.monotonic()
            cursor = connection.execute(sql)
            self.panel_waits_ms.append(1000 * (time.monotonic() - began_s))
            return cursor.fetchall()
        finally:
            self._pool.put(connection)


class _Case(NamedTuple):
    name: str
    refresh: Callable[[_Viewer], Answers]
    before: Callable[[_Viewer], None] = _Viewer.write
    rounds: int = ROUNDS
    suits_questdb: bool = True
    add_meters: Callable[[Works, int], None] | None = None
    """How to add `FURTHER_METERS` before the case."""


_CASES = (
    _Case("in turn, 6 small panels", _Viewer.small_panels, rounds=3 * ROUNDS),
    _Case("in turn, 14 charts of 6 hours", partial(_Viewer.charts, screen=HOURS), rounds=5 * ROUNDS),
    _Case("in turn, 14 charts of a day", partial(_Viewer.charts, screen=DAY)),
    _Case("in turn, 14 charts of a week", partial(_Viewer.charts, screen=WEEK)),
    _Case("in turn, 14 charts with new windows", _Viewer.new_statements, suits_questdb=False),
    _Case("20 panels, a connection for each", _Viewer.with_new_connections),
    _Case("20 panels over HTTP", _Viewer.over_http, suits_questdb=False),
    _Case("COPY of 108,000 rows as CSV", _Viewer.copy, suits_questdb=False),
    _Case("three screens at once", _Viewer.all_screens),
    _Case(f"a chart four times after {UNREAD_WRITES:,} writes", _Viewer.one_chart, _Viewer.write_unread, rounds=1),
    _Case("five gauges after a new series", _Viewer.gauges, _Viewer.add_series, add_meters=Works.add_meters),
    _Case(
        "five gauges after a new series, with more meters by id and street",
        _Viewer.gauges,
        _Viewer.add_series_by_street,
        add_meters=Works.add_meters_by_street,
    ),
)


def screens(run: Run) -> None:
    """Dashboards in standard SQL under live writes: CPU time of all processes, and waits. Answers must be equal.

    This is "A plant's day" in docs/performance.md, and `--scale` shortens its week. Run it in an environment without
    pandas and dateutil, as the package has none: pyarrow takes other paths with them. `make bench` makes one.
    """
    all_works = [Works(system) for system in run.systems]
    for cluster in run.clusters:
        cluster.restart(empty=True, with_gateways=True)
    for works in all_works:
        works.load_history(run.scaled(WEEK.length_s // HOUR_S))
    for cluster in run.clusters:
        cluster.wait_until_idle()
    with ExitStack() as held:
        viewers = [_Viewer(works, held) for works in all_works]
        for case in _CASES:
            if run.only in case.name:
                _measure(run, case, viewers)


def _measure(run: Run, case: _Case, viewers: list[_Viewer]) -> None:
    """Let the systems take turns. A first round fills their caches, and does not count."""
    viewers = [viewer for viewer in viewers if case.suits_questdb or isinstance(viewer.works.system, Cluster)]
    _catch_up(viewers)
    if case.add_meters is not None:
        for viewer in viewers:
            case.add_meters(viewer.works, FURTHER_METERS)
    _round(case._replace(before=_Viewer.write), viewers)
    for viewer in viewers:
        viewer.panel_waits_ms.clear()
        viewer.write_waits_ms.clear()
    rounds = [_round(case, viewers) for _ in range(case.rounds)]
    for viewer, cpu_ms in zip(viewers, zip(*rounds, strict=True), strict=True):
        system = viewer.works.system
        run.add(f"{case.name}, CPU ms", system, statistics.median(cpu_ms))
        if viewer.write_waits_ms:
            for what, waits_ms in (("panel", viewer.panel_waits_ms), ("write", viewer.write_waits_ms)):
                run.add(f"{case.name}, median wait of a {what}, ms", system, statistics.median(waits_ms))
                run.add(f"{case.name}, longest wait of a {what}, ms", system, max(waits_ms))


def _round(case: _Case, viewers: list[_Viewer]) -> list[float]:
    """Refresh once in each system, compare the answers, and return the CPU times."""
    _catch_up(viewers)
    cpu_ms = []
    answers = []
    for viewer in viewers:
        case.before(viewer)
        viewer.works.wait_for_writes(viewer.connection)
        before_s = viewer.works.cpu_s()
        answers.append(case.refresh(viewer))
        cpu_ms.append(1000 * (viewer.works.cpu_s() - before_s))
    for viewer, own in zip(viewers[1:], answers[1:], strict=True):
        for number, (rows, expected) in enumerate(zip(own, answers[0], strict=True), 1):
            check_rows(_plain(rows), _plain(expected), f"{viewer.works.system.name}: panel {number} of {case.name}")
    return cpu_ms


def _catch_up(viewers: list[_Viewer]) -> None:
    """Give all systems the same rows. A slow refresh has seen more writes than a fast one."""
    now_s = max(viewer.works.now_s for viewer in viewers)
    for viewer in viewers:
        while viewer.works.now_s < now_s:
            viewer.works.write_second()


def _plain(rows: list[tuple]) -> list[tuple]:
    """Turn times into seconds, as Grafana's macro gives them."""
    return [
        tuple(value.replace(tzinfo=UTC).timestamp() if isinstance(value, datetime) else value for value in row)
        for row in rows
    ]
