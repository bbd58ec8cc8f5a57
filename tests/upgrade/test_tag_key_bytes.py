"""The numbers that check tag keys, which nodes of different releases must share. Never change them."""

from iotdb_cluster.cluster.metagroup.databases.tag_keys import TagKeys


def test_the_version_of_tag_keys():
    keys = TagKeys().after(("root.a.cpu", ("hall", "host")))
    assert (50330548483319248, 49137795990131120) == (TagKeys().version, keys.version)
