"""A node of 0.12.0 says only in words what later reports have fields for."""

import json

from iotdb_cluster.types.status.report import Report
from tests.client.changing_cluster import report

WORDS = {"obstacle": "run the statement ACCEPT REPLACEMENT", "waits_for": {"b:1": "no answer yet: x", "c:1": "refused"}}


def test_the_words_decide_only_if_the_fields_are_missing():
    sent = json.loads(report([], **WORDS).to_json())
    new = Report.from_json(json.dumps(sent))
    del sent["awaits_confirmation"], sent["silent_seeds"]
    old = Report.from_json(json.dumps(sent))
    assert [(False, ()), (True, ("b:1",))] == [(each.awaits_confirmation, each.silent_seeds) for each in (new, old)]
