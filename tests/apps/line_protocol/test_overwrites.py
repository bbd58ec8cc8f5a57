"""The search for lines of one request that collide, compared with a plain loop over the lines."""

from collections import defaultdict
from random import Random

import numpy as np
import pytest

from iotdb_cluster.apps.line_protocol import overwrites, parser
from iotdb_cluster.apps.line_protocol.overwrites import StoredRows, find_collisions
from iotdb_cluster.types.precision import Precision

T_NS = 1_709_622_000_000_000_000
VALUES = {"1": 1, "1i": 1, "2.5": 2.5, '"a"': "a", '"b"': "b"}


def collisions_in(lines, first_lines=(1,)):
    batches = parser.parse("\n".join(lines).encode(), "ns", T_NS, Precision.MS)
    stored = [StoredRows(batch.rows, batch, np.arange(len(batch.rows))) for batch in batches]
    return find_collisions(stored, Precision.MS, first_lines)


@pytest.mark.parametrize("seed", range(60))
def test_the_result_is_that_of_a_loop(seed, monkeypatch):
    random = Random(seed)
    monkeypatch.setattr(parser, "BATCH_CHARACTERS", random.choice([300, 10**6]))
    count = random.choice([2, 5, 40, 150])
    devices, span_ms = random.choice([(1, 2), (1, 20 * count), (count, 1), (count, count)])
    texts = random.sample(list(VALUES), 3)
    lines, sent = [], defaultdict(dict)
    for number in range(1, count + 1):
        device, time_ms, rest_ns = f"m,d={random.randrange(devices)}", random.randrange(span_ms), random.randrange(4)
        fields = {name: random.choice(texts) for name in random.sample("abcdefgh", random.randint(1, 2))}
        lines.append(f"{device} {','.join(map('='.join, fields.items()))} {T_NS + time_ms * 10**6 + rest_ns}")
        for name, text in fields.items():
            sent[device, name, time_ms][rest_ns] = number, VALUES[text]
    lost, displaced = set(), set()
    for (_, name, _), by_rest in sent.items():
        kept_line, kept = by_rest[max(by_rest)]
        lost |= {(line, name, kept_line) for line, value in by_rest.values() if value != kept}
        if max(by_rest.values())[1] != kept:
            displaced.add((kept_line, name))

    found = collisions_in(lines)

    assert lost == {(each.line, each.name, each.kept_line) for each in found.lost}
    assert displaced == {
        (batch.line_numbers[place], rows.shapes[shape][0].name)
        for rows, batch, places in found.displaced
        for place, shape in zip(places, rows.shape_of, strict=True)
    }


def test_lines_of_different_requests_are_not_compared():
    found = collisions_in(["m v=1", "m v=2", "m w=1", "m v=3", "m v=4"], first_lines=(1, 2, 5))
    assert [(2, 4)] == [(each.line, each.kept_line) for each in found.lost]


def test_a_line_with_a_time_wins_over_one_without():
    assert [2] == [each.line for each in collisions_in([f"m v=1 {T_NS}", "m v=2"]).lost]


@pytest.mark.parametrize("hosts", [1, 100])
def test_the_values_of_clean_requests_are_not_compared(hosts, monkeypatch):
    monkeypatch.delattr(overwrites, "_Points")
    fields = ("load=1", "uptime=2i")
    lines = [f"m,host={host} {own} {T_NS + ms * 10**6}" for host in range(hosts) for own in fields for ms in (0, 1)]
    assert ((), ()) == collisions_in(lines)
