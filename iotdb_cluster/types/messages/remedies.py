"""The refusals of IoTDB's features that users meet in several places: in SQL, in requests, over HTTP and in files."""

USE_STANDARD_SQL = (
    "use standard SQL: choose it with --dialect standard or dialect='standard', or connect to the PostgreSQL port "
    "(docs/standard-sql.md)"
)
INSTEAD_OF_TABLES = (
    "write rows with tags as line protocol (docs/ingest.md), "
    "and query them as tables with --dialect standard, or on the PostgreSQL port (docs/standard-sql.md)"
)
NO_TABLE_MODEL = f"the table model is not supported: {INSTEAD_OF_TABLES}"
NO_TEMPLATES = (
    "device templates are not supported: the first write creates the series of a device. "
    "To fix their types before that, run CREATE TIMESERIES or CREATE ALIGNED TIMESERIES for each device"
)
NO_TSFILES = (
    "TsFiles cannot be read: export the points as CSV with IoTDB's export-data tool, "
    "and import those files; see docs/moving.md"
)


def how_to_set_password(user: str) -> str:
    """Return the advice for a main account that still has the default password."""
    return (
        f"Run 'iotdb-cluster sql' there, enter ALTER USER {user} SET PASSWORD 'NEW_PASSWORD', and give the clients "
        "that password"
    )
