"""The table of limits has the figures of the code."""

import pkgutil
from dataclasses import fields

from iotdb_cluster.settings import Settings
from iotdb_cluster.types.helpers.sizes import MIB
from tests.project.pages import PROJECT

SOURCES = "apps.import_export.importer.sources"
CONTINUOUS = "server.requests.statements.continuous_queries"
CONSTANTS = {
    "fields in a row, or columns in a tablet": "types.write_limits:ROW_FIELDS_MAX",
    "levels of a path": "types.paths:MAX_LEVELS",
    "characters in a path": "types.paths:MAX_PATH_CHARACTERS",
    "bytes in the path of a database": "types.paths:MAX_DATABASE_BYTES",
    "characters in a statement": "sql.limits:MAX_STATEMENT_CHARACTERS",
    "tokens in a statement": "sql.limits:MAX_TOKENS",
    "tokens in an INSERT": "sql.limits:MAX_TOKENS_OF_ROWS",
    "separate time ranges of a [DELETE by value](sql.md#delete-by-value)": (
        "server.requests.statements.value_deletes:RANGES_MAX"
    ),
    "levels of nested parentheses": "sql.limits:MAX_DEPTH",
    "nested operations in an expression": "sql.expressions:MAX_DEPTH",
    "matches of the paths of a query": "server.query.plan.scope_binder:MAX_MATCHES",
    "paths that a continuous query reads or writes": f"{CONTINUOUS}:PATTERNS_MAX",
    "different device patterns of a continuous query": f"{CONTINUOUS}:DEVICE_PATTERNS_MAX",
    "lines of line protocol in a body": "apps.gateway.influx.calls:LINES_MAX_COUNT",
    "values in a JSON body": "apps.gateway.rest.json_shape:VALUES_MAX_COUNT",
    "lists in a JSON body": "apps.gateway.rest.json_shape:LISTS_MAX_COUNT",
    "objects and keys in a JSON body": "apps.gateway.rest.json_shape:OBJECTS_MAX_COUNT",
    "levels of nested lists and objects": "apps.gateway.rest.json_shape:DEPTH_MAX",
    "rows in a JSON response": "apps.gateway.rest.calls:ROW_LIMIT",
    "MB of values in a JSON response": "apps.gateway.result_formats:JSON_MAX_BYTES",
    "series in a request for `/metrics/series`": "apps.gateway.series_metrics:SERIES_MAX_COUNT",
    "statements in a script of the console": "apps.gateway.console.statements:STATEMENTS_MAX_COUNT",
    "MB in a statement, or in its parameters": "apps.standard_sql.protocol.requests:MESSAGE_MAX_BYTES",
    "prepared statements of a connection": "apps.standard_sql.protocol.portals:STATEMENTS.max_count",
    "cursors of a connection": "apps.standard_sql.protocol.portals:PORTALS.max_count",
    "rows of a table": "types.relations:ROWS_MAX_COUNT",
    "columns of a table": "types.relations:COLUMNS_MAX_COUNT",
    "MB of values in a table": "types.relations:PLAIN_MAX_BYTES",
    "MB of all tables and views, compressed": "server.requests.relations:ROOM_BYTES",
    "bytes in the query of a view": "types.relations:QUERY_MAX_BYTES",
    "MB in a payload": "apps.mqtt.message:PAYLOAD_MAX_BYTES",
    "values in a JSON object": "apps.mqtt.values:FIELDS_MAX_COUNT",
    "columns of a CSV file": f"{SOURCES}.line_cells:COLUMNS_MAX",
    "MB in a line, or in an outermost object of JSON": f"{SOURCES}.csv_table:RECORD_MAX_BYTES",
    "values in an outermost object of JSON": f"{SOURCES}.json_rows:VALUES_MAX",
    "levels of nested JSON": f"{SOURCES}.json_rows:DEPTH_MAX",
    "different keys in a JSON file": f"{SOURCES}.json_rows:KEYS_MAX",
    "characters in a key of JSON": f"{SOURCES}.json_rows:KEY_CHARACTERS_MAX",
    "MB of memory to unpack an archive, a workbook or a Parquet file": f"{SOURCES}.memory_limit:UNPACKING_MAX_BYTES",
}


def limits():
    lines = (PROJECT / "docs/limits.md").read_text(encoding="utf-8").splitlines()
    rows = [[cell.strip() for cell in line.split("|")] for line in lines if line.startswith("| ")]
    return {what: limit for _, _, what, limit, *_ in rows[1:]}


def test_each_figure_is_that_of_the_code():
    in_code = {}
    for what, name in CONSTANTS.items():
        value = pkgutil.resolve_name(f"iotdb_cluster.{name}")
        in_code[what] = f"{value // MIB if what.startswith('MB') else value:,}"
    assert in_code == {what: limit for what, limit in limits().items() if limit[0].isdigit()}


def test_each_named_setting_exists():
    named = {limit.strip("`") for limit in limits().values() if limit[0] == "`" and limit[1] != "-"}
    assert named
    assert named <= {field.name for field in fields(Settings)}
