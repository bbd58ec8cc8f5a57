"""Warns about a TTL that does not govern the devices that its author probably meant."""

from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.server.requests.statements.schema_probe import SchemaProbe
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.sql.statements import SetTtl
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listing
from iotdb_cluster.types.paths import is_prefix, split_series
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.ttl_rules import rule_for


async def coverage_warning(statement: SetTtl, state: MetaState, probe: SchemaProbe, rules: Rules) -> str | None:
    """Return a warning if a TTL rule applies to no device, or not to the device that it names, and otherwise None.

    A named device that has a TTL rule of its own is no reason for a warning.

    The result may also be None because a lookup of the schema has failed.
    """
    above = statement.database.removesuffix(BELOW)
    is_database, is_pattern = above in state.databases, statement.database != above
    shown = rules.path_text(statement.database)
    ttl = statement.written

    is_device = await probe.first(Listing(above, False, Kind.DEVICE, limit=1))
    if is_device is None or (is_device and (is_database or not is_pattern)):
        return None
    if is_device and above not in state.ttl_rules:
        device = rules.path_text(above)
        return (
            f"the TTL of {shown} governs only devices below {device}, and not that device itself. "
            f"For its own series, run SET TTL TO {device} {ttl}"
        )
    if is_database or is_pattern:
        rule = above + BELOW
        # Only a more specific rule can take a device away from this one. Without any, the first device decides.
        has_exceptions = any(is_prefix(above, other) and other not in (above, rule) for other in state.ttl_rules)
        devices = Listing(rule, False, Kind.DEVICE, limit=None if has_exceptions else 1)
        known = {*state.ttl_rules, rule}  # This node may not have applied the new rule yet.
        if await probe.first(devices, lambda device: rule_for(device, known) == rule) != "":
            return None
    problem = f"the TTL of {shown} governs no device"
    if await probe.first(Listing(above, False, Kind.SERIES, limit=1)):
        device = rules.path_text(split_series(above)[0])
        return f"{problem}, because {rules.path_text(above)} is a series. For its device, run SET TTL TO {device} {ttl}"
    return f"{problem} now, and applies only to later ones. SHOW DEVICES and SHOW ALL TTL list the devices and rules"
