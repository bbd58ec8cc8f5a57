"""The workloads by name."""

from collections.abc import Callable
from typing import NamedTuple

from bench.run import Run
from bench.workloads import (
    age,
    cardinality,
    churn,
    commands,
    console,
    costs,
    deletes,
    disk,
    drawn,
    everyday,
    files,
    fleets,
    forms,
    growth,
    history,
    imports,
    late_rows,
    long_series,
    membership,
    mqtt,
    node_changes,
    one_series,
    overload,
    pipes,
    queries,
    requests,
    returns,
    screens,
    senders,
    shapes,
    slow_plant,
    small_answers,
    spread,
    sql_forms,
    standard,
    strings,
    ttl,
    wear,
    weighted,
    wide,
    writes,
)


class Workload(NamedTuple):
    """`nodes` has the sizes of our clusters, and `beside` the other systems that can take part."""

    measure: Callable[[Run], None]
    nodes: tuple[int, ...] = (1,)
    beside: tuple[str, ...] = ("release",)
    release_nodes: int = 1
    """The size of the cluster of an earlier release, or on another interpreter."""

    @property
    def summary(self) -> str:
        return (self.measure.__doc__ or "").partition("\n")[0]


WORKLOADS = {
    "records": Workload(writes.records, (1, 3), ("release", "iotdb")),
    "lines": Workload(writes.lines, (1, 3), ("release", "influxdb", "questdb")),
    "senders": Workload(senders.senders, (1, 3), ("release", "python", "influxdb")),
    "senders_3": Workload(senders.senders, (3,), release_nodes=3),
    "repeated": Workload(writes.repeated, beside=("release", "iotdb")),
    "rows": Workload(writes.rows, (1, 3), ("release", "etcd")),
    "requests": Workload(requests.requests, beside=("release", "influxdb")),
    "requests_3": Workload(requests.forwarded_requests, (3,), ("release", "etcd"), release_nodes=3),
    "sensors": Workload(requests.sensor_fleets),
    "costs": Workload(costs.costs, beside=("release", "python")),
    "mqtt": Workload(mqtt.mqtt, beside=()),
    "pipe": Workload(pipes.pipe, beside=()),
    "dashboard": Workload(queries.dashboard, beside=("release", "python", "iotdb")),
    "queries": Workload(queries.queries),
    "forms": Workload(forms.forms),
    "drawn": Workload(drawn.drawn),
    "remote": Workload(long_series.remote, (2,), release_nodes=2),
    "top": Workload(long_series.top),
    "standard": Workload(standard.standard),
    "everyday": Workload(everyday.everyday, beside=("questdb",)),
    "screens": Workload(screens.screens, beside=("release", "questdb")),
    "screens_3": Workload(screens.screens, (3,), release_nodes=3),
    "small": Workload(small_answers.small_answers, beside=()),
    "joins": Workload(sql_forms.sql_forms, beside=()),
    "strings": Workload(strings.strings),
    "deletes": Workload(deletes.deletes),
    "newest": Workload(wide.newest),
    "dense": Workload(history.dense),
    "disk": Workload(disk.disk, beside=("release", "influxdb", "clickhouse")),
    "disk_cpu": Workload(disk.disk_cpu),
    "wide": Workload(wide.wide),
    "imports": Workload(imports.imports),
    "kinds": Workload(files.kinds),
    "history": Workload(history.history, beside=("release", "duckdb")),
    "fifth_year": Workload(age.fifth_year),
    "age": Workload(age.age),
    "one_series": Workload(one_series.one_series, beside=("release", "unconverted", "clickhouse")),
    "one_tag": Workload(one_series.one_tag, beside=("release", "unconverted")),
    "slow_plant": Workload(slow_plant.slow_plant, beside=()),
    "console": Workload(console.console, beside=("unconverted",)),
    "ordered": Workload(age.ordered, beside=()),
    "loaded": Workload(age.loaded, beside=()),
    "steady": Workload(age.steady, (3,), release_nodes=3),
    "long_load": Workload(wear.long_load, (3,), release_nodes=3),
    "late": Workload(wear.late),
    "late_rows": Workload(late_rows.late_rows),
    "wear": Workload(wear.wear),
    "weighted": Workload(weighted.weighted, beside=("duckdb",)),
    "ttl": Workload(ttl.ttl),
    "sparse": Workload(cardinality.sparse),
    "series": Workload(cardinality.series),
    "fleet": Workload(fleets.fleet),
    "halls": Workload(fleets.halls),
    "churn": Workload(churn.churn),
    "polled": Workload(fleets.polled, (3,), release_nodes=3),
    "databases": Workload(cardinality.databases),
    "shapes": Workload(shapes.shapes),
    "small_machines": Workload(shapes.small_machines, (3,), release_nodes=3),
    "growth": Workload(growth.growth),
    "overload": Workload(overload.overload),
    "commands": Workload(commands.commands),
    "failover": Workload(membership.failover, (3,), ()),
    "moves": Workload(membership.moves, (3,), ()),
    "changes": Workload(node_changes.changes, (3,), release_nodes=3),
    "returns": Workload(returns.returns, (3,), release_nodes=3),
    "scaling": Workload(spread.scaling, (12, 6, 3), release_nodes=3),
    "spread": Workload(spread.spread, (6, 3), ()),
}
