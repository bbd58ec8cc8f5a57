"""Timestamps that pandas has made of numbers in another unit would overwrite each other."""

from datetime import UTC

import pandas as pd
import pytest

from iotdb_cluster.client.tables.time_columns import times_of
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.precision import Precision

NUMBERS = [1_700_000_000_000, 1_700_000_060_000]


def test_milliseconds_as_nanoseconds_are_refused_and_the_advice_works():
    with pytest.raises(ValueRefused, match=r"January 1970.*unit='ms', utc=True"):
        times_of("time", pd.to_datetime(NUMBERS), UTC, Precision.MS)
    assert NUMBERS == times_of("time", pd.to_datetime(NUMBERS, unit="ms", utc=True), UTC, Precision.MS).tolist()


def test_a_recording_that_counts_from_zero_passes():
    """Its second 1.5 is the number 1,500,000,000, which as seconds would be recent."""
    elapsed = pd.to_datetime([0, 1_500_000_000, 3_000_000_000])
    assert [0, 1_500, 3_000] == times_of("time", elapsed, UTC, Precision.MS).tolist()
