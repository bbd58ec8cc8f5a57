"""Released clients recognise a stopped query, and a warning, by its words. So these words never change."""

from iotdb_cluster.errors import WARNING
from iotdb_cluster.types.messages.stopped_queries import QUERY_KILLED, QUERY_TIMEOUT


def test_the_words_are_those_of_the_releases():
    assert ("query_timeout_ms", "KILL QUERY stopped this query", "warning: ") == (QUERY_TIMEOUT, QUERY_KILLED, WARNING)
