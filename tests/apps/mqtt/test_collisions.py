"""Of two values of a series that fall on one timestamp, the later one moves to the next free timestamp."""

import json
from contextlib import closing
from dataclasses import astuple

import pytest

from iotdb_cluster.apps.mqtt.decoder import Decoder
from iotdb_cluster.apps.mqtt.mapping import Mapping
from iotdb_cluster.apps.mqtt.session import SubscriberSession
from iotdb_cluster.apps.mqtt.values import points_of
from iotdb_cluster.types.precision import Precision
from tests.apps.mqtt.messages import NOW_NS, THEN, message, printed
from tests.apps.mqtt.plant import NOW_MS, Plant

FORMS = {
    "iso": lambda us, v: json.dumps({"ts": f"2023-11-14T22:13:20.{us:06}Z", "v": v}),
    "local": lambda us, v: json.dumps({"ts": f"14.11.2023 22:13:20.{us:06}", "v": v}),
    "seconds": lambda us, v: f'{{"ts": 1700000000.{us:06}, "v": {v}}}',
    "microseconds": lambda us, v: f'{{"ts": 1700000000{us:06}, "v": {v}}}',
    "lines": lambda us, v: f"m v={v} 1700000000{us:06}000",
}


def points_after(*batches, precision=Precision.MS):
    """Return the values by their timestamps, which count from the first one."""
    decoder, points = Decoder(Mapping("root.p"), precision), {}
    for batch in batches:
        decoded = decoder.decode([message(payload) for payload in batch])
        assert not decoded.remarks.refused
        for own in (*decoded.records, *decoded.lines):
            points |= {point.time: point.value for point in points_of(own.rows, own.line_numbers)}
    return {time - min(points): value for time, value in points.items()}


