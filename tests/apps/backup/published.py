"""Reads a published copy as analysts do."""

import duckdb

DAY = 86_400_000


def in_duckdb(directory, columns):
    with duckdb.connect() as connection:
        return connection.sql(f"SELECT {columns} FROM '{directory}/*/*.parquet' ORDER BY ALL").fetchall()


def inodes(dest):
    return {file.parent.name: file.stat().st_ino for file in dest.glob("root.*/*/*")}
