"""Password hashes and the privilege BACKUP during and after an upgrade."""

import pytest

from iotdb_cluster.errors import Unsupported
from iotdb_cluster.server.requests.logins import Logins
from iotdb_cluster.types.formats import FORMAT_4, NEWEST_FORMAT, Feature
from iotdb_cluster.types.helpers.passwords import OLD_COST, cost_of, has_parameters, matches_secret, salt_of
from tests.sim.cluster.moving_scene import MovingScene

pytestmark = pytest.mark.slow

GRANT = "GRANT BACKUP ON root.** TO USER anna"
STRONGER = OLD_COST._replace(p=2)


def accounts_of(scene):
    """The accounts, once all nodes agree on them."""
    scene.run_ms(1_000)
    (accounts,) = {node.node.cluster.state.accounts for node in scene.nodes}
    return accounts


def log_in(scene, node, user, password):
    parts, over = node.node.parts().node, []
    parts.context.hasher = parts.context.hasher._replace(cost=STRONGER)
    logins = Logins(parts.context, parts.cluster, parts.group_client)
    node.run(logins.check("here", user, password), lambda login, error: over.append(error or login))
    scene.until(lambda: bool(over))
    return over[0]


def upgrade(scene, node):
    node.crash(power_loss=False)
    node.start()
    scene.run_ms(5_000)


def test_hashes_keep_their_old_form_until_the_upgrade_is_complete_and_users_keep_their_identity():
    scene = MovingScene(nodes=3, databases=2)
    first, *others = scene.nodes
    for node in others:
        node.old_starts, node.old_format = 1, FORMAT_4
    scene.boot()
    for statement in ("CREATE USER anna 'first'", "CREATE USER bert 'first'", "ALTER USER anna SET PASSWORD 'second'"):
        scene.sql(statement)
    before = {user: log_in(scene, first, user, password) for user, password in (("anna", "second"), ("bert", "first"))}
    assert isinstance(scene.attempt(GRANT, first), Unsupported)
    old = accounts_of(scene)
    assert [] == old.features
    assert all(user.identity == salt_of(user.secret) for user in old.users)

    for node in others:
        upgrade(scene, node)
    scene.until(lambda: all(node.node.cluster.state.format == NEWEST_FORMAT for node in scene.nodes))
    scene.sql(GRANT)
    scene.sql("ALTER USER anna SET PASSWORD 'third'")
    log_in(scene, first, "bert", "first")
    # Another node may still have a connection to the leader from before its restart. A renewal is not repeated at once.
    log_in(scene, scene.leader(), "root", "root")
    new = accounts_of(scene)
    anna, bert = new.users
    assert has_parameters(anna.secret)
    assert [Feature.HASH_PARAMETERS, Feature.BACKUP_PRIVILEGE] == new.features
    assert (STRONGER, STRONGER) == (cost_of(bert.secret), cost_of(new.main_secret))
    assert all(map(matches_secret, ("third", "first", "root"), (anna.secret, bert.secret, new.main_secret)))
    assert all(user.identity != salt_of(user.secret) for user in new.users)
    assert all(login.is_valid(new) for login in before.values())

    for node in scene.nodes:
        upgrade(scene, node)
    assert new == accounts_of(scene)
