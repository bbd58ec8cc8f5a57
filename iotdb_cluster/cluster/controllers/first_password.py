"""Writes the first password of the main account to the meta log, as ALTER USER would.

A new cluster serves no clients until then. A cluster of format 1 may serve them earlier, and each of its nodes uses its
own setting `password`. A node that was added without that setting would accept the default password.
"""

import structlog

from iotdb_cluster.cluster.metagroup.accounts import AccountChange, Change
from iotdb_cluster.cluster.metagroup.member import MetaGroupMember
from iotdb_cluster.cluster.raft.events import Propose
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.waiting import Proposal, ProposalBatch
from iotdb_cluster.types.entries import EntryKind, Payload

log = structlog.get_logger()


def needs_first_password(meta: MetaGroupMember) -> bool:
    """Return True if this meta leader must still write the main account's first password to the meta log.

    It must not add nodes until it has done so.

    Only one of the first nodes does that, because the setting of an added node may be wrong.
    """
    return meta.raft.me in meta.state.first_nodes and not meta.state.accounts.main_secret


class FirstPassword:
    """Hashes the configured password of the main account in the background, and proposes it to the meta log.

    Hashing in a turn of the runtime would delay the heartbeats of a slow machine for seconds.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self._is_begun = False
        self._secret = ""

    def enter(self, meta: MetaGroupMember) -> None:
        """Start hashing the password, or propose the hash once it is ready and the whole meta log is applied.

        Call this method in every turn for as long as `needs_first_password` is true.
        """
        if not self._is_begun:
            self._is_begun = True
            self._context.submit(self._hash, is_urgent=True)
        # With nothing else on its way, this entry can't replace the password of an ALTER USER.
        if self._secret and meta.raft.last_id == meta.applied:
            user = self._context.settings.username
            change = AccountChange(Change.SET_MAIN_PASSWORD, user, secret=self._secret)
            payload = Payload(EntryKind.ACCOUNT, change.encode())
            log.info("first_password_entered", user=user)
            meta.step(Propose(ProposalBatch([Proposal((payload,), (None,))]), (payload,)))

    def _hash(self) -> None:
        self._secret = self._context.hasher.new_secret(self._context.settings.password)
