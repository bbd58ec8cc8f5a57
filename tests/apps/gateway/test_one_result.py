"""A random query has the same rows through every entrance for users and through REST, or all of them refuse it."""

import json
from random import Random

import pytest
from typer.testing import CliRunner

from iotdb_cluster.cli.main import app
from iotdb_cluster.client import dbapi
from iotdb_cluster.errors import StatusError
from iotdb_cluster.types.identity import address_text
from tests.apps.gateway.rig import ROOT

DAY_MS = 86_400_000
AGGREGATES = ("count({})", "sum({})", "increase({})", "time_weighted_avg({})", "sum({} * w)")


def random_query(draw, database):
    name = draw.choice(["v", "v", "v", "w", "*", "V"])
    is_aggregated = draw.random() < 0.7
    words = ["SELECT", draw.choice(AGGREGATES).format(name) if is_aggregated else name]
    words += ["FROM", database + draw.choice([".a", ".a", ".*", ".**", ""])]
    words += [draw.choice(["", "", "WHERE v > 50", "WHERE V > 50", f"WHERE time < {50 * DAY_MS}"])]
    if is_aggregated and draw.random() < 0.5:
        words += [f"GROUP BY ([0, {120 * DAY_MS}), 1mo)"]
    words += [draw.choice(["", "", "FILL(previous)", "ORDER BY time DESC FILL(previous)"])]
    return " ".join([*words, draw.choice(["", "ALIGN BY DEVICE"])])


def numbers(rows):
    """The numbers and gaps of each row without its time, which each entrance writes in its own way."""
    return [[None if cell is None else float(cell) for cell in row if not isinstance(cell, str)] for row in rows]


class Entrances:
    """Each method returns the `numbers` of a query, or None if it is refused."""

    def __init__(self, node, session, http):
        self._node, self._session, self._http = node.client_address, session, http

    def session(self, sql):
        try:
            result = self._session.query(sql)
        except StatusError:
            return None
        return numbers(row[result.has_time :] for row in result)

    def dbapi(self, sql):
        with dbapi.connect([self._node]) as connection:
            try:
                cursor = connection.cursor().execute(sql)
            except dbapi.Error:
                return None
            has_time = cursor.description[0][0] == "Time"
            return numbers(row[has_time:] for row in cursor.fetchall())

    def command(self, sql):
        done = CliRunner().invoke(app, ["sql", "--format", "json", "-e", sql, "--node", address_text(self._node)])
        return None if done.exit_code else numbers(row.values() for row in json.loads(done.stdout))

    def console(self, sql):
        answer = self._http.post("/api/sql", sql, headers={**ROOT, "Time-Zone": "UTC"}, advice="true")
        return numbers(zip(*answer.json["columns"], strict=True)) if "columns" in answer.json else None

    def rest(self, sql):
        answer = self._http.post("/rest/v2/query", {"sql": sql}, headers={**ROOT, "Time-Zone": "UTC"})
        return numbers(zip(*answer.json["values"], strict=True)) if "values" in answer.json else None


@pytest.mark.slow
def test_each_entrance_gives_the_same_rows_or_a_refusal(node, session, http, database):
    draw, database = Random(1), f"root.{database}"
    for device in ("a", "b", "a.motor"):
        days = sorted(draw.sample(range(90), 12))
        rows = [(f"{database}.{device}", day * DAY_MS, ["v", "w"], [draw.randrange(400) / 4, day / 2]) for day in days]
        session.insert_rows(rows)
    entrances = Entrances(node, session, http)
    answered = doubted = 0
    for _ in range(150):
        sql = random_query(draw, database)
        ours, of_rest = entrances.session(sql), entrances.rest(sql)
        assert [ours] * 3 == [entrances.dbapi(sql), entrances.command(sql), entrances.console(sql)], sql
        assert ours == of_rest, sql
        answered += bool(ours)
        doubted += ours is None
    assert min(answered, doubted) >= 20
