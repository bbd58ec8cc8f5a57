"""Builds the error for an unknown function.

For some functions of IoTDB's extra library, the message says what to use instead.
"""

from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.sql.expressions import Call


def _on_the_port(what: str, section: str = "") -> str:
    place = f'"{section}" in docs/standard-sql-recipes.md' if section else "docs/standard-sql.md"
    return f"use {what} on the PostgreSQL port; see {place}"


_WEIGHTED = 'see "Time-weighted aggregates" in docs/sql.md'

_INSTEAD = {
    **dict.fromkeys(
        ("median", "percentile", "quantile", "iqr", "percentile_cont", "percentile_disc", "approx_percentile"),
        _on_the_port("percentile_cont", "Percentiles"),
    ),
    "integral": f"use time_weighted_sum(s, 'method'='linear'), which takes 'unit'='1h', too; {_WEIGHTED}",
    "integralavg": f"use time_weighted_avg(s, 'method'='linear'); {_WEIGHTED}",
    **dict.fromkeys(("timeweightedavg", "time_weight", "twa"), f"use time_weighted_avg(s); {_WEIGHTED}"),
    **dict.fromkeys(("mvavg", "moving_average"), "use avg with a step, as in GROUP BY ([start, end), 10m, 1m)"),
    "resample": "use an aggregate with GROUP BY ([start, end), 1m), and FILL",
    "sample": "use equal_size_bucket_random_sample or m4",
    "spread": "write max_value(s) - min_value(s)",
    "valuefill": "use FILL(PREVIOUS) or FILL(LINEAR)",
    "range": "write a condition such as WHERE s NOT BETWEEN 1 AND 5",
    "distinct": _on_the_port("SELECT DISTINCT"),
    "histogram": _on_the_port("count(*) with GROUP BY floor(s / width)"),
    "mad": _on_the_port("mad"),
    "skew": _on_the_port("skewness"),
    "cov": _on_the_port("covar_pop"),
    "pearson": _on_the_port("corr"),
    **dict.fromkeys(("zscore", "minmax", "ksigma"), _on_the_port("window functions")),
}
_OTHERWISE = (
    "SHOW FUNCTIONS lists the built-in ones. IoTDB's library of functions is not included, "
    "but the PostgreSQL port has more (docs/standard-sql.md)"
)


def unknown_function(call: Call) -> ExpressionRefused:
    return ExpressionRefused(f"there is no function {call.written[:60]!r}: {_INSTEAD.get(call.name, _OTHERWISE)}")
