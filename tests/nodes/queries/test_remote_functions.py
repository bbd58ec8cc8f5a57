"""Functions over series of groups that have no member on the node that is asked."""

import struct

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import NoLeader
from iotdb_cluster.server.query.fragments import service
from iotdb_cluster.server.query.plan import aggregate_planner
from iotdb_cluster.server.services.peers.fragments import RemoteFragments
from iotdb_cluster.types.devices import DeviceKind
from iotdb_cluster.types.schema import DataType
from tests.nodes.asking import ask, at_every_node
from tests.nodes.rig import code, logged_in, spread_names

FUNCTIONS = ("count", "sum", "avg", "min_time", "max_time", "min_value", "max_value", "first_value", "last_value")
TEXTS = ("a", "b\0", "", "é")


@pytest.fixture(scope="module")
def devices(trio, new_name):
    """Twelve devices in as many databases, with a number, a text and a series that is empty where it matters."""
    names = [f"{name}.d" for name in spread_names(trio[0], new_name, 12)]
    with logged_in(trio[0]) as session:
        for number, device in enumerate(names):
            assert 200 == code(session.set_storage_group(device.rpartition(".")[0]))
            times = struct.pack(">40q", *range(40))
            numbers = struct.pack(">40d", *[number + 0.25 * at for at in range(40)])
            texts = [TEXTS[(number + at) % 4].encode() for at in range(40)]
            packed = b"".join(struct.pack(">i", len(text)) + text for text in texts)
            types = [int(DataType.DOUBLE), int(DataType.TEXT)]
            answer = session.insert_batch(device, ["v", "t"], types, 40, times, numbers + packed)
            assert 200 == code(answer.status)
    return names


def statements(devices):
    """Functions over everything, over windows with gaps, with times and values that must hold."""
    paths = ", ".join(devices)
    every = ", ".join(f"{function}(v)" for function in FUNCTIONS)
    texts = ", ".join(f"{function}(t)" for function in FUNCTIONS if function not in ("sum", "avg"))
    return [
        f"SELECT {every} FROM {paths}",
        f"SELECT {texts} FROM {paths}",
        f"SELECT {every} FROM {paths} WHERE time > 7 AND time <= 30",
        f"SELECT last_value(t), max_time(v) FROM {paths} WHERE time < 20",
        f"SELECT LAST v, t FROM {paths} WHERE time < 20 LIMIT 15 OFFSET 3",
        f"SELECT {every} FROM {paths} GROUP BY([5, 60], 3ms, 7ms)",
        f"SELECT {texts} FROM {paths} GROUP BY([3, 33], 10ms)",
        f"SELECT count(v) FROM {devices[0]} WHERE v > 3",
        f"SELECT count(v), max_value(v) FROM {paths} GROUP BY DEVICE",
        f"SELECT count(v) FROM {paths} WHERE time > 100",
        f"SELECT {every} FROM {paths} WHERE time < 3 OR time > 30 AND time != 35",
    ]


@pytest.fixture(scope="module")
def by_points(trio, devices):
    """The answers when all points are pulled, as for a condition that no scan can test."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(aggregate_planner, "can_scan_aggregates", lambda *arguments: False)
        return at_every_node(trio, statements(devices))


async def refuse(*_):
    raise NoLeader("gone")


def scan_without_points(calls, at, request, scan=RemoteFragments.scan_devices):
    assert request.scan.aggregation is not None, "points were pulled"
    return scan(calls, at, request)


@pytest.mark.slow
@pytest.mark.long
def test_every_node_gives_the_answer_that_pulled_points_give_and_pulls_none(trio, devices, by_points, monkeypatch):
    monkeypatch.setattr(RemoteFragments, "scan_devices", scan_without_points)
    found = at_every_node(trio, statements(devices))
    assert by_points == found
    assert found[0] == found[1] == found[2]
    assert {200} == {each[0] for each in found[0]}
    assert 12 == found[0][0][2][0].count(40), "each device has 40 points"


def test_very_many_windows_pull_no_points_either(trio, devices, monkeypatch):
    monkeypatch.setattr(RemoteFragments, "scan_devices", scan_without_points)
    for node in trio:
        with logged_in(node) as session:
            found = ask(session, f"SELECT count(v) FROM {devices[0]} GROUP BY([0, 69999], 1ms)")
            assert 70_000 == len(found.rows)
            assert [[38, 1], [39, 1], [40, 0]] == found.rows[38:41]


def test_a_query_fails_if_no_member_answers(trio, devices, monkeypatch):
    monkeypatch.setattr(RemoteFragments, "scan_devices", refuse)
    for node in trio:
        with logged_in(node) as session:
            found = ask(session, f"SELECT count(v) FROM {', '.join(devices)}")
            assert found.code != 200, "one of three groups has no copy on this node, two of three nodes keep a point"
            assert [] == found.rows


def test_every_node_lists_the_same_schema(trio, devices):
    database = devices[0].rpartition(".")[0]
    asked = ["SHOW TIMESERIES root.*.d.t", "SHOW DEVICES root.*.d", "COUNT TIMESERIES root GROUP BY LEVEL=1"]
    asked += [f"{words} {database}" for words in ("SHOW CHILD PATHS", "COUNT TIMESERIES", "SHOW TIMESERIES")]
    first, *others = at_every_node(trio, asked)
    assert [first, first] == others
    series, _, _, children, count, _ = [[row[1] for row in rows] for _, _, rows in first]
    assert {f"{device}.t" for device in devices} <= set(series)
    assert ([devices[0]], [2]) == (children, count)


def test_every_node_lists_the_same_devices(trio, devices, monkeypatch):
    encode, sent = service.encode_device_runs, []
    monkeypatch.setattr(service, "encode_device_runs", lambda found: sent.append(found) or encode(found))
    kind = DeviceKind((("t", DataType.TEXT), ("v", DataType.DOUBLE)))
    for node in trio:
        with Session([node.client_address]) as session:
            found = session.devices("root.*.d.*")
        listed = zip(found.paths, found.kind_of, strict=True)
        own = [(path, found.kinds[number]) for path, number in listed if path in devices]
        assert [(device, kind) for device in sorted(devices)] == own
    assert sent


@pytest.mark.parametrize("rest", ["", "WHERE time < 20", "LIMIT 7 OFFSET 3"])
def test_select_last_in_parts_has_the_same_rows(trio, devices, monkeypatch, rest):
    asked = [f"SELECT LAST d.* FROM root.* {rest}"]
    at_once = at_every_node(trio, asked)
    monkeypatch.setattr("iotdb_cluster.server.query.scan.series_runs.FEW_SERIES", 5)
    monkeypatch.setattr("iotdb_cluster.server.query.scan.series_runs.BATCH_SERIES", 5)
    monkeypatch.setattr("iotdb_cluster.server.query.plan.scope_binder.MAX_MATCHES", 5)
    assert at_once == at_every_node(trio, asked)
    assert len(at_once[0][0][2]) >= 7
