"""The rules of a pipe, each with a story and a planted bug that the story finds."""

from itertools import cycle

import pytest

from iotdb_cluster.apps.pipe import agenda, schemas, sender, sweep
from iotdb_cluster.apps.pipe.comparison import Comparison, Difference
from iotdb_cluster.apps.pipe.conflicts import Conflicts
from iotdb_cluster.apps.pipe.copier import Copier
from iotdb_cluster.apps.pipe.lease import PipeLease
from iotdb_cluster.cluster.controllers.retention.expiry_holds import ExpiryHolds
from iotdb_cluster.cluster.metagroup.losses import LossCause
from iotdb_cluster.cluster.metagroup.pipes import state as pipes
from iotdb_cluster.cluster.metagroup.pipes.state import Pipes
from iotdb_cluster.cluster.metagroup.pipes.steps import Resync
from iotdb_cluster.columns.time_lists import grouped
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.requests.pipes import centre, edge
from iotdb_cluster.types.backlog import Backlog
from iotdb_cluster.types.pipes import PipeRefused
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList
from tests.sim.bugs.fit import FitCheck
from tests.sim.cluster.two_sites import SOURCE, TARGET, Site, TwoSites

WRONG = "the pipe has failed its promise"
MINUTE_MS = 60_000


def begun(**sites):
    """The edge has a point for each of the last 30 minutes, in two series."""
    found = TwoSites(**sites)
    for series in ("press.bar", "pump.rpm"):
        found.edge.put(series, history(found))
    return found


def history(sites):
    return range(sites.edge.start, sites.edge.start + 30 * MINUTE_MS, MINUTE_MS)


def assert_equal(sites):
    assert sites.edge.content() == sites.centre.content(), WRONG
    assert [] == sites.edge.losses(), WRONG


def causes(sites):
    return {loss.cause for loss in sites.edge.losses()}


def waiting(seconds):
    yield seconds


# -- stories -----------------------------------------------------------------------------------------------------------


def once_sends_all_that_was_acknowledged():
    sites = begun()
    sites.once()
    sites.edge.put("press.bar", [sites.edge.start], 2.5)
    sites.edge.put("press.bar", [5, sites.edge.now + 86_400_000])
    sites.edge.put("valve.open", [sites.edge.now], "true")
    assert 4 == sites.once().counts.points, WRONG
    assert_equal(sites)


def a_point_is_overwritten_while_its_piece_is_under_way():
    sites = begun()
    sites.once()

    def story():
        sites.edge.put("press.bar", [sites.edge.start], 2.5)
        sites.calls.clear()
        while "pipeRows" not in sites.calls:
            yield 0
        sites.edge.put("press.bar", [sites.edge.start], 3.5)
        # Another reader lets the data group report the change before the piece is finished.
        sites.edge.sql(
            f"CREATE CQ other BEGIN SELECT sum(bar) INTO root.sums.press(bar) FROM {SOURCE}.press GROUP BY(1m) END"
        )
        sites.edge.run_ms(3_000)
        yield 5

    sites.play(story())
    assert_equal(sites)


def expiry_waits_for_a_station_that_is_cut_off():
    sites = begun(edge=Site(SOURCE, seed="edge", ttl_max_wait_s=1))
    sites.once()
    sites.edge.put("press.bar", [time + 1 for time in history(sites)])
    written = sites.edge.content()
    sites.edge.sql(f"SET TTL TO {SOURCE} {MINUTE_MS}ms")
    sites.sleep(15)
    sites.once(deletes=True)
    assert written == sites.centre.content(), WRONG
    sites.sleep(12)
    assert ({}, []) == (sites.edge.content(), sites.edge.losses())


def a_low_disk_ends_the_wait():
    sites = begun()
    sites.once()
    sites.edge.put("press.bar", [late := sites.edge.start + 1])
    sites.edge.sql(f"SET TTL TO {SOURCE} {MINUTE_MS}ms")
    with sites.edge.low_disk():
        sites.sleep(12)
    sites.once()
    assert ("press.bar", late) not in sites.centre.content()
    assert [True] == [loss.first <= late <= loss.last for loss in sites.edge.losses()], WRONG
    assert ["pipe_points_lost"] == sites.edge.problems() == sites.centre.problems()
    sites.edge.sql("ALTER PIPE ulm CLEAR LOSSES")
    sites.once()
    assert [] == sites.edge.problems() == sites.centre.problems()


