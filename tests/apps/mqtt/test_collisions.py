"""Of two values whose times differ only below the cluster's unit, one is kept, and the other makes its message bad."""

import json

import pytest

from iotdb_cluster.apps.mqtt.decoder import Decoder
from iotdb_cluster.apps.mqtt.mapping import Mapping
from iotdb_cluster.types.precision import Precision
from tests.apps.mqtt.messages import NOW_NS, THEN, message, printed
from tests.apps.mqtt.plant import Plant

FORMS = {
    "iso": lambda us, v: json.dumps({"ts": f"2023-11-14T22:13:20.{us:06}Z", "v": v}),
    "local": lambda us, v: json.dumps({"ts": f"14.11.2023 22:13:20.{us:06}", "v": v}),
    "seconds": lambda us, v: f'{{"ts": 1700000000.{us:06}, "v": {v}}}',
    "microseconds": lambda us, v: f'{{"ts": 1700000000{us:06}, "v": {v}}}',
    "lines": lambda us, v: f"m v={v} 1700000000{us:06}000",
}


def bad_positions(*batches, precision=Precision.MS):
    decoder = Decoder(Mapping("root.p"), precision)
    return [sorted(decoder.decode([message(payload) for payload in batch]).remarks.refused) for batch in batches]


def reading(us, **values):
    return "a", json.dumps({"ts": NOW_NS // 1_000 + us, **values})


@pytest.mark.parametrize("form", FORMS.values(), ids=FORMS)
def test_a_colliding_message_is_bad_and_a_copy_of_the_kept_one_is_not(form):
    first, second = form(100, 1), form(500, 2)
    assert [[], [0], [], [1]] == bad_positions([first], [second], [first], [first, second])
    assert [[0], [], [0]] == bad_positions([first, second], [second], [first])
    assert [[], []] == bad_positions([first], [second], precision=Precision.US)


@pytest.mark.parametrize("form", FORMS.values(), ids=FORMS)
def test_equal_values_corrections_and_other_milliseconds_pass(form):
    sent = [form(100, 1), form(100, 2), form(200, 2), form(0, 3), form(1_100, 4)]
    assert [[]] * len(sent) == bad_positions(*[[payload] for payload in sent])


def test_a_dry_run_shows_the_kept_value_and_the_remedy():
    kept, verdict = printed(message(FORMS["iso"](500, 2)), message(FORMS["iso"](100, 1)))
    assert f"root.p.hall.a.v {THEN} DOUBLE 2.0" == kept
    assert verdict.startswith("bad: ") and "collides" in verdict and "--precision us" in verdict


@pytest.mark.slow
def test_all_other_values_are_stored(root, collector):
    plant = Plant(root, collector)
    sent = reading(500, v=1), reading(100, v=2), reading(100, v=3, w=4), reading(1_100, v=5)
    assert [2] == list(plant.store(plant.arrived(*sent)).refused)
    assert [0] == list(plant.store(plant.arrived(reading(1_200, v=6, w=7))).refused)
    assert {"a.v": {0: 1, 1: 5}, "a.w": {0: 4, 1: 7}} == plant.points()


@pytest.mark.slow
def test_a_value_in_a_second_series_is_not_replaced_either(root, collector):
    plant = Plant(root, collector)
    sent = reading(0, v=1), reading(1_100, v="hot"), reading(1_200, v="cold")
    assert [False, False, True] == [bool(plant.store(plant.arrived(each)).refused) for each in sent]
    assert [{0: 1}, {1: "hot"}] == [points for _, points in sorted(plant.points().items())]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("batches", "bad", "kept"),
    [
        ([[(0, "ok")], [(1_100, "hot")], [(1_200, "none"), (5_000, "ok")]], [[], [], [0]], "hot"),
        ([[(0, "ok")], [(1_100, "none")], [(1_200, "hot")]], [[], [], [0]], "none"),
        ([[(0, "ok")], [(1_100, "none")], [(1_200, "n/a")], [(1_100, "none")]], [[], [], [0], []], "none"),
        ([[(1_100, "none"), (1_200, "hot")]], [[0]], "hot"),
        ([[(1_100, "none"), (1_100, "hot")]], [[]], "hot"),
        ([[(0, 1)], [(1_100, "hot")], [(1_200, "none")]], [[], [], [0]], "hot"),
        ([[(0, 1)], [(1_100, "n/a")], [(1_200, 2), (1_300, "n/a")]], [[], [], []], 2),
        ([[(0, 1)], [(1_100, "2.5"), (1_200, "n/a")]], [[], []], 2.5),
    ],
)
def test_a_mark_is_compared_like_any_string_if_it_is_stored(root, collector, batches, bad, kept):
    plant = Plant(root, collector)
    sent = [plant.arrived(*[reading(us, v=value) for us, value in batch]) for batch in batches]
    assert bad == [sorted(plant.store(messages).refused) for messages in sent]
    assert [kept] == [points[1] for points in plant.points().values() if points.get(1) is not None]
