"""Times to live over whole nodes: told to the meta log, carried out by entries, the same at every node."""

import time

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import StatusError
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.types.plans import DeleteStorageGroupPlan, ExpirePlan, InsertPlan, SetStorageGroupPlan, SetTtlPlan
from iotdb_cluster.types.schema import DataType
from tests.nodes.rig import CLUSTER, code, members_of, one_node, read, running, said, stock, wait_for

HOUR_MS = 3_600_000


def execute(node, plan):
    with stock("TSMetaService", node.meta_address) as client:
        return client.executeNonQueryPlan(CLUSTER.ExecutNonQueryReq(planBytes=encode_plan(plan), header=None))


def row(database, at):
    return InsertPlan(at, f"{database}.d", ("s",), ("1",))


def test_what_has_expired_is_gone_at_every_node(trio, new_name):
    database = new_name()
    for at in (100, 200, 300):
        assert 200 == code(execute(trio[0], row(database, at)))
    assert 200 == code(execute(trio[1], ExpirePlan(database, 200)))
    for node in members_of(trio, trio[0].header_of(database))[:2]:
        assert [(300, 1)] == read(node, f"{database}.d.s", DataType.INT64)
        number, message = said(execute(node, row(database, 150)))
        assert 305 == number
        assert f"{database} does not take points that have expired" in message


def test_a_time_to_live_counts_before_the_first_row_and_refusals_name_it(trio, new_name):
    database = new_name()
    with Session([trio[0].client_address]) as session:
        session.execute(f"SET STORAGE GROUP TO {database}")
        session.execute(f"SET TTL TO {database} 30d")
        with pytest.raises(
            StatusError, match=f"{database} keeps points for 30 days only .*'UNSET TTL TO {database}'"
        ) as refused:
            session.execute(f"INSERT INTO {database}.d(time, s) VALUES(1, 1)")
        assert 305 == refused.value.number


def test_each_row_of_a_tablet_that_has_expired_is_refused_with_its_code(trio, new_name):
    database = new_name()
    now = time.time_ns() // 1_000_000
    with Session([trio[0].client_address]) as session:
        session.execute(f"SET STORAGE GROUP TO {database}")
        session.execute(f"SET TTL TO {database} 1h")
        with pytest.raises(
            StatusError, match=f"1 row was not written: {database} keeps points for 1 hour only"
        ) as refused:
            session.insert_tablet(f"{database}.d", ["s"], ["INT32"], [7, now], [[1, 2]])
        assert 305 == refused.value.number
        assert [(now, 2)] == list(session.query(f"SELECT s FROM {database}.d"))


def test_a_time_to_live_needs_its_database_and_an_expiry_makes_none(trio, new_name):
    database = new_name()
    assert 303 == code(execute(trio[0], SetTtlPlan(database, HOUR_MS)))
    assert 312 == code(execute(trio[0], ExpirePlan(database, 1)))
    assert 200 == code(execute(trio[0], SetStorageGroupPlan(database)))
    assert 200 == code(execute(trio[1], SetTtlPlan(database, HOUR_MS)))
    assert 200 == code(execute(trio[2], SetTtlPlan(database, None)))
    assert 200 == code(execute(trio[2], DeleteStorageGroupPlan(database)))
    assert 303 == code(execute(trio[0], SetTtlPlan(database, None)))


def test_the_leader_of_a_group_lets_things_expire_by_itself(tmp_path):
    with one_node(tmp_path, ttl_check_interval_ms=20) as node:
        now = time.time_ns() // 1_000_000
        for at in (now - 2 * HOUR_MS, now + HOUR_MS):
            assert 200 == code(execute(node, row("root.a", at)))
        assert 2 == len(read(node, "root.a.d.s", DataType.INT64))
        assert 200 == code(execute(node, SetTtlPlan("root.a", HOUR_MS)))
        wait_for(
            lambda: [(now + HOUR_MS, 1)] == read(node, "root.a.d.s", DataType.INT64), "what is too old has expired"
        )


