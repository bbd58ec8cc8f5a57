"""Items belong together if they have a common key, directly or through other items."""

from iotdb_cluster.types.helpers.connected_sets import connected_sets


def test_a_later_item_connects_two_sets_and_all_keep_their_order():
    expected = [(["x"], {"x"}), (["ab", "cd", "a", "bc"], set("abcd"))]
    assert expected == connected_sets(["ab", "cd", "x", "a", "bc"], iter)


def test_an_item_without_keys_stays_alone():
    assert [([""], set()), (["a"], {"a"}), ([""], set())] == connected_sets(["", "a", ""], iter)
