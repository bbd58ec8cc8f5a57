"""A long response is encoded in steps, between which the other threads of the gateway run."""

import json

from iotdb_cluster.apps.gateway import result_formats
from iotdb_cluster.apps.gateway.result_formats import LongJsonResponse


def test_no_step_encodes_more_than_its_number_of_values(monkeypatch):
    monkeypatch.setattr(result_formats, "JSON_STEP_VALUES", 3)
    counts, json_items = [], result_formats.json_items
    monkeypatch.setattr(result_formats, "json_items", lambda values: counts.append(len(values)) or json_items(values))
    content = {"names": ['"°C"', "b"], "times": None, "columns": [[1.5, None] * 5, []], "is_cut": False, "none": {}}
    assert content == json.loads(LongJsonResponse(content).body)
    assert (3, 3) == (max(counts), counts.count(3))
