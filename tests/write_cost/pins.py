"""The pinned bytecodes of each write, and the rules that compare them with a new count and with a release."""

import json
import os
import platform
import subprocess
import sys
from collections import Counter
from pathlib import Path

PYTHON = "CPython 3.14"
"""Each version of Python compiles to other bytecodes. CI uses this one."""

TOLERANCE = 0.02
"""How far a count may differ from its pin. A gain must be pinned, too, or a later loss could use it up unseen."""

RELEASE_MARGIN = 0.05
"""How far a pin may exceed the count of the release, so that small steps cannot add up."""

PINS_FILE = Path(__file__).with_name("pins.json")
RELEASE_FILE = Path(__file__).with_name("release-0.4.0.json")
COMMAND = "python -m tests.write_cost"
SHOWN_MODULES = 8

Costs = dict[str, Counter[str]]
"""For each write, the bytecodes in each module."""


def wrong_python() -> str | None:
    """Why this Python cannot count; None if it can."""
    this = f"{platform.python_implementation()} {sys.version_info.major}.{sys.version_info.minor}"
    return None if this == PYTHON else f"the bytecodes of writes are pinned for {PYTHON}, and this is {this}"


def measured(hash_seed: int = 0) -> Costs:
    """Count in a new process, whose caches no other test has filled."""
    done = subprocess.run(
        [sys.executable, "-m", "tests.write_cost.measure"],
        cwd=Path(__file__).parents[2],
        env=os.environ | {"PYTHONHASHSEED": str(hash_seed)},
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    )
    return _costs_in(done.stdout)


def pinned() -> Costs:
    return _costs_in(PINS_FILE.read_text())


def released() -> dict[str, int]:
    return json.loads(RELEASE_FILE.read_text())


def write_pins(costs: Costs) -> None:
    PINS_FILE.write_text(json.dumps(costs, indent=1, sort_keys=True) + "\n")


def _costs_in(text: str) -> Costs:
    return {write: Counter(modules) for write, modules in json.loads(text).items()}


def fault_of_count(count: Counter[str], pin: Counter[str]) -> str | None:
    """What to do about a count that has left its pin, with the modules that changed most."""
    if abs(count.total() - pin.total()) <= TOLERANCE * pin.total():
        return None
    changes = {module: count[module] - pin[module] for module in sorted(count | pin) if count[module] != pin[module]}
    largest = sorted(changes, key=lambda module: -abs(changes[module]))[:SHOWN_MODULES]
    remedy = (
        "Take the new work out of the path of a write. If it must stay"
        if count.total() > pin.total()
        else "To keep the gain"
    )
    return "\n".join(
        [
            f"{compared(count.total(), pin.total(), 'pinned')}. The largest changes are:",
            *(f"{changes[module]:+9,}  {module}" for module in largest),
            f"{remedy}, run `{COMMAND}` and commit {PINS_FILE.name}.",
        ]
    )


def fault_of_pin(pin: int, of_release: int) -> str | None:
    """What to do about a pin that is too far above the release."""
    if pin <= (1 + RELEASE_MARGIN) * of_release:
        return None
    return (
        f"{compared(pin, of_release, 'of the release')}, but at most {RELEASE_MARGIN:+.0%} is allowed. Make this write "
        f"cheaper; `git log -p {PINS_FILE.name}` shows where it grew. Raise its count in {RELEASE_FILE.name} only if "
        "`python -m bench` shows no loss against that release, or if the changelog tells users of the loss."
    )


def compared(count: int, other: int, name_of_other: str) -> str:
    return f"{count:,} bytecodes are {count / other - 1:+.1%} against the {other:,} {name_of_other}"
