"""A collector puts a serial number into a tag. The node warns, refuses new series, and has a way out."""

import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from unittest.mock import Mock

import pytest

from iotdb_cluster.apps.gateway.influx import prepared_lines
from iotdb_cluster.apps.gateway.requests import Call
from iotdb_cluster.apps.mqtt.decoder import Decoder
from iotdb_cluster.apps.mqtt.mapping import Mapping
from iotdb_cluster.apps.mqtt.session import SubscriberSession
from iotdb_cluster.apps.mqtt.sinks import ClusterSink
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.storage.timeseries.store_schema import StoreSchema
from tests.apps.backup.conftest import Server
from tests.apps.gateway.rig import gateway, metrics
from tests.apps.mqtt.messages import message
from tests.nodes.rig import one_node, wait_for

pytestmark = pytest.mark.slow


@pytest.fixture
def small(tmp_path):
    with one_node(tmp_path / "small", series_memory_limit_mb=1) as node:
        yield node


@pytest.fixture
def collector(small):
    with gateway([small.client_address]) as http:
        yield http


@pytest.fixture
def server(small):
    return Server(small.client_address)


def send(http, *lines):
    return http.post("/write", "\n".join(lines), db="w", precision="ms")


def parts(serials, time=1):
    return [f"part,line=a,serial=s{serial} force=1.5,ok=true {time}" for serial in serials]


def problems(node):
    return {problem.kind: problem.message for problem in find_problems(HealthSurvey([node.report()]))}


def fill(http):
    assert 204 == send(http, "oven t=20 1").status
    assert 400 == send(http, *parts(range(3_000))).status


def test_status_console_and_metrics_warn_before_the_limit_and_name_the_tag(small, collector):
    assert 204 == send(collector, *parts(range(1_200))).status
    cause = "2,400 are below root.w.part.a, and differ most in the tag 'serial'"
    assert cause in problems(small)["series_near_limit"]
    wait_for(lambda: cause in "".join(collector.get("/api/cluster").json["health"]["problems"]), "the console shows it")
    assert 2_400 == metrics(collector)["iotdb_series_by_tag", "serial"]
    assert "root.w" not in str(collector.get("/metrics", headers={}).body)
    assert "root.w" not in small.report().seen(lambda path: False).to_json()


def test_a_batch_with_old_and_new_series_writes_the_old_ones(small, collector, server):
    fill(collector)
    assert "series_at_limit" in problems(small)
    assert 200 == collector.get("/readyz").status
    (count,) = server.sql("COUNT TIMESERIES root.w.**")

    answer = send(collector, *parts([9_000]), "oven t=21 2", "oven t=22,humidity=40 3")
    assert 400 == answer.status
    assert "partial write" in answer.json["error"]
    assert "series_memory_limit_mb" in answer.json["error"]
    assert [(1, 20), (2, 21), (3, 22)] == server.sql("SELECT t FROM root.w.oven")
    assert [count] == server.sql("COUNT TIMESERIES root.w.**")
    assert "too many series" in str(server.sql("SHOW REFUSED WRITES"))


def test_a_prepared_line_without_a_time_is_stored_once_although_a_new_field_is_refused(collector, server):
    assert [204] * 3 == [send(collector, "m a=1.5").status for _ in range(3)]
    fill(collector)
    with ThreadPoolExecutor(4) as threads:
        answers = list(threads.map(lambda number: send(collector, f"m a={number}.25,fresh=1.5"), range(20)))
    assert {400} == {answer.status for answer in answers}
    assert [number + 0.25 for number in range(20)] == sorted(row[1] for row in server.sql("SELECT a FROM root.w.m")[3:])


def test_no_other_line_gets_the_timestamp_of_a_refused_one_before_its_second_attempt(collector, server, monkeypatch):
    assert [204] * 3 == [send(collector, "m a=1.5").status for _ in range(3)]
    fill(collector)
    now_ns, take_session = time.time_ns(), Call.session_for_rows

    def take_session_after_another_line(call):
        monkeypatch.setattr(Call, "session_for_rows", take_session)
        assert 204 == send(collector, "m a=3.5").status
        return take_session(call)

    monkeypatch.setattr(prepared_lines, "time", Mock(wraps=time, time_ns=lambda: now_ns))
    monkeypatch.setattr(Call, "session_for_rows", take_session_after_another_line)
    assert 400 == send(collector, "m a=2.5,fresh=1.5").status
    assert [2.5, 3.5] == [row[1] for row in server.sql("SELECT a FROM root.w.m")[3:]]


