"""Each series of InfluxDB has a path of its own, and keeps the last value that was sent."""

import json

import pytest
from structlog.testing import capture_logs

from iotdb_cluster.apps.gateway.names import path_of
from iotdb_cluster.apps.line_protocol.writer import LineWriter
from iotdb_cluster.client.admin.calls import ask_report
from iotdb_cluster.client.session import Session
from iotdb_cluster.server.requests import databases
from iotdb_cluster.types.paths import stored_path
from tests.apps.gateway.rig import ROOT, Http
from tests.client.internal import internal


def write(http: Http, database: str, lines: str, **more: str) -> str:
    """The error, or an empty string."""
    answer = http.post("/write", lines, db=database, precision="ms", **more)
    return "" if answer.status == 204 else answer.json["error"]


def stored(session: Session, database: str) -> dict[str, list[object]]:
    """The values of each series, by its path below the database."""
    with session.query(f"SELECT ** FROM root.`{database}`") as result:
        rows = list(result)
    return {
        stored_path(path).removeprefix(path_of(database) + "."): [row[at] for row in rows if row[at] is not None]
        for at, path in enumerate(result.columns, 1)
    }


def influxql(http: Http, statement: str) -> dict:
    (result,) = http.post("/query", q=statement).json["results"]
    del result["statement_id"]
    return result


@pytest.mark.parametrize(
    ("lines", "values"),
    [
        ("m a=1,b=2 1\nm a=5 1\nm a=7,b=2 1", {"m.a": [7], "m.b": [2]}),
        ('m s="one" 1\nm s="t\\"wo" 1\nm s="three" 1', {"m.s": ["three"]}),
        ("m a=1,b=1 1\nm b=2,a=2 1\nm a=3,b=3 1", {"m.a": [3], "m.b": [3]}),
        ("m v=1i 1\nm v=2.5 1", {"m.v": [2.5]}),
        ("m a=1i,b=1.5 1\nm a=2.5,b=2i 2", {"m.a": [1, 2.5], "m.b": [1.5, 2]}),
        ("m,a=1,b=2 v=1 1\nm,b=2,a=1 v=2,w=2 1\nm,a=1,b=2 v=3 1", {"m.1.2.v": [3], "m.1.2.w": [2]}),
    ],
)
def test_the_last_line_wins(http, session, database, lines, values):
    assert ("", values) == (write(http, database, lines), stored(session, database))


def test_a_field_that_does_not_fit_costs_only_itself_and_is_named(http, session, database):
    assert "" == write(http, database, 'm s="text",v=0 0')
    error = write(http, database, f'm s=1,v=1,w=1 1\nm s="kept",v=2 1\nm s=2,{"x" * 3_000}=1,v=3 2')
    assert {"m.s": ["text", "kept"], "m.v": [0, 2, 3], "m.w": [1]} == stored(session, database)
    assert ("line 1: field 's': " in error, "field 'xxx" in error, error[-10:]) == (True, True, " dropped=2")


def test_a_collector_of_integers_goes_on_after_a_widening(http, session, database):
    assert "" == write(http, database, "tank level=7i 1")
    assert "SET DATA TYPE DOUBLE" in write(http, database, "tank level=7.5 2")
    session.execute(f"ALTER TIMESERIES root.{database}.tank.level SET DATA TYPE DOUBLE")
    assert "" == write(http, database, "tank level=7.5 2\ntank level=8i 3\ntank level=9u 4")
    assert {"tank.level": [7, 7.5, 8, 9]} == stored(session, database)


@pytest.mark.parametrize("sparse_count", [0, 100], ids=["table", "sparse"])
def test_a_new_device_gets_the_type_to_which_all_others_were_widened(http, session, database, sparse_count):
    def type_of(series):
        with session.query(f"SELECT {series[-1]} FROM root.{database}.{series[:-2]}") as result:
            return result.type_names[0]

    assert "" == write(http, database, "oven,id=1 t=20i,n=1i 1\noven,id=2 t=20i,n=1i 1")
    for series in ("oven.1.t", "oven.2.t", "oven.1.n"):
        session.execute(f"ALTER TIMESERIES root.{database}.{series} SET DATA TYPE DOUBLE")
    others = "".join(f"\noven,id=x{number} f{number}=1i 1" for number in range(sparse_count))
    assert "" == write(http, database, "oven,id=3 t=20i,n=1i 1\npress,id=3 t=20i 1" + others)
    assert ["DOUBLE", "INT64", "INT64"] == list(map(type_of, ["oven.3.t", "oven.3.n", "press.3.t"]))
    assert "" == write(http, database, "oven,id=3 t=20.5 2\noven,id=4 t=21i 2")
    assert ([20, 20.5], "DOUBLE") == (stored(session, database)["oven.3.t"], type_of("oven.4.t"))


def test_many_sparse_fields_of_one_device_keep_their_order(http, session, database):
    lines = [f"m f{number % 150}={number},all={number} 1" for number in range(300)]
    assert "" == write(http, database, "\n".join(lines))
    assert {"m.all": [299]} | {f"m.f{n}": [150 + n] for n in range(150)} == stored(session, database)


