"""Every step of the original's transcripts, on one node and on three of which each keeps two thirds of the data.

`SANE` has what a server in good order answers where the original misbehaves (docs/internals/wire/client-2020.md).
"""

import pytest

from tests.nodes.rig import CALM, new_nodes, one_node, running
from tests.nodes.sql_player import SqlPlayer, code_of
from tests.nodes.transcripts import scenarios
from tests.sql.reading import WORKS_HERE

RECORDED_ZONE = "+08:00"
SCENARIOS = {scenario["name"]: scenario for scenario in scenarios()}
STEPS = {
    name: [step for step in scenario["steps"] if step["args"].get("statement") not in WORKS_HERE]
    for name, scenario in SCENARIOS.items()
}
"""Without the statements that the original refuses and this project carries out: later steps count on the refusal."""

PLAYED = list(SCENARIOS)
"""In the order in which they were recorded: what one of them leaves behind, a later one may meet."""

EXACT = [[1, 0.125, 0.125], [2, 1e30, 1e300], [3, -0.0, -0.0], [4, float("nan"), float("inf")]]

SANE = {
    "setTimeZone asks for no session": {"code": 601},
    "an empty row is accepted": {"code": 400},
    "without WHERE only times up to 0 are deleted": {"rows": []},
    "DELETE without WHERE deletes only up to time 0": {"rows": []},
    "taken as time < 5": {"code": 401},
    "aggregation over a value and a time condition fails": {"rows": [[0, 2, 40]]},
    "LIMIT and OFFSET are ignored for GROUP BY time": {"rows": [[5, 5], [10, 0]]},
    "no row where a row with null would do": {"rows": [[15, None]]},
    "several functions with GROUP BY DEVICE mix up their types": {
        "rows": [[0, "root.dev.d1", 3, 3], [0, "root.dev.d2", 2, 40]]
    },
    "DISABLE ALIGN with a value condition fails": {"rowsByColumn": [[[4, 4], [5, 5], [6, 6], [7, 7]], []]},
    "a literal is read with the offset the zone has today, not at that date": {"rows": [[1562141106000, 7]]},
    "units below the precision count as the precision": {"code": 401},
    "one measurement name has one type, encoding and compression in a whole storage group": {"code": 200},
    "FLOAT and DOUBLE read from memory are rounded to two decimals through a 64-bit integer": {"rows": EXACT},
    "a row that fails half-way leaves its first values behind": {"rows": []},
}
"""By the oddity of a step."""

ALSO = {
    ("session", "cancelOperation"): {"code": 601},
    # What has expired is gone, on every replica alike; in the original it comes back as long as its file is there.
    ("ttl", "SELECT count(s1) FROM root.tl.d"): {"rows": [[0, 1]]},
    ("ttl", "SELECT s1 FROM root.tl.d WHERE time < 100000"): {"rows": [[4000, 4]]},
    ("paging", "cancelOperation"): {"code": 200},
    ("fill", "SELECT i FROM root.fl.d WHERE time = 5 FILL(int32[linear])"): {"rows": [[5, None]]},
    ("errors", "INSERT INTO root.err.d(timestamp,s1) VALUES(1,2,3)"): {"code": 400},
    ("odd", "DELETE FROM root.odd.d1.s1 WHERE s1 < 11"): {"code": 401},
    # The original tells a user without any right whether a series exists.
    ("users", "SELECT * FROM root.usr"): {"code": 602},
    # Its next steps fetch what the original, which has lost the rows behind the first page, does not have.
    ("nonalign", "fetchResults"): {"hasResultSet": (True, False)},
}
"""Where no step is marked, but this project's answer is another one: by scenario, and call or statement."""


def sane_in(scenario):
    """Whether an answer that the original did not give is the one that is right."""

    def is_sane(step, found):
        wanted = SANE.get(step.get("oddity")) or {}
        said = step["args"].get("statement")
        wanted = ALSO.get((scenario, said)) or ALSO.get((scenario, step["call"])) or wanted
        return bool(wanted) and all(_is(found, name, value) for name, value in wanted.items())

    return is_sane


def _is(found, name, value):
    if name == "code":
        return code_of(found) == value
    if name == "hasResultSet":
        return found.get(name) in value
    if name == "rows" and value is EXACT:
        return [[repr(cell) for cell in row[2:]] for row in found[name]] == [
            [repr(float(cell)) for cell in row[2:]] for row in value
        ]
    return found.get(name) == value


def differences_at(node):
    """The scenarios were recorded one after the other on one server, and later ones see what earlier ones left."""
    found = {}
    for name in PLAYED:
        with SqlPlayer(node, sane_in(name)) as player:
            found[name] = list(player.differences(STEPS[name]))
    return {name: differences for name, differences in found.items() if differences}


@pytest.mark.slow
def test_one_node_answers_as_the_original_does_or_better(tmp_path):
    with one_node(tmp_path, time_zone=RECORDED_ZONE) as node:
        assert {} == differences_at(node)


@pytest.mark.long
@pytest.mark.slow
def test_a_node_of_three_answers_as_the_original_does_or_better(tmp_path):
    """It has no replica of a third of what it is asked for."""
    with running(new_nodes(tmp_path, 3, replica_num=2, time_zone=RECORDED_ZONE, **CALM)) as nodes:
        assert {} == differences_at(nodes[0])
