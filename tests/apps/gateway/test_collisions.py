"""The gateway never drops a value of line protocol behind a success, within a request or between two."""

from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import pytest

from iotdb_cluster.client.admin.status import ask_cluster
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from iotdb_cluster.collisions.stored_points import Scan
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.processes.gateway_proof import forwarded_for
from tests.apps.gateway.rig import gateway
from tests.apps.gateway.test_refused_writes import listed
from tests.nodes.rig import one_node

T_MS = 1_709_622_000_000
T_NS = T_MS * 10**6


@pytest.fixture
def post(http, database):
    """Sends lines, in which `@` and a number stand for a timestamp that lies so many nanoseconds after `T_NS`."""

    def send(*lines, **options):
        parts = (line.partition("@") for line in lines)
        body = "\n".join(f"{start}{T_NS + int(offset) if offset else ''}" for start, _, offset in parts)
        return http.post("/write", body, db=database, **options)

    return send


@pytest.fixture
def stored(session, database):
    def points(series="m.v"):
        return [(time - T_MS, value) for time, value in session.query(f"SELECT {series} FROM root.{database}")]

    return points


def test_the_lines_of_a_request_move_in_the_order_of_their_times(post, stored):
    for _ in range(2):
        assert 204 == post("m v=1 @1", "m v=3,w=7 @3", "m v=2 @2", "m v=4 @1000000").status
        assert ([(0, 1), (1, 2), (2, 3), (3, 4)], [(2, 7)]) == (stored(), stored("m.w"))


def test_a_line_moves_past_a_point_that_the_gateway_has_never_seen(post, stored, session, database):
    session.insert_row(f"root.{database}.m", T_MS + 1, ["v"], [9])
    assert 204 == post("m v=1 @1", "m v=2 @2").status
    assert [(0, 1), (1, 9), (2, 2)] == stored()


def test_a_line_of_an_account_that_may_only_write_moves_past_a_stored_point(node, session, stored, database):
    session.execute(f"CREATE USER {database}_collector 'a secret'")
    session.execute(f"GRANT INSERT_TIMESERIES ON root.{database}.** TO USER {database}_collector")
    session.insert_row(f"root.{database}.m", T_MS + 1, ["v"], [9])
    login = {"Authorization": f"Token {database}_collector:a secret"}
    with gateway([node.client_address], key=node.gateway_key) as http:
        assert 204 == http.post("/write", f"m v=1 {T_NS + 1}\nm v=2 {T_NS + 2}", db=database, headers=login).status
    assert [(0, 1), (1, 9), (2, 2)] == stored()


@pytest.mark.parametrize(("is_gateway", "may_write"), [(True, True), (False, True), (True, False)])
def test_only_the_gateway_sees_the_points_that_its_user_may_only_write(node, session, database, is_gateway, may_write):
    user, device = f"{database}_collector", f"root.{database}.m"
    session.execute(f"CREATE USER {user} 'a secret'")
    session.execute(f"GRANT INSERT_TIMESERIES ON {device if may_write else 'root.other'}.** TO USER {user}")
    session.insert_row(device, T_MS, ["v"], [9])
    stored = Mock(scans=lambda: [Scan([device], ["v"], T_MS, T_MS)])
    collector = InternalSession([node.client_address], user=user, password="a secret")
    collector.set_login_options(forwarded=forwarded_for("127.0.0.1", node.gateway_key if is_gateway else "a guess"))
    with collector:
        collector.read_stored(stored)
        assert [] == list(collector.scan([device]))
    assert (is_gateway and may_write) == stored.add_page.called


def test_a_collector_is_asked_to_repeat_its_lines_if_the_stored_points_cannot_be_read(post, stored, monkeypatch):
    def refuse(session, points):
        raise ValueRefused("the query was killed")

    with monkeypatch.context() as patch:
        patch.setattr(InternalSession, "read_stored", refuse)
        assert [204, 503] == [post("m v=0 @-1").status, post("m v=1 @1", "m v=2 @2").status]
    assert (204, [(-1, 0), (0, 1), (1, 2)]) == (post("m v=1 @1", "m v=2 @2").status, stored())


@pytest.fixture
def own_cluster(tmp_path):
    """A node, its gateway and a session, for a test that leaves a problem behind."""
    with (
        one_node(tmp_path, enable_auto_create_schema=True) as node,
        gateway([node.client_address]) as http,
        Session([node.client_address]) as session,
    ):
        yield node, http, session


def test_the_values_of_a_fast_signal_are_refused_and_status_names_a_finer_unit(own_cluster):
    node, http, session = own_cluster

    def post(name, count):
        return http.post("/write", "\n".join(f"{name} v={n} {T_NS + n + 1}" for n in range(count)), db="fast")

    assert 204 == post("other", 101).status
    status = ask_cluster(node.meta_address)
    assert (100, False) == (status.moved_values.count, "series_too_fast" in str(status.problems))
    answer = post("m", 1_003)
    assert 400 == answer.status and answer.json["error"].endswith("dropped=2")
    assert "line 1002: field 'v': it collides" in answer.json["error"] and "--precision us" in answer.json["error"]
    assert [(T_MS + number, number) for number in range(1_001)] == list(session.query("SELECT v FROM root.fast.m"))
    assert "more than a second" in str(listed(session))
    (message,) = [each.message for each in ask_cluster(node.meta_address).problems if each.kind == "series_too_fast"]
    assert "by up to 1,000 ms, and 2 found none" in message and "--precision us" in message