def test_values_of_questdb(http, session, database):
    assert "" == write(http, database, "m a=NaN,b=1735689600000000t,c=2 1")
    assert {"m.b": [1_735_689_600_000], "m.c": [2]} == stored(session, database)
    with session.query(f"SELECT b FROM root.{database}.m") as result:
        assert ["TIMESTAMP"] == list(result.type_names)


@pytest.mark.parametrize("separator", ["\n", None], ids=["one request", "two requests"])
@pytest.mark.parametrize(
    ("lines", "values"),
    [
        (["m,h=a used=1 1", "m,h=a,k=used v=2 1"], {"m.a.used": [1], "m,h,k.a.used.v": [2]}),
        (["m,h=a,k=used v=2 1", "m,h=a used=1,free=3 1"], {"m.a.used.v": [2], "m,h.a.used": [1], "m.a.free": [3]}),
        (["m,k=used v=2 1", "m used=1 1"], {"m.used.v": [2], "m\\.used": [1]}),
    ],
)
def test_a_tag_value_may_be_the_name_of_a_field(http, session, database, lines, values, separator):
    for _ in range(2):
        for body in [separator.join(lines)] if separator else lines:
            assert "" == write(http, database, body)
        assert values == stored(session, database)


def test_a_comma_in_a_measurement_does_not_reach_the_path_of_other_tag_keys(http, session, database):
    lines = "m,host=a v=1 1\nm,zone=a v=2 1\nm\\,zone,host=a v=3 1\nm\\,zone,zone=a v=4 1"
    assert "" == write(http, database, lines)
    assert [[1], [2], [3], [4]] == sorted(stored(session, database).values())


def test_a_measurement_with_a_comma_keeps_the_path_that_an_earlier_release_gave_it(http, session, database):
    internal(session).tag_keys(path_of(database, "m,zone"), ["host"])
    assert "" == write(http, database, "m,host=a v=1 1\nm,zone=a v=2 1\nm\\,zone,host=a v=3 1")
    assert {"m.a.v": [1], "m,zone\\\\.a.v": [2], "m,zone.a.v": [3]} == stored(session, database)


def test_a_database_that_sql_dropped_gets_new_owners(http, session, database):
    assert "" == write(http, database, "m,host=a v=1 1")
    session.execute(f"DELETE STORAGE GROUP root.{database}")
    assert "" == write(http, database, "m,host=a v=1 1")
    LineWriter().write(internal(session), database, b"m,zone=a v=2 1", "ms")
    assert {"m.a.v": [1], "m,zone.a.v": [2]} == stored(session, database)


def test_known_measurements_cost_no_entry_in_the_meta_log(node, session, database, monkeypatch):
    monkeypatch.setattr("iotdb_cluster.cluster.controllers.loop.changed_sizes", lambda *_: {})  # They come at any time.

    def entries() -> int:
        return next(group.last_index for group in ask_report(node.meta_address).groups if group.header is None)

    body = "\n".join(f"metric_{number},host=a gauge=1 1" for number in range(100)).encode()
    assert 100 == LineWriter().write(internal(session), database, body).points
    before = entries()
    assert 100 == LineWriter().write(internal(session), database, body).points
    internal(session).tag_keys(path_of(database, "metric_1"), ["host"])
    assert before == entries()


def test_tags_of_lines_are_tags_of_their_series(http, database):
    def query(sql: str) -> dict:
        return http.post("/rest/v2/query", {"sql": sql}).json

    lines = "env,site=ulm t=1 1\nenv,a=x,site=ulm t=2 1\nenv,site=ulm,z\\,1=y t=6 1\nenv,site=a.b t=4 1\nenv t=5 1"
    assert "" == write(http, database, lines + "\nx\\,y,site=ulm t=3 1")
    groups = query(f"SELECT avg(t) FROM root.{database}.** GROUP BY TAGS(site)")["values"]
    assert {"ulm": 3, "a.b": 4, "NULL": 5} == dict(zip(*groups, strict=True))
    assert [[4]] == query(f"COUNT TIMESERIES root.{database}.** WHERE TAGS(site) = 'ulm'")["values"]
    alter = f"ALTER TIMESERIES root.{database}.env.x.ulm.t UPSERT TAGS"
    assert "is a level of its path" in http.post("/rest/v2/nonQuery", {"sql": f"{alter}(site=Ulm)"}).json["message"]
    http.post("/rest/v2/nonQuery", {"sql": f"{alter}(maker=k)"})
    found = query(f"SHOW TIMESERIES root.{database}.** WHERE TAGS(a) = 'x'")
    (tags,) = found["values"][found["column_names"].index("Tags")]
    assert {"a": "x", "site": "ulm", "maker": "k"} == json.loads(tags)


