"""A real PostgreSQL in a temporary directory. It listens only on a socket there."""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import psycopg

from tests.apps.standard_sql.engine.rig import Row, plain


@contextmanager
def real_postgres() -> Iterator[psycopg.Connection]:
    programs = _programs()
    # PostgreSQL refuses to run as root.
    user = "nobody" if os.geteuid() == 0 else None
    with tempfile.TemporaryDirectory(prefix="postgres-") as directory:
        if user:
            shutil.chown(directory, user)

        def run(program: str, *arguments: str) -> None:
            command = [programs / program, "-D", f"{directory}/data", *arguments]
            subprocess.run(command, user=user, cwd=directory, check=True, stdout=subprocess.DEVNULL)

        run("initdb", "--username=test", "--auth=trust", "--no-sync", "--locale=C.UTF-8")
        options = f"-k {directory} -c listen_addresses= -c fsync=off -c jit=off"
        run("pg_ctl", "start", "--wait", "--log", f"{directory}/log", "--options", options)
        try:
            with psycopg.connect(host=directory, user="test", dbname="postgres", autocommit=True) as connection:
                yield connection
        finally:
            run("pg_ctl", "stop", "--wait", "--mode=immediate")


def postgres_answer(connection: psycopg.Connection, sql: str, *parameters: object) -> tuple[list[str], list[Row]]:
    """The names of the columns, and the rows."""
    cursor = psycopg.RawCursor(connection).execute(sql, parameters or None, prepare=False)
    return [column.name for column in cursor.description], [tuple(map(plain, row)) for row in cursor]


def _programs() -> Path:
    found = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    assert found, "this test needs PostgreSQL 14 or later: apt-get install postgresql"
    return Path(found).resolve().parent
