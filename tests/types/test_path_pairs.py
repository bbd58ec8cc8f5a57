import pytest

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.types.path_pairs import Counterparts, PathPair, pairs_covering


def database_of(path):
    return ".".join(path.split(".")[:2])


@pytest.mark.parametrize(
    ("series", "expected"),
    [
        ({"root.a.d.v": "root.a.e.v"}, {"root.a.d.v": "root.a.e.v"}),
        ({"root.a.d.v": "root.a.e.v", "root.a.d.d": "root.a.e.d"}, {"root.a.d.*": "root.a.e.*"}),
        ({"root.a.d.v": "root.a.d.w", "root.a.w.v": "root.a.w.w"}, {"root.a.*.v": "root.a.*.w"}),
        ({"root.a.d.v": "root.b.h.d.w", "root.a.e.v": "root.b.h.e.w"}, {"root.a.*.v": "root.b.h.*.w"}),
        (
            {"root.a.d.v": "root.a.e.v", "root.b.d.v": "root.b.e.v", "root.a.d.m.`*`": "root.a.e.m.`*`"},
            {"root.a.d.v": "root.a.e.v", "root.b.d.v": "root.b.e.v", "root.a.d.m.`*`": "root.a.e.m.`*`"},
        ),
    ],
)
def test_few_patterns_lead_from_each_series_to_its_counterpart(series, expected):
    pairs = pairs_covering(series.items(), "", database_of)
    assert expected == {pair.old: pair.new for pair in pairs}
    counterparts = Counterparts(pairs)
    for old, new in series.items():
        assert [(new, True)] == [(one.path, one.is_new) for one in counterparts.of(old)]
        assert [(old, False)] == [(one.path, one.is_new) for one in counterparts.of(new)]
    assert [] == list(counterparts.of("root.a.d.v.below"))


@pytest.mark.parametrize("new", ["root.a.e.v", "root.a.e.**", ""])
def test_both_paths_need_the_same_wildcards(new):
    with pytest.raises(MalformedInput):
        PathPair("root.a.d.*", new).check()