def many_deletes_are_joined():
    """Their spans become one, with a pattern for all series."""
    sites = begun()
    times = range(sites.edge.start + 1, sites.edge.start + 700, 10)
    for series in ("press.bar", "pump.rpm"):
        sites.edge.put(series, [*times, *(time + 5 for time in times)])
    sites.once(deletes=True)
    for number, time in enumerate(times):
        sites.edge.delete(("press.bar", "pump.rpm")[number % 2], time, time)
    assert len(times) == sites.once(deletes=True).counts.deleted_points, WRONG
    assert_equal(sites)


def a_delete_reaches_into_expired_times():
    sites = begun()
    sites.once(deletes=True)
    written, border = sites.edge.content(), sites.edge.start + 10 * MINUTE_MS + 30_000
    sites.edge.expire_before(SOURCE, border)
    sites.sleep(6)
    sites.edge.delete("press.bar", 0, border + 5 * MINUTE_MS)
    sites.once(deletes=True)
    deleted = {("press.bar", time) for time in history(sites) if border < time <= border + 5 * MINUTE_MS}
    assert written.keys() - deleted == sites.centre.content().keys(), WRONG
    assert [] == sites.verify(deletes=True)


def an_edge_is_replaced():
    sites = begun()
    sites.once(deletes=True)
    at_centre, start = sites.centre.content(), sites.edge.start
    sites.edge = Site(SOURCE, seed="new edge")
    sites.edge.put("press.bar", [start, start + 1], 0.5)
    with pytest.raises(PipeRefused, match="a target has one source.*--adopt"):
        sites.once(deletes=True)
    sites.once(deletes=True, may_adopt=True)
    at_centre["press.bar", start + 1] = 0.5
    assert at_centre == sites.centre.content(), WRONG
    sites.edge.delete("press.bar", start + 2, start + 3 * MINUTE_MS)
    sites.once(deletes=True)
    assert at_centre == sites.centre.content(), WRONG
    assert {LossCause.VALUES_KEPT, LossCause.DELETE_NOT_CARRIED} == causes(sites)


def a_replaced_edge_gets_its_series_only_later():
    sites = begun()
    sites.once(deletes=True)
    at_centre, now = sites.centre.content(), sites.edge.now
    sites.edge = Site(SOURCE, seed="new edge")
    sites.edge.sql(f"CREATE DATABASE {SOURCE}")
    sites.once(deletes=True, may_adopt=True)
    sites.edge.put("press.bar", [now])
    sites.once(deletes=True)
    sites.edge.delete("press.bar", 0, now)
    sites.once(deletes=True)
    assert at_centre == sites.centre.content(), WRONG
    assert {LossCause.DELETE_NOT_CARRIED} == causes(sites)


def an_edge_goes_back_in_time():
    sites = begun()
    sites.once()
    disks = sites.edge.disks()
    sites.edge.put("press.bar", [sites.edge.start], 2.5)
    sites.once()
    sites.edge.go_back_to(disks)
    try:
        sites.once()
    except PipeRefused as refusal:
        reason = refusal.message
    else:
        reason = ""
    assert "has gone back in time" in reason, WRONG
    sites.once(may_adopt=True)
    assert 2.5 == sites.centre.content()["press.bar", sites.edge.start]


def a_centre_goes_back_in_time():
    sites = begun()
    sites.once()
    disks = sites.centre.disks()
    sites.edge.put("press.bar", [sites.edge.start, 7], 2.5)
    sites.once()
    sites.centre.go_back_to(disks)
    sites.once()
    assert_equal(sites)


def a_centre_goes_back_between_two_checkpoints():
    sites = begun()
    sites.once()

    def story():
        yield 3
        disks = sites.centre.disks()
        sites.edge.put("press.bar", [sites.edge.start, 7], 2.5)
        yield 5
        sites.centre.go_back_to(disks)
        yield 65

    sites.play(story())
    assert_equal(sites)


def an_outdated_write_arrives_late():
    sites = begun()
    sites.once()
    sites.edge.put("press.bar", [sites.edge.start], 2.5)
    fates = iter(["delays"])
    sites.fate = lambda method: next(fates, None) if method == "pipeRows" else None
    sites.once()
    sites.edge.put("press.bar", [sites.edge.start], 3.5)
    sites.once()
    assert sites.delayed
    sites.deliver_delayed()
    assert_equal(sites)


