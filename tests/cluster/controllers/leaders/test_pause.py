"""A node that has failed as a leader waits longer each time."""

from iotdb_cluster.cluster.controllers.leaders.pause import FORGIVEN_MS, LeadingPause


def lasts_s(pause, from_ms):
    return next(seconds for seconds in range(10_000) if not pause.is_running(from_ms + 1_000 * seconds))


def test_each_failure_makes_the_pause_longer_up_to_a_limit_until_it_is_forgiven():
    pause, lengths = LeadingPause(), []
    assert not pause.is_running(0)
    for now_ms in (*range(0, 5 * 3_600_000, 3_600_000), 4 * 3_600_000 + FORGIVEN_MS):
        pause.note_failure(now_ms)
        lengths.append(lasts_s(pause, now_ms))
    assert [30, 120, 480, 1_920, 1_920, 30] == lengths


def test_trouble_that_lasts_is_one_failure():
    pause = LeadingPause()
    for now_ms in range(0, 100_001, 20_000):
        pause.note_warning(now_ms)
        pause.note_failure(now_ms)
    assert 30 == lasts_s(pause, 100_000)


def test_warnings_repeat_the_last_pause_and_do_not_hide_the_next_failure():
    pause = LeadingPause()
    pause.note_failure(0)
    for now_ms in (100_000, 200_000):
        pause.note_warning(now_ms)
        assert 30 == lasts_s(pause, now_ms)
    pause.note_failure(201_000)
    assert 120 == lasts_s(pause, 201_000)
    pause.note_warning(201_000 + FORGIVEN_MS)
    assert 30 == lasts_s(pause, 201_000 + FORGIVEN_MS)
