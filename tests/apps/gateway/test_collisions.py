"""The gateway never drops a value of line protocol behind a success, within a request or between two."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from iotdb_cluster.apps.gateway.influx import calls
from iotdb_cluster.apps.line_protocol.joined_bodies import Body
from tests.apps.gateway.test_refused_writes import listed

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


def test_a_request_keeps_its_latest_value_and_everything_else(post, stored, session):
    for _ in range(2):
        answer = post("m v=1,w=7 @1", "m v=3 @3", "m v=2 @2", "m v=4 @1000000")
        assert 400 == answer.status
        assert answer.json["error"].startswith("partial write") and answer.json["error"].endswith("dropped=2")
        assert "line 1: field 'v': it collides with" in answer.json["error"]
        assert "--precision ns" in answer.json["error"]
        assert ([(0, 3), (1, 4)], [(0, 7)]) == (stored(), stored("m.w"))
    assert "collides with the value of line 2" in str(listed(session))


@pytest.mark.parametrize(
    ("lines", "status", "value"),
    [
        (["m v=1 @5", "m v=2 @5"], 204, 2),
        (["m v=1 @5", "m v=1i @6"], 204, 1),
        (["m v=1 @5", "m w=2 @6"], 204, 1),
        (["m v=1 @5", "m v=2 @5", "m v=2 @6"], 204, 2),
        (["m v=1 @0", "m v=2 @1"], 400, 2),
        (["m v=1 @5", 'm v="wrong type" @6'], 400, 1),
    ],
)
def test_only_different_values_at_different_times_collide(post, stored, lines, status, value):
    assert 204 == post("m v=0 @-1").status
    assert (status, [(-1, 0), (0, value)]) == (post(*lines).status, stored())


# A single line of numbers is prepared after some requests, and a string makes it a batch.
ROUTES = pytest.mark.parametrize("more", ["", ',note="a"'])


@ROUTES
def test_a_later_request_is_refused_instead_of_replacing_an_acknowledged_value(post, stored, more):
    for step in range(4):
        start = step * 10**6
        offsets_and_values = [(0, 1), (1, 2), (0, 1), (2, 1), (2, 3), (3, 4)]
        answers = [post(f"m v={value}{more} @{start + offset}") for offset, value in offsets_and_values]
        assert [204, 400, 204, 204, 204, 400] == [answer.status for answer in answers]
        assert "a value of an earlier request" in answers[1].json["error"]
    assert [(step, 3) for step in range(4)] == stored()


@ROUTES
def test_a_time_without_finer_digits_always_replaces(post, stored, more):
    for value, offset in enumerate([7, 0, 0, 0]):
        assert 204 == post(f"m v={value}{more} @{offset}").status
    assert [(0, 3)] == stored()


def test_the_latest_value_outlasts_other_fields_and_late_rows(post, stored):
    assert [204] * 3 == [post(line).status for line in ("m v=1 @1", "m w=1 @5000000", "m v=0 @-5000000")]
    assert 400 == post("m v=2,w=2 @2").status
    assert ([(-5, 0), (0, 1)], [(0, 2), (5, 1)]) == (stored(), stored("m.w"))


@pytest.mark.parametrize("other", ["m w=1", "n v=1"])
def test_a_request_that_is_late_for_one_series_keeps_its_newest_value(post, stored, other):
    assert 204 == post("m v=1 @1", f"{other} @1").status
    assert 204 == post("m v=0 @-5000000", f"{other} @5000000").status
    assert 400 == post("m v=2 @2").status
    assert [(-5, 0), (0, 1)] == stored()


def test_the_order_of_tags_does_not_hide_a_collision(post):
    assert [204, 400] == [post(line).status for line in ("m,a=1,b=2 v=1 @1", "m,b=2,a=1 v=2 @2")]


def test_a_refused_value_blocks_no_later_one(post, stored):
    statuses = [post(line).status for line in ("m v=0,w=0 @-1", 'm v="wrong",w=1 @1', "m v=2 @2", "m w=2 @2")]
    assert ([204, 400, 204, 400], [(-1, 0), (0, 2)]) == (statuses, stored())


def test_a_value_that_had_to_move_to_another_path_is_remembered(post):
    assert [204, 204, 400] == [post(line).status for line in ("m a=1 @1", "m,k=a v=1 @1", "m,k=a v=2 @2")]


def test_a_refusal_tells_nothing_about_the_values_of_another_user(post, session, database):
    session.execute(f"CREATE USER {database}_stranger 'a secret'")
    login = {"Authorization": f"Token {database}_stranger:a secret"}
    assert 204 == post("m v=1 @1").status
    assert [403, 403] == [post(f"m v={guess} @2", headers=login).status for guess in (1, 2)]


def test_lines_without_a_time_collide_within_a_request(post, stored):
    answer = post("m v=1", "m w=1", "m v=2")
    assert "dropped=1" in answer.json["error"] and "give each line its own timestamp" in answer.json["error"]
    assert [2] == [value for _, value in stored()]


@ROUTES
def test_single_lines_without_a_time_get_free_timestamps(post, stored, more, monkeypatch):
    monkeypatch.setattr("time.time_ns", lambda: T_NS + 5)
    monkeypatch.setattr(calls, "Body", lambda data, _: Body(data, T_NS + 5))
    assert 204 == post("m v=-1 @1000000").status
    assert 204 == post(f"m v=-2{more}").status
    with ThreadPoolExecutor(8) as threads:
        assert {204} == {answer.status for answer in threads.map(post, [f"m v={n}{more}" for n in range(60)])}
    assert [(0, -2), (1, -1)] == stored()[:2]
    assert list(range(-2, 60)) == sorted(value for _, value in stored())


@ROUTES
def test_of_concurrent_requests_that_collide_only_one_succeeds(post, stored, more):
    with ThreadPoolExecutor(8) as threads:
        for step in range(5):
            answers = list(threads.map(post, [f"m v={n}{more} @{step * 10**6 + n}" for n in range(1, 9)]))
            (winner,) = [n for n, answer in enumerate(answers, 1) if answer.status == 204]
            assert (step, winner) == stored()[-1]