def a_series_has_another_type_at_the_centre():
    sites = begun()
    sites.centre.sql(f"CREATE TIMESERIES {TARGET}.press.bar FLOAT")
    reason = "root.plant.press.bar is DOUBLE, but FLOAT at the centre"
    assert reason == sites.once().pipe.left_out, WRONG
    assert {"pump.rpm"} == {series for series, _ in sites.centre.content()}
    assert ["pipe_failing"] == sites.edge.problems() == sites.centre.problems()
    assert f"left out: {reason}" == sites.centre.rows("SHOW PIPES")[0][7]
    sites.centre.sql(f"DELETE TIMESERIES {TARGET}.press.bar")
    sites.once()
    assert_equal(sites)


def somebody_deletes_points_at_the_centre():
    sites = begun()
    sites.edge.put("press.bar", [7])
    sites.once()
    sites.centre.delete("*.*", 0, sites.edge.start + MINUTE_MS)
    sites.centre.put("press.bar", [9])
    for site in (sites.edge, sites.centre):
        site.nodes[0].clock.wall_offset_ms += sweep.EVERY_MS
    sites.sleep(31)
    sites.play(waiting(5), deletes=True)
    assert {**sites.edge.content(), ("press.bar", 9): 1.5} == sites.centre.content(), WRONG


def a_second_sender_starts():
    sites = begun()
    sites.play(waiting(3))
    sites.edge.put("press.bar", [7])

    def story():
        yield 35
        assert ("press.bar", 7) not in sites.centre.content(), WRONG
        assert [] == sites.edge.problems()
        yield 24

    sites.play(story())
    assert_equal(sites)


# -- planted bugs ------------------------------------------------------------------------------------------------------


async def collects_nothing(call, database):
    pass


def finishes_waiting_times_too(self, done):
    done = list(done)
    return self._replace(
        taken=tuple(agenda.subtracted(self.taken, done)), waiting=tuple(agenda.subtracted(self.waiting, done))
    )


def repeats_the_deletes(self, spans, link, deletes):
    removals = [
        DeletedTimes(device, (name,), SpanList.of([(span.first, span.last)]))
        for span in spans
        for device, own in self._schemas.carried.items()
        for name, _ in own
    ]
    self._centre.remove(self.fencing_token, grouped(removals))
    return agenda.Outcome(list(spans))


async def takes_any_fencing_token(call, sender):
    return await call.state_with(sender.target)


def with_link(method, **changed):
    original = getattr(Copier, method)
    return lambda self, spans, link, *rest: original(self, spans, link._replace(**changed), *rest)


def taking_for(wrong, taken):
    original = sender.resync_of

    def resync_of(pipe, source, centre, *, may_adopt):
        try:
            found = original(pipe, source, centre, may_adopt=may_adopt)
        except PipeRefused:
            found = Resync.ADOPT
        return taken if found is wrong and pipe.link.target_id else found

    return resync_of


def without_resync_since_checkpoint(original):
    def _linked(pipe, step):
        return original(pipe, step._replace(resync=Resync.NONE) if step.resync is Resync.SINCE_CHECKPOINT else step)

    return _linked


def ignoring_left_out(original):
    return lambda pipe, step: original(pipe._replace(left_out=""), step)


def planting(*replacements):
    def plant(patch):
        for owner, name, replacement in replacements:
            patch.setattr(owner, name, replacement)

    return plant