@pytest.mark.parametrize(
    ("lines", "status", "values"),
    [
        (["m v=1 @5", "m v=2 @5"], 204, [2]),
        (["m v=1 @5", "m v=1i @6"], 204, [1]),
        (["m v=1 @5", "m w=2 @6"], 204, [1]),
        (["m v=1 @5", "m v=2 @5", "m v=2 @6"], 204, [2]),
        (["m v=1 @0", "m v=2 @1"], 204, [1, 2]),
        (["m v=1 @5", 'm v="wrong type" @6'], 400, [1]),
    ],
)
def test_only_different_values_at_different_times_collide(post, stored, lines, status, values):
    assert 204 == post("m v=0 @-1").status
    assert (status, [(-1, 0), *enumerate(values)]) == (post(*lines).status, stored())


# A single line of numbers is prepared after some requests, and a string makes it a batch.
ROUTES = pytest.mark.parametrize("more", ["", ',note="a"'])


@ROUTES
def test_a_later_request_moves_instead_of_replacing_an_acknowledged_value(post, stored, more):
    for step in range(3):
        offsets_and_values = [(0, 1), (1, 2), (0, 1), (1, 2), (1, 3), (10**6, 4)]
        answers = [post(f"m v={value}{more} @{step * 10**7 + offset}") for offset, value in offsets_and_values]
        assert {204} == {answer.status for answer in answers}
    assert [(10 * step + at, value) for step in range(3) for at, value in enumerate([1, 3, 4])] == stored()


@ROUTES
def test_a_time_without_finer_digits_always_replaces(post, stored, more):
    for value, offset in enumerate([7, 0, 0, 0]):
        assert 204 == post(f"m v={value}{more} @{offset}").status
    assert [(0, 3)] == stored()


def test_the_latest_value_outlasts_other_fields_and_late_rows(post, stored):
    assert [204] * 3 == [post(line).status for line in ("m v=1 @1", "m w=1 @5000000", "m v=0 @-5000000")]
    assert 204 == post("m v=2,w=2 @2").status
    assert ([(-5, 0), (0, 1), (1, 2)], [(1, 2), (5, 1)]) == (stored(), stored("m.w"))


@pytest.mark.parametrize("other", ["m w=1", "n v=1"])
def test_a_request_that_is_late_for_one_series_keeps_its_newest_value(post, stored, other):
    assert 204 == post("m v=1 @1", f"{other} @1").status
    assert 204 == post("m v=0 @-5000000", f"{other} @5000000").status
    assert 204 == post("m v=2 @2").status
    assert [(-5, 0), (0, 1), (1, 2)] == stored()


def test_the_order_of_tags_does_not_hide_a_collision(post, stored):
    assert [204, 204] == [post(line).status for line in ("m,a=x,b=y v=1 @1", "m,b=y,a=x v=2 @2")]
    assert [(0, 1), (1, 2)] == stored("m.x.y.v")


def test_a_refused_value_occupies_no_timestamp(post, stored):
    statuses = [post(line).status for line in ("m v=0,w=0 @-1", 'm v="wrong",w=1 @1', "m v=2 @2", "m w=2 @2")]
    assert ([204, 400, 204, 204], [(-1, 0), (0, 2)]) == (statuses, stored())
    assert [(-1, 0), (0, 1), (1, 2)] == stored("m.w")


def test_a_value_that_had_to_move_to_another_path_is_remembered(post, session, database):
    assert [204] * 3 == [post(line).status for line in ("m a=1 @1", "m,k=a v=1 @1", "m,k=a v=2 @2")]
    assert [(2,)] == list(session.query(f"SELECT count(v) FROM root.{database}.**"))


def test_a_refusal_tells_nothing_about_the_values_of_another_user(post, session, database):
    session.execute(f"CREATE USER {database}_stranger 'a secret'")
    login = {"Authorization": f"Token {database}_stranger:a secret"}
    assert 204 == post("m v=1 @1").status
    assert [403, 403] == [post(f"m v={guess} @2", headers=login).status for guess in (1, 2)]


def test_lines_without_a_time_get_consecutive_timestamps_within_a_request(post, stored):
    assert 204 == post("m v=1", "m w=1", "m v=2").status
    ((first, _),) = stored("m.w")
    assert [(first, 1), (first + 1, 2)] == stored()


@ROUTES
def test_single_lines_without_a_time_get_free_timestamps(post, stored, more, monkeypatch):
    monkeypatch.setattr("time.time_ns", lambda: T_NS + 5)
    assert 204 == post("m v=-1 @1000000").status
    assert 204 == post(f"m v=-2{more}").status
    with ThreadPoolExecutor(8) as threads:
        assert {204} == {answer.status for answer in threads.map(post, [f"m v={n}{more}" for n in range(60)])}
    assert [(0, -2), (1, -1)] == stored()[:2]
    assert list(range(-2, 60)) == sorted(value for _, value in stored())


@ROUTES
def test_concurrent_requests_that_collide_are_all_stored(post, stored, more):
    with ThreadPoolExecutor(8) as threads:
        for step in range(5):
            answers = threads.map(post, [f"m v={n}{more} @{step * 10**8 + n}" for n in range(1, 9)])
            assert {204} == {answer.status for answer in answers}
            values = [value for time, value in stored() if abs(time - 100 * step) < 10]
            assert (list(range(1, 9)), 8) == (sorted(values), values[-1])
