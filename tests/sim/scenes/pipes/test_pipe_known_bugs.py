"""Mistakes that users have reported of the replication of other databases. Each docstring names one."""

from itertools import cycle

import pytest

from iotdb_cluster.cluster.metagroup.pipes.pipe import LEASE_MS
from tests.sim.cluster.two_sites import SOURCE, TARGET, Site, TwoSites

pytestmark = pytest.mark.slow


def assert_equal(sites):
    assert (sites.edge.content(), []) == (sites.centre.content(), sites.edge.losses())


@pytest.mark.long
def test_a_backlog_drains_whole_over_a_link_that_keeps_failing():
    """influxdb 24603: when the network came back, the queue dropped a segment after a broken request."""
    sites = TwoSites()
    sites.edge.put("kiln.heat", [1])
    sites.once()
    sites.edge.put("kiln.heat", range(1_000, 901_000, 1_000), 812.25)
    fates = cycle(["answer", "request", None])
    sites.fate = lambda method: next(fates) if method == "pipeRows" else None
    sites.once(max_kbit=1)
    assert_equal(sites)


def test_rows_that_the_centre_refuses_do_not_block_later_ones():
    """influxdb 23109: one refused batch stayed at the head of the queue."""
    sites = TwoSites()
    sites.centre.sql(f"CREATE TIMESERIES {TARGET}.kiln.heat.inner DOUBLE")
    sites.centre.sql(f"SET TTL TO {TARGET} 600000ms")
    now = sites.edge.now
    sites.edge.put("kiln.heat", [now])
    sites.edge.put("kiln.gas", [5, now])
    assert "root.plant.kiln.heat has other series above or below it at the centre" == sites.once().pipe.left_out
    sites.edge.put("kiln.gas", [6, now + 1])
    sites.once()
    assert [("kiln.gas", now), ("kiln.gas", now + 1)] == list(sites.centre.content())


def test_a_delete_of_some_points_leaves_the_others():
    """iotdb 2251: the receiver lost the whole series."""
    sites = TwoSites()
    for series in ("kiln.heat", "kiln.gas", "kiln.door.heat"):
        sites.edge.put(series, [-20, 10, 20, 30])
    sites.once(deletes=True)
    sites.edge.sql(f"DELETE FROM {SOURCE}.kiln.heat WHERE time <= 10")
    assert 2 == sites.once(deletes=True).counts.deleted_points
    assert_equal(sites)


def test_a_delete_of_what_the_centre_never_had_does_not_stop_the_pipe():
    """iotdb 17816: a DELETE at the source stopped the pipe."""
    sites = TwoSites()
    sites.edge.put("kiln.heat", [1])
    sites.once(deletes=True)
    for series in ("dryer.heat", "dryer.fan"):
        sites.edge.put(series, [1, 2])
    sites.edge.sql(f"DELETE FROM {SOURCE}.**")
    sites.edge.sql(f"DELETE TIMESERIES {SOURCE}.dryer.fan")
    sites.edge.put("kiln.heat", [3])
    sites.once(deletes=True)
    assert {("kiln.heat", 3): 1.5} == sites.centre.content()


def test_the_history_of_an_aligned_device_that_has_lost_a_series_reaches_a_centre_that_creates_nothing_by_itself():
    """iotdb 18116: the deleted series was still in the file, and the receiver refused that for ever."""
    sites = TwoSites(centre=Site(TARGET, seed="centre", enable_auto_create_schema=False))
    sites.centre.sql(f"CREATE DATABASE {TARGET}")
    sites.edge.sql(f"CREATE ALIGNED TIMESERIES {SOURCE}.kiln(gas INT32, heat FLOAT, note TEXT)")
    sites.edge.sql(
        f"INSERT INTO {SOURCE}.kiln(time, gas, heat, note) ALIGNED VALUES (1, 4, 0.5, 'a'), (2, 5, null, null)"
    )
    sites.edge.sql(f"DELETE TIMESERIES {SOURCE}.kiln.gas")
    sites.once()
    assert {("kiln.heat", 1): 0.5, ("kiln.note", 1): "a"} == sites.centre.content()
    assert [] == sites.verify(deletes=True)


