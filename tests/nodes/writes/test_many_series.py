"""Many new series are created in steps, and within the limits on their memory and on the number of databases."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.datagroup.planning import creation_steps, series_limit
from iotdb_cluster.errors import RequestError, RowsRefused
from iotdb_cluster.server.requests.ingest import steps
from iotdb_cluster.types.helpers.sizes import MIB
from tests.nodes.rig import code, logged_in, one_node

T = 1_700_000_000_000
STEP_BYTES = 50_000
LEVELS = ".a" * 40

REQUESTS = {
    "deep devices": lambda path: [(f"{path}.d{number}{LEVELS}", T, ["v"], [1.5]) for number in range(100)],
    "flat devices": lambda path: [(f"{path}.d{number}", T, ["v"], [1.5]) for number in range(3_000)],
    "different devices": lambda path: [(f"{path}.d{number}", T, [f"v{number}"], [1.5]) for number in range(600)],
    "one wide device": lambda path: [(f"{path}.d", T, [f"v{number}" for number in range(7_000)], [1.5] * 7_000)],
}


@pytest.fixture(autouse=True)
def small_steps(monkeypatch):
    monkeypatch.setattr(creation_steps, "STEP_WORK", STEP_BYTES)
    monkeypatch.setattr(series_limit, "OVERDRAFT_BYTES", STEP_BYTES)


@pytest.fixture
def small_node(tmp_path):
    with one_node(tmp_path, series_memory_limit_mb=1, database_max_count=4) as node:
        yield node


def series_bytes(node):
    return node.report().series.size_bytes


def refusals(node, rows):
    with Session([node.client_address]) as session:
        try:
            session.insert_rows(rows)
        except RowsRefused as refusal:
            return {row: error.message for row, error in refusal.errors.items()}
        except RequestError as refusal:
            return dict.fromkeys(range(len(rows)), refusal.message)
    return {}


def column(node, sql):
    with Session([node.client_address]) as session:
        return [row[0] for row in session.query(sql)]


@pytest.mark.parametrize("name", REQUESTS)
def test_no_proposal_adds_more_than_a_step_to_the_schema(node, new_name, monkeypatch, name):
    growths, propose = [], DataGroupMember._propose_prepared

    async def measured(member, prepared, deadline):
        before = member.store.schema.series_bytes
        outcomes = await propose(member, prepared, deadline)
        growths.append(member.store.schema.series_bytes - before)
        return outcomes

    monkeypatch.setattr(DataGroupMember, "_propose_prepared", measured)
    rows = REQUESTS[name](database := new_name())
    assert {} == refusals(node, rows)
    assert sum(growths) > MIB
    assert max(growths) < 2.5 * STEP_BYTES  # The wide device's older series get creation numbers.
    assert [sum(len(names) for _, _, names, _ in rows)] == column(node, f"COUNT TIMESERIES {database}.**")
    with Session([node.client_address]) as session:
        assert {1} == set(next(iter(session.query(f"SELECT count(**) FROM {database}"))))


@pytest.mark.parametrize("name", ["deep devices", pytest.param("one wide device", marks=pytest.mark.long)])
def test_four_requests_at_once_stay_within_the_limit(small_node, name):
    requests = [REQUESTS[name](f"root.a.p{number}") for number in range(4)]
    with ThreadPoolExecutor(4) as pool:
        refused = [text for each in pool.map(refusals, [small_node] * 4, requests) for text in each.values()]
    assert refused
    assert [] == [text for text in refused if "too many series" not in text]
    assert series_bytes(small_node) < MIB + 5 * STEP_BYTES


def test_a_device_that_is_far_too_large_is_refused_although_memory_is_left(small_node):
    rows = [*REQUESTS["one wide device"]("root.a"), ("root.a.small", T, ["v"], [1.5])]
    assert [0] == list(refusals(small_node, rows))
    assert [1] == column(small_node, "COUNT TIMESERIES root.a.**")


def test_the_copies_of_a_shared_template_count(small_node):
    names = [f"v{number}" for number in range(500)]
    assert {} == refusals(small_node, [(f"root.a.d{number}", T, names, [1.5] * 500) for number in range(50)])
    assert refusals(small_node, [(f"root.a.d{number}", T, [f"own{number}"], [1.5]) for number in range(50)])
    assert series_bytes(small_node) < MIB + STEP_BYTES


@pytest.mark.parametrize("step_cost", [steps.STEP_COST, 40])
def test_a_request_for_too_many_databases_creates_none_and_writes_its_other_rows(small_node, monkeypatch, step_cost):
    monkeypatch.setattr(steps, "STEP_COST", step_cost)
    rows = [(f"root.d{number}.x", T, ["v"], [1.5]) for number in range(5)]
    assert {} == refusals(small_node, rows[:1])
    refused = refusals(small_node, rows)
    assert [1, 2, 3, 4] == list(refused)
    assert "exceed database_max_count (4)" in refused[1]
    assert ["root.d0"] == column(small_node, "SHOW DATABASES")

    assert {} == refusals(small_node, rows[:4])
    with Session([small_node.client_address]) as session, logged_in(small_node) as old:
        for sql in ("CREATE DATABASE root.more", "CREATE TIMESERIES root.more.d.s INT32"):
            with pytest.raises(RequestError, match="too many databases"):
                session.execute(sql)
        assert "too many databases" in str(old.insert("root.more.d", T, s="1"))
        assert "too many databases" in str(old.set_storage_group("root.more"))
        assert 200 == code(old.set_storage_group("root.d1"))
    assert 4 == len(column(small_node, "SHOW DATABASES"))


def test_long_names_are_created_in_steps_although_another_device_has_them(node, new_name, monkeypatch):
    names, database = [f"v{number}".ljust(1_000, "x") for number in range(STEP_BYTES // 1_000)], new_name()
    assert {} == refusals(node, [(f"{database}.first", T, names, [1.5] * len(names))])
    steps, create = [], DataGroupMember._create_series

    def counted(member, step, deadline):
        steps.append(step)
        return create(member, step, deadline)

    monkeypatch.setattr(DataGroupMember, "_create_series", counted)
    assert {} == refusals(node, [(f"{database}.first.second", T, names, [1.5] * len(names))])
    assert len(steps) >= 4
    assert [2 * len(names)] == column(node, f"COUNT TIMESERIES {database}.**")
