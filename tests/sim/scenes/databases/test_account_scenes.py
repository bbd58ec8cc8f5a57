"""A change of accounts takes effect at a node that lags (invariant 40), and what it costs to make sure of that."""

from random import Random
from unittest.mock import patch

import pytest

from iotdb_cluster.cluster.metagroup.confirmations import RENEW_AFTER_MS, Confirmations
from iotdb_cluster.errors import NoLeader, RequestError, StatusCode
from iotdb_cluster.pending import Pending
from iotdb_cluster.protocol.wire.idl import STRUCTS
from iotdb_cluster.server.requests.continuous.run import ContinuousQueryRun
from iotdb_cluster.server.requests.sessions import Login, Session
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.types.dialect import SQL, SqlDialect
from tests.sim.bugs.cluster.access_bugs import BUGS
from tests.sim.cluster.access import DATABASE, DEVICE, REQUESTS, SHUT_OUTS, WRITES
from tests.sim.cluster.access_scene import LAGS, AccessScene, play_grant, play_shut_out
from tests.sim.hunt import hunt

pytestmark = pytest.mark.slow

SUCCESS = StatusCode.SUCCESS_STATUS
Execute = STRUCTS["TSExecuteStatementReq"].make


def confirmations_in(scene, work):
    with patch.object(Confirmations, "_run", autospec=True, side_effect=Confirmations._run) as run:
        work()
    return run.call_count


def granted_scene():
    scene = AccessScene()
    scene.administer(scene.administrator.grant)
    return scene


@pytest.mark.parametrize("after_ms", [1, 5_001])
@pytest.mark.parametrize("shut_out", SHUT_OUTS)
@pytest.mark.parametrize("lag", LAGS)
def test_a_user_is_shut_out_at_a_follower_that_lags(lag, shut_out, after_ms):
    codes = play_shut_out(lag, shut_out, after_ms=after_ms)
    # Each kind of request has an ordinary session, which a new password leaves open, and then that of a gateway.
    assert [shut_out == "password", False] * len(REQUESTS) == [code == SUCCESS for code in codes]


@pytest.mark.parametrize("lag", ["frozen", "cut off"])
def test_a_user_is_shut_out_at_a_leader_that_was_deposed(lag):
    assert SUCCESS not in play_shut_out(lag, "drop", after_ms=1, lags_as_leader=True)


@pytest.mark.parametrize("lag", LAGS)
def test_a_new_grant_is_not_refused_at_a_node_that_lags(lag):
    assert {SUCCESS} == set(play_grant(lag))


@pytest.mark.parametrize(("bug", "fault_of"), BUGS, ids=[bug.name for bug, _ in BUGS])
def test_a_planted_bug_is_found(bug, fault_of):
    assert hunt(bug, fault_of).fault.startswith("40: ")


@pytest.mark.parametrize(
    ("method", "arguments"),
    [
        ("claimTagKeys", lambda session: (session, DATABASE, [], 0, False)),
        ("tagKeys", lambda session: (session, f"{DATABASE}.press", ["line"])),
        ("executeStatement", lambda session: (Execute(session, f"SELECT s FROM {DEVICE}", 1),)),
    ],
    ids=["whether a collector may write", "the tag keys of its lines", "a weak read"],
)
def test_other_refusals_are_confirmed_too(method, arguments):
    scene = AccessScene()
    visitor = scene.visitor()
    scene.do(lambda _: visitor.log_in())
    scene.do(lambda _: visitor.call("executeStatement", lambda at: (Execute(at, "SET CONSISTENCY LEVEL WEAK", 1),)))
    scene.lag("blocked")
    scene.administer(scene.administrator.grant)
    assert NoLeader.code == scene.do(lambda _: visitor.call(method, arguments)).status.statusType.code
    scene.heal()
    assert SUCCESS == scene.do(lambda _: visitor.call(method, arguments)).status.statusType.code


