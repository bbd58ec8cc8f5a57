"""Blocks and batches with odd content: each gets a clear result, and nothing is half written."""

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Any

import numpy as np
import pytest

from iotdb_cluster.columns.blocks import ENDS
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.types.block import Block, BlockColumn
from iotdb_cluster.types.plans import BlockPlan
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.write_rules import RESULT_WRITES
from tests.nodes.current_client import DOUBLE, CurrentSession, current_session, packed_value
from tests.nodes.current_client import IDL as CURRENT
from tests.nodes.rig import IDL, LoggedIn, RunningNode, code, logged_in, said, stock


@pytest.fixture
def current(node: RunningNode) -> Iterator[CurrentSession]:
    with current_session(node) as session:
        yield session


Row = tuple[str, int, dict[str, float]]


def records(rows: Sequence[Row]) -> Any:
    """The request of `insertRecords` for rows of DOUBLE values."""
    return CURRENT.TSInsertRecordsReq(
        sessionId=0,
        prefixPaths=[device for device, _, _ in rows],
        measurementsList=[list(values) for _, _, values in rows],
        valuesList=[b"".join(packed_value(DOUBLE, value) for value in values.values()) for _, _, values in rows],
        timestamps=[time for _, time, _ in rows],
    )


def write_records(node: RunningNode, rows: Sequence[Row]) -> list[int]:
    """Write rows by today's interface; the code of each."""
    with current_session(node) as session:
        answer = session.client.insertRecords(records(rows))
    return [each.code for each in answer.subStatus] if answer.subStatus else [answer.code] * len(rows)


def write_texts(node: RunningNode, rows: Sequence[Row]) -> list[int]:
    """Write rows by the interface of 2020; the code of each."""
    with logged_in(node) as session:
        texts = [
            (device, time, list(values), [_text(value) for value in values.values()]) for device, time, values in rows
        ]
        return [code(each) for each in session.insert_rows(*texts).statusList]


def _text(value: float) -> str:
    return repr(value) if math.isfinite(value) else "NaN" if math.isnan(value) else f"{'-' * (value < 0)}Infinity"


Write = Callable[[RunningNode, Sequence[Row]], list[int]]
both = pytest.mark.parametrize("write", [write_records, write_texts])


@both
def test_of_equal_devices_and_times_the_last_value_counts(
    node: RunningNode, current: CurrentSession, new_name: Callable[[], str], write: Write
) -> None:
    name = new_name()
    rows: list[Row] = [
        (f"{name}.b", 2, {"s": 1.5, "t": 1.5}),
        (f"{name}.a", 2, {"s": 7.5}),
        (f"{name}.b", 1, {"s": 2.5}),
    ]
    rows += [(f"{name}.b", 2, {"s": 3.5}), (f"{name}.b", 2, {"u": 4.5})]
    assert [200] * 5 == write(node, rows)
    assert [[1, 2.5, None, None], [2, 3.5, 1.5, 4.5]] == current.rows(f"SELECT s, t, u FROM {name}.b")
    assert [[2, 7.5]] == current.rows(f"SELECT s FROM {name}.a")


@both
def test_nan_and_infinities_are_values(
    node: RunningNode, current: CurrentSession, new_name: Callable[[], str], write: Write
) -> None:
    device = f"{new_name()}.d"
    given = [math.nan, math.inf, -math.inf, -0.0]
    assert [200] * 4 == write(node, [(device, time, {"s": value}) for time, value in enumerate(given)])
    found = [value for _, value in current.rows(f"SELECT s FROM {device}")]
    assert list(map(_text, given)) == list(map(_text, found))


@pytest.mark.slow
@pytest.mark.long
@both
def test_a_thousand_sets_of_measurements_are_written(
    node: RunningNode, current: CurrentSession, new_name: Callable[[], str], write: Write
) -> None:
    name = new_name()
    rows: list[Row] = [
        (f"{name}.d{number}", number, {f"s{number}_{place}": number + place / 4 for place in range(3)})
        for number in range(1000)
    ]
    assert [200] * 1000 == write(node, rows)
    assert [[3000]] == current.rows(f"COUNT TIMESERIES {name}.**")
    assert [[999, 999.0, 999.5]] == current.rows(f"SELECT s999_0, s999_2 FROM {name}.d999")


