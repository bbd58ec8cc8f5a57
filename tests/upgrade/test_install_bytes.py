"""The bytes of an install entry, before and from format 9."""

import pytest

from iotdb_cluster.protocol.payloads.moves import GroupStep, install_in, read_step, step_payload
from iotdb_cluster.topology.moves import MoveStep

AFTER_THE_STEP = "0000000000000004 00000001 00000005 00000002 0000000000000009 00000002 abcd"
"""Move 4, one run of the slots 5 and 6, the fence at index 9, and a content of two bytes."""


@pytest.mark.parametrize(("names_files", "first_byte"), [(True, "02"), (False, "07")])
def test_an_install_says_whether_it_names_its_files(names_files, first_byte):
    step = GroupStep(MoveStep.INSTALL, 4, (5, 6), 9, bytes.fromhex("abcd"), names_files)
    payload = step_payload(step)
    assert bytes.fromhex(first_byte + AFTER_THE_STEP) == payload.body
    assert step == read_step(payload.body)
    assert install_in(payload.kind, payload.body)
