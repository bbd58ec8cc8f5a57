"""A result behaves as the user of a notebook expects: it skips no row, has real dates, and names a misspelt series."""

import pickle
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import date
from itertools import islice, product

import pandas as pd
import pytest

from iotdb_cluster import DataWarning, Session
from iotdb_cluster.errors import RequestError, SessionInUse, StatusError, ValueRefused
from iotdb_cluster.protocol.rpc.caller import ThriftClient

pytestmark = pytest.mark.filterwarnings("error::iotdb_cluster.DataWarning")

ROWS = 25
ALL = "SELECT vibration, bearing_temp FROM root.lab.mill"
NOON = pd.Timestamp("2025-02-01 12:00", tz="Europe/Berlin")


@pytest.fixture(scope="module")
def session(node):
    with Session([node.client_address], dialect="current", time_zone="Europe/Berlin") as opened:
        gappy = [None if row % 3 else row for row in range(ROWS)]
        opened.insert_tablet("root.lab.mill", {"time": range(ROWS), "vibration": range(ROWS), "bearing_temp": gappy})
        opened.insert_row("root.lab.fan", 1, ["vibration"], [1])
        opened.execute("CREATE ALIGNED TIMESERIES root.days.scale(calibrated DATE, serviced TIMESTAMP)")
        noon_ms = NOON.value // 10**6
        opened.execute(
            "INSERT INTO root.days.scale(time, calibrated, serviced) "
            f"VALUES ({noon_ms}, '2025-01-31', null), ({noon_ms + 1}, null, {noon_ms})"
        )
        yield opened


READERS = {
    "rows": lambda result: [row[1] for row in result],
    "pages": lambda result: [value for page in result.pages() for value in page.columns[0].to_list()],
    "tables": lambda result: [value for table in result.tables() for value in table.column(1).to_pylist()],
    "read": lambda result: result.read().columns[0].to_list(),
    "pandas": lambda result: result.to_pandas().iloc[:, 0].tolist(),
}


@pytest.mark.parametrize("reader", READERS)
def test_the_next_reader_continues_with_the_very_next_row(session, reader):
    for taken, fetch_size in product((1, 10, 24), (10, 100)):
        result = session.query(ALL, fetch_size=fetch_size)
        first = iter(result)
        assert list(range(taken)) == [row[1] for row in islice(first, taken)]
        assert list(range(taken, ROWS)) == READERS[reader](result)
        assert [] == list(first)


def test_readers_may_alternate_and_keep_the_gaps(session):
    result = session.query(ALL, fetch_size=10)
    rows, pages = iter(result), result.pages()
    assert [(0, 0, 0), (1, 1, None)] == [next(rows), next(iter(result))]
    assert [None, 3, None, None, 6, None, None, 9] == next(pages).columns[1].to_list()
    assert (10, 10, None) == next(rows)


def test_converting_a_result_again_warns_that_it_was_read_before(session):
    for reader in READERS.values():
        result = session.query(ALL, fetch_size=10)
        reader(result)
        with pytest.warns(DataWarning, match="read before, so none of its 25 rows is left"):
            assert result.to_pandas().empty
        assert "read before" in session.warning
    assert session.query(f"{ALL} WHERE time < 0").to_pandas().empty


@pytest.mark.parametrize("reader", READERS)
def test_each_reader_of_a_result_that_was_closed_early_warns_once(session, reader):
    with session.query(ALL, fetch_size=10) as result:
        next(iter(result))
    with pytest.warns(DataWarning, match="closed before its end") as caught:
        assert 9 == len(READERS[reader](result))
    assert 1 == len(caught)


