"""Counts the bytecodes that the product's own modules execute in the simulator."""

import sys
from collections import Counter
from collections.abc import Callable
from types import FrameType

from iotdb_cluster.server.node.cluster_node import ClusterNode
from tests.counting import without_garbage_collection
from tests.sim.cluster import calls, peers, scheduler

PRODUCT = "iotdb_cluster."
STAND_INS = {calls.__name__, peers.__name__, scheduler.__name__}
"""These parts of the simulator call the product as the threads and sockets of a real node do."""


def bytecodes_in(work: Callable[[], object]) -> Counter[str]:
    """The bytecodes of `work`, by module of the product. Libraries are left out, because their versions change."""
    counts: Counter[str] = Counter()

    def on_call(frame, event, argument):
        module = _module_of(frame)
        if not module.startswith(PRODUCT) or not _is_work_of_a_node(frame):
            return None
        name = module.removeprefix(PRODUCT)

        def on_step(frame, event, argument):
            if event == "opcode":
                counts[name] += 1
            return on_step

        # Python ignores the request for opcodes in a function's first call, unless the frame is traced already.
        frame.f_trace = on_step
        frame.f_trace_opcodes, frame.f_trace_lines = True, False
        return on_step

    before = sys.gettrace()
    with without_garbage_collection():
        sys.settrace(on_call)
        try:
            work()
        finally:
            sys.settrace(before)
    return counts


def _is_work_of_a_node(frame: FrameType) -> bool:
    """False if the simulator has called the product for its own purposes, such as a check."""
    while not (caller := _module_of(frame.f_back)).startswith("tests."):
        frame = frame.f_back
    return caller in STAND_INS or frame.f_code is ClusterNode.turn.__code__


def _module_of(frame: FrameType) -> str:
    """Unlike the name of the file, this also finds the module of the methods that `dataclass` generates."""
    return frame.f_globals.get("__name__", "")