STORIES = [
    (once_sends_all_that_was_acknowledged, planting((edge, "_collect", collects_nothing))),
    (a_point_is_overwritten_while_its_piece_is_under_way, planting((Backlog, "without", finishes_waiting_times_too))),
    (
        expiry_waits_for_a_station_that_is_cut_off,
        planting(
            (ExpiryHolds, "_until_unsent", lambda self, allowed, pipes, *, knows_changes=True: dict(allowed)),
            (Pipes, "after_expiry", lambda self, step, allowed_before: self),
        ),
    ),
    (a_low_disk_ends_the_wait, planting((Pipes, "after_expiry", lambda self, step, allowed_before: self))),
    (many_deletes_are_joined, planting((Copier, "carry_deletes", repeats_the_deletes))),
    (a_delete_reaches_into_expired_times, planting((Copier, "carry_deletes", repeats_the_deletes))),
    (
        a_delete_reaches_into_expired_times,
        planting(
            (Comparison, "_compared_times", lambda self, piece: piece.span[:2]),
            (Comparison, "_wanted", lambda self, found: list(found)),
            (Difference, "outside", lambda self, times: [self]),
        ),
    ),
    (an_edge_is_replaced, planting((Conflicts, "protected_within", lambda self, key, times: []))),
    (an_edge_is_replaced, planting((Copier, "carry_deletes", with_link("carry_deletes", protected_ranges=())))),
    (
        a_replaced_edge_gets_its_series_only_later,
        planting((Copier, "_times_of_foreign_series", lambda self, pieces: [])),
    ),
    (an_edge_goes_back_in_time, planting((sender, "resync_of", taking_for(Resync.ADOPT, Resync.SINCE_CHECKPOINT)))),
    (a_centre_goes_back_in_time, planting((sender, "resync_of", taking_for(Resync.ALL, Resync.SINCE_CHECKPOINT)))),
    (
        a_centre_goes_back_between_two_checkpoints,
        planting((pipes, "_linked", without_resync_since_checkpoint(pipes._linked))),
    ),
    (an_outdated_write_arrives_late, planting((centre, "_fenced_state", takes_any_fencing_token))),
    (
        a_series_has_another_type_at_the_centre,
        planting((sender, "left_out_text", lambda database, series: "")),
    ),
    (
        a_series_has_another_type_at_the_centre,
        planting(
            (pipes, "_advanced", ignoring_left_out(pipes._advanced)),
            (PipeLease, "check_again", lambda self, spans: None),
        ),
    ),
    (
        somebody_deletes_points_at_the_centre,
        planting((sweep.DailySweep, "is_due", staticmethod(lambda pipe, now_ms: False))),
    ),
    (a_second_sender_starts, planting((pipes.Pipe, "has_sender", lambda self, now_ms: False))),
]


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("story", dict.fromkeys(story for story, _ in STORIES))
def test_a_pipe_keeps_its_promise(story):
    story()


@pytest.mark.parametrize("plant_bug", [plant_bug for _, plant_bug in STORIES])
def test_a_planted_bug_still_applies(plant_bug):
    plant_bug(FitCheck())


@pytest.mark.long
@pytest.mark.parametrize(("story", "plant_bug"), STORIES)
def test_a_planted_bug_is_found(story, plant_bug, monkeypatch):
    plant_bug(monkeypatch)
    with pytest.raises(AssertionError, match=WRONG):
        story()


# -- further scenes ----------------------------------------------------------------------------------------------------


def test_types_labels_and_their_changes_reach_the_centre():
    sites = begun()
    for statement in (
        "CREATE TIMESERIES {}.log.day(date) DATE TAGS(unit=d) ATTRIBUTES(note='a, b')",
        "CREATE ALIGNED TIMESERIES {}.`a b`.`0`(text STRING, bytes BLOB, count INT32)",
        "INSERT INTO {}.`a b`.`0`(time, text, bytes, count) ALIGNED VALUES (-5, 'ü', X'007f', -1), (6, '', null, 2)",
        "INSERT INTO {}.log(time, day) VALUES (1, '2024-02-29')",
        "INSERT INTO {}(time, own) VALUES (1, -0.0)",
        "ALTER TIMESERIES {}.press.bar UPSERT ALIAS=pressure",
        "CREATE TIMESERIES {}.press.psi DOUBLE",
    ):
        sites.edge.sql(statement.format(SOURCE))

    def described(site):
        return sorted(
            (path[len(site.database) :], alias, *rest)
            for _, path, alias, _, *rest in site.rows(f"SHOW TIMESERIES {site.database}.**")
        )

    def story():
        yield 3
        assert described(sites.edge) == described(sites.centre)
        for change in ("log.day DROP unit", "press.bar UPSERT ALIAS=old", "press.psi UPSERT ALIAS=pressure"):
            sites.edge.sql(f"ALTER TIMESERIES {SOURCE}.{change}")
        yield schemas.POLL_S + 3

    sites.play(story())
    assert described(sites.edge) == described(sites.centre)
    assert_equal(sites)
    assert [] == sites.verify(deletes=True)


def test_verify_names_the_devices_and_times_that_differ():
    sites = TwoSites()
    sites.edge.put("press.bar", range(0, 3_000_000, 1_000))
    sites.edge.put("pump.rpm", [1_000])
    sites.once()
    sites.centre.delete("press.bar", 60_000, 62_000)
    sites.centre.put("press.bar", [2_000_000], 2.5)
    sites.centre.put("pump.rpm", [2_000])
    sites.centre.put("pump.own", [1_000])
    sites.calls.clear()
    differences = [
        "root.plant.press: 3 points missing at the centre, from 1970-01-01T00:01:00+00:00 to 1970-01-01T00:01:02+00:00",
        "root.plant.press: 1 point with another value at the centre, at 1970-01-01T00:33:20+00:00",
    ]
    assert differences == sites.verify()
    assert [
        "root.plant.pump.own is only at the centre",
        *differences,
        "root.plant.pump: 1 point only at the centre, at 1970-01-01T00:00:02+00:00",
    ] == sites.verify(deletes=True)
    assert not {"pipeRows", "pipeSeries", "pipeRemovals", "pipeStep"} & set(sites.calls)


