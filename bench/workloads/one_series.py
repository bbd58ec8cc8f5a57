"""What a question about one series costs beside the other series of its plant."""

import statistics
import sys
from collections.abc import Callable, Iterator, Sequence
from functools import partial

import psycopg
import pyarrow as pa

from bench.plants.history import built
from bench.plants.plant import COUNTER, DATABASE, DAY_MS, END_MS, HOUR_MS, LEVEL, STATE, A, B, C, D, E, Plant
from bench.plants.questions import Question, Questions, Statement
from bench.run import Run
from bench.systems.clickhouse import ClickHouse
from bench.systems.cluster import Cluster, EarlierRelease
from bench.systems.system import System, process_cpu_s
from bench.workloads.age import YEAR_DAYS

Ask = Callable[[Questions], Question]

UNSUMMARIZED: dict[str, Ask] = {
    "`increase` by month": Questions.increase_by_month,
    "first and last value of each day": Questions.ends_of_days,
    "chart of held values": partial(Questions.chart, is_held=True),
    "mean in a state": Questions.mean_in_state,
    "all points": Questions.all_points,
}
"""No summary answers these questions. ClickHouse gets them, too."""

QUESTIONS: dict[str, Ask] = UNSUMMARIZED | {
    "daily hours in a state": Questions.hours_in_state,
    "daily means": Questions.daily_means,
    "plain chart": Questions.chart,
    "chart of the last hour": partial(Questions.chart, length_ms=HOUR_MS),
    "standard SQL, a week by 5 minutes": partial(Questions.panel, days=7, minutes=5),
    "standard SQL, 30 days by 30 minutes": partial(Questions.panel, days=30, minutes=30),
    "standard SQL, percentiles by month": Questions.percentiles_by_month,
    "a past hour of all devices, one field": partial(Questions.past_hour, of_all_fields=False),
    "a past hour of all devices, all means": partial(Questions.past_hour, of_all_fields=True),
}

OF_ONE_TAG = ("daily means", "first and last value of each day", "chart of held values", "all points")

_BATCH_MS = 16 * DAY_MS


