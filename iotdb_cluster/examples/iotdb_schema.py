"""Reads a running Apache IoTDB, and prints the SQL that creates its schema, TTLs, roles and users in iotdb-cluster.

This program needs IoTDB's own client: pip install apache-iotdb. Its output has a new password for each user, so keep
the output private. The steps of a move are in docs/moving.md.
"""

# ruff: noqa: T201

import argparse
import re
import secrets

from iotdb.Session import Session  # type: ignore[import-not-found]


def rows(source: Session, statement: str) -> list[dict[str, str]]:
    frame = source.execute_query_statement(statement).todf()
    return list(frame.astype("string").fillna("").to_dict("records"))


def quoted(text: str, mark: str = "'") -> str:
    return mark + text.replace(mark, mark * 2) + mark


def labels(series: dict[str, str], kind: str) -> str:
    # This looks like JSON, but IoTDB escapes nothing in it.
    pairs = re.findall(r'(?s)"(.*?)":"(.*?)"(?:,(?=")|}$)', series[kind])
    listed = ", ".join(f"{quoted(key)}={quoted(value)}" for key, value in pairs)
    return f" {kind.upper()}({listed})" if pairs else ""


def print_series(source: Session, device: str, *, is_aligned: bool) -> None:
    for series in rows(source, f"SHOW TIMESERIES {device}.*"):
        name = series["Timeseries"].removeprefix(f"{device}.")
        alias = f"({series['Alias']})" if series["Alias"] else ""
        text = f"{name}{alias} {series['DataType']}{labels(series, 'Tags')}{labels(series, 'Attributes')}"
        if series["ViewType"] == "VIEW":
            print(f"-- left out: the view {device}.{name}")
        elif is_aligned:
            print(f"CREATE ALIGNED TIMESERIES {device}({text});")
        else:
            print(f"CREATE TIMESERIES {device}.{text};")


def print_grants(source: Session, kind: str, name: str) -> None:
    for row in rows(source, f"LIST PRIVILEGES OF {kind} {name}"):
        role, path, privilege, may_grant = row.values()
        if kind == "ROLE" or not role:
            option = " WITH GRANT OPTION" if may_grant == "True" else ""
            print(f"GRANT {privilege} ON {path or 'root.**'} TO {kind} {name}{option};")


def print_schema(source: Session) -> None:
    databases = [row["Database"] for row in rows(source, "SHOW DATABASES")]
    for database in [path for path in databases if not path.startswith("root.__")]:
        print(f"CREATE DATABASE {database};")
        for row in rows(source, f"SHOW DEVICES {database}") + rows(source, f"SHOW DEVICES {database}.**"):
            print_series(source, row["Device"], is_aligned=row["IsAligned"] == "true")
    for row in rows(source, "SHOW ALL TTL"):
        ttl = row["TTL(ms)"]
        print(f"SET TTL TO {row['Device']} {ttl if ttl == 'INF' else f'{ttl}ms'};")


def print_accounts(source: Session) -> None:
    for role in [quoted(row["Role"], "`") for row in rows(source, "LIST ROLE")]:
        print(f"CREATE ROLE {role};")
        print_grants(source, "ROLE", role)
    for user in [quoted(row["User"], "`") for row in rows(source, "LIST USER") if row["User"] != "root"]:
        print(f"CREATE USER {user} '{secrets.token_urlsafe(12)}';")
        print_grants(source, "USER", user)
        for row in rows(source, f"LIST ROLE OF USER {user}"):
            print(f"GRANT ROLE {quoted(row['Role'], '`')} TO {user};")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for name in ("host", "port", "user", "password"):
        parser.add_argument(name)
    login = parser.parse_args()
    source = Session(login.host, login.port, login.user, login.password)
    source.open()
    print_schema(source)
    print_accounts(source)
    source.close()


if __name__ == "__main__":
    main()
