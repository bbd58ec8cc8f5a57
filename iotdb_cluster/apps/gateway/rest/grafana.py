"""Handles the requests of Grafana's plugin `apache-iotdb-datasource`."""

import json
import re
from datetime import UTC
from typing import Any

from starlette.responses import JSONResponse, Response

from iotdb_cluster.apps.gateway.requests import Call
from iotdb_cluster.apps.gateway.rest.bodies import field_of, list_of, query_of
from iotdb_cluster.apps.gateway.rest.calls import SUCCESS, Rest
from iotdb_cluster.apps.gateway.result_formats import AS_STRINGS, LongJsonResponse, json_columns
from iotdb_cluster.types.dates.datetimes import exact_time_text
from iotdb_cluster.types.paths import nodes_of

PANEL_ROW_LIMIT = 1_000_000
MENU_ROW_LIMIT = 100_000


def login(call: Call) -> Response:
    """Handle GET `/grafana/v1/login`, which Grafana sends for the button "Save & test" of a data source."""
    with call.session() as session:
        return JSONResponse({**SUCCESS, "timestamp_precision": session.precision.value})


def expression(call: Call) -> Response:
    """Handle POST `/grafana/v1/query/expression`, which returns the columns of a panel.

    The plugin treats any response with a `code` as an error, so a result has no `code`.
    """
    body = query_of(call)
    selected, above = (", ".join(list_of(body, name, str)) for name in ("expression", "prefixPath"))
    start, end = (field_of(body, name, int) for name in ("startTime", "endTime"))
    condition, control = (field_of(body, name, str, "").strip() for name in ("condition", "control"))
    with call.session(for_user_sql=True) as session:
        # Grafana sends and expects milliseconds.
        precision, per_ms = session.precision, session.precision.per_ms

        def bound(time_ms: int | str) -> str:
            """Write an early time as a date, because its number could look like a recent time in seconds."""
            time = int(time_ms) * per_ms
            return str(exact_time_text(time, UTC, precision) if 0 < time <= precision.elapsed_max else time)

        where = f"time >= {bound(start)} AND time <= {bound(end)}"
        where += f" AND ({condition})" if condition else ""
        control = _WINDOWS.sub(lambda found: f"{found[1]}{bound(found[2])},{bound(found[3])}", control)
        sql = f"SELECT {selected} FROM {above} WHERE {where} {control}"
        with session.query(sql) as result:
            data_set = json.loads(Rest(1).data_set(result, sql, PANEL_ROW_LIMIT))
            data_set["values"] = list(map(_for_plugin, data_set["values"], result.type_names, strict=False))
        if per_ms > 1 and data_set["timestamps"] is not None:
            data_set["timestamps"] = [at // per_ms for at in data_set["timestamps"]]
    return LongJsonResponse(data_set)


def node(call: Call) -> Response:
    """Handle POST `/grafana/v1/node`, which lists the names of the children of a path. The path may have wildcards."""
    path = ".".join(list_of({"path": query_of(call, list)}, "path", str)) or "root"
    return JSONResponse(sorted({nodes_of(child)[-1] for child in _first_column(call, f"SHOW CHILD PATHS {path}")}))


def variable(call: Call) -> Response:
    """Handle POST `/grafana/v1/variable`, which returns the values of a template variable.

    For SHOW CHILD, each value is the last node of a path.
    """
    sql = field_of(query_of(call), "sql", str)
    texts = _first_column(call, sql)
    is_path = sql.upper().split()[:2] == ["SHOW", "CHILD"]
    return JSONResponse([nodes_of(text)[-1] if is_path else text for text in texts])


_WINDOWS = re.compile(r"(\bGROUP\s+BY\s*\(\s*[\[(])\s*(-?\d+)\s*,\s*(-?\d+)(?=\s*[\])])", re.IGNORECASE)
"""Matches the start and the end of the time range of GROUP BY, if both are numbers."""


def _for_plugin(column: list[Any], type_name: str) -> list[Any]:
    """Replace values that the plugin cannot read: a null in a text column, and a boolean after a null.

    Booleans become 1 and 0, which is how the plugin draws them anyway.
    """
    if type_name in AS_STRINGS:
        return ["" if value is None else value for value in column]
    return [int(value) if isinstance(value, bool) else value for value in column]


def _first_column(call: Call, sql: str) -> list[str]:
    with call.session(for_user_sql=True) as session, session.query(sql) as result:
        columns = json.loads(json_columns(result, MENU_ROW_LIMIT)[1])
    return list(map(str, columns[0])) if columns else []
