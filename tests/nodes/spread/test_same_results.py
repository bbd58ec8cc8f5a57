"""A spread database answers as any other one: at each node, before ALTER, while buckets move, and afterwards."""

import threading
from contextlib import ExitStack
from dataclasses import replace
from itertools import count

import numpy as np
import pytest

from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from iotdb_cluster.cluster.controllers.continuous import controller as continuous_queries
from iotdb_cluster.errors import RequestError, SlotMoving
from iotdb_cluster.pending import drive
from iotdb_cluster.protocol.payloads.moves import in_slots
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.protocol.payloads.scalars import encode_value
from iotdb_cluster.protocol.payloads.schemas import decode_schemas
from iotdb_cluster.server.query.fragments.service import Fragments
from iotdb_cluster.server.query.remote.calls import SeriesRequest
from iotdb_cluster.server.query.remote.listing_bytes import encode_listing
from iotdb_cluster.server.query.scan import devices, listings, routes, series_runs
from iotdb_cluster.server.requests.writes import row_plan
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listing
from iotdb_cluster.topology.hashing import slot_of
from iotdb_cluster.topology.moves import MoveStep
from iotdb_cluster.types.filters import Compare, CompareOp, FilterKind, Scalar, ValueClass
from iotdb_cluster.types.schema import DataType
from tests.nodes import rig
from tests.nodes.asking import ask, becomes
from tests.nodes.rig import CALM, CLUSTER, IDL, code, new_nodes, refused, running, stock, struct_of, wait_for

pytestmark = pytest.mark.slow

INT64 = DataType.INT64
DEVICES = [*(f"d{number}" for number in range(9)), "hall", *(f"hall.m{number}" for number in range(6)), "hall-2.m"]
"""`hall` is a device and an inner node."""

