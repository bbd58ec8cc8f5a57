"""Backup and restore while nodes crash, answers are lost, and slots move."""

from dataclasses import replace
from datetime import UTC, datetime
from random import Random
from unittest.mock import Mock

import pytest

from iotdb_cluster.apps.backup.archive import open_archive
from iotdb_cluster.apps.backup.backups import back_up
from iotdb_cluster.apps.backup.restores import Restorer
from iotdb_cluster.apps.backup.sources import RunningCluster
from iotdb_cluster.apps.copying import write_calls
from iotdb_cluster.client.connections.statuses import is_transient, typed
from iotdb_cluster.cluster.datagroup.copies.file_offers import FileOffers
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import OutcomeUnknown, RemoteError, Unreachable
from tests.sim.bugs.fit import FitCheck
from tests.sim.cluster.moving_scene import MovingScene

pytestmark = pytest.mark.slow

LOOKS = 20


class FaultyCalls:
    """Implements `Calls`. Around any call a node may crash, and any answer may get lost."""

    def __init__(self, scene, seed):
        self._scene, self._random = scene, Random(seed)
        self.after_each = lambda: None

    def call(self, method, *arguments, timeout_ms=0):
        for _ in range(LOOKS):
            if self._random.random() < 0.1:
                node = self._random.choice(self._scene.nodes)
                self._scene.scheduler.after(self._random.randint(0, 3_000), lambda node=node: restart(node))
            answer = self._scene.do(lambda client: client.call_in_session(method, *arguments))
            error = typed(answer) if isinstance(answer, RemoteError) else answer
            if not isinstance(error, Exception):
                self.after_each()
                if self._random.random() < 0.8:
                    return answer
            elif isinstance(error, OutcomeUnknown | Unreachable) or is_transient(error):
                self.pause(0.5)
            else:
                raise error
        raise OutcomeUnknown(f"{method} is never answered")

    def pause(self, seconds):
        self._scene.run_ms(int(seconds * 1_000))


def restart(node):
    node.crash(power_loss=True)
    node.start()


def points_of(scene, database):
    def of(name, data_type):
        for _ in range(LOOKS):
            found = scene.do(lambda client: client.selected(f"{database}.d.{name}", data_type))
            if found is not None:
                return found
            scene.run_ms(500)
        raise AssertionError(f"{database} cannot be read")

    return [of(*measurement) for measurement in scene.space.measurements]


def play(seed, directory, **knobs):
    scene = MovingScene(seed=f"restore {seed}", series=2, **knobs).boot()
    calls = FaultyCalls(scene, seed)
    scene.write_everywhere()
    with open_archive(str(directory), to_write=True) as archive:
        first = back_up(RunningCluster(calls, {}), archive, None, datetime.now(UTC), Mock())
    for _ in range(3):
        scene.write_everywhere()
        scene.do(lambda client: client.delete_span())
        scene.write_everywhere()
    databases = scene.space.databases
    before = {path: points_of(scene, path) for path in databases}
    scene.add()

    with open_archive(str(directory), to_write=True) as archive:
        generation = back_up(RunningCluster(calls, first.nodes), archive, first, datetime.now(UTC), Mock())
        restorer = Restorer(calls, archive, generation, {path: f"{path}_old" for path in databases}, Mock(), "once")
        for path in restorer.check():

            def is_whole_or_invisible(path=path):
                found = points_of(scene, f"{path}_old")
                assert found == before[path] or not any(found), "a half is visible"

            calls.after_each = is_whole_or_invisible
            restorer.restore(path, with_ttl=True)
    scene.balanced()
    assert before == {path: points_of(scene, f"{path}_old") for path in databases}, "points differ"


@pytest.mark.long
def test_a_few_restored_databases_have_every_acknowledged_point(tmp_path):
    play(0, tmp_path, databases=4)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(6))
def test_a_restored_database_has_every_acknowledged_point(seed, tmp_path):
    play(seed, tmp_path)


def offer_without_the_newest_points(monkeypatch):
    offer_store = FileOffers.offer_store
    monkeypatch.setattr(
        FileOffers, "offer_store", lambda self, at_least, *rest, **more: offer_store(self, 1, *rest, **more)
    )


def show_a_database_before_its_points(monkeypatch):
    begun = MetaState._after_restore_begun

    def at_once(state, step, index):
        if step.path in state.databases:
            return state
        return replace(begun(state, step, index), databases=tuple(sorted({*state.databases, step.path})))

    monkeypatch.setattr(MetaState, "_after_restore_begun", at_once)
    monkeypatch.setattr(write_calls, "CALL_BYTES", 1)


SYMPTOMS = {
    offer_without_the_newest_points: "points differ|a half is visible",
    show_a_database_before_its_points: "a half is visible",
}


@pytest.mark.long
@pytest.mark.parametrize("plant_bug", SYMPTOMS)
def test_a_planted_bug_is_found(plant_bug, monkeypatch, tmp_path):
    plant_bug(monkeypatch)
    with pytest.raises(AssertionError, match=SYMPTOMS[plant_bug]):
        play(0, tmp_path)


@pytest.mark.parametrize("plant_bug", SYMPTOMS)
def test_a_planted_bug_still_applies(plant_bug):
    plant_bug(FitCheck())
