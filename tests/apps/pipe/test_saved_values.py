"""The files in which `pipe --overwrite` saves the values that it replaces."""

from types import SimpleNamespace

import pyarrow.parquet

from iotdb_cluster.apps.pipe.saved_values import SavedValues
from iotdb_cluster.types.precision import Precision
from tests.apps.pipe.samples import ROWS, TARGET

CENTRE = SimpleNamespace(database=TARGET, precision=Precision.MS)


def save_in_a_new_run(directory, rows):
    saved = SavedValues(directory, CENTRE)
    saved.check_directory()
    saved.add_rows(rows)
    saved.flush()


def test_a_repeated_run_keeps_the_values_that_the_first_one_has_saved(tmp_path):
    save_in_a_new_run(tmp_path, ROWS)
    save_in_a_new_run(tmp_path, ROWS.of_devices(0, 1))
    row_counts = {path.name: pyarrow.parquet.read_metadata(path).num_rows for path in tmp_path.iterdir()}
    assert {"values-000001.parquet": 5, "values-000002.parquet": 2} == row_counts