@both
def test_a_path_that_is_none_refuses_its_rows_alone(
    node: RunningNode, current: CurrentSession, new_name: Callable[[], str], write: Write
) -> None:
    name = new_name()
    odd = ["", "root", f"{name}..d", f"{name}.*", f"{name}.`d", "elsewhere.d", f"{name}.a\nb", f"{name}.{'x' * 3000}"]
    rows: list[Row] = [(device, 1, {"s": 1.5}) for device in (f"{name}.a", *odd, f"{name}.z")]
    rows += [(f"{name}.a", 2, {"": 1.5, "t": 1.5}), (f"{name}.a", 2, {"a\nb": 1.5})]
    codes = write(node, rows)
    assert [200, 200] == [codes[0], codes[9]]
    assert {509 if write is write_records else 314} == {*codes[1:9], *codes[10:]}
    found = [row[0].decode() for row in current.rows(f"SHOW TIMESERIES {name}.**")]
    assert [f"{name}.a.s", f"{name}.z.s"] == sorted(found)


def test_requests_without_rows_are_nothing(current: CurrentSession, new_name: Callable[[], str]) -> None:
    device = f"{new_name()}.d"
    assert 200 == current.client.insertRecords(records([])).code
    assert 200 == current.client.insertRecords(records([(device, 1, {})])).code
    assert 200 == current.insert_tablet(device, ["s"], [DOUBLE], [], b"").code
    assert [] == current.rows(f"SHOW TIMESERIES {device}.*")


# -- blocks as our own client sends them -------------------------------------------------------------------------------


@pytest.fixture
def extension(node: RunningNode) -> Iterator[LoggedIn]:
    """A session whose client knows `insertBlocks`."""
    with stock("ClientExtension", node.client_address) as client:
        yield LoggedIn(client)


def numbers(name: str, rows: int = 2) -> BlockColumn:
    return BlockColumn(name, DataType.INT64, np.arange(rows).tobytes())


def good(device: str) -> Block:
    ends = np.array([2], ENDS).tobytes()
    return Block((device,), ends, np.arange(2).tobytes(), (numbers("a"), numbers("b")))


@pytest.mark.parametrize(
    "change",
    [
        {"columns": ()},
        {"columns": (numbers("a"), numbers("a"))},
        {"columns": (numbers("a"), numbers("b", 1))},
        {"columns": (numbers("a", 3), numbers("b"))},
        {"columns": (replace(numbers("a"), present=b""), numbers("b"))},
        {"columns": (BlockColumn("t", DataType.TEXT, np.array([5, 2], ENDS).tobytes() + b"hello"),)},
        {"columns": (BlockColumn("t", DataType.TEXT, np.array([2, 9], ENDS).tobytes() + b"hello"),)},
        {"columns": (numbers("a"), BlockColumn("a.b", DataType.INT64, np.arange(2).tobytes()))},
        {"times": b""},
        {"times": np.arange(1).tobytes()},
        {"row_ends": np.array([0], ENDS).tobytes()},
        {"row_ends": np.array([3], ENDS).tobytes()},
        {"devices": ()},
        {"devices": ("root.a", "root.b")},
        {"rules": RESULT_WRITES},
    ],
)
def test_a_block_whose_parts_do_not_fit_is_refused_in_words(
    current: CurrentSession, extension: LoggedIn, new_name: Callable[[], str], change: dict[str, Any]
) -> None:
    device = f"{new_name()}.d"
    data = encode_plan(BlockPlan("root", replace(good(device), **change)))
    answer = extension.client.insertBlocks(IDL.InsertBlocksRequest(sessionId=extension.id, blocks=[data]))
    number, message = said(answer.status)
    assert number not in (200, 500) and message
    assert [] == current.rows(f"SHOW TIMESERIES {device}.**")
    data = encode_plan(BlockPlan("root", good(device)))
    answer = extension.client.insertBlocks(IDL.InsertBlocksRequest(sessionId=extension.id, blocks=[data]))
    assert 200 == code(answer.status)
    assert [[0, 0, 0], [1, 1, 1]] == current.rows(f"SELECT a, b FROM {device}")