def one_series(run: Run) -> None:
    """The console's, the recipes' and a dashboard's questions about a year of plant A. `--only` chooses others.

    See `age` for the plants. The newest two days are not ordered yet. A chart is all five statements that the console
    sends for a line. Standard SQL includes its process. The node starts anew for each question, and a figure leaves out
    the threads that check its files meanwhile. Plant E has short row groups, which make repeated queries more
    expensive.

    ClickHouse has only three fields of the asked device, ordered by time. It runs on one thread, without a server and
    without restarts, and computes `increase` and held values by window functions.
    """
    for plant in (A, B, C, D, E):
        # A built history consists of whole periods, and those of plant E last several days.
        period_days = max(1, plant.period_ms // DAY_MS)
        days = period_days * run.scaled(YEAR_DAYS // period_days)
        names = [name for name in QUESTIONS if (run.only or "plant A") in _case(plant, name)]
        if not names:
            continue
        costs: dict[System, dict[str, float]] = {system: {} for system in run.systems}
        for system in run.systems:
            for name, cost_ms in _costs_in(system, plant, days, names):
                costs[system][name] = cost_ms
                run.add(f"{_case(plant, name)}, CPU ms", system, cost_ms)
        _add_ratios(run, plant, costs)


def one_tag(run: Run) -> None:
    """A past year of one tag of a wide device and of a sparse one, against that tag in a database of its own.

    The plants are B and D (see `age`), and all their files are ordered. So the figures leave out the newest days of a
    running plant D, up to 32, which cost far more.
    """
    days = run.scaled(YEAR_DAYS)
    for plant in (B, D):
        names = [name for name in OF_ONE_TAG if run.only in _case(plant, name)]
        for cluster in run.clusters if names else ():
            questions = Questions(plant, days)
            with built(cluster, plant, days, is_past=True):
                costs = dict(_first_runs(cluster, questions, names))
            for batch in _batches(plant, days, [LEVEL]):
                devices = pa.repeat(plant.asked_path, len(batch)).dictionary_encode()
                cluster.session.insert_table(batch.append_column("device", devices))
            cluster.flush()
            for name, alone_ms in _first_runs(cluster, questions, names):
                run.add(f"{_case(plant, name)}, CPU ms", cluster, costs[name])
                run.add(f"{_case(plant, name)}, against the tag alone", cluster, costs[name] / alone_ms)
            cluster.restart(empty=True)


def _case(plant: Plant, name: str) -> str:
    return f"plant {plant.name}, {name}"


def _costs_in(system: System, plant: Plant, days: int, names: Sequence[str]) -> Iterator[tuple[str, float]]:
    if isinstance(system, Cluster):
        with built(system, plant, days):
            yield from _first_runs(system, Questions(plant, days), names)
    elif isinstance(system, ClickHouse) and not plant.reports_by_exception:
        yield from _in_clickhouse(system, plant, days, names)


def _add_ratios(run: Run, plant: Plant, costs: dict[System, dict[str, float]]) -> None:
    """The costs of the first system against those of each other one."""
    ours, *others = costs
    for other in others:
        ratios = {name: costs[ours][name] / cost_ms for name, cost_ms in costs[other].items()}
        if UNSUMMARIZED.keys() <= ratios.keys():
            ratios["geometric mean of the first five"] = statistics.geometric_mean(map(ratios.get, UNSUMMARIZED))
        for name, ratio in ratios.items():
            run.add(f"{_case(plant, name)}, against {other.name}", ours, ratio)


def _first_runs(cluster: Cluster, questions: Questions, names: Sequence[str]) -> Iterator[tuple[str, float]]:
    """The CPU time of each question after a start, so that none gains from the caches of another."""
    for name in names:
        question = QUESTIONS[name](questions)
        if not question:
            continue
        cluster.restart(with_gateways=question[0].is_standard)
        # A node loads some libraries for its first query, whatever that is.
        _cost_ms(cluster, questions.last_point(is_standard=question[0].is_standard))
        cluster.leave_out_background()
        try:
            yield name, sum(_cost_ms(cluster, statement) for statement in question)
        except psycopg.errors.OutOfMemory as refusal:
            if not isinstance(cluster, EarlierRelease):
                raise
            print(f"{cluster.name} refuses {name}: {refusal}", file=sys.stderr)


def _cost_ms(cluster: Cluster, statement: Statement) -> float:
    answer, took_ms = _timed_standard(cluster, statement.sql) if statement.is_standard else cluster.timed(statement.sql)
    statement.check(answer)
    return took_ms


def _timed_standard(cluster: Cluster, sql: str) -> tuple[pa.Table, float]:
    with cluster.connect(DATABASE.removeprefix("root.")) as connection:
        pid = cluster.sql_process_id()
        before_s = cluster.cpu_s() + process_cpu_s(pid)
        cursor = connection.execute(sql)
        took_ms = 1000 * (cluster.cpu_s() + process_cpu_s(pid) - before_s)
        return pa.table(list(zip(*cursor, strict=True)), [column.name for column in cursor.description]), took_ms


def _in_clickhouse(peer: ClickHouse, plant: Plant, days: int, names: Sequence[str]) -> Iterator[tuple[str, float]]:
    fields = [COUNTER, STATE, LEVEL]
    peer.load([plant.field_names(plant.asked_device)[field] for field in fields], _batches(plant, days, fields))
    questions = Questions(plant, days)
    for name in filter(UNSUMMARIZED.__contains__, names):
        total_ms = 0.0
        for statement in UNSUMMARIZED[name](questions):
            answer, took_ms = peer.timed(statement.in_clickhouse)
            statement.check(answer)
            total_ms += took_ms
        yield name, total_ms


def _batches(plant: Plant, days: int, fields: Sequence[int]) -> Iterator[pa.Table]:
    """Some fields of the asked device, which must have the same times."""
    names = plant.field_names(plant.asked_device)
    for begin_ms in range(END_MS - days * DAY_MS, END_MS, _BATCH_MS):
        end_ms = min(END_MS, begin_ms + _BATCH_MS)
        times, _ = plant.points(plant.asked_device, fields[0], begin_ms, end_ms)
        columns = {names[field]: plant.series_values(plant.asked_device, field, begin_ms, end_ms) for field in fields}
        yield pa.table({"time": times} | columns)
