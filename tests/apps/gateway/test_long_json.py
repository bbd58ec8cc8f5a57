"""A long response is encoded in steps, between which the other threads of the gateway run."""

import json

from iotdb_cluster.apps.gateway import result_formats
from iotdb_cluster.apps.gateway.result_formats import LongJsonResponse


def test_no_step_encodes_much_more_than_its_share(monkeypatch):
    monkeypatch.setattr(result_formats, "JSON_STEP_SIZE", 4)
    steps, dumps = [], result_formats._dumps
    monkeypatch.setattr(result_formats, "_dumps", lambda value: steps.append(dumps(value)) or steps[-1])
    columns = [[1.5, None] * 50, [], ['"°C"\n' * 50, "", "a"] * 3]
    content = {"names": ["a", "b", "c"], "times": None, "columns": columns, "is_cut": False, "none": {}}
    assert content == json.loads(LongJsonResponse(content).body)
    assert columns[2] == json.loads(f"[{result_formats.json_items(columns[2])}]")
    assert [columns[2][:1]] == json.loads(LongJsonResponse([columns[2][:1]]).body)
    assert max(map(len, steps)) < 25