QUESTIONS = [
    "SELECT * FROM {}.**",
    "SELECT a FROM {}.d3",
    "SELECT * FROM {}.hall",
    "SELECT b FROM {}.* SLIMIT 3 SOFFSET 2",
    "SELECT a FROM {0}.d1 WHERE {0}.hall.m2.a > 0",
    "SELECT count(a), sum(b) FROM {}.** GROUP BY LEVEL=1",
    "SELECT max_value(a) FROM {}.** GROUP BY ([0, 4), 2ms) ALIGN BY DEVICE",
    "SELECT * FROM {}.** ALIGN BY DEVICE",
    "SELECT LAST * FROM {}.**",
    "SELECT LAST * FROM {}.d4",
    "SHOW TIMESERIES {}.**",
    "SHOW TIMESERIES {}.** LIMIT 5 OFFSET 7",
    "SHOW TIMESERIES {}.d2.*",
    "SHOW TIMESERIES {}.** WHERE TAGS(unit) = 'bar'",
    "SHOW DEVICES {}.**",
    "SHOW DEVICES {}.** LIMIT 4 OFFSET 8",
    "SHOW CHILD PATHS {}",
    "SHOW CHILD NODES {}.hall",
    "COUNT TIMESERIES {}.**",
    "COUNT TIMESERIES {}.** GROUP BY LEVEL=2",
    "COUNT DEVICES {}.**",
    "COUNT NODES {}.** LEVEL=2",
]


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    """Three nodes with one replica, so that each query needs two other nodes."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(continuous_queries, "CHECK_MS", 20)
        patch.setattr(continuous_queries, "GRACE_MS", 40)
        with running(new_nodes(tmp_path_factory.mktemp("spread"), 3, replica_num=1, **CALM)) as started:
            yield started


@pytest.fixture(scope="module")
def sessions(nodes):
    with ExitStack() as stack:
        yield [stack.enter_context(Session([node.client_address], dialect="current")) for node in nodes]


@pytest.fixture
def old(nodes):
    with Session([nodes[0].client_address], dialect="2020") as session:
        yield session


@pytest.fixture(scope="module")
def db(sessions):
    """A spread database that no test changes."""
    return filled(sessions[0], "root.fixed", 3)


def filled(session, db, groups):
    """The devices are created in the order of their paths, which is the only one that a spread database knows."""
    session.execute(f"CREATE DATABASE {db} WITH DATA_REGION_GROUP_NUM={groups}")
    for at, device in enumerate(DEVICES):
        session.execute(f"INSERT INTO {path_of(db, device)}(time, a, b) VALUES (1, {at}, 1), (3, -{at}, 2)")
    for device in ("d1", "d5", "hall.m0"):
        session.execute(f"ALTER TIMESERIES {db}.{device}.a ADD TAGS unit=bar")
    return db


def path_of(db, device):
    return f"{db}.{device}".replace("hall-2", "`hall-2`")


def rows(session, text):
    return [tuple(row) for row in session.query(text)]


def answers(session, db, questions=QUESTIONS):
    def answer(text):
        result = session.query(text)
        return repr((result.columns, [tuple(row) for row in result])).replace(db, "root.db")

    found = {text: answer(text.format(db)) for text in questions}
    return found | {"scan": scanned(session, db)} if questions is QUESTIONS else found


def scanned(session, db):
    found = []
    for block in session.scan(f"{db}.**", ["a"]):
        (column,) = block.columns.values()
        devices = np.repeat([path.removeprefix(db) for path in block.devices], block.counts)
        found += zip(devices.tolist(), block.times.tolist(), column.values.tolist(), strict=True)
    return sorted(found)


def parts(node):
    return node._process._node.parts().node


def table(nodes):
    return parts(nodes[0]).cluster.ready_table()


def group_of(nodes, db, device):
    return table(nodes).region_of(db, device).group


def has_settled(nodes, db, groups):
    return len(table(nodes).regions_of(db)) == groups and not nodes[0].report().change


@pytest.mark.long
def test_answers_are_the_same_before_during_and_after_moves(nodes, sessions, db):
    moved = filled(sessions[0], "root.moved", 1)
    expected = answers(sessions[0], moved)
    for session in sessions:
        assert expected == answers(session, db)
    for groups in (3, 2):
        sessions[0].execute(f"ALTER DATABASE {moved} WITH DATA_REGION_GROUP_NUM={groups}")
        turns = count()

        def is_over(groups=groups, turns=turns):
            was_over = has_settled(nodes, moved, groups)
            assert expected == answers(sessions[next(turns) % 3], moved)
            return was_over

        wait_for(is_over, "the buckets have moved")


def test_the_dialect_of_2020_sorts_by_device_and_then_by_creation(old, db):
    expected = [f"{db}.{device}.{name}" for device in DEVICES for name in "ab"]
    assert expected == [name.replace("`", "") for name in old.query(f"SELECT * FROM {db}").columns]
    assert expected == [row[0].replace("`", "") for row in rows(old, f"SHOW TIMESERIES {db}")]
    assert expected[3:7] == [row[0] for row in rows(old, f"SHOW TIMESERIES {db} LIMIT 4 OFFSET 3")]
    assert [(len(expected),)] == rows(old, f"COUNT TIMESERIES {db}")


def test_pages_of_a_long_listing_fit_together(sessions, db, monkeypatch):
    monkeypatch.setattr(listings, "HASH_ORDER_MAX", 4)
    monkeypatch.setattr(series_runs, "FEW_SERIES", 5)
    monkeypatch.setattr(series_runs, "BATCH_SERIES", 5)
    expected = [f"{path_of(db, device)}.{name}" for device in DEVICES for name in "ab"]
    for session in sessions:
        pages = [rows(session, f"SHOW TIMESERIES {db}.** LIMIT 3 OFFSET {at}") for at in range(0, len(expected), 3)]
        assert expected == [row[0] for page in pages for row in page]
        assert expected == [row[1] for row in rows(session, f"SELECT LAST * FROM {db}.**")]


def test_a_group_refuses_a_reader_that_does_not_know_its_buckets(nodes, db):
    header = nodes[0].header_of(db)
    home = next(node for node in nodes if node.node == header)
    own = next(region.slots for region in table(nodes).regions_of(db) if region.group == header.identifier)
    known = table(nodes).slot_map.slot_count
    listing = encode_listing(Listing(db, True, Kind.SERIES))

    def is_refused(slots, slot_count, listing=None):
        request = IDL.FindSeriesRequest(struct_of(header), [db], "strong", 10_000, list(slots), listing, slot_count)
        with stock("DataExtension", home.data_address) as data:
            return bool(data.findSeries(request).is_moving)

    assert is_refused([slot_of(db)], None)
    assert is_refused([slot_of(db)], None, listing)
    assert not is_refused([slot_of(db), *own], known)  # Another database may have this slot.
    assert not is_refused(own, known, listing)
    assert is_refused(own[1:], known, listing)


@pytest.mark.parametrize("question", ["SELECT count(a) FROM {}.**", "COUNT TIMESERIES {}.**"])
def test_a_node_that_is_behind_never_answers_with_a_part(nodes, sessions, db, question, monkeypatch):
    expected = answers(sessions[0], db, [question])
    state = parts(nodes[0]).cluster.state
    slot_map = replace(state.slot_map, spread=state.slot_map.spread[: state.slot_map.spread.index(db)])
    before = replace(state.table, slot_map=slot_map, owners=state.table.owners[: slot_map.slot_count])
    behind, new_routes, uses = replace(state, roster=replace(state.roster, table=before)), routes.Routes, []

    def routes_at_first_old(state, *arguments):
        uses.append(state)
        return new_routes(behind if len(uses) <= 4 else state, *arguments)

    for node in nodes:
        monkeypatch.setattr(parts(node).caches.of(routes.RouteCache), "get", lambda lookup: None)
    monkeypatch.setattr(routes, "Routes", routes_at_first_old)
    for session in sessions:
        uses.clear()
        assert expected == answers(session, db, [question])


def test_a_listing_ends_if_buckets_arrive_while_it_is_read(nodes, db, monkeypatch):
    node = parts(nodes[0])
    member = node.groups.serving(node.context.me.identifier)
    foreign = next(region for region in table(nodes).regions_of(db) if region.group != member.group)
    context = Fragments(node)._context(SeriesRequest(member.group, "strong", 10_000, (), ()))
    listing, held = Listing(db, True, Kind.SERIES), member.slots.states.held(db)
    found = drive(listings.held_rows(member, db, listing, held, context), node.context.clock)
    next(found)
    monkeypatch.setattr(member.slots, "states", member.slots.states.after(MoveStep.INSTALL, 999, foreign.slots)[0])
    with pytest.raises(SlotMoving):
        next(found)


def test_a_query_goes_on_if_a_slot_moves_during_a_read(nodes, db, monkeypatch):
    read, moves = devices.read_page, [SlotMoving("it has left")]

    def read_after_a_move(*arguments):
        if moves:
            raise moves.pop()
        return read(*arguments)

    monkeypatch.setattr(devices, "read_page", read_after_a_move)
    with rig.logged_in(nodes[0]) as plain:
        answer = ask(plain, f"SELECT * FROM {db}")
    assert (200, 2, []) == (answer.code, len(answer.rows), moves)


@pytest.mark.parametrize(
    ("call", "question"),
    [
        ("find_series", "SHOW DEVICES {}.**"),
        ("find_series", "SELECT a FROM {}.**"),
        ("scan_devices", "SELECT a FROM {}.**"),
        ("scan_devices", "SELECT avg(a) FROM {}.**"),
        ("last_points", "SELECT LAST a FROM {}.**"),
    ],
)
def test_groups_are_asked_at_the_same_time(sessions, db, call, question, monkeypatch):
    both, answer = threading.Barrier(2, timeout=20), getattr(Fragments, call)

    async def answer_together(self, request):
        both.wait()
        return await answer(self, request)

    monkeypatch.setattr(Fragments, call, answer_together)
    assert rows(sessions[0], question.format(db))
    assert not both.broken


def test_a_read_of_one_device_asks_only_its_group(nodes, sessions, old, db, monkeypatch):
    asked, find = set(), Fragments.find_series

    async def noted(self, request):
        asked.add(request.group)
        return await find(self, request)

    monkeypatch.setattr(Fragments, "find_series", noted)
    device = next(f"{db}.{name}" for name in DEVICES if group_of(nodes, db, f"{db}.{name}") != nodes[0].node.identifier)
    for session in (sessions[0], old):
        assert [(1, 1), (3, 2)] == rows(session, f"SELECT b FROM {device}")
        assert 1 == len(rows(session, f"SELECT LAST b FROM {device}"))
    assert 2 == len(rows(sessions[0], f"SELECT * FROM {device}"))
    assert 2 == len(rows(sessions[0], f"SELECT LAST * FROM {device}"))
    # A user's session would go on to look for a similar name in all groups.
    with InternalSession([nodes[0].client_address], dialect="current") as without_suggestions:
        assert [] == rows(without_suggestions, f"SELECT none FROM {device}")
    assert {group_of(nodes, db, device)} == asked
    assert 2 * 7 == len(old.query(f"SELECT hall FROM {db}").columns)


# ---- changes


@pytest.mark.parametrize("groups", [3, pytest.param(1, marks=pytest.mark.long)], ids=["created", "altered"])
def test_changes_have_the_same_effects(nodes, sessions, groups):
    plain, spread = filled(sessions[0], f"root.one{groups}", 1), filled(sessions[0], f"root.many{groups}", groups)
    sessions[0].execute(f"ALTER DATABASE {spread} WITH DATA_REGION_GROUP_NUM=3")
    wait_for(lambda: has_settled(nodes, spread, 3), "the buckets have moved")
    changes = [
        "FLUSH {}",
        "DELETE FROM {}.*.a WHERE time = 1",
        "DELETE TIMESERIES {0}.hall.*.b, {0}.d7.**",
        "SELECT a INTO ::(copy) FROM {}.d* ALIGN BY DEVICE",
        "SET TTL TO {}.hall.** 1000ms",
        "SET TTL TO {} 1000ms",
        "DROP DATABASE {}",
        "INSERT INTO {}.d3(time, a) VALUES (2, true)",
    ]
    questions = ["SELECT * FROM {}.**", "SHOW TIMESERIES {}.**", "COUNT DEVICES {}.**"]
    for number, change in enumerate(changes):
        for each in (plain, spread):
            sessions[number % 3].execute(change.format(each))
        asking = sessions[(number + 1) % 3]
        assert answers(asking, plain, questions) == answers(asking, spread, questions), change


def test_a_user_reads_only_what_was_granted(nodes, sessions, db):
    sessions[0].execute("CREATE USER reader 'password'")
    sessions[0].execute(f"GRANT READ ON {db}.hall.** TO USER reader")
    with Session([nodes[0].client_address], user="reader", password="password", dialect="current") as reader:
        assert [(2, 12)] == rows(reader, f"SELECT count(a) FROM {db}.** GROUP BY LEVEL=1")


@pytest.mark.long
def test_a_continuous_query_follows_all_groups(sessions):
    session, raw = sessions[0], filled(sessions[0], "root.raw", 3)
    session.execute(
        f"CREATE CQ sums BEGIN SELECT sum(b) INTO root.sums.::(b) FROM {raw}.** GROUP BY(1h) ALIGN BY DEVICE END"
    )
    total = "SELECT sum(b) FROM root.sums.** GROUP BY LEVEL=1"
    becomes(session, total, [(3 * 10, 3 * 7)])
    session.execute(f"DELETE FROM {raw}.**.b WHERE time = 3")
    becomes(session, total, [(10, 7)])
    session.execute("DROP CQ sums")


# ---- a series and a device of the same path


def twins(nodes, session, db):
    """Paths whose device is in another group than that of their series."""
    session.execute(f"CREATE DATABASE {db} WITH DATA_REGION_GROUP_NUM=3")
    paths = (f"{db}.d.s{number}" for number in count())
    return (path for path in paths if group_of(nodes, db, path) != group_of(nodes, db, f"{db}.d"))


def test_create_timeseries_looks_into_all_groups(nodes, sessions, old):
    paths = twins(nodes, sessions[0], "root.taken")
    for session in (sessions[0], old):
        above, below = next(paths), next(paths)
        for first, second in ((above, f"{above}.x"), (f"{below}.x", below)):
            session.execute(f"CREATE TIMESERIES {first} WITH DATATYPE=INT64, ENCODING=PLAIN")
            with pytest.raises(RequestError, match="below"):
                session.execute(f"CREATE TIMESERIES {second} WITH DATATYPE=INT64, ENCODING=PLAIN")
    assert [(4,)] == rows(sessions[0], "COUNT TIMESERIES root.taken.**")


def test_a_series_and_a_device_that_writes_made_stay_independent(nodes, sessions, old, monkeypatch):
    session, db = sessions[0], "root.twins"
    path = next(twins(nodes, session, db))
    name = path.rpartition(".")[2]

    def write():
        session.execute(f"INSERT INTO {db}.d(time, {name}) VALUES (1, 1)")
        session.execute(f"INSERT INTO {path}(time, x) VALUES (1, 2)")

    def values():
        return sorted(float(row[2]) for row in rows(session, f"SELECT LAST * FROM {db}.**"))

    write()
    for groups in (3, 1):
        session.execute(f"ALTER DATABASE {db} WITH DATA_REGION_GROUP_NUM={groups}")
        wait_for(lambda groups=groups: has_settled(nodes, db, groups), "the buckets have moved")
        assert [(1, 1, 2)] == rows(session, f"SELECT * FROM {db}.**") == rows(old, f"SELECT * FROM {db}")
        assert [path, f"{path}.x"] == [row[0] for row in rows(session, f"SHOW TIMESERIES {db}.**")]
        with monkeypatch.context() as many:
            many.setattr(series_runs, "FEW_SERIES", 0)
            assert [path] == [row[1] for row in rows(old, f"SELECT LAST {name} FROM {db}.d")]
        for each in (session, old):
            assert [(1, 1)] == rows(each, f"SELECT {name} FROM {db}.d")
            assert [(1, 2)] == rows(each, f"SELECT * FROM {path}")
            for delete, left in ((f"DELETE FROM {path}", 2), (f"DELETE FROM {path}.*", 1)):
                each.execute(delete)
                assert [left] == values(), delete
                write()
        if groups == 3:
            for each in (session, old):
                for pattern, left in ((path, 2), (f"{path}.*", 1)):
                    each.execute(f"DELETE TIMESERIES {pattern}")
                    assert [left] == values(), pattern
                    write()
    session.execute(f"SET TTL TO {path} 1000ms")
    assert [1] == values()
    session.execute(f"DELETE TIMESERIES {path}")
    assert [f"{path}.x"] == [row[0] for row in rows(session, f"SHOW TIMESERIES {db}.**")]


# ---- mirrored calls


def test_mirrored_reads_work_at_any_node_with_the_header_of_the_name(nodes, sessions):
    db, devices = "root.mirrored", DEVICES[:9]
    sessions[0].execute(f"CREATE DATABASE {db} WITH DATA_REGION_GROUP_NUM=3")
    header = nodes[0].header_of(db)
    paths = [f"{db}.{device}.s" for device in devices]
    with stock("TSDataService", nodes[1].data_address) as data:
        for number, device in enumerate(devices):
            for time in (1, 2, 3):
                plan = encode_plan(row_plan(f"{db}.{device}", time, ["s"], [str(10 * number + time)]))
                assert 200 == code(data.executeNonQueryPlan(CLUSTER.ExecutNonQueryReq(plan, struct_of(header))))
    odd = Compare(CompareOp.NEQ, FilterKind.VALUE, Scalar(ValueClass.LONG, 2))
    for node in nodes:
        for number, path in enumerate(paths):
            assert [(time, 10 * number + time) for time in (1, 2, 3)] == rig.read(node, path, INT64)
        assert [(1, 1), (3, 3)] == rig.read(node, paths[0], INT64, odd)
        assert [] == rig.read(node, f"{db}.none.s", INT64)
        with stock("TSDataService", node.data_address) as data:
            reader = data.querySingleSeriesByTimestamp(rig.query(header, paths[4], INT64))
            found = [data.fetchSingleSeriesByTimestamp(struct_of(header), reader, time) for time in (2, 7)]
            assert [encode_value(INT64, 42), b""] == [each or b"" for each in found]
            for call in (data.querySingleSeries, data.querySingleSeriesByTimestamp):
                assert "INT64" in refused(lambda call=call: call(rig.query(header, paths[4], DataType.TEXT)))
            assert paths == data.getAllPaths(struct_of(header), db)
            everywhere = [data.getAllPaths(struct_of(each.node), "root.*.*.s") for each in nodes]
            assert paths == [path for each in everywhere for path in each if path.startswith(db)]
            schemas = data.pullTimeSeriesSchema(CLUSTER.PullSchemaRequest(prefixPath=db, header=struct_of(header)))
            assert paths == [schema.path for schema in decode_schemas(schemas.schemaBytes)]
            request = CLUSTER.PullSnapshotRequest(requiredSlots=[slot_of(db)], header=struct_of(header))
            assert f"{db} is spread" in refused(lambda request=request: data.pullSnapshot(request))


def test_a_plan_of_a_stranger_cannot_name_slots(nodes, sessions, db):
    region = table(nodes).region_of(db, f"{db}.new")
    plan = in_slots(region.slots, encode_plan(row_plan(f"{db}.new", 1, ["s"], ["1"])))
    with stock("TSMetaService", nodes[0].meta_address, knows_secret=False) as meta:
        status = meta.executeNonQueryPlan(CLUSTER.ExecutNonQueryReq(plan))
    assert 200 != code(status)
    assert "IN_SLOTS" in status.statusType.message
    assert [] == rows(sessions[0], f"SHOW DEVICES {db}.new")


@pytest.mark.long
def test_series_of_other_groups_are_read_while_one_group_is_down(tmp_path):
    with (
        running(new_nodes(tmp_path, 3, replica_num=1, query_timeout_ms=5_000)) as nodes,
        Session([nodes[0].client_address], dialect="2020") as old,
        Session([nodes[0].client_address], dialect="current") as session,
    ):
        db, down = filled(session, "root.down", 3), nodes[2].node.identifier
        nodes[2].stop()
        for device in (f"{db}.{name}" for name in DEVICES[:9] if group_of(nodes, db, f"{db}.{name}") != down):
            assert [(1, 1), (3, 2)] == rows(session, f"SELECT b FROM {device}") == rows(old, f"SELECT b FROM {device}")
        with pytest.raises(RequestError):
            rows(session, f"SELECT b FROM {db}.**")
