"""A write under an alias goes to its series, and `status` reports the series that hide an alias."""

import itertools
from random import Random

import numpy as np
import pytest

from iotdb_cluster import Session
from iotdb_cluster.client.admin.status import ask_cluster
from iotdb_cluster.client.tables.mixed_rows import DeviceColumns
from iotdb_cluster.errors import RequestError, RowsRefused
from tests.client.internal import internal
from tests.nodes.current_client import IDL, current_session
from tests.nodes.rig import one_node

_NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("aliases"), enable_auto_create_schema=True) as running:
        yield running


@pytest.fixture
def session(node):
    with Session([node.client_address], dialect="current") as opened:
        yield opened


@pytest.fixture
def prefix():
    return f"root.aliases.p{next(_NUMBERS)}"


def points_below(session, prefix):
    return {
        (path, time): value
        for path in session.paths(prefix)
        for time, value in session.query("SELECT {2} FROM {0}".format(*path.rpartition(".")))
    }


@pytest.mark.parametrize("dialect", ["current", "2020"])
def test_each_kind_of_request_writes_to_the_series(node, session, prefix, dialect):
    session.execute(f"CREATE TIMESERIES {prefix}.ai07(temp) WITH DATATYPE=INT32")
    with Session([node.client_address], dialect=dialect) as writer:
        for time in range(4):  # The later rows are prepared.
            writer.insert_row(prefix, time, ["temp"], [time])
        writer.insert_rows([(prefix, 4, ["temp"], [4]), (prefix, 5, ["ai07"], [5])])
        writer.insert_tablet(prefix, ["temp"], ["INT32"], [6], [[6]])
        writer.insert_tablet(prefix, {"time": [7], "temp": [7.0]})
        writer.execute(f"INSERT INTO {prefix}(timestamp, temp) VALUES (8, 8)")
    session.execute(f"INSERT INTO {prefix}_source(time, v) VALUES (9, 9)")
    list(session.query(f"SELECT cast(v AS INT32) INTO {prefix}(temp) FROM {prefix}_source"))
    assert {(f"{prefix}.ai07", time): time for time in range(10)} == points_below(session, prefix)


def test_a_record_of_strings_gets_the_type_of_the_series(node, session, prefix):
    session.execute(f"CREATE TIMESERIES {prefix}.ai07(temp) WITH DATATYPE=INT32")
    with current_session(node) as current:
        request = IDL.TSInsertStringRecordReq(
            sessionId=0, prefixPath=prefix, measurements=["temp"], values=["7"], timestamp=1
        )
        assert 200 == current.client.insertStringRecord(request).code
    assert {(f"{prefix}.ai07", 1): 7} == points_below(session, prefix)


def test_a_row_with_both_the_name_and_the_alias_is_refused(session, prefix):
    session.execute(f"CREATE TIMESERIES {prefix}.ai07(temp) WITH DATATYPE=DOUBLE")
    both = ["temp", "ai07"]
    for write in (
        lambda: session.insert_row(prefix, 1, both, [1.5, 2.5]),
        lambda: session.insert_tablet(prefix, both, ["DOUBLE"] * 2, [1], [[1.5], [2.5]]),
        lambda: session.execute(f"INSERT INTO {prefix}(time, temp, ai07) VALUES (1, 1.5, 2.5)"),
        lambda: session.insert_rows([(prefix, 1, both, [1.5, 2.5]), (prefix, 2, ["temp"], [3.5])]),
    ):
        with pytest.raises(RequestError, match="under its name and under its alias"):
            write()
    assert {(f"{prefix}.ai07", 2): 3.5} == points_below(session, prefix)


@pytest.mark.parametrize("seed", range(12))
def test_each_device_of_a_request_has_its_own_aliases(session, prefix, seed):
    random = Random(seed)
    kind, value_of = random.choice([("DOUBLE", lambda n: n + 0.5), ("TEXT", lambda n: "x" * (n % 3) + str(n))])
    aliases = {f"{prefix}.d0": {"b": "a"}, f"{prefix}.d1": {"b": "z", "a": "c"}, f"{prefix}.d2": {}}
    for device, own in aliases.items():
        for alias, name in own.items():
            session.execute(f"CREATE TIMESERIES {device}.{name}({alias}) WITH DATATYPE={kind}")
    rows, expected, refused = [], {}, []
    for time in range(60):
        device = random.choice(list(aliases))
        # A measurement that only one row has makes the block sparse.
        names = random.sample("abc", random.randint(1, 3)) + [f"own{time}"] * (seed % 2)
        rows.append((device, time, names, [value_of(3 * time + place) for place in range(len(names))]))
        paths = [f"{device}.{aliases[device].get(name, name)}" for name in names]
        if len(set(paths)) < len(paths):
            refused.append(time)
        else:
            expected |= {(path, time): value for path, value in zip(paths, rows[-1][3], strict=True)}
    groups = [
        DeviceColumns([device], np.array([time]), {n: np.array([v]) for n, v in zip(names, values, strict=True)})
        for device, time, names, values in rows
    ]
    with pytest.raises(RowsRefused) as caught:
        session.insert_rows(rows) if seed % 3 == 0 else internal(session).insert_columns(groups)
    assert (refused, expected) == (sorted(caught.value.errors), points_below(session, prefix))


def test_status_reports_a_series_that_hides_an_alias_until_it_is_merged(node, session, prefix, monkeypatch):
    def messages():
        return [each.message for each in ask_cluster(node.meta_address).problems if each.kind == "alias_hidden"]

    session.execute(f"CREATE TIMESERIES {prefix}.ai07(temp) WITH DATATYPE=DOUBLE")
    session.execute(f"CREATE TIMESERIES {prefix}.same(same) WITH DATATYPE=DOUBLE")
    session.insert_row(prefix, 1, ["temp"], [1.5])
    assert [] == messages()
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(
            "iotdb_cluster.cluster.datagroup.planning.plans.plan_without_aliases", lambda plan, _: plan
        )
        session.insert_row(prefix, 2, ["temp"], [2.5])
    session.insert_row(prefix, 3, ["temp"], [3.5])

    (message,) = messages()

    assert f"{prefix}.temp hides the alias of {prefix}.ai07" in message
    assert prefix not in node.report().seen(lambda _: False).to_json()
    copy, delete = message.split("'")[1::2]
    list(session.query(copy))
    session.execute(delete)
    assert ([], [1.5, 2.5, 3.5]) == (messages(), [value for _, value in session.query(f"SELECT temp FROM {prefix}")])
