"""Patterns of today's clients: `*` is one node, `**` one or more."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.errors import PathIllegal
from iotdb_cluster.types.patterns import Pattern


@pytest.mark.parametrize(
    ("pattern", "matched", "not_matched"),
    [
        ("root.a.b", ["root.a.b"], ["root.a", "root.a.b.c"]),
        ("root.a.*", ["root.a.b"], ["root.a", "root.a.b.c"]),
        ("root.a.**", ["root.a.b", "root.a.b.c"], ["root.a", "root.b.c"]),
        ("root.**.s", ["root.a.s", "root.a.s.s"], ["root.s", "root.a.t"]),
        ("root.a.d*.s*1", ["root.a.d.s1", "root.a.d7.speed1"], ["root.a.e.s1", "root.a.d.s12", "root.a.d.1"]),
        ("root.a.`b.*`", ["root.a.`b.*`"], ["root.a.b", "root.a.`b.c`"]),
    ],
)
def test_a_pattern_matches_what_it_names_and_nothing_below(pattern, matched, not_matched):
    parsed = Pattern.of_statement(pattern)
    assert [True] * len(matched) == [parsed.matches(path) for path in matched]
    assert [False] * len(not_matched) == [parsed.matches(path) for path in not_matched]


@pytest.mark.parametrize("text", ["", "a.b", "root..b", "root.`a"])
def test_what_can_match_nothing_is_refused(text):
    with pytest.raises(PathIllegal):
        Pattern.of_statement(text)


def matches_by_definition(wanted, nodes):
    if not wanted or not nodes:
        return not wanted and not nodes
    if wanted[0] == "**":
        return any(matches_by_definition(wanted[1:], nodes[taken:]) for taken in range(1, len(nodes) + 1))
    return wanted[0] in ("*", nodes[0]) and matches_by_definition(wanted[1:], nodes[1:])


@given(st.lists(st.sampled_from(["a", "b", "*", "**"]), max_size=6), st.lists(st.sampled_from("ab"), max_size=7))
def test_any_number_of_wildcards_matches_by_definition(wanted, nodes):
    pattern, path = Pattern.of_statement(".".join(["root", *wanted])), ".".join(["root", *nodes])
    assert matches_by_definition(wanted, nodes) == pattern.matches(path)
    assert not pattern.matches(path) or Pattern.parse(pattern.wide).matches(path)


def test_many_wildcards_take_no_longer_than_the_path():
    pattern = Pattern.of_statement(".".join(["root", *["**", "*a*a*a*a*a*a*a*a*"] * 30]))
    assert not pattern.matches(".".join(["root", *["a" * 30] * 62, "b"]))
