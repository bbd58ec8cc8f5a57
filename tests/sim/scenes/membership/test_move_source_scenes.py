"""A move whose source dies goes on with another replica, and keeps what it has copied."""

import pytest

from iotdb_cluster.cluster.controllers.moves.move_files import MoveCopier
from tests.sim.cluster.history_scene import DATABASE, HistoryScene

pytestmark = pytest.mark.slow

DAYS = 10


@pytest.mark.long
def test_a_move_whose_source_dies_in_the_middle_copies_few_bytes_twice(monkeypatch):
    scene = HistoryScene("source dies", nodes=5).boot()
    scene.sql(f"CREATE DATABASE {DATABASE}")
    scene.write_days(DAYS)
    scene.sql("FLUSH")
    pulls, pull = [], MoveCopier._pull

    async def counted(copier, fetch, file, path):
        await pull(copier, fetch, file, path)
        pulls.append((fetch, file))

    def pulls_beside(fetch):
        return [(each, file) for each, file in pulls if each.progress is fetch.progress]

    def has_most():
        return bool(pulls) and pulls[-1][0].progress.pulled_bytes > 0.6 * pulls[-1][0].progress.total_bytes

    monkeypatch.setattr(MoveCopier, "_pull", counted)
    first = scene.nodes[0].node
    scene.nodes[0].run(first.parts().writes.databases.spread(DATABASE, 2, first.context.write_deadline()), lambda *_: 0)
    scene.until(has_most)
    cut_off, _ = pulls[-1]
    source = next(node for node in scene.nodes if node.node.context.me == cut_off.source.node)
    before = {file.digest for _, file in pulls_beside(cut_off)}
    scene.crash(source)
    scene.until(lambda: cut_off.progress.install is not None)

    last, _ = pulls_beside(cut_off)[-1]
    assert cut_off.source.node != last.source.node
    sealed = cut_off.member.store.moves.staging(cut_off.move).sealed()
    unused = [file for _, file in pulls_beside(cut_off) if file.digest not in {each.digest for each in sealed.files}]
    assert sum(file.size for file in unused) < 0.2 * sealed.size_bytes
    survivor = next(node for node in scene.nodes if node.is_alive and node.node.context.me == last.source.node)
    (replica,) = [member for member in scene.replicas_at(survivor) if member.group == last.source.group]
    offered = {file.digest for file in replica.store.history.present(DATABASE).files}
    assert {file.digest for file in sealed.files} & before - offered, "the replicas have equal files: write other ones"
    source.start()
    scene.balanced()
    scene.compare_all_replicas()