def test_ids_in_the_names_of_fields_meet_the_limit_too(small, collector, server):
    def send_fields(first):
        return send(collector, *[f"log n=1,order_{number}=1 {number}" for number in range(first, first + 3_000)]).status

    assert [204, 204, 400] == [send_fields(first) for first in (0, 3_000, 6_000)]
    assert "differ most in the names of their measurements" in problems(small)["series_at_limit"]
    assert [(9_000,)] == server.sql("SELECT count(n) FROM root.w.log")


def test_every_way_to_create_a_series_meets_the_limit(small, collector, server):
    fill(collector)
    with Session([small.client_address], dialect="2020") as old, server.session() as session:
        for create in (
            lambda: old.insert_row("root.w.new", 1, ["s"], [1.5]),
            lambda: old.insert_tablet("root.w.new", ["s"], ["DOUBLE"], [1], [[1.5]]),
            lambda: old.execute("CREATE TIMESERIES root.w.new.s WITH DATATYPE=INT32, ENCODING=RLE"),
            lambda: session.execute("CREATE ALIGNED TIMESERIES root.w.new(s INT32, t INT32)"),
            lambda: session.execute("INSERT INTO root.other.new(time, s) VALUES (1, 1)"),
            lambda: session.execute("SELECT t INTO root.w.new(s) FROM root.w.oven"),
            lambda: session.execute("INSERT INTO root.w.oven(time, t, humidity) VALUES (2, 21, 40)"),
        ):
            with pytest.raises(RequestError, match="too many series"):
                create()
    assert [(1, 20), (2, 21)] == server.sql("SELECT t FROM root.w.oven")


def test_a_subscriber_reports_the_new_series_and_goes_on_with_the_old_ones(small, collector):
    fill(collector)
    with SubscriberSession([small.client_address]) as session:
        messages = [message('{"t": 21.5}', "new"), message('{"t": 21.5}', "oven")]
        decoded = Decoder(Mapping("root.w"), session.precision).decode(messages)
        stored = ClusterSink(session, "root.w").store(messages, decoded)
    assert 1 == stored.points
    assert "too many series" in stored.remarks.refused[0]


@pytest.mark.parametrize(
    ("dialect", "statement"),
    [
        ("current", "DELETE TIMESERIES root.w.part.**"),
        ("current", "DELETE TIMESERIES root.w.part.a.*.*"),
        ("2020", "DELETE TIMESERIES root.w.part"),
        ("current", "DROP DATABASE root.w"),
    ],
)
def test_a_subtree_is_deleted_without_a_list_and_makes_room(small, collector, server, monkeypatch, dialect, statement):
    fill(collector)
    with monkeypatch.context() as patch, Session([small.client_address], dialect=dialect) as session:
        patch.delattr(StoreSchema, "series")
        session.execute(statement)
    assert {} == problems(small)
    assert 204 == send(collector, *parts([0, 9_000], time=2)).status
    assert [(2, 1.5, 1.5)] == server.sql("SELECT force FROM root.w.part.a.*")


def test_a_pattern_that_ends_in_a_wildcard_deletes_only_what_it_matches(server):
    for device in ("a", "a.deep", "b", "b.x"):
        server.sql(f"INSERT INTO root.w.{device}(time, s) VALUES (1, 1)")
    server.sql("DELETE TIMESERIES root.w.a.*", "DELETE TIMESERIES root.w.b.*.**")
    assert ["root.w.a.deep.s", "root.w.b.s"] == sorted(row[0] for row in server.sql("SHOW TIMESERIES"))


@pytest.mark.long
@pytest.mark.parametrize("options", [[], ["--merge"]], ids=["restore", "merge"])
def test_a_restore_says_that_it_meets_the_limit_and_goes_on_with_a_higher_one(small, server, tmp_path, options):
    with one_node(tmp_path / "large") as node, gateway([node.client_address]) as http:
        assert 204 == send(http, *parts(range(2_500))).status
        Server(node.client_address).run("backup", tmp_path / "backup")
    assert "series_memory_limit_mb" in server.refusal("restore", tmp_path / "backup", *options)

    small.stop()
    small.settings = replace(small.settings, series_memory_limit_mb=2)
    small.start()
    wait_for(lambda: small.is_ready, "the node has started again")
    server.run("restore", tmp_path / "backup", *options)
    assert [(2_500,)] == server.sql("SELECT count(force) FROM root.w.part.a.* GROUP BY LEVEL=1")
