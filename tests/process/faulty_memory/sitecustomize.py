"""Lets nodes compare within seconds. The process with the id in `FAULTY_MEMORY_FILE` stores 4712.25 for 4711.25."""

import os
import struct
from pathlib import Path

from iotdb_cluster.cluster.controllers.repairs import history_checks, repair
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.types.entries import Entry

apply_entry = DataGroupMember.apply_entry


def apply_with_fault(member, entry):
    body = bytes(entry.body)
    for form in ("<d", ">d"):
        body = body.replace(struct.pack(form, 4711.25), struct.pack(form, 4712.25))
    if body == entry.body or Path(os.environ["FAULTY_MEMORY_FILE"]).read_text() != str(os.getpid()):
        return apply_entry(member, entry)
    # A leader would apply the plan that it has proposed, and not the bytes of the entry.
    type(member._waiting).plan_of = lambda *_: None
    return apply_entry(member, Entry(entry.term, entry.index, entry.kind, body))


if "FAULTY_MEMORY_FILE" in os.environ:
    DataGroupMember.apply_entry = apply_with_fault
    history_checks.ROUND_MS = 2_000
    history_checks.FIRST_COMPARISON_MS = int(os.environ.get("FIRST_COMPARISON_MS", "4000"))
    history_checks.COMPARE_AGAIN_MS = 4_000
    repair.IDLE_MS = 1_000
