"""Enters the first password of the main account into the meta log, as ALTER USER would.

Until then, each node uses its own setting `password`. A node that was added without it would accept the default one.
"""

import structlog

from iotdb_cluster.metagroup.accounts import AccountChange, Change
from iotdb_cluster.metagroup.member import MetaGroupMember
from iotdb_cluster.raft.events import Propose
from iotdb_cluster.replication.context import Context
from iotdb_cluster.replication.waiting import Proposal, ProposalBatch
from iotdb_cluster.types.entries import EntryKind, Payload

log = structlog.get_logger()


def has_first_password(context: Context, meta: MetaGroupMember) -> bool:
    """False while this leader of the meta group enters the password. Until it has, it must not add nodes.

    Only one of the first nodes does that, because the setting of an added node may be wrong.
    """
    bootstrap = meta.state.bootstrap
    is_initial_member = bootstrap is not None and meta.raft.me in bootstrap.table.identifiers
    if meta.state.accounts.main_secret or not is_initial_member:
        return True
    # With nothing else on its way, this entry can't replace the password of an ALTER USER.
    if meta.raft.last_id == meta.applied:
        settings = context.settings
        # A new cluster has not raised its format yet, so this hash has the old cost. The first login renews it.
        secret = context.hasher.new_secret(settings.password, meta.state.format)
        change = AccountChange(Change.SET_MAIN_PASSWORD, settings.username, secret=secret)
        payload = Payload(EntryKind.ACCOUNT, change.encode())
        log.info("first_password_entered", user=settings.username)
        meta.step(Propose(ProposalBatch([Proposal((payload,), (None,))]), (payload,)))
    return False
