"""The names on which a node, its gateway and the process behind its PostgreSQL port agree."""

SETTINGS_VARIABLE = "IOTDB_STANDARD_SQL_SETTINGS"
"""The process gets the node's settings in this environment variable, as JSON and without the secret ones."""

SPILL_DIRECTORY = "standard_sql"
"""In the data directory. Queries that exceed their memory write temporary files there."""

EXIT_IDLE = 0
"""The exit status of a process that has had no connection for some minutes. That is no failure."""

ARROW_OPTION = "iotdb_arrow_results"
"""With this startup option, a client gets each schema and batch as a CopyData message with Arrow's IPC format."""
