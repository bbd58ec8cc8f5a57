"""Large requests work in steps, one at a time and outside of locks, so that small writes go on beside them."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.datagroup.planning import creation_steps
from iotdb_cluster.cluster.datagroup.planning.plans import Planner
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.protocol.rpc import connection
from iotdb_cluster.server.requests import databases, regions
from iotdb_cluster.server.requests.ingest import steps as ingest_steps
from iotdb_cluster.server.requests.statements.delete_targets import DeleteTargets
from iotdb_cluster.server.services.current import writes as current_writes
from iotdb_cluster.server.services.v2020 import tablets
from iotdb_cluster.system.budgets import admission
from tests.client.internal import internal
from tests.nodes.current_client import IDL as CURRENT
from tests.nodes.current_client import TEXT, current_session, packed
from tests.nodes.rig import code
from tests.nodes.writes.test_large_writes import insert_batch

T = 1_700_000_000_000
LARGE_TEXT = "x" * admission.SMALL_REQUEST_BYTES


@pytest.fixture
def client(node):
    with Session([node.client_address]) as session:
        yield session


@pytest.fixture
def steps(node, monkeypatch):
    """The number of plans in each call that a client's request makes, and "progress" for each new timeout."""
    events, leader = [], GroupClient.leader

    def counting(self, group, plans, *more, **options):
        if node.admission.ticket is not None:
            events.append(len(plans))
        return leader(self, group, plans, *more, **options)

    monkeypatch.setattr(GroupClient, "leader", counting)
    monkeypatch.setattr(GroupClient, "note_progress", lambda _: events.append("progress"))
    return events


def test_each_step_of_a_deletion_with_many_paths_restarts_its_timeout(client, new_name, steps, monkeypatch):
    monkeypatch.setattr(regions, "_PLANS_AT_ONCE", 2)
    device, names = f"{new_name()}.d", list("abcde")
    client.insert_row(device, T, names, [1.5] * 5)
    steps.clear()
    client.delete_data([f"{device}.{name}" for name in names], T)
    assert [2, "progress", 2, "progress", 1] == steps


def test_many_tag_keys_are_proposed_entry_by_entry(client, new_name, steps, monkeypatch):
    monkeypatch.setattr(databases, "_KEYS_OF_ENTRY", 2)
    database = new_name()
    answer = internal(client).claim_tag_keys(database, [(f"{database}.m{at}", ["k"]) for at in range(5)], 0)
    assert (5, [1, "progress", 1, "progress", 1]) == (len(answer.found), steps)


@pytest.mark.parametrize(("count", "expected"), [(1, [False]), (2, [True]), (3, [True, False])])
def test_only_a_full_entry_of_tag_keys_needs_the_permit_for_writing(
    node, client, new_name, monkeypatch, count, expected
):
    monkeypatch.setattr(databases, "_KEYS_OF_ENTRY", 2)
    database, has_permit, leader = new_name(), [], GroupClient.leader

    def noting(*arguments, **options):
        if node.admission.ticket is not None:
            has_permit.append(not node.admission.writing_permit.has_room(""))
        return leader(*arguments, **options)

    monkeypatch.setattr(GroupClient, "leader", noting)
    internal(client).claim_tag_keys(database, [(f"{database}.m{at}", ["k"]) for at in range(count)], 0)
    assert expected == has_permit


def test_only_a_large_write_needs_the_permit_for_planning(node, client, new_name, monkeypatch):
    device, has_permit, prepare = f"{new_name()}.d", [], Planner.prepare

    def noting(*arguments):
        if node.admission.ticket is not None:
            has_permit.append(not node.admission.planning_permit.has_room(""))
        return prepare(*arguments)

    client.insert_row(device, T, ["s"], ["first"])
    monkeypatch.setattr(Planner, "prepare", noting)
    client.insert_row(device, T, ["new"], ["small"])
    client.insert_row(device, T, ["s"], [LARGE_TEXT])
    assert [False, True] == has_permit


@pytest.mark.parametrize(("owner", "stage"), [(DeleteTargets, "_listed"), (DataGroupMember, "_propose_prepared")])
def test_only_a_deletion_that_walks_the_schema_needs_the_permit_for_planning(
    node, client, new_name, monkeypatch, owner, stage
):
    device, has_permit, original = f"{new_name()}.d", [], getattr(owner, stage)

    def noting(*arguments):
        if node.admission.ticket is not None:
            has_permit.append(not node.admission.planning_permit.has_room(""))
        return original(*arguments)

    client.insert_row(device, T, ["a", "s1", "t"], [1.5] * 3)
    monkeypatch.setattr(owner, stage, noting)
    for name in ("a", "s*"):
        client.execute(f"DELETE TIMESERIES {device}.{name}")
    assert [False, True] == has_permit


@pytest.mark.parametrize(("step_work", "least_steps"), [(20_000, 9), (200_000, 4)], ids=["divided", "whole"])
def test_only_one_request_at_a_time_proposes_many_new_series(node, new_name, monkeypatch, step_work, least_steps):
    monkeypatch.setattr(creation_steps, "STEP_WORK", step_work)
    monkeypatch.setattr(admission, "PLANNING_WAIT_MAX_S", 60)
    running, counts, propose = set(), [], DataGroupMember._propose_prepared

    async def counting(member, prepared, deadline):
        if prepared.budget is not None and sum(prepared.budget.work.values()):
            running.add(threading.get_ident())
            counts.append(len(running))
            assert not node.admission.planning_permit.has_room("")
        try:
            return await propose(member, prepared, deadline)
        finally:
            running.discard(threading.get_ident())

    def write(database):
        with Session([node.client_address]) as session:
            session.insert_rows([(f"{database}.d{number}", T, ["v"], [1.5]) for number in range(300)])

    monkeypatch.setattr(DataGroupMember, "_propose_prepared", counting)
    with ThreadPoolExecutor(4) as clients:
        list(clients.map(write, [new_name() for _ in range(4)]))
    assert (True, {1}) == (len(counts) >= least_steps, set(counts))