def test_a_continuous_query_that_began_with_old_rights_writes_nothing():
    scene = granted_scene()
    scene.sql("GRANT ALL ON root.** TO USER anna")
    identity = scene.newest_state().accounts.user("anna").identity
    anna = Session(2, Login("anna", identity, ""), "Z", CURRENT)
    compute, errors = ContinuousQueryRun.compute, []

    async def revoke_and_compute(run, windows):
        """The run has passed its first check, as it would on a node that lags."""
        await scene_task(scene.administrator.shut_out(scene.user))
        try:
            return await compute(run, windows)
        except RequestError as error:
            errors.append(error.message)
            raise

    def scene_task(coroutine):
        ended = Pending()
        scene.administrator.client.run(coroutine, lambda value, error: ended.resolve(value))
        return ended

    create = f"CREATE CQ sums BEGIN SELECT sum(s) INTO {DEVICE}(total) FROM {DEVICE} GROUP BY(1h) END"
    with patch.object(ContinuousQueryRun, "compute", revoke_and_compute):
        assert scene.attempt(create, scene.leader(), anna) is None
        scene.run_ms(20_000)
    assert "the user anna was dropped" in errors
    assert 0 == len(scene.sql(f"SHOW TIMESERIES {DEVICE}.total"))


def test_steady_writes_share_a_confirmation_and_an_idle_node_makes_none():
    scene = granted_scene()
    visitor = scene.visitor()
    scene.send_all([(visitor, "row")])

    def write_for_ten_renewals():
        for kind in list(WRITES) * 25:
            assert [SUCCESS] == scene.send_all([(visitor, kind)])
            scene.run_ms(RENEW_AFTER_MS // 10)

    idle = confirmations_in(scene, lambda: scene.run_ms(10 * RENEW_AFTER_MS))
    assert 0 == idle
    assert 9 <= confirmations_in(scene, write_for_ten_renewals) <= 12


def test_a_renewal_that_fails_does_not_delay_the_writes_before_the_confirmation_expires():
    scene = granted_scene()
    visitor = scene.visitor()
    scene.send_all([(visitor, "row")])
    scene.lag("blocked")
    scene.run_ms(RENEW_AFTER_MS)
    begun_us = scene.scheduler.now_us
    assert [[SUCCESS]] * 3 == [scene.send_all([(visitor, "row")]) for _ in range(3)]
    assert scene.scheduler.now_us - begun_us < 100_000
    scene.run_ms(3_000)
    assert [NoLeader.code] == scene.send_all([(visitor, "row")])


def test_refusals_that_arrive_together_share_their_confirmations():
    scene = AccessScene()
    pairs = [(scene.visitor(), "rows") for _ in range(30)]
    scene.send_all(pairs)
    codes = []
    assert confirmations_in(scene, lambda: codes.extend(scene.send_all(pairs))) <= 3
    assert {StatusCode.NO_PERMISSION_ERROR} == set(codes)


def root_at_lagging_node(scene):
    """A function that runs a statement in one session of root, and returns its code. Its first call logs in."""
    client = scene.connect_client("root", Random(0))
    client.keeps_session = True
    client.only_host, client.configuration = scene.lagging.host, {SQL: SqlDialect.CURRENT.on_wire}

    def code_of(text):
        answer = scene.do(lambda _: client.call_with_session("executeStatement", lambda at: (Execute(at, text, 1),)))
        return answer.status.statusType.code

    return code_of


def test_a_login_that_cannot_be_confirmed_allows_only_the_status_and_weak_reads():
    scene = granted_scene()
    scene.run_ms(1_000)
    scene.lag("cut off")
    code_of = root_at_lagging_node(scene)
    assert [SUCCESS, NoLeader.code] == [code_of("SHOW CLUSTER"), code_of("SHOW QUERIES")]
    assert [SUCCESS, SUCCESS] == [code_of("SET CONSISTENCY LEVEL WEAK"), code_of(f"SELECT s FROM {DEVICE}")]
    assert NoLeader.code == code_of("FLUSH")
    scene.heal()
    assert SUCCESS == code_of("FLUSH")


def test_an_open_session_of_root_stays_but_a_late_login_with_its_old_password_does_not():
    scene = granted_scene()
    insert = f"INSERT INTO {DEVICE}(time, s) VALUES (1, 1.5)"
    early, late = root_at_lagging_node(scene), root_at_lagging_node(scene)
    assert SUCCESS == early(insert)
    scene.lag("blocked")
    assert scene.attempt("ALTER USER root SET PASSWORD 'second'", scene.leader()) is None
    scene.run_ms(6_000)
    assert [SUCCESS, NoLeader.code] == [early(insert), late(insert)]
    scene.heal()
    assert [SUCCESS, StatusCode.NOT_LOGIN_ERROR] == [early(insert), late(insert)]
