"""Executions that break a careless design of this system, each told step by step."""

from dataclasses import replace
from random import Random

import pytest

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.repairs import repair
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.types.identity import META_GROUP, GroupId
from tests.sim.cluster.clients import Client
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.oracle import Fate
from tests.sim.cluster.point_query import PointQuery
from tests.sim.cluster.scene import Scene
from tests.sim.cluster.scheduler import MS

pytestmark = pytest.mark.slow


def test_a_calm_cluster_takes_everything() -> None:
    scene = Scene().boot()
    scene.write_everywhere()
    scene.check_everything()


def test_a_node_with_an_empty_disk_at_its_old_address_is_nobody() -> None:
    """A wiped node must not vote or acknowledge as the old member. See docs/internals/consensus.md, "Hello"."""
    scene = Scene().boot()
    scene.write_everywhere()
    wiped, other, last = scene.nodes
    before = wiped.node.context.me.identifier
    scene.wipe(wiped)
    wiped.may_be_refused = True
    wiped.start()
    scene.run_until(lambda: None if wiped.refusal else "it is not refused", 20_000, "the wiped node")
    assert f"'iotdb-cluster replace {before}'" in str(wiped.refusal)
    assert before not in [member.raft.me for node, member in scene.members() if node is wiped]
    # With one more node gone there is no majority, whatever the wiped one says.
    other.crash(power_loss=False)
    wiped.start()
    scene.run_ms(10_000)
    assert not any(member.raft.is_leader for _, member in scene.members())
    other.start()
    scene.write_everywhere()
    assert last.is_alive


def test_an_old_copy_of_a_disk_is_refused_by_whoever_knows_of_a_later_start() -> None:
    scene = Scene().boot()
    scene.write_everywhere()
    copied, *others = scene.nodes
    copied.crash(power_loss=False)
    old = copied.disk.copy(Random("copy"))
    copied.start()
    scene.settle()  # this start is known to the meta group from now on
    scene.write(times=20)
    copied.crash(power_loss=False)
    scene.put_disk(copied, old)
    copied.may_be_refused = True
    copied.start()
    scene.run_ms(15_000)
    leaders = {group: scene.leader(group) for group in (META_GROUP, *scene.data_groups())}
    assert all(leader in others for leader in leaders.values())
    assert not copied.is_alive
    assert "old copy" in copied.refusal
    scene.write_everywhere()


def test_a_power_cut_anywhere_in_the_first_start_leaves_a_directory_that_starts() -> None:
    cuts = 0
    for step in range(0, 45, 4):
        scene = Scene(nodes=1, seed=f"first start {step}")
        (node,) = scene.nodes
        node.disk.crash_at(step)
        node.start()
        scene.run_ms(3_000)
        cuts += not node.is_alive
        node.start()
        scene.run_until(scene._objection_to_bootstrap, 60_000, "the cluster is not bootstrapped")
        scene.settle()
        scene.write_everywhere()
    assert cuts >= 5


def test_seed_lists_that_differ_found_no_second_cluster() -> None:
    """The lists {1,2,3} and {3,4,5} could elect two leaders in one term.

    See docs/internals/consensus.md, "Bootstrap".
    """
    scene = Scene(nodes=5)
    hosts = scene.hosts
    for node, seeds in zip(scene.nodes, (hosts[:3], hosts[:3], hosts[:3], hosts[2:], hosts[2:]), strict=True):
        node.settings = replace(node.settings, seed_nodes=",".join(f"{host}:9003:40010" for host in seeds))
        node.may_be_refused = True
        node.start()
    scene.run_ms(30_000)
    bootstrapped = [node for node in scene.nodes if node.is_alive and node.node.cluster.state.is_bootstrapped]
    assert scene.nodes[:3] == bootstrapped
    assert 1 == len({node.node.cluster.state.cluster_id for node in bootstrapped})


def test_seed_lists_of_which_none_is_agreed_on_found_nothing() -> None:
    scene = Scene()
    one, two, three = scene.hosts
    for node, seeds in zip(scene.nodes, ((one, two), (two, three), (one, three)), strict=True):
        node.settings = replace(node.settings, seed_nodes=",".join(f"{host}:9003:40010" for host in seeds))
        node.start()
    scene.run_ms(30_000)
    assert not any(node.node.cluster.state.is_bootstrapped for node in scene.nodes)