@pytest.mark.parametrize("is_old", [False, True])
@pytest.mark.parametrize(("rows", "length", "needs_permit"), [(10, 1, False), (3_000, 1, True), (1, 300_000, True)])
def test_only_steps_and_huge_writes_need_the_permit_for_writing(
    node, session, new_name, monkeypatch, is_old, rows, length, needs_permit
):
    monkeypatch.setattr(admission, "HUGE_REQUEST_BYTES", admission.SMALL_REQUEST_BYTES)
    for module in (ingest_steps, tablets) if length == 1 else ():
        monkeypatch.setattr(module, "STEP_COST", 1_000)
    has_permit, propose = set(), DataGroupMember._propose_prepared

    def noting(*arguments):
        if node.admission.ticket is not None:
            has_permit.add(not node.admission.writing_permit.has_room(""))
        return propose(*arguments)

    monkeypatch.setattr(DataGroupMember, "_propose_prepared", noting)
    tablet = f"{new_name()}.d", ["s"], [TEXT], list(range(T, T + rows)), packed(TEXT, b"x" * length) * rows
    with current_session(node) as current:
        assert 200 == (code(insert_batch(session, *tablet).status) if is_old else current.insert_tablet(*tablet).code)
    assert {needs_permit} == has_permit


@pytest.mark.parametrize(("rows", "needs_permit"), [(5, False), (6, True)])
def test_many_strings_are_converted_with_the_permit_for_writing(node, new_name, monkeypatch, rows, needs_permit):
    monkeypatch.setattr(current_writes, "_TEXTS_OF_A_STEP", 5)
    has_permit, convert = [], current_writes.blocks_of_texts

    def noting(*arguments, **options):
        has_permit.append(not node.admission.writing_permit.has_room(""))
        return convert(*arguments, **options)

    monkeypatch.setattr(current_writes, "blocks_of_texts", noting)
    request = CURRENT.TSInsertStringRecordsReq(
        0, [f"{new_name()}.d"] * rows, [["v"]] * rows, [["1.5"]] * rows, list(range(T, T + rows))
    )
    with current_session(node) as current:
        assert 200 == current.client.insertStringRecords(request).code
    assert [needs_permit] == has_permit


@pytest.mark.parametrize("advances", [False, True])
def test_a_step_waits_beyond_its_patience_only_while_the_one_before_it_advances(monkeypatch, advances):
    limits, now_s, noted = admission.Admission(), [0.0], []
    monkeypatch.setattr(admission, "time", SimpleNamespace(monotonic=lambda: now_s[0]))
    holder, waiter = admission.Ticket(limits, lambda: False), admission.Ticket(limits, lambda: False)

    def wait_for_ten_seconds(user, gives_up):
        while now_s[0] < 10 and not gives_up():
            now_s[0] += 1
            with holder.holding(limits.planning_permit) if advances else nullcontext():
                pass

    with holder.holding(limits.writing_permit):
        monkeypatch.setattr(limits.writing_permit, "take", wait_for_ten_seconds)
        with waiter.holding(limits.writing_permit, lambda: noted.append(now_s[0])):
            assert ((10, [*range(1, 10)]) if advances else (3, [])) == (now_s[0], noted)


def test_a_stuck_step_delays_the_steps_of_others_only_once(monkeypatch):
    limits, now_s = admission.Admission(), [0.0]
    monkeypatch.setattr(admission, "time", SimpleNamespace(monotonic=lambda: now_s[0]))
    stuck, other = admission.Ticket(limits, lambda: False), admission.Ticket(limits, lambda: False)

    def wait(user, gives_up):
        while not gives_up():
            now_s[0] += 1

    with stuck.holding(limits.writing_permit):
        monkeypatch.setattr(limits.writing_permit, "take", wait)
        for _ in range(5):
            with other.holding(limits.writing_permit), other.holding(limits.planning_permit):
                assert 3 == now_s[0]


def test_a_large_write_goes_on_if_the_permit_stays_taken(node, client, new_name, monkeypatch):
    monkeypatch.setattr(admission, "PLANNING_WAIT_MAX_S", 0.01)
    device, permits = f"{new_name()}.d", node.admission.planning_permit
    taken = permits.try_take("")
    try:
        client.insert_row(device, T, ["s"], [LARGE_TEXT])
    finally:
        permits.free(taken)
    assert [(1,)] == [tuple(row) for row in client.query(f"SELECT count(s) FROM {device}")]


def test_only_a_large_write_shortens_the_switch_interval(client, new_name, monkeypatch):
    entered = []

    class NotedInterval(nullcontext):
        def __enter__(self):
            entered.append(True)

    monkeypatch.setattr(connection, "SHORT_INTERVAL", NotedInterval())
    device = f"{new_name()}.d"
    client.insert_row(device, T, ["s"], ["small"])
    assert not entered
    client.insert_row(device, T, ["s"], [LARGE_TEXT])
    assert entered
