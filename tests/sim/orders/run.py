"""Plays one seed of the simulated operator, which README.md describes."""

import traceback
from dataclasses import dataclass, field
from random import Random

import pytest

from tests.sim.cluster.world import Violated
from tests.sim.orders.mischief import Mischief
from tests.sim.orders.recovery import Recovery
from tests.sim.orders.site import Site


@dataclass
class Outcome:
    seed: int
    transcript: list = field(default_factory=list)
    taken: list = field(default_factory=list)
    """The advised actions that the operator has taken."""
    is_healthy: bool = False
    """False without a fault means that a group has lost its majority."""
    fault: str | None = None


def play(seed):
    outcome = Outcome(seed)
    with pytest.MonkeyPatch.context() as monkeypatch:
        try:
            _play(outcome, monkeypatch)
        except Violated as violation:
            outcome.fault = str(violation)
        except Exception:  # noqa: BLE001 - whatever production code raises and nobody expects is a finding
            outcome.fault = traceback.format_exc(limit=-4)
    return outcome


def _play(outcome, monkeypatch):
    random = Random(f"orders/{outcome.seed}")
    nodes, is_service = random.choice([3, 3, 3, 4, 5]), random.random() < 0.4
    site = Site(nodes, f"orders/{outcome.seed}", monkeypatch, is_service=is_service, tell=outcome.transcript.append)
    site.boot()
    site.tell(f"members: {', '.join(map(str, site.newest_state().nodes))}; with --auto: {is_service}")
    Mischief(site, random).run()
    site.tell("the faults stop")
    recovery = Recovery(site, random)
    outcome.taken = recovery.taken
    if recovery.run():
        site.check_points()
        outcome.is_healthy = True