def test_points_that_are_too_old_for_the_centre_are_counted_and_are_no_difference():
    sites = begun()
    sites.centre.sql(f"CREATE DATABASE {TARGET}")
    sites.centre.expire_before(TARGET, sites.edge.start + 10 * MINUTE_MS - 30_000)
    counts = sites.once().counts
    assert (40, 20, []) == (counts.points, counts.expired_points, sites.verify(deletes=True))


def test_deletes_are_carried_around_the_points_that_only_the_centre_has():
    sites = begun()
    sites.centre.put("press.bar", [own := sites.edge.start + MINUTE_MS + 1])
    sites.once(deletes=True)
    sites.edge.put("press.bar", [now := sites.edge.now])
    sites.once(deletes=True)
    sites.edge.delete("press.bar", own + 1, now)
    sites.once(deletes=True)
    assert ({**sites.edge.content(), ("press.bar", own): 1.5}, []) == (sites.centre.content(), sites.edge.losses())


@pytest.mark.slow
@pytest.mark.long
def test_no_device_starves_if_many_clocks_are_wrong_and_the_link_is_slow():
    sites = begun()
    sites.round_trip_s = 2

    def story():
        for _ in range(25):
            for hours in range(8):
                sites.edge.put(f"d{hours}.s", [sites.edge.now - 3_600_000 * hours])
            yield 2
        assert {f"d{hours}.s" for hours in range(8)} | {"press.bar"} <= {series for series, _ in sites.centre.content()}
        assert sites.edge.rows("SHOW PIPES DETAILS")[0][11] < 20

    sites.play(story())


def test_many_deletes_and_late_points_share_their_round_trips():
    sites = begun()
    sites.once(deletes=True)
    for time in history(sites)[::2]:
        sites.edge.delete("press.bar", time, time)
        sites.edge.put("pump.rpm", [time - 3_600_000])
    sites.calls.clear()
    sites.once(deletes=True)
    # A sender also asks for the centre's expired times when it connects.
    assert [1 + 3, 1, 1] == [sites.calls.count(method) for method in ("pipeTallies", "pipeRows", "pipeRemovals")]
    assert_equal(sites)


def test_the_daily_comparison_puts_back_a_tag():
    sites = begun()
    sites.edge.sql(f"ALTER TIMESERIES {SOURCE}.press.bar ADD TAGS unit=bar")

    def story():
        yield 3
        sites.centre.sql(f"ALTER TIMESERIES {TARGET}.press.bar SET unit=psi")
        for site in (sites.edge, sites.centre):
            site.nodes[0].clock.wall_offset_ms += sweep.EVERY_MS
        yield 40

    sites.play(story())
    assert [] == sites.verify()


def test_verify_goes_on_when_the_link_fails_and_names_fractions_of_a_second():
    sites = begun()
    sites.once()
    sites.edge.put("press.bar", [1_250])
    fates = cycle(["answer", None, None])
    sites.fate = lambda method: next(fates) if method.startswith("pipe") else None
    assert ["root.plant.press: 1 point missing at the centre, at 1970-01-01T00:00:01.250+00:00"] == sites.verify()


@pytest.mark.parametrize("statement", ["DROP PIPE ulm", "DROP DATABASE {}"])
@pytest.mark.parametrize("side", ["edge", "centre"])
def test_a_pipe_that_is_gone_leaves_no_job_behind(side, statement):
    sites = begun()
    sites.once()
    site = getattr(sites, side)
    site.sql(statement.format(site.database))
    assert [] == site.rows("SHOW JOBS")


def test_a_sender_does_not_bring_back_the_job_of_a_dropped_pipe():
    sites = begun()

    def story():
        yield 3
        sites.centre.sql("DROP PIPE ulm")
        yield 90

    with pytest.raises(PipeRefused, match="was dropped at the centre"):
        sites.play(story())
    assert [] == sites.centre.rows("SHOW JOBS")


