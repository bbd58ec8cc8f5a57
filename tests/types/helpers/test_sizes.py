"""All text for people counts bytes in steps of 1,024."""

import pytest

from iotdb_cluster.types.helpers.sizes import GIB, MIB, size_text

TEXTS = {
    0: "0 bytes",
    1: "1 byte",
    1_023: "1,023 bytes",
    1_024: "1.0 kB",
    MIB - 1: "1.0 MB",
    1_000 * MIB: "1,000.0 MB",
    73_766_000_000: "68.7 GB",
    2_000 * 1_024 * GIB: "2,000.0 TB",
}


@pytest.mark.parametrize(("size_bytes", "text"), TEXTS.items())
def test_a_size_has_the_largest_unit_that_it_fills(size_bytes, text):
    assert text == size_text(size_bytes)