def test_a_read_that_was_interrupted_is_not_continued_with_a_hole(session, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    for reader in READERS.values():
        with session.query(ALL, fetch_size=10) as result:
            with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
                patch.setattr("iotdb_cluster.client.result.check", interrupt)
                reader(result)
            with pytest.raises(RequestError, match="ended with KeyboardInterrupt.*run the query again"):
                reader(result)


def test_dates_and_timestamps_come_as_such_on_request(session):
    select = "SELECT calibrated, serviced FROM root.days.scale"
    assert [20250131, None] == session.query(select).to_arrow().column(1).to_pylist()
    table = session.query(select).to_arrow(dates=True)
    assert ["date32[day]", "timestamp[ms, tz=Europe/Berlin]"] == [str(kind) for kind in table.schema.types[1:]]
    frame = session.query(select).to_pandas(dates=True)
    assert (date(2025, 1, 31), NOON) == (frame.iloc[0, 0], frame.iloc[1, 1])
    assert pd.isna([frame.iloc[1, 0], frame.iloc[0, 1]]).all()


@pytest.mark.parametrize("clause", ["", "ALIGN BY DEVICE"])
def test_aggregates_of_times_are_timestamps_under_any_alias(session, clause):
    select = (
        "SELECT max_time(calibrated) AS `last seen`, MIN_TIME(calibrated), last_value(serviced) AS serviced_at, "
        f"max_by(time, calibrated) AS peak, count(calibrated) AS n FROM root.days.scale {clause}"
    )
    assert [NOON] * 4 + [1] == session.query(select).to_pandas(dates=True).iloc[0].tolist()[-5:]
    assert NOON.value // 10**6 == session.query(select).to_pandas()["last seen"].iloc[0]


def test_a_number_that_is_no_date_is_not_shown_as_another_day(session):
    session.execute("CREATE TIMESERIES root.days.odd.day DATE")
    session.insert_tablet("root.days.odd", ["day"], ["INT32"], [1], [[20250230]])
    with pytest.raises(ValueRefused, match="20250230, which is no date"):
        session.query("SELECT day FROM root.days.odd").to_arrow(dates=True)


@pytest.mark.parametrize(
    ("select", "suggestion"),
    [
        ("SELECT vibration, bearing_tmp FROM root.lab.mill", "root.lab.mill.bearing_temp"),
        ("SELECT *, avg_of.nothing, bearing_tmp FROM root.lab.mill", "root.lab.mill.bearing_temp"),
        ("SELECT LAST vibration, bearing_tmp FROM root.lab.mill", "root.lab.mill.bearing_temp"),
        ("SELECT avg(vibration), avg(bearing_tmp) FROM root.lab.mill ALIGN BY DEVICE", "root.lab.mill.bearing_temp"),
        ("SELECT vibration FROM root.lab", "root.lab.**.vibration, which includes all levels below"),
    ],
)
def test_a_misspelt_series_gets_a_suggestion(session, select, suggestion):
    with pytest.raises(StatusError, match="matches no series") as refused:
        session.query(select)
    assert refused.value.message.endswith(f"; try {suggestion}")


def test_the_refusal_of_the_2020_dialect_has_the_suggestion(node, session):
    suggestion = "; try root.lab.mill.bearing_temp"
    with Session([node.client_address], dialect="2020") as old, pytest.raises(StatusError, match=suggestion):
        old.query("SELECT vibration, bearing_tmp FROM root.lab.mill")


def test_a_query_whose_names_all_match_takes_one_call(session, monkeypatch):
    sent, send, own_thread = [], ThriftClient.send, threading.get_ident()

    def noting(self, method, *arguments):
        if threading.get_ident() == own_thread:
            sent.append(method)
        return send(self, method, *arguments)

    monkeypatch.setattr(ThriftClient, "send", noting)
    for select in (ALL, f"{ALL} WHERE time < 0", f"{ALL}, root.lab.fan", f"{ALL} SLIMIT 1"):
        session.query(select).read()
    assert ["query"] * 4 == sent
    assert session.warning is None


def test_a_call_that_overlaps_another_thread_is_told_the_rule(session):
    result = session.query(ALL, fetch_size=10)
    calls = [
        lambda: session.query(ALL),
        lambda: session.insert_row("root.lab.threads", 9, ["v"], [9]),
        lambda: session.paths("root.lab"),
        lambda: list(session.scan(["root.lab.mill"])),
        lambda: next(iter(result)),
        result.to_arrow,
        result.close,
    ]
    errors = []
    with ThreadPoolExecutor(1) as other:

        def meanwhile(_rows):
            errors.extend(other.submit(call).exception() for call in calls)
            session.paths("root.lab")  # The thread that is in the call may call again.

        assert 2 == session.insert_table(
            {"device": ["root.lab.threads"] * 2, "time": [1, 2], "v": [1, 2]}, on_progress=meanwhile, rows_max=1
        )
        assert ROWS == len(other.submit(result.to_arrow).result()), "the session is free for any thread now"
    assert [SessionInUse] * 2 * len(calls) == list(map(type, errors))
    assert "give each thread its own session" in errors[0].message


def test_a_session_that_has_not_logged_in_can_go_to_another_process(node, session):
    with pickle.loads(pickle.dumps(Session([node.client_address], dialect="current"))) as copy:
        assert ROWS == len(copy.query(ALL).read())