def test_the_most_specific_time_to_live_applies_to_a_device(tmp_path):
    devices = ["root.a", "root.a.x", "root.a.x.y", "root.a.x.z", "root.a.k", "root.b.d"]
    now = time.time_ns() // 1_000_000

    def counts(session):
        return [len(list(session.query(f"SELECT s FROM {device}"))) for device in devices]

    def insert(session, device, hours):
        session.insert_tablet(device, ["s"], ["INT32"], [now - age * HOUR_MS for age in hours], [list(hours)])

    with one_node(tmp_path) as node, Session([node.client_address], dialect="current") as session:
        for device in devices:
            insert(session, device, (0, 2, 4, 6))
        session.execute("SET TTL TO root.a.x 1h")
        assert [4, 1, 4, 4, 4, 4] == counts(session)
        session.execute("SET TTL TO root.a.x.z INF")
        session.execute("SET TTL TO root.a.x.** 3h")
        assert [4, 1, 2, 4, 4, 4] == counts(session)
        session.execute("SET TTL TO root.** 5h")
        assert [3, 1, 2, 4, 3, 3] == counts(session)
        session.execute("FLUSH")
    with running([node]), Session([node.client_address], dialect="current") as session:
        rules = [("root.**", 5), ("root.a.x", 1), ("root.a.x.**", 3), ("root.a.x.z", None)]
        shown = [(path, str(hours * HOUR_MS) if hours else "INF") for path, hours in rules]
        assert shown == list(session.query("SHOW ALL TTL"))
        assert shown[2:] == list(session.query("SHOW TTL ON root.a.x.**"))
        assert [str(3 * HOUR_MS), "INF"] == [row[-1] for row in session.query("SHOW DEVICES root.a.x.*")]
        with pytest.raises(StatusError, match="1 row was not written.*SHOW ALL TTL"):
            insert(session, "root.a.x.y", (4, 1))
        with pytest.raises(StatusError, match="expired"):
            session.insert_row("root.a.x", now - 2 * HOUR_MS, ["s"], [1])
        with pytest.raises(StatusError, match=r"root.\*\* keeps points for 5 hours"):
            insert(session, "root.b.d", (7,))
        insert(session, "root.a.x.z", (100,))
        session.execute("UNSET TTL FROM root.a.x.**")
        insert(session, "root.a.x.y", (4,))
        assert [3, 1, 4, 5, 3, 3] == counts(session)
        session.execute("DROP DATABASE root.a")
        assert shown[:1] == list(session.query("SHOW ALL TTL"))
        for path, reason in (("root.*.d", "only wildcard"), ("root.b.d*", "only wildcard"), ("root.c", "use root.c.")):
            with pytest.raises(StatusError, match=reason):
                session.execute(f"SET TTL TO {path} 1h")


def test_the_points_of_a_pattern_expire_as_time_passes(tmp_path):
    with one_node(tmp_path, ttl_check_interval_ms=20) as node, Session([node.client_address]) as session:
        for device in ("short.d", "long.d"):
            session.insert_row(f"root.a.{device}", time.time_ns() // 1_000_000, ["s"], [1])
        session.execute("SET TTL TO root.a.short.** 1000ms")
        wait_for(
            lambda: [(0, 1)] == list(session.query("SELECT count(s) FROM root.a.short.d, root.a.long.d")), "expiry"
        )


def test_a_time_to_live_that_would_have_no_effect_is_refused(tmp_path):
    with one_node(tmp_path) as node, Session([node.client_address], dialect="current") as session:
        session.insert_row("root.a.hall.press", time.time_ns() // 1_000_000, ["s"], [1])
        session.execute("SET TTL TO root.a.hall.** 1d")
        session.execute("SET TTL TO root.a.later 1d")
        for text, reason in (
            ("SET TTL TO root.a.hall INF", r"not a device.*root\.a\.hall\.\*\*"),
            ("SET TTL TO root.a.hall.press.s INF", "not a device"),
            ("UNSET TTL TO root.a.hall", "no TTL of its own"),
            ("UNSET TTL TO root.a.hall.press", "no TTL of its own"),
        ):
            with pytest.raises(StatusError, match=reason):
                session.execute(text)
        assert ["root.a.hall.**", "root.a.later"] == [row[0] for row in session.query("SHOW ALL TTL")]


def test_a_setup_script_may_unset_the_default_time_to_live_although_there_is_none(tmp_path):
    with one_node(tmp_path) as node, Session([node.client_address], dialect="current") as session:
        session.execute("UNSET TTL FROM root.**")
        session.execute("CREATE DATABASE root.a WITH TTL=86400000ms")
        session.execute("UNSET TTL FROM root.**")
        assert [("root.a", "86400000")] == list(session.query("SHOW ALL TTL"))


def test_a_pattern_means_the_same_before_its_database_exists(tmp_path):
    with one_node(tmp_path) as node, Session([node.client_address], dialect="current") as session:
        session.execute("SET TTL TO root.a.** INF")
        session.insert_row("root.a", 1, ["s"], [1])
        session.execute("SET TTL TO root.** 1d")
        assert [(1, 1)] == list(session.query("SELECT s FROM root.a"))
