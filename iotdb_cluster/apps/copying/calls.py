"""Makes the administrator's calls to the client ports of a cluster."""

from collections.abc import Sequence
from time import sleep
from typing import Any, Protocol

from iotdb_cluster.client.connections.failover import parse_address
from iotdb_cluster.client.connections.logins import Account, Login, Logins
from iotdb_cluster.client.connections.statuses import node_too_old
from iotdb_cluster.cluster.metagroup.snapshot import decode_state
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.types.formats import MINIMUM_FORMAT

CALL_TIMEOUT_MS = 60_000


class Calls(Protocol):
    """The interface for the administrator's calls to the client ports of a cluster. All of them are safe to retry."""

    def call(self, method: str, *arguments: Any, timeout_ms: int = CALL_TIMEOUT_MS) -> Any:
        """Call a method, with the session's id before the arguments. Other nodes are tried until the timeout."""

    def pause(self, seconds: float) -> None: ...


class ClusterCalls:
    """Makes the administrator's calls to a real cluster.

    After the first call, it also uses the nodes that were not named.
    """

    def __init__(self, addresses: Sequence[tuple[str, int]], account: Account) -> None:
        self.logins = Logins(addresses, account, CALL_TIMEOUT_MS, direct=False, limits_only_silence=True)
        others = map(parse_address, self.call("backupCatalog", None).nodes)
        self.close()
        nodes = list(dict.fromkeys([*addresses, *others]))
        self.logins = Logins(nodes, account, CALL_TIMEOUT_MS, direct=True, limits_only_silence=True)

    def call(self, method: str, *arguments: Any, timeout_ms: int = CALL_TIMEOUT_MS) -> Any:
        def attempt(login: Login, left_ms: int) -> Any:
            return login.client.call(method, (login.session_id, *arguments), left_ms)

        return self.logins.failover_for().run(attempt, repeatable=True, patient=True, timeout_ms=timeout_ms)

    def pause(self, seconds: float) -> None:
        sleep(seconds)

    def close(self) -> None:
        self.logins.close()


def state_of(calls: Calls, *, with_rows: bool = False) -> MetaState:
    """Fetch the meta state of a running cluster. Raises `Unsupported` if its format is too old.

    Its tables without time have their rows only `with_rows`.
    """
    state = decode_state(calls.call("backupCatalog", with_rows).state)
    if state.format < MINIMUM_FORMAT:
        raise node_too_old(f"the cluster has format {state.format}, so it can only be backed up with --from-dir")
    return state
