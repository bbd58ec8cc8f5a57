"""The search for lines of one request that overwrite each other, compared with a plain loop over the lines."""

from random import Random

import numpy as np
import pytest

from iotdb_cluster.apps.line_protocol import overwrites, parser
from iotdb_cluster.apps.line_protocol.overwrites import StoredRows, find_overwrites
from iotdb_cluster.types.precision import Precision

T_NS = 1_709_622_000_000_000_000
VALUES = {"1": 1, "1i": 1, "2.5": 2.5, '"a"': "a", '"b"': "b"}


def overwrites_in(lines, cluster=Precision.MS, first_lines=(1,)):
    batches = parser.parse("\n".join(lines).encode(), "ns", T_NS, cluster)
    stored = [StoredRows(batch.rows, batch, np.arange(len(batch.rows))) for batch in batches]
    return find_overwrites(stored, cluster, first_lines)


@pytest.mark.parametrize("seed", range(60))
def test_the_count_is_that_of_a_loop(seed, monkeypatch):
    random = Random(seed)
    monkeypatch.setattr(parser, "BATCH_CHARACTERS", random.choice([300, 10**6]))
    count = random.choice([2, 5, 40, 150])
    devices, span_ms = random.choice([(1, 2), (1, 20 * count), (count, 1), (count, count)])
    texts = random.sample(list(VALUES), 3)
    lines, last, lost = [], {}, []
    for number in range(1, count + 1):
        device, time_ns = f"m,d={random.randrange(devices)}", T_NS + random.randrange(span_ms * 10**6)
        fields = {name: random.choice(texts) for name in random.sample("abcdefgh", random.randint(1, 2))}
        lines.append(f"{device} {','.join(map('='.join, fields.items()))} {time_ns}")
        for name, text in fields.items():
            earlier, value = last.get((device, name, time_ns // 10**6), (0, VALUES[text]))
            if value != VALUES[text]:
                lost.append((f"{device}.{name}", (earlier, number)))
            last[device, name, time_ns // 10**6] = number, VALUES[text]
    found = overwrites_in(lines).get(0)
    assert len(lost) == (found.points if found else 0)
    assert not found or (found.series, found.lines) in lost


@pytest.mark.parametrize(
    ("offsets_ns", "cluster", "unit"),
    [
        ((0, 0), "ms", None),
        ((0, 0, 100_000), "ms", "us"),
        ((999, 1_000, 1_500), "ms", "ns"),
        ((0, 1), "us", "ns"),
        ((0, 0), "ns", None),
    ],
)
def test_the_advised_unit_keeps_all_different_timestamps_apart(offsets_ns, cluster, unit):
    lines = [f"m v={number} {T_NS + offset}" for number, offset in enumerate(offsets_ns)]
    assert unit == overwrites_in(lines, Precision(cluster))[0].finer_unit


def test_lines_of_different_requests_are_not_compared():
    found = overwrites_in(["m v=1", "m v=2", "m w=1", "m v=3", "m v=4"], first_lines=(1, 2, 5))
    assert {1: (1, "m.v", (1, 3), None)} == found


@pytest.mark.parametrize("hosts", [1, 100])
def test_the_values_of_clean_requests_are_not_compared(hosts, monkeypatch):
    monkeypatch.delattr(overwrites, "_Points")
    fields = ("load=1", "uptime=2i")
    lines = [f"m,host={host} {own} {T_NS + ms * 10**6}" for host in range(hosts) for own in fields for ms in (0, 1)]
    assert {} == overwrites_in(lines)