@pytest.mark.long
def test_flushes_under_a_running_pipe_lose_nothing_and_send_nothing_twice():
    """iotdb 11428: the sender missed files that were flushed or merged under load."""
    sites = TwoSites()

    def story():
        for turn in range(8):
            sites.edge.put("kiln.heat", range(100_000 * turn, 100_000 * turn + 50_000, 1_000), turn + 0.5)
            sites.edge.sql("FLUSH")
            yield 2.1
        yield 3

    assert 400 == sites.play(story()).counts.points
    assert_equal(sites)


def test_a_pipe_of_a_quiet_database_catches_up_and_holds_nothing():
    """pglogical 337 and 142: without new writes, a subscription never caught up, and the source kept its log."""
    sites = TwoSites()
    sites.edge.put("kiln.heat", [sites.edge.now])

    def story():
        yield 1
        sites.edge.sql(f"SET TTL TO {SOURCE} 10000ms")
        yield 30
        ((*_, lag_s, _, oldest, holds_expiry, _, _),) = sites.edge.rows("SHOW PIPES DETAILS")
        assert (True, None, False) == (lag_s < 5, oldest, holds_expiry)

    sites.play(story())
    assert (0, 1) == (len(sites.edge.content()), len(sites.centre.content()))


@pytest.mark.long
def test_a_change_that_takes_longer_than_the_lease_is_sent_once():
    """bdr 233: a large transaction outlasted the timeout of the sender, and began again after each one."""
    sites = TwoSites()
    sites.once()
    sites.round_trip_s = 4
    sites.edge.put("kiln.heat", (number * number for number in range(4_000)))
    begun_s, states = sites.timer.now_s(), set()

    def fate(method):
        if method == "pipeRows":
            states.add(sites.edge.rows("SHOW PIPES")[0][3])

    sites.fate = fate
    assert (4_000, {"RUNNING"}) == (sites.once(max_kbit=0.2).counts.points, states)
    assert sites.timer.now_s() - begun_s > LEASE_MS / 1_000
    assert_equal(sites)


def test_a_series_that_is_deleted_and_created_again_goes_on_flowing():
    """tiflow 10079 and TDengine 3818: after DROP and CREATE of a table or a column, its new values were lost."""
    sites = TwoSites()

    def story():
        sites.edge.put("kiln.heat", [1])
        yield 3
        for time, site in enumerate((sites.edge, sites.centre), 2):
            site.sql(f"DELETE TIMESERIES {site.database}.kiln.heat")
            sites.edge.put("kiln.heat", [time])
            yield 5
            assert ("kiln.heat", time) in sites.centre.content()

    sites.play(story())
    assert_equal(sites)


def test_a_target_that_is_dropped_under_a_running_pipe_gets_its_tags_again():
    """TDengine 35182: after DROP and CREATE of a table, rows arrived without their tags."""
    sites = TwoSites()
    sites.edge.sql(f"CREATE TIMESERIES {SOURCE}.kiln.heat DOUBLE TAGS(unit=K)")
    sites.edge.put("kiln.heat", [1])

    def story():
        yield 3
        sites.centre.sql(f"DROP DATABASE {TARGET}")
        sites.edge.put("kiln.heat", [2])
        yield 10

    sites.play(story())
    assert_equal(sites)
    assert [] == sites.verify(deletes=True)


def test_a_gap_that_is_found_later_can_be_filled_at_once():
    """influxdb 27567: hours were missing at the receiver, while the queue was empty."""
    sites = TwoSites()
    sites.edge.put("kiln.heat", range(0, 100_000, 1_000))
    sites.once()
    sites.centre.delete("kiln.heat", 20_000, 29_000)
    assert 1 == len(sites.verify())
    sites.once(repairs=True)
    assert_equal(sites)


def test_a_proof_goes_on_past_a_series_that_one_side_lacks():
    """tidb-tools 692: a table that only one side had kept the others from being compared."""
    sites = TwoSites()
    sites.edge.put("kiln.heat", [1_000])
    sites.once()
    sites.edge.put("kiln.gas", [2_000])
    sites.centre.put("kiln.heat", [1_000], 2.5)
    assert [
        "root.plant.kiln.gas is missing at the centre",
        "root.plant.kiln: 1 point missing at the centre, at 1970-01-01T00:00:02+00:00",
        "root.plant.kiln: 1 point with another value at the centre, at 1970-01-01T00:00:01+00:00",
    ] == sites.verify()
