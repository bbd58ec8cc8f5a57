"""How a gateway proves to its node for which client it logs in."""

import hmac
from collections.abc import Mapping

GATEWAY_KEY_VARIABLE = "IOTDB_GATEWAY_KEY"
"""The environment variable in which a node gives its gateway a random key."""


def forwarded_for(address: str, key: str) -> dict[str, str]:
    """Return the configuration of `openSession` by which a gateway names the address of its client."""
    return {"forwarded_for": address, "forwarded_proof": hmac.new(key.encode(), address.encode(), "sha256").hexdigest()}


def forwarded_address(configuration: Mapping[str, str], key: str) -> str | None:
    """Return the client's address in `forwarded_for`, or None unless its proof was made with this key."""
    address, proof = (configuration.get(name, "") for name in ("forwarded_for", "forwarded_proof"))
    is_proven = hmac.compare_digest(proof.encode(), forwarded_for(address, key)["forwarded_proof"].encode())
    return address if key and is_proven else None
