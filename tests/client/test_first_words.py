"""The first words of a statement tell a session which settings it must repeat after a new login."""

import pytest

from iotdb_cluster.client.base_session import first_words


@pytest.mark.parametrize("sql", ["set time_zone", "/* a */ SET /* b */ TIME_ZONE", "SET -- b\nTIME_ZONE='UTC'"])
def test_comments_before_either_word_are_skipped(sql):
    assert ("SET", "TIME_ZONE") == first_words(sql)
