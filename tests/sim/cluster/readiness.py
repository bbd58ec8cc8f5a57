"""What `/readyz` would say of a simulated node."""

from iotdb_cluster.apps.gateway.health_checks import READY

PROBE_MS = 50


def faults(node):
    """The failed checks. No majority confirms this report, as if each confirmation were late."""
    if not node.is_alive:
        return {"serializable_read": "the node is off"}
    report = node.node.report()
    return {check.name: fault for check in READY if (fault := check.fault(report))}


def until_faults(scene, node, are_awaited, limit_ms=120_000):
    """Probe as a platform does. A report after each event would take long."""
    for _ in range(limit_ms // PROBE_MS):
        if are_awaited(faults(node)):
            return
        scene.run_ms(PROBE_MS)
    raise AssertionError(f"it does not come to that: {faults(node)}")


def until_ready(scene, node):
    until_faults(scene, node, lambda found: not found)
