"""The same rows, sent in one request through any interface, leave the same points: the last value of each."""

import json
from functools import partial

import numpy as np
import pyarrow as pa
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from iotdb_cluster.client.session import Session
from iotdb_cluster.client.tables import mixed_rows
from iotdb_cluster.client.tables.mixed_rows import DeviceColumns
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.errors import OutcomeUnknown, RequestError, RowsRefused
from iotdb_cluster.types.paths import name_of, node_of, nodes_of, stored_path
from iotdb_cluster.types.schema import DataType
from tests.client.internal import internal
from tests.nodes.current_client import IDL, current_session, packed, packed_value
from tests.nodes.rig import code, logged_in

TEXTS = st.sampled_from(["plain", "", 'say "x"', "it's", "a,b=c d", "back\\slash", "two\nlines", "grün"])
FIELDS = {
    "number": st.integers(-9, 9) | st.sampled_from([0.5, -2.25, 1e-3]),
    "a b,c=d": st.integers(-9, 9).map(float),
    "x.y": st.booleans(),
    "note": TEXTS,
}
"""The type of `number` changes from row to row. Its series is a DOUBLE beforehand, as the doors guess differently."""
DEVICES = ["d", "e f"]
TYPES = {bool: DataType.BOOLEAN, int: DataType.INT64, float: DataType.DOUBLE, str: DataType.TEXT}


@st.composite
def row(draw):
    names = draw(st.lists(st.sampled_from(list(FIELDS)), min_size=1, unique=True))
    return draw(st.sampled_from(DEVICES)), draw(st.integers(1, 3)), {name: draw(FIELDS[name]) for name in names}


def quoted(name):
    return f"`{name}`"


def wire(value):
    return TYPES[type(value)], value.encode() if isinstance(value, str) else value


class Doors:
    """Each method writes rows below `root.DATABASE.METHOD`."""

    def __init__(self, http, session, current, database):
        self.http, self.session, self.current, self.database = http, session, current, database

    def path(self, door, device):
        return f"root.{self.database}.{door}.{quoted(device)}"

    def lines(self, rows):
        def name(text):
            return text.replace(",", "\\,").replace(" ", "\\ ").replace("=", "\\=")

        def value(given):
            if isinstance(given, str):
                return '"' + given.replace("\\", "\\\\").replace('"', '\\"') + '"'
            return f"{given}i" if type(given) is int else str(given)

        body = "\n".join(
            f"lines,id={name(device)} {','.join(f'{name(key)}={value(cells[key])}' for key in cells)} {time}"
            for device, time, cells in rows
        )
        assert 204 == self.http.post("/write", body, db=self.database, precision="ms").status

    def rest(self, rows):
        body = {
            "devices": [self.path("rest", device) for device, _, _ in rows],
            "timestamps": [time for _, time, _ in rows],
            "measurements_list": [list(cells) for _, _, cells in rows],
            "data_types_list": [[TYPES[type(value)].name for value in cells.values()] for _, _, cells in rows],
            "values_list": [list(cells.values()) for _, _, cells in rows],
        }
        assert 200 == self.http.post("/rest/v2/insertRecords", body).json["code"]

    def rows_2020(self, rows):
        path = self.path
        self.session.insert_rows(
            [(path("rows_2020", d), t, list(cells), list(cells.values())) for d, t, cells in rows], keep_last=True
        )

    def records(self, rows):
        request = IDL.TSInsertRecordsReq(
            sessionId=0,
            prefixPaths=[self.path("records", device) for device, _, _ in rows],
            timestamps=[time for _, time, _ in rows],
            measurementsList=[list(cells) for _, _, cells in rows],
            valuesList=[b"".join(packed_value(*wire(value)) for value in cells.values()) for _, _, cells in rows],
        )
        assert 200 == self.current.client.insertRecords(request).code

    def tablets(self, rows):
        request = IDL.TSInsertTabletsReq(
            sessionId=0,
            prefixPaths=[self.path("tablets", device) for device, _, _ in rows],
            timestampsList=[time.to_bytes(8) for _, time, _ in rows],
            measurementsList=[list(cells) for _, _, cells in rows],
            typesList=[[TYPES[type(value)] for value in cells.values()] for _, _, cells in rows],
            valuesList=[b"".join(packed(*wire(value)) for value in cells.values()) for _, _, cells in rows],
            sizeList=[1] * len(rows),
        )
        assert 200 == self.current.client.insertTablets(request).code

    def sql(self, rows):
        def literal(value):
            return "'" + value.replace("'", "''") + "'" if isinstance(value, str) else json.dumps(value)

        for device in sorted({device for device, _, _ in rows}):
            own = [[time, *map(cells.get, FIELDS)] for each, time, cells in rows if each == device]
            values = ", ".join(f"({', '.join(map(literal, cells))})" for cells in own)
            columns = ", ".join(map(quoted, FIELDS))
            answer = self.current.run(f"INSERT INTO {self.path('sql', device)}(time, {columns}) VALUES {values}")
            assert 200 == answer.status.code, answer.status

    def table(self, rows):
        columns = {name: [cells.get(name) for _, _, cells in rows] for name in FIELDS}
        table = pa.table({"device": [each[0] for each in rows], "time": [each[1] for each in rows], **columns})
        self.session.insert_table(table, prefix=f"root.{self.database}.table", keep_last=True)