# -- retention policies ------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("is_created_first", [False, True])
def test_each_retention_policy_is_a_database(http, session, database, is_created_first):
    if is_created_first:
        session.set_storage_group(path_of(database))
    for value, policy in enumerate(("raw", "autogen", "hourly")):
        assert "" == write(http, database, f"m,h=a v={value} 1", rp=policy)
    assert 204 == http.post("/api/v2/write", "m,h=a v=3 2", bucket=f"{database}/raw", precision="ms").status
    found = [stored(session, database + suffix) for suffix in ("@raw", "", "@hourly")]
    assert [{"m.a.v": [0, 3]}, {"m.a.v": [1]}, {"m.a.v": [2]}] == found
    assert {} == influxql(http, f"DROP DATABASE {database}")
    assert [] == [row for row in session.query("SHOW DATABASES") if f"{database}@" in row[0]]


def test_a_database_of_an_earlier_release_keeps_its_policies_together_and_warns(session, database, monkeypatch):
    with monkeypatch.context() as patched:
        patched.setattr(databases, "_has_database", lambda state, path: True)
        session.set_storage_group(path_of(database))
    writer = LineWriter()
    with capture_logs() as logged:
        for time in (1, 2):
            writer.write(internal(session), database, b"m v=1 %d" % time, "ms", policy="raw")
    assert {"m.v": [1, 1]} == stored(session, database)
    assert ["raw"] == [entry["policy"] for entry in logged if entry["event"] == "retention_policy_ignored"]


def test_a_duration_is_the_ttl_only_of_a_new_database(http, database):
    for duration in ("7d", "1h"):
        assert {} == influxql(http, f'CREATE DATABASE "{database}" WITH DURATION {duration} REPLICATION 1')
        assert {} == influxql(http, f"CREATE RETENTION POLICY raw ON {database} DURATION {duration}30m REPLICATION 1")
    (series,) = influxql(http, f"SHOW RETENTION POLICIES ON {database}")["series"]
    assert [["raw", "168h30m0s"], ["autogen", "168h0m0s"]] == [row[:2] for row in series["values"]]
    assert "SET TTL" in influxql(http, f"CREATE RETENTION POLICY p ON {database} DURATION 1d DEFAULT")["error"]
    assert "not valid" in influxql(http, f"CREATE DATABASE {database} WITH DURATION soon")["error"]


def test_statements_of_setup_scripts(http, database):
    assert {} == influxql(http, f"DROP DATABASE {database}")
    assert {} == influxql(http, f'CREATE DATABASE IF NOT EXISTS "{database};b";')
    assert [f"{database};b"] in influxql(http, "SHOW DATABASES")["series"][0]["values"]


def test_errors_have_the_fields_of_each_version(http, database):
    assert "invalid" == http.post("/api/v2/write", "oops", bucket=database).json["code"]
    (line,) = http.post("/api/v3/write_lp", "m v=1\noops", db=database).json["data"]
    assert (2, True) == (line["line_number"], "has no fields" in line["error_message"])
    assert "contains the character '\\n'" in write(http, "a\nb", "m v=1")


def test_a_claim_is_answered_with_its_additions_unless_another_writer_has_changed_the_keys(session, database):
    def claim(name, version, key="area"):
        claims = [(f"root.{database}.{name}", [key])]
        return internal(session).claim_tag_keys(f"root.{database}", claims, version, takes_additions=True)

    def names(listed):
        return listed and [(each.path.rpartition(".")[2], *each.keys) for each in listed]

    first = claim("a", 0)
    second = claim("b", first.version)
    assert (None, [("b", "area")]) == (names(second.found), names(second.added))
    late = claim("b", first.version, key="zone")
    assert ([("a", "area"), ("b", "area")], None) == (names(late.found), names(late.added))


@pytest.mark.parametrize(
    ("agent", "names_database", "tag", "string"),
    [
        ("questdb/python/6.0.0", False, "C:\\dir", "a\nb"),
        ("Go-http-client/1.1", False, "C:\\dir", "a\nb"),
        (None, False, "C:\\dir", "a\nb"),
        (None, True, "C:\\\\dir", "a\\\nb"),
        ("curl/8.5.0", False, "C:\\\\dir", "a\\\nb"),
    ],
)
def test_only_clients_of_questdb_get_its_escapes(http, session, database, agent, names_database, tag, string):
    headers = ROOT | ({"User-Agent": agent} if agent else {})
    parameters = {"db": "metrics"} if names_database else {}
    body = f'{database},path=C:\\\\dir s="a\\\nb"'
    assert 204 == http.post("/write", body, headers=headers, **parameters).status
    assert [string] == [value for _, value in session.query(f"SELECT s FROM root.metrics.{database}.`{tag}`")]


def test_escapes_of_questdb_keep_their_meaning_in_a_repeated_request(http, session, database):
    line = f"{database},path=C:\\\\dir v=1"
    assert [204] * 3 == [http.post("/write", line).status for _ in range(3)]
    assert 1 == len(session.devices(f"root.metrics.{database}.**").paths)
