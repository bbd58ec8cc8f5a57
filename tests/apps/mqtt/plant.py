"""A subscriber without a broker, which writes to a real node as a user who can only write."""

import itertools
from dataclasses import replace

from iotdb_cluster.apps.mqtt.decoder import Decoder
from iotdb_cluster.apps.mqtt.mapping import Mapping
from iotdb_cluster.apps.mqtt.sinks import ClusterSink
from tests.apps.mqtt.messages import NOW_NS, message

NOW_MS = NOW_NS // 10**6
_NUMBERS = itertools.count()


class Plant:
    """A prefix of its own, and a subscriber without a broker. The message number n arrives in the millisecond n."""

    def __init__(self, root, collector, database="root.p", mapping=None):
        self.prefix = f"{database}.n{next(_NUMBERS)}"
        self.mapping = replace(mapping or Mapping(database), prefix=self.prefix)
        self._root, self._collector = root, collector
        self._arrivals = itertools.count(NOW_NS, 10**6)
        self.restart()

    def restart(self):
        self._sink = ClusterSink(self._collector, self.prefix)
        self._decoder = Decoder(
            self.mapping, self._collector.precision, self._sink.find_text_series, self._sink.read_stored
        )

    def arrived(self, *pairs):
        return [message(payload, topic, at_ns=next(self._arrivals)) for topic, payload in pairs]

    def store(self, messages):
        return self._sink.store(messages, self._decoder.decode(messages)).remarks

    def points(self):
        """The values of each series below the prefix, by the number of their message."""
        with self._root.query(f"SELECT ** FROM {self.prefix}") as result:
            names = [each.removeprefix(f"{self.prefix}.").replace("`", "") for each in result.columns]
            rows = list(result)
        return {
            name: {row[0] - NOW_MS: row[at] for row in rows if row[at] is not None} for at, name in enumerate(names, 1)
        }
