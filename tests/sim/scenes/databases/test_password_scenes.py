"""Password hashes and the privilege BACKUP during and after an upgrade."""

from unittest.mock import patch

import pytest

from iotdb_cluster.server.requests.logins import Logins
from iotdb_cluster.types.helpers.passwords import (
    OLD_COST,
    SALT_BYTES,
    Hasher,
    cost_of,
    has_parameters,
    hashed,
    matches_secret,
    salt_of,
)
from tests.sim.cluster.moving_scene import MovingScene

pytestmark = pytest.mark.slow

STRONGER = OLD_COST._replace(p=2)


def accounts_of(scene):
    """The accounts, once all nodes agree on them."""
    scene.run_ms(1_000)
    (accounts,) = {node.node.cluster.state.accounts for node in scene.nodes}
    return accounts


def log_in(scene, node, user, password, cost=STRONGER):
    parts, over = node.node.parts().node, []
    parts.context.hasher = parts.context.hasher._replace(cost=cost)
    logins = Logins(parts.context, parts.cluster, parts.group_client)
    node.run(logins.check("here", user, password), lambda login, error: over.append(error or login))
    scene.until(lambda: bool(over))
    return over[0]


def upgrade(scene, node):
    node.crash(power_loss=False)
    node.start()
    scene.run_ms(5_000)


def test_old_hashes_are_renewed_and_their_users_keep_their_identity():
    scene = MovingScene(nodes=3, databases=2)
    first = scene.nodes[0]
    with patch.object(Hasher, "new_secret", lambda self, password: hashed(password, self.random_bytes(SALT_BYTES))):
        scene.boot()
        for statement in ("CREATE USER anna 'second'", "CREATE USER bert 'first'"):
            scene.sql(statement)
    before = [log_in(scene, first, *login, OLD_COST) for login in (("anna", "second"), ("bert", "first"))]
    old = accounts_of(scene)
    assert all(user.identity == salt_of(user.secret) for user in old.users)

    for node in scene.nodes:
        upgrade(scene, node)
    scene.sql("ALTER USER anna SET PASSWORD 'third'")
    log_in(scene, first, "bert", "first")
    # Another node may still have a connection to the leader from before its restart. A renewal is not repeated at once.
    log_in(scene, scene.leader(), "root", "root")
    new = accounts_of(scene)
    anna, bert = new.users
    assert has_parameters(anna.secret)
    assert (STRONGER, STRONGER) == (cost_of(bert.secret), cost_of(new.main_secret))
    assert all(
        map(matches_secret, ("third", "first", "root"), (anna.secret, bert.secret, new.main_secret), strict=True)
    )
    assert all(user.identity != salt_of(user.secret) for user in new.users)
    assert all(login.is_valid(new) for login in before)

    for node in scene.nodes:
        upgrade(scene, node)
    assert new == accounts_of(scene)