DOORS = ["lines", "rest", "rows_2020", "records", "tablets", "sql", "table"]


@pytest.fixture(scope="module")
def current(node):
    with current_session(node) as opened:
        yield opened


def points_of(session: Session, database: str) -> dict:
    """By door, device, field and time. The points at time 0 only made the series."""
    with session.query(f"SELECT ** FROM root.{database} WHERE time > 0") as result:
        names = [tuple(map(name_of, nodes_of(stored_path(path))[2:])) for path in result.columns]
        cells = [(*name, time, value) for time, *row in result for name, value in zip(names, row, strict=True)]
    return {cell[:-1]: cell[-1] for cell in cells if cell[-1] is not None}


@pytest.mark.slow
@settings(max_examples=max(25, settings().max_examples // 2))
@given(rows=st.lists(row(), min_size=1, max_size=12))
@example(rows=[("d", 1, {"number": 1, "note": "a"}), ("d", 1, {"number": 2.5}), ("d", 1, {"number": 3, "note": "b"})])
def test_the_last_value_of_a_series_and_time_wins_through_every_door(http, session, current, new_name, rows):
    doors = Doors(http, session, current, new_name())
    session.insert_rows([(doors.path(door, each), 0, [node_of("number")], [0.5]) for door in DOORS for each in DEVICES])
    for door in DOORS:
        getattr(doors, door)(rows)
    model = {
        (door, device, name, time): cells[name] for door in DOORS for device, time, cells in rows for name in cells
    }
    assert model == points_of(session, doors.database)
    session.execute(f"DELETE STORAGE GROUP root.{doors.database}")


# -- single values -----------------------------------------------------------------------------------------------------

MICROSECONDS = 1_618_283_005_586_000


@pytest.mark.parametrize("block_bytes", [16, 1_000])
@pytest.mark.filterwarnings("ignore:.*would be overwritten")
def test_groups_of_columns_keep_their_order_also_in_several_calls(session, database, monkeypatch, block_bytes):
    monkeypatch.setattr(mixed_rows, "BLOCK_BYTES", block_bytes)
    devices, times = [f"root.{database}.m.{name}" for name in "bab"], np.array([1, 1, 2])
    groups = [
        DeviceColumns(devices, times, {"f": np.array([1, 2, 3], np.float32), "s": ["x", "y", "z"]}),
        DeviceColumns(devices[:1], times[:1], {"f": np.array([4.5], np.float32), "b": np.array([True])}),
        DeviceColumns(devices[1:2], times[:1], {"s": np.array([7], np.int32)}),
    ]
    with pytest.raises(RowsRefused) as refusal:
        internal(session).insert_columns(groups)
    assert [4] == list(refusal.value.errors)
    found = {key[1:]: value for key, value in points_of(session, database).items()}
    of_b = {("b", "f", 1): 4.5, ("b", "s", 1): "x", ("b", "b", 1): True, ("b", "f", 2): 3, ("b", "s", 2): "z"}
    assert {("a", "f", 1): 2, ("a", "s", 1): "y", **of_b} == found


@pytest.mark.parametrize("door", ["lines", "rest", "records", "tablets", "sql"])
def test_a_time_in_the_wrong_unit_is_refused_alone(http, session, current, database, door):
    doors = Doors(http, session, current, database)
    with pytest.raises(AssertionError):
        getattr(doors, door)([("d", MICROSECONDS, {"number": 1.0}), ("d", 1, {"number": 2.0})])
    assert {(door, "d", "number", 1): 2.0} == points_of(session, database)


def test_the_refusal_of_a_time_names_both_units(current, database):
    status = current.run(f"INSERT INTO root.{database}.d(time, a) VALUES ({MICROSECONDS}, 9)").status
    assert "looks like microseconds: send times in ms" in status.message


def insert_strings(current, device, name, texts):
    count = len(texts)
    request = IDL.TSInsertStringRecordsReq(
        sessionId=0,
        prefixPaths=[device] * count,
        measurementsList=[[name]] * count,
        valuesList=[[text] for text in texts],
        timestamps=list(range(count)),
    )
    return current.client.insertStringRecords(request).code


def test_a_new_series_keeps_all_digits_of_a_large_integer(current, database):
    device, large = f"root.{database}.d", 2**53 + 1
    assert 200 == current.run(f"INSERT INTO {device}(time, a, c) VALUES (0, 5, 5), (1, {large}, 6)").status.code
    assert 200 == insert_strings(current, device, "b", ["5", str(-large)])
    assert "[[0, 5, 5, 5.0], [1, 9007199254740993, -9007199254740993, 6.0]]" == str(
        current.rows(f"SELECT a, b, c FROM {device}")
    )


@pytest.mark.parametrize("kind", ["FLOAT", "DOUBLE"])
def test_no_door_rounds_a_large_integer(node, http, current, database, kind):
    device = f"root.{database}.d"
    assert 200 == current.run(f"CREATE TIMESERIES {device}.x {kind}").status.code
    with Session([node.client_address]) as old, Session([node.client_address], dialect="current") as new:

        def doors(number):
            insert = f"INSERT INTO {device}(time, x) VALUES (1, {number})"
            yield partial(new.execute, insert)
            yield partial(old.execute, insert)
            yield partial(old.execute, f"{insert}, (1, {number})")
            yield partial(old.insert_row, device, 1, ["x"], [number])
            yield partial(old.insert_rows, [(device, 1, ["x"], [number])])
            yield partial(old.insert_table, pa.table({"time": [1], "device": [device], "x": [number]}))

        for number in (2**53 + 1, -(2**63) + 1, 2**63 - 1):
            for door in doors(number):
                with pytest.raises(RequestError, match=f"would round the integer {number}"):
                    door()
            assert 200 != insert_strings(current, device, "x", [str(number)])
            assert 200 != current.insert(device, 1, x=(DataType.INT64, number)).code
            assert 400 == http.post("/write", f"d x={number}i 1", db=database, precision="ms").status
        assert [] == current.rows(f"SELECT x FROM {device}")
        for door in (*doors(2**60), *doors(float(2**60)), *doors(2**53 - 1)):
            door()
    with logged_in(node) as plain:
        assert 200 == code(plain.insert(device, 1, x=str(2**53 + 1)))
        assert [200] == list(map(code, plain.insert_rows((device, 2, ["x"], [str(2**53 + 1)])).statusList))
    assert [[1, 2**53], [2, 2**53]] == current.rows(f"SELECT x FROM {device}")


def test_strings_are_converted_to_blobs_dates_and_booleans(http, current, database):
    device = f"root.{database}.d"
    for name, kind, text in (("b", "BLOB", "X'BABE'"), ("d", "DATE", "2024-01-10"), ("t", "BOOLEAN", "1")):
        assert 200 == current.run(f"CREATE TIMESERIES {device}.{name} {kind}").status.code
        assert 200 == insert_strings(current, device, name, [text])
    assert 200 == insert_strings(current, device, "new", ["X'00'"])
    assert 200 != insert_strings(current, device, "d", ["2024-02-30"])
    found = http.post("/rest/v2/query", {"sql": f"SELECT b, d, t, new FROM {device}"}).json
    assert [["0xbabe"], ["2024-01-10"], [True], ["0x00"]] == found["values"]


# -- counters ----------------------------------------------------------------------------------------------------------


def refusals(http, metric):
    lines = http.get("/metrics", headers={}).body.decode().splitlines()
    return sum(float(line.rpartition(" ")[2]) for line in lines if line.startswith(metric))


@pytest.mark.parametrize("door", DOORS)
def test_a_refused_write_is_counted(http, session, current, database, door):
    doors = Doors(http, session, current, database)
    session.create_timeseries(f"{doors.path(door, 'd')}.note", "INT32")
    metrics = ("iotdb_calls_refused_total", "iotdb_http_refused_total")
    before = [refusals(http, metric) for metric in metrics]
    with pytest.raises((AssertionError, RowsRefused)):
        getattr(doors, door)([("d", 1, {"note": "no number"})])
    counted = [refusals(http, metric) > count for metric, count in zip(metrics, before, strict=True)]
    assert [True, door in ("lines", "rest")] == counted


@pytest.mark.parametrize("door", DOORS)
def test_a_write_that_times_out_is_counted(http, session, current, database, door, monkeypatch):
    async def no_answer(*arguments, **options):
        raise OutcomeUnknown("no majority answered in time")

    write = getattr(Doors(http, session, current, database), door)
    write([("d", 1, {"number": 1.0})])
    before = refusals(http, 'iotdb_calls_refused_total{code="701"')
    with monkeypatch.context() as patched, pytest.raises((AssertionError, RequestError)):
        patched.setattr(GroupClient, "leader", no_answer)
        write([("d", 2, {"number": 1.0})])
    assert before + 1 == refusals(http, 'iotdb_calls_refused_total{code="701"')


def test_refused_lines_are_counted_once_with_their_code(http, session, database):
    def counts():
        return [refusals(http, f'iotdb_calls_refused_total{{code="{code}",method="insert') for code in (303, 602)]

    session.execute(f"CREATE USER {database} 'a secret'")
    assert 204 == http.post("/write", b"m x=1 1", db=database).status
    before = counts()
    assert 400 == http.post("/write", b'm x="warm" 2', db=database, precision="ms").status
    assert 403 == http.post("/write", b"m x=3 3", db=database, headers={}, u=database, p="a secret").status
    assert [count + 1 for count in before] == counts()
