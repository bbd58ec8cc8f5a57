"""Tag keys that grow step by step equal those that were read whole, and a step costs no visit of the older ones."""

from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.cluster.metagroup.databases.tag_keys import TagKeys
from tests.counting import calls_in

claims = st.tuples(
    st.sampled_from(["root.a", "root.a.m", "root.a.n", "root.b.m"]),
    st.lists(st.sampled_from("xy"), max_size=3).map(tuple),
)


def figures(keys):
    return keys.entries, keys.version, keys.size_bytes


@given(st.lists(st.lists(claims, max_size=4), max_size=5))
def test_a_copy_inherits_the_right_version_and_size(steps):
    keys = TagKeys()
    for step in steps:
        keys = keys.after_claims(step)
        assert figures(TagKeys(tuple(sorted(keys.entries)))) == figures(keys)
        assert all(keys.has(path, len(own)) for path, own in step)


def test_a_step_takes_no_call_for_each_older_measurement():
    keys = TagKeys().after_claims((f"root.a.m{number}", ("k",)) for number in range(5_000))
    figures(keys)
    assert calls_in(lambda: figures(keys.after_claims([("root.a.m1x", ("k",)), ("root.a.z", ("k",))]))) < 200