def reading(us, **values):
    return "a", json.dumps({"ts": NOW_NS // 1_000 + us, **values})


@pytest.mark.parametrize("form", FORMS.values(), ids=FORMS)
def test_a_colliding_message_moves_and_its_copy_adds_nothing(form):
    first, second = form(100, 1), form(500, 2)
    assert {0: 1, 1: 2} == points_after([first], [second], [first], [first, second])
    assert {0: 1, 1: 2} == points_after([second, first], [second], [first])
    assert {0: 1, 400: 2} == points_after([first], [second], precision=Precision.US)


def test_the_same_time_replaces_only_in_the_formats_that_say_so():
    iotdb = '{{"device": "root.p.d", "timestamp": 1700000000000, "measurements": ["v"], "values": [{}]}}'.format
    for form, points in [
        (iotdb, {0: 2}),
        ("m v={} 1700000000".format, {0: 2}),
        ('{{"ts": 1700000000, "v": {}}}'.format, {0: 1, 1: 2}),
    ]:
        assert points == points_after([form(1)], [form(2)]) == points_after([form(1), form(2)])


def test_lines_collide_whatever_the_order_of_their_tags():
    first, second = rb"m\,n,x=1\,y\=0,y=2 v=1 1700000000000100000", rb"m\,n,y=2,x=1\,y\=0 v=2 1700000000000200000"
    assert {0: 1, 1: 2} == points_after([first], [second]) == points_after([first, second])


def test_a_dry_run_shows_where_the_values_go():
    moved = THEN.replace(".000Z", ".001Z")
    expected = [f"root.p.hall.a.v {moved} DOUBLE 2.0", f"root.p.hall.a.v {THEN} DOUBLE 1.0"]
    assert expected == printed(message(FORMS["iso"](500, 2)), message(FORMS["iso"](100, 1)))


def test_the_messages_of_a_fast_signal_are_bad():
    decoded = Decoder(Mapping("root.p"), Precision.MS).decode([message(FORMS["iso"](0, v)) for v in range(1_003)])
    assert [1_001, 1_002] == list(decoded.remarks.refused)
    assert "--precision us" in decoded.remarks.refused[1_001]
    assert (1_000, 10**9, 2) == astuple(decoded.remarks.moved)


@pytest.mark.slow
def test_a_row_moves_as_a_whole_for_a_user_who_may_only_write(root, collector):
    plant = Plant(root, collector)
    assert not plant.store(plant.arrived(reading(500, v=1), reading(100, v=2), reading(100, v=3, w=4))).refused
    assert not plant.store(plant.arrived(reading(1_200, v=6, w=7))).refused
    assert {"a.v": {0: 2, 1: 3, 2: 1, 3: 6}, "a.w": {0: None, 1: 4, 2: None, 3: 7}} == {
        name: {time: points.get(time) for time in range(4)} for name, points in plant.points().items()
    }


@pytest.mark.slow
@pytest.mark.parametrize("form", [lambda v: reading(100 + v, v=v), lambda v: ("a", f"a v={v} {NOW_NS + 100 + v}")])
def test_messages_that_come_again_after_a_restart_add_no_point(node, root, form):
    with closing(SubscriberSession([node.client_address], dialect="2020")) as reader:
        plant = Plant(root, reader)
        sent = plant.arrived(*map(form, range(1, 5)))
        plant.store(sent[:3])
        plant.restart()
        for again in sent[1:]:
            plant.store([again._replace(is_sent_again=True)])
    assert {"a.v": {0: 1, 1: 2, 2: 3, 3: 4}} == plant.points()


@pytest.mark.slow
@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(
    "given", [reading(0, v=999, w=1), reading(100, v=999, w=1), ("a", f"a v=999,w=1 {NOW_NS}")], ids=str
)
def test_a_retained_message_leaves_a_corrected_value_alone(node, root, given, restarts):
    with closing(SubscriberSession([node.client_address], dialect="2020")) as reader:
        plant = Plant(root, reader)
        retained = [each._replace(is_retained=True) for each in plant.arrived(given)]
        for _ in range(2):
            assert not plant.store(retained).notices
        assert {"a.v": {0: 999}, "a.w": {0: 1}} == plant.points()
        root.insert_row(f"{plant.prefix}.a", NOW_MS, ["v"], [21.5])
        if restarts:
            plant.restart()
        remarks = plant.store(retained)
    assert {"a.v": {0: 21.5}, "a.w": {0: 1}} == plant.points()
    assert not remarks.refused
    (notice,) = remarks.notices.values()
    assert "already has another value" in notice.text


@pytest.mark.slow
def test_only_the_retained_values_whose_timestamps_are_taken_are_skipped(node, root):
    with closing(SubscriberSession([node.client_address], dialect="2020")) as reader:
        plant = Plant(root, reader)
        root.insert_row(f"{plant.prefix}.a", NOW_MS, ["v", "x"], [21.5, 1.5])
        retained, redelivered = plant.arrived(reading(0, v=999, w=1), reading(0, x=2.5))
        plant.store([retained._replace(is_retained=True)])
        plant.store([redelivered._replace(is_sent_again=True)])
    assert {"a.v": {0: 21.5}, "a.w": {0: 1}, "a.x": {0: 1.5, 1: 2.5}} == plant.points()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("batches", "values"),
    [
        ([[(0, 1)], [(1_100, "hot")], [(1_200, "cold")]], [[1], ["hot", "cold"]]),
        ([[(0, "ok")], [(1_100, "hot")], [(1_200, "none")], [(1_200, "none")]], [["ok", "hot", "none"]]),
        ([[(1_100, "none"), (1_100, "hot")]], [["none", "hot"]]),
        ([[(0, 1)], [(1_100, "hot")], [(1_200, "none")]], [[1], ["hot", "none"]]),
        ([[(0, 1)], [(1_100, "n/a")], [(1_200, 2), (1_300, "n/a")]], [[1, 2]]),
    ],
)
def test_marks_and_the_values_of_second_series_move_too(root, collector, batches, values):
    plant = Plant(root, collector)
    for batch in batches:
        assert not plant.store(plant.arrived(*[reading(us, v=value) for us, value in batch])).refused
    assert values == [list(points.values()) for _, points in sorted(plant.points().items())]


@pytest.mark.slow
def test_a_moved_number_is_still_checked_for_its_unit(root, collector):
    plant = Plant(root, collector, mapping=Mapping("root.p", numeric_names=("v",)))
    plant.store(plant.arrived(reading(0, v="5 kW")))
    plant.store(plant.arrived(reading(1_100, v="6 kW"), reading(1_100, v="7000 W")))
    numbers, strings = (points for _, points in sorted(plant.points().items()))
    assert ([5, 6, None], "7000 W") == ([numbers.get(time) for time in range(3)], strings[2])
