"""What a client says at its login: its interface, its dialect of SQL, and for whom a gateway logs in."""

import hmac
from collections.abc import Mapping
from enum import Enum, StrEnum

SQL = "sql"
"""The key in the configuration of `openSession` by which our client chooses a dialect. Clients of 2020 send none."""

GATEWAY_KEY_VARIABLE = "IOTDB_GATEWAY_KEY"
"""A node gives its gateway a random key in this environment variable."""


def forwarded_for(address: str, key: str) -> dict[str, str]:
    """The configuration of `openSession` by which a gateway names the address of its client."""
    return {"forwarded_for": address, "forwarded_proof": hmac.new(key.encode(), address.encode(), "sha256").hexdigest()}


def forwarded_address(configuration: Mapping[str, str], key: str) -> str | None:
    """The address in `forwarded_for`, if it was made with this key."""
    address, proof = (configuration.get(name, "") for name in ("forwarded_for", "forwarded_proof"))
    is_proven = hmac.compare_digest(proof.encode(), forwarded_for(address, key)["forwarded_proof"].encode())
    return address if key and is_proven else None


class SqlDialect(StrEnum):
    """The dialects as users name them."""

    V2020 = "2020"
    CURRENT = "current"

    @property
    def on_wire(self) -> str:
        """The value for `SQL`. Nodes of release 0.1 know only `today`, and ignore other values."""
        return "today" if self is SqlDialect.CURRENT else self.value


class Dialect(Enum):
    """The interfaces of Apache IoTDB's clients. They differ in structs, status codes and SQL."""

    V2020 = "2020"
    """The interface of `thrift/rpc.thrift`. This project's own clients use it, too."""
    V0_13 = "0.13"
    V1 = "1"
    """1.x and 2.x."""
