"""The steps that a person can take in a change of nodes, as data and in words. `advice.py` chooses among them."""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto

from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.identity import Node, address_text

_WITH_SYSTEMD = "With systemd, follow 'Replace a dead machine' in docs/guide/change-nodes.md in place of 'replace'"


class Action(Enum):
    WAIT = auto()
    """Do nothing about this member. Another one may need a step."""
    START = auto()
    """Start the nodes, each with its own data directory."""
    REMOVE = auto()
    REPLACE = auto()
    """Replace the node from a new machine."""
    REPLACE_IN_PLACE = auto()
    """Stop whatever runs at the node's address, and replace the node from there."""
    REJOIN = auto()
    """Let the machine at the node's address join again as a new node."""
    ACCEPT_REPLACEMENT = auto()
    UPGRADE = auto()
    """Install this release on the nodes that run an older one."""
    RESCUE = auto()
    """Restore the data of the remaining nodes into a new cluster."""


_CONDITIONS = {Action.RESCUE: "that is not possible", Action.REPLACE_IN_PLACE: "the directory is lost for good"}


@dataclass(frozen=True, slots=True)
class Step:
    """Something that a person can do, and the members to which it applies."""

    action: Action
    nodes: tuple[Node, ...]
    words: str
    """The instruction, without a capital at its start and without the last full stop."""


@dataclass(frozen=True, slots=True)
class Advice:
    """What to do next about one member or group."""

    situation: tuple[str, ...]
    """The sentences that explain the step, without their full stops."""
    step: Step
    if_lost: Step | None = None
    """What to do instead, if `step` asks for the start of nodes that are lost for good."""
    cancel: Step | None = None
    """How to cancel the member's pending replacement of other nodes, if that is still possible."""

    @property
    def text(self) -> str:
        """The advice in sentences, without the last full stop."""
        sentences = [*self.situation, self.step.words[:1].upper() + self.step.words[1:]]
        if self.if_lost is not None:
            condition = _CONDITIONS.get(self.if_lost.action, "it is lost for good")
            sentences.append(f"If {condition}, {self.if_lost.words}")
        if self.cancel is not None:
            how = "do the same" if self.cancel == self.if_lost else self.cancel.words
            sentences.append(f"To cancel the replacement, {how}")
        return ". ".join(sentences)


RESCUE = Step(Action.RESCUE, (), "see 'After the loss of a majority' in docs/recovery.md")
UPGRADE = Step(
    Action.UPGRADE,
    (),
    "upgrade the other nodes, because their release cannot work beside the new one. That loses no data. "
    "See 'Upgrade from an older format' in docs/upgrade.md",
)


def wait(words: str) -> Step:
    return Step(Action.WAIT, (), words)


def start(nodes: Sequence[Node], words: str) -> Step:
    return Step(Action.START, tuple(nodes), words)


def remove(survey: HealthSurvey, node: Node, reason: str = "") -> Step:
    return Step(Action.REMOVE, (node,), f"run '{removal_command(survey, node)}'{reason}")


def replace(node: Node, reason: str) -> Step:
    words = f"run 'iotdb-cluster replace {node.identifier}' on a new machine{reason}. {_WITH_SYSTEMD}"
    return Step(Action.REPLACE, (node,), words)


def replace_in_place(node: Node) -> Step:
    words = f"stop the node, and run 'iotdb-cluster replace {node.identifier}' on its machine"
    return Step(Action.REPLACE_IN_PLACE, (node,), words)


def rejoin(node: Node) -> Step:
    machine = f"the machine of {address_text(node.meta_address)}"
    return Step(Action.REJOIN, (node,), f"run 'iotdb-cluster stop' and then 'iotdb-cluster rejoin' on {machine}")


def confirm(words: str) -> Step:
    return Step(Action.ACCEPT_REPLACEMENT, (), words)


def removal_command(survey: HealthSurvey, node: Node) -> str:
    """Return the command line that removes this member and no other."""
    choice = f" --identifier {node.identifier}" if survey.others_at(node) else ""
    return f"iotdb-cluster remove {address_text(node.meta_address)}{choice}"
