"""A follower gets the files of an install entry whatever has happened to its leader, and aborts leave nothing."""

import pytest

from iotdb_cluster.cluster.controllers.moves import planner
from iotdb_cluster.cluster.controllers.moves.copies import CopyController
from iotdb_cluster.cluster.controllers.moves.move_files import Fetch, Pace
from iotdb_cluster.protocol.payloads.moves import GroupStep, MoveStep
from tests.sim.cluster.install_scene import MOVE_TIMEOUT_S, InstallScene
from tests.sim.cluster.moving_scene import MINUTE_MS
from tests.storage.timeseries.manifests import load_manifest

pytestmark = pytest.mark.slow


async def copy_rest_and_name_the_files(self, member, record):
    """Make an install as the releases before format 9 did. Their logs may still hold one after the upgrade."""
    move, progress = record.move, self.progress[record.move.number]
    source = await self._sources.for_rest(record, progress)
    content = await self._fetch(Fetch(member, move.number, source, progress, Pace.AT_ONCE), move.slots)
    install = GroupStep(MoveStep.INSTALL, move.number, move.slots, content.covered.index, content.encode())
    progress.note_all(source.node, install)


@pytest.mark.long
@pytest.mark.parametrize(("replicas", "names_files"), [(3, False), (2, False), (3, True)])
def test_a_leader_that_restarts_with_an_uncommitted_install_serves_its_files(
    replicas: int, names_files: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It may have pulled other files since, or deleted them.

    Then no follower could ever accept the entry. See docs/internals/moves.md, "Installs".
    """
    # The restart may outlast the usual limit of a fence. A second move would then hide what becomes of this install.
    monkeypatch.setattr(planner, "LEAST_FENCE_MS", 1_000 * MOVE_TIMEOUT_S)
    scene = InstallScene(replica_num=replicas)
    if names_files:
        monkeypatch.setattr(CopyController, "_copy_rest", copy_rest_and_name_the_files)
    scene.start_move()
    scene.restart_with_uncommitted_install()
    scene.await_commit()
    assert 2 == len(set(scene.bucket_owners()))
    for dead in scene.followers[:-1]:
        scene.remove(dead)
    scene.balanced()
    scene.rest()


@pytest.mark.long
def test_a_follower_gets_the_files_of_a_move_that_the_meta_log_has_forgotten() -> None:
    scene = InstallScene().start_move()
    scene.crash(scene.followers[0])
    scene.until(lambda: scene.install_index(scene.first) is not None)
    scene.first.longest_job_ms = 10 * MINUTE_MS  # No flush shortens its log.
    scene.return_after_the_end(crashes_when=lambda: scene.record(scene.first) is None)
    scene.await_commit()


@pytest.mark.long
def test_a_leader_that_crashes_before_it_shortens_its_log_sends_no_discarded_install() -> None:
    scene = InstallScene().start_move()
    scene.crash(scene.followers[0])
    scene.until(lambda: scene.install_index(scene.first) is not None)
    scene.abort_move()

    def has_flushed_the_discard() -> bool:
        manifest = load_manifest(scene.first.disk, f"data/{scene.move.target}")
        return manifest is not None and scene.move.number in manifest.ended_moves

    scene.return_after_the_end(crashes_when=has_flushed_the_discard)
    scene.await_commit()


@pytest.mark.long
def test_no_move_starts_into_a_group_that_owes_a_discard() -> None:
    scene = InstallScene().start_move()
    *_, survivor = scene.followers
    dead = [scene.first, scene.followers[0]]
    for node in dead:
        scene.crash(node)
    scene.run_ms(2 * MOVE_TIMEOUT_S * 1_000 + 5 * scene.short_ms)
    assert [scene.move.number] == scene.replica(survivor).store.moves.staged()
    assert scene.move.number == survivor.node.cluster.state.moves.newest
    waits = f"moves to data group {scene.move.target} wait until it has discarded the aborted move {scene.move.number}"
    assert waits in survivor.node.report().change
    for node in dead:
        node.start()
    scene.balanced()
    scene.check_everything()


@pytest.mark.long
def test_a_member_that_misses_a_discard_deletes_its_staged_files() -> None:
    scene = InstallScene().start_move()
    absent = scene.followers[0]
    scene.until(lambda: scene.is_pulling(absent))
    scene.crash(absent)
    scene.abort_move()
    scene.until(lambda: len(set(scene.bucket_owners())) == 2)
    scene.run_ms(scene.short_ms)
    absent.start()
    assert [scene.move.number] == scene.replica(absent).store.moves.staged()
    scene.balanced()
    scene.rest()
    assert [] == scene.replica(absent).store.moves.staged()