@pytest.mark.long
def test_a_seed_that_loses_its_disk_before_the_bootstrap_makes_no_second_leader() -> None:
    """The wiped node could vote twice.

    So a quorum is all seed nodes until the first membership is committed. See docs/internals/consensus.md, "Bootstrap".
    """
    wiped = 0
    for seed in range(6):
        scene = Scene(seed=f"bootstrap/{seed}")
        for node in scene.nodes:
            node.start()
        moment = Random(f"moment/{seed}").randint(0, 2_500)
        scene.run_ms(moment)
        victim = scene.nodes[seed % 3]
        if any(node.node.cluster.state.is_bootstrapped for node in scene.nodes):
            continue
        scene.wipe(victim)
        wiped += 1
        victim.may_be_refused = True
        victim.start()
        scene.run_ms(20_000)
        bootstrapped = {
            node.node.cluster.state.cluster_id
            for node in scene.nodes
            if node.is_alive and node.node.cluster.state.is_bootstrapped
        }
        assert len(bootstrapped) <= 1
    assert wiped > 0


def test_a_follower_that_restarts_in_an_idle_group_serves_strong_reads() -> None:
    """If it commits nothing without a new entry, its strong reads hang.

    See docs/internals/consensus.md, "A follower's log".
    """
    scene = Scene().boot()
    scene.write_everywhere()
    scene.settle()
    series = scene.space.series[0][0]
    found = scene.members_of(scene.space.database_of(series))
    assert found is not None
    for node in scene.nodes:
        node.crash(power_loss=True)
        node.start()
        scene.settle()
        reading = scene.read(node, series)
        assert reading is not None
        assert len(reading.values) > 0


def test_a_leader_whose_disk_hangs_gives_way_although_its_heartbeats_pass() -> None:
    """Otherwise nobody campaigns, and the group stands still. See docs/internals/consensus.md, "Stepping down"."""
    scene = Scene().boot()
    group = scene.data_groups()[0]
    leader = scene.leader(group)
    leader.slow_disk(100_000)  # a sync takes ten seconds
    scene.write_everywhere()
    leader.slow_disk(1)
    scene.check_everything()


def test_the_newest_data_log_and_the_newest_meta_log_on_different_nodes_elect_somebody() -> None:
    """If a lagging meta log always cost the vote, each candidate would get -7 for ever.

    See docs/internals/consensus.md, "Meta log preference".
    """
    scene = Scene().boot()
    scene.write_everywhere()
    one, two, three = scene.nodes
    # `three` misses entries of the meta group, `two` those of the data groups.
    scene.network.split([three.place], [one.place, two.place])
    scene.run_ms(3_000)
    assert scene.do(lambda client: client.make_database("root.only_meta")) in (True, False)
    scene.network.heal()
    scene.network.split([two.place], [one.place, three.place])
    scene.run_ms(100)
    scene.network.heal()
    one.crash(power_loss=True)
    scene.write_everywhere()
    one.start()
    scene.check_everything()


def test_a_cut_off_leader_serves_no_strong_read() -> None:
    scene = Scene().boot()
    scene.write_everywhere()
    series = scene.space.series[0][0]
    found = scene.members_of(scene.space.database_of(series))
    assert found is not None
    group = next(g for g in scene.data_groups() if g == found[0].identifier)
    leader = scene.leader(group)
    scene.network.split([leader.place], [node.place for node in scene.nodes if node is not leader])
    assert None is scene.read(leader, series)
    scene.network.heal()
    assert scene.read(leader, series) is not None


def test_a_paused_leader_that_wakes_up_leads_nobody() -> None:
    scene = Scene().boot()
    group = scene.data_groups()[0]
    leader = scene.leader(group)
    leader.pause()
    scene.run_ms(10_000)
    leader.resume()
    scene.check_everything()


@pytest.mark.long
@pytest.mark.parametrize("which", [0, -1])
def test_a_damaged_data_file_is_set_aside_and_pulled_again(which: int) -> None:
    scene = Scene(log_keep_entries=10).boot()
    for _ in range(15):
        scene.write_everywhere()
    scene.settle()
    victim = scene.nodes[0]
    groups = len(victim.node.groups)
    victim.crash(power_loss=False)
    chosen = sorted(name for name in victim.disk.files() if name.startswith("data/") and not name.endswith(".tmp"))[
        which
    ]
    victim.disk.flip_somewhere(chosen)
    victim.start()
    assert len(victim.node.groups) == (groups if chosen.endswith(".parquet") else groups - 1)
    scene.run_until(lambda: "not repaired" if victim.node.report().damaged_groups else None, 60_000, "the repair")
    assert f"damaged/{chosen}" in victim.disk.files()
    scene.write_everywhere()
    scene.check_everything()