def test_a_second_source_does_not_report_in_place_of_the_first_one():
    sites = begun()
    sites.once()
    jobs, sites.edge = sites.centre.rows("SHOW JOBS"), Site(SOURCE, seed="other edge")
    sites.edge.put("press.bar", [7])
    with pytest.raises(PipeRefused, match="a target has one source"):
        sites.play(waiting(3))
    assert [row[:5] for row in jobs] == [row[:5] for row in sites.centre.rows("SHOW JOBS")]


def test_a_loop_is_refused():
    sites = begun()
    sites.once()
    sites.turn_round()
    with pytest.raises(PipeRefused, match="would close a loop"):
        sites.once(name="back")


def test_a_standby_that_has_taken_over_is_not_written_to_by_the_old_site():
    sites = begun()
    sites.once(deletes=True)
    sites.centre.sql("DROP PIPE ulm")
    sites.edge.put("press.bar", [7])
    with pytest.raises(PipeRefused, match="was dropped at the centre"):
        sites.once(deletes=True)
    assert ("press.bar", 7) not in sites.centre.content()


def test_a_dropped_pipe_ends_its_sender_and_the_wait_of_the_expiry():
    sites = begun()
    sites.is_link_up = False

    def story():
        yield 1
        sites.edge.sql(f"SET TTL TO {SOURCE} {MINUTE_MS}ms")
        yield 12
        assert 60 == len(sites.edge.content())
        assert ["job_waiting"] == sites.edge.problems()
        ((*_, state, _, _, _, reason, _, _, direction, _, delivered, oldest, holds, losses, _),) = sites.edge.rows(
            "SHOW PIPES DETAILS"
        )
        assert ("RUNNING", "outgoing", None, "the beginning", True, 0) == (
            state,
            direction,
            delivered,
            oldest,
            holds,
            losses,
        )
        assert reason.startswith("at the centre: ")
        sites.edge.sql("DROP PIPE ulm")
        yield 60

    with pytest.raises(PipeRefused, match="was dropped at the edge"):
        sites.play(story())
    sites.sleep(12)
    assert ({}, [], []) == (sites.edge.content(), sites.edge.problems(), sites.edge.rows("SHOW PIPES"))


def test_both_sides_warn_of_a_pipe_whose_sender_has_died():
    sites = begun()
    sites.play(waiting(3))
    for site in (sites.edge, sites.centre):
        site.nodes[0].clock.wall_offset_ms += 11 * MINUTE_MS
    sites.sleep(31)
    assert ["pipe_lagging", "job_silent"] == sites.edge.problems() == sites.centre.problems()


@pytest.mark.parametrize(
    ("lacking", "message"),
    [
        (None, None),
        ("USE_PIPE ON root.**", "at the edge: .*USE_PIPE"),
        (f"READ ON {SOURCE}.**", "at the edge: .*READ_DATA"),
        (f"WRITE ON {TARGET}.**", "at the centre: .*root.ulm"),
    ],
)
@pytest.mark.slow
def test_a_sender_needs_only_its_own_grants(lacking, message):
    sites = begun()
    at_edge = ("USE_PIPE ON root.**", f"READ ON {SOURCE}.**", f"READ ON {SOURCE}.press.**")
    for site, grants in ((sites.edge, at_edge), (sites.centre, (f"WRITE ON {TARGET}.**",))):
        site.sql("CREATE USER station 'secret-1'")
        for grant in set(grants) - {lacking}:
            site.sql(f"GRANT {grant} TO USER station")
    users = (("station", "secret-1"),) * 2
    if lacking is not None:
        with pytest.raises(RequestError, match=message):
            sites.once(users=users)
        return
    sites.once(users=users, deletes=True)
    sites.edge.delete("press.bar", 0, sites.edge.start)
    sites.once(users=users, deletes=True)
    assert_equal(sites)


@pytest.mark.slow
def test_new_points_pass_a_long_history_on_a_limited_link():
    sites = TwoSites()
    for device in range(4):
        sites.edge.put(f"d{device}.s", range(0, 3_000_000, 1_009 + device), "1234567.25")
    begun_s = sites.timer.now_s()

    def story():
        yield 12
        sites.edge.put("d0.s", [now := sites.edge.now])
        yield 15
        arrived = sites.centre.content()
        assert ("d0.s", now) in arrived
        assert len(arrived) < len(sites.edge.content()) - 1_000

    link_bytes = sites.play(story(), max_kbit=2)._centre.pace.link_bytes
    assert link_bytes <= 250 * (sites.timer.now_s() - begun_s) + 1_000