@pytest.mark.long
@pytest.mark.parametrize("is_leader", [False, True])
def test_a_file_that_is_damaged_while_its_node_runs_is_pulled_again(
    is_leader: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(repair, "CHECK_AGAIN_MS", 1_000)
    scene = Scene(log_keep_entries=10).boot()
    for _ in range(15):
        scene.write_everywhere()
    scene.settle()
    group = scene.data_groups()[0]
    leader = scene.leader(group)
    victim = leader if is_leader else next(node for node in scene.nodes if node is not leader)
    starts = victim.starts
    files = [name for name in victim.disk.files() if name.startswith(f"data/{group}/root.") and ".parquet" in name]
    victim.disk.flip_somewhere(files[0])
    scene.run_until(lambda: "not repaired" if files[0] in victim.disk.files() else None, 60_000, "the repair")
    assert f"damaged/{files[0]}" in victim.disk.files()
    scene.settle()
    assert victim.node.groups.get(group).raft._state.knows_meta, "its votes depend on the removed nodes"
    scene.write_everywhere()
    scene.check_everything()
    assert starts == victim.starts - 1, "it stopped before the restart of `check_everything`"


@pytest.mark.long
@pytest.mark.parametrize("path", ["identity", "raft/"])
def test_a_damaged_file_is_refused_and_named(path: str) -> None:
    scene = Scene(log_keep_entries=10).boot()
    for _ in range(15):
        scene.write_everywhere()
    scene.settle()
    victim = scene.nodes[0]
    victim.crash(power_loss=False)
    names = sorted(name for name in victim.disk.files() if name.startswith(path) and not name.endswith(".tmp"))
    assert names
    chosen = names[0]  # an older segment
    identity = victim.disk.read("identity")
    refused = 0
    for flip in range(5):
        kept = victim.disk.copy(Random(f"kept/{flip}"))
        offset = victim.disk.flip_somewhere(chosen)
        victim.may_be_refused = True
        victim.refusal = None
        victim.start()
        if victim.refusal is not None:
            refused += 1
            assert chosen.rsplit("/", 1)[0] in victim.refusal, victim.refusal
            # A supervisor tries for ever: what is refused must not be one more start to be remembered.
            assert chosen == "identity" or identity == victim.disk.read("identity")
        else:
            # Only what lies behind the last durable mark may be cut off.
            assert chosen.startswith("raft/"), (chosen, offset)
            victim.crash(power_loss=False)
        scene.put_disk(victim, kept)
    assert refused >= 3
    victim.may_be_refused = False
    victim.start()
    scene.check_everything()


def test_a_disk_that_is_nearly_full_refuses_writes_and_recovers_alone() -> None:
    scene = Scene(nodes=1).boot()
    scene.write_everywhere()
    (node,) = scene.nodes
    node.fill_disk()
    scene.run_ms(2_000)
    refused = scene.do(lambda client: client.insert_row())
    assert refused is not None
    assert Fate.REFUSED is refused.fate
    assert "503" in refused.answer
    deleted = scene.do(lambda client: client.delete())
    assert deleted is not None
    assert deleted.fate is Fate.ACKED or "301" in deleted.answer
    node.empty_disk()
    scene.run_ms(2_000)
    scene.check_everything()


@pytest.mark.long
def test_a_follower_whose_disk_is_full_stays_behind_and_catches_up_by_itself() -> None:
    scene = Scene(heartbeat_interval_ms=200).boot()
    scene.write_everywhere()
    full = scene.nodes[2]
    starts = full.starts
    full.disk.capacity_bytes = full.disk.used_bytes + 16 * 1024
    scene.run_ms(2_000)
    attempts = [scene.do(lambda client: client.insert_row()) for _ in range(400)]
    assert full.disk.free_bytes() > 8 * 1024
    groups = {
        member.group
        for _, member in scene.members()
        if member.header and member.raft.me != full.node.context.me.identifier
    }
    assert len(groups) == 3
    assert sum(attempt is not None and attempt.fate is Fate.ACKED for attempt in attempts) > 200
    full.empty_disk()
    scene.run_ms(2_000)
    scene.check_everything()
    assert starts + 1 == full.starts, "only the cold restart of the check"


def test_a_mid_read_counts_entries_whose_commit_the_follower_has_not_heard_of() -> None:
    scene = Scene(heartbeat_interval_ms=200, databases=1).boot()
    scene.write_everywhere()
    scene.settle()

    async def write_and_read(client: Client) -> None:
        for _ in range(30):
            await client.insert_row()
        members = [member for _, member in scene.members() if isinstance(member, DataGroupMember)]
        follower = max(members, key=lambda each: each.raft.last_id.index - each.applied.index)
        received, context = follower.raft.last_id.index, follower.context
        assert received - follower.applied.index > 2
        follower.context = replace(context, settings=replace(context.settings, mid_lag_max_entries=2))
        await follower.catch_up(Deadline.after(context.clock, 1_000), "mid")
        assert received <= follower.applied.index

    scene.do(write_and_read)


def test_a_leader_whose_disk_is_nearly_full_lets_another_one_lead() -> None:
    scene = Scene().boot()
    full = scene.leader(scene.data_groups()[0])
    full.fill_disk()
    scene.run_ms(15_000)
    assert full not in [scene.leader(group) for group in scene.data_groups()]
    scene.write_everywhere()
    full.empty_disk()
    home = next(group for group in scene.data_groups() if group == full.node.context.me.identifier)
    scene.run_until(lambda: None if scene.leader(home) is full else "not yet", 60_000, "the group comes home")
    scene.check_everything()


def test_without_a_quorum_of_disks_with_room_writes_are_refused_and_deletes_go_on() -> None:
    scene = Scene().boot()
    scene.write_everywhere()
    starts = [node.starts for node in scene.nodes]
    leaders = {group: scene.leader(group) for group in scene.data_groups()}
    roomy = leaders[scene.data_groups()[0]]
    for node in scene.nodes:
        if node is not roomy:
            node.fill_disk()
    scene.run_ms(3_000)
    for database in scene.space.databases:
        refused = scene.do(lambda client, group=database: client.insert_row(group))
        assert refused is not None
        assert Fate.REFUSED is refused.fate
        assert "503" in refused.answer
        assert scene.read(roomy, f"{scene.space.device(database)}.{scene.space.measurements[0][0]}") is not None
    deleted = scene.do(lambda client: client.delete())
    assert deleted is not None
    assert deleted.fate is Fate.ACKED or "301" in deleted.answer
    for node in scene.nodes:
        node.empty_disk()
    scene.run_ms(5_000)
    scene.write_everywhere()
    assert starts == [node.starts for node in scene.nodes]
    scene.check_everything()


def test_a_planned_stop_of_each_node_in_turn_loses_nothing() -> None:
    scene = Scene().boot()
    for node in scene.nodes:
        scene.write_everywhere()
        node.stop_politely()
        scene.write_everywhere()
        node.start()
        scene.settle()
    scene.check_everything()


def test_all_nodes_killed_at_once_come_back_with_everything() -> None:
    scene = Scene(nodes=5).boot()
    scene.write_everywhere()
    for node in scene.nodes:
        node.crash(power_loss=True)
    for node in reversed(scene.nodes):
        node.start()
        scene.run_ms(300)
    scene.check_everything()


@pytest.mark.parametrize("nodes", [3, 5])
def test_a_query_is_answered_soon_after_a_member_has_lost_its_power(nodes: int) -> None:
    """Nothing answers at its address, so a call to it fails only by its own limit."""
    scene = Scene(nodes).boot()
    scene.write_everywhere()
    path = scene.space.databases[0]
    found = scene.members_of(path)
    assert found is not None
    header, members = found
    group = GroupId(header.identifier)
    scene.run_until(lambda: None if scene.leader(group).host == header.ip else "another one", 60_000, "its leadership")
    victim = scene.leader(group)
    victim.crash(power_loss=True)
    for node in scene.nodes:
        if node is not victim:
            if node.host not in [member.ip for member in members]:
                # It asks the victim first, and remembers that it gave no answer.
                read_all(scene, node, path)
            begun_us = scene.scheduler.now_us
            read_all(scene, node, path)
            assert scene.scheduler.now_us - begun_us < 5_000 * MS, node.host


def read_all(scene: Scene, node: SimNode, path: str) -> None:
    """Read every series of a database at a node."""
    query = PointQuery(scene, node)
    assert all(query.count(series) == 1 for series in query.find(path))
