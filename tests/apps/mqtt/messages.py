"""Messages without a broker, and what `--dry-run` prints for them."""

from dataclasses import replace
from datetime import UTC

from iotdb_cluster.apps.mqtt.decoder import Decoder
from iotdb_cluster.apps.mqtt.dry_run import PrintingSink
from iotdb_cluster.apps.mqtt.mapping import Mapping
from iotdb_cluster.apps.mqtt.message import Message
from iotdb_cluster.types.precision import Precision

NOW_NS = 1_800_000_000 * 10**9
NOW = "2027-01-15T08:00:00.000Z"
THEN = "2023-11-14T22:13:20.000Z"
"""The second 1,700,000,000."""


def message(payload, topic="hall/a", *, at_ns=NOW_NS, is_retained=False):
    data = payload if isinstance(payload, bytes) else payload.encode()
    return Message(topic, data, at_ns, is_retained)


def printed(*messages, prefix="root.p", **mapping):
    """All lines but the notices."""
    return [line for line in _lines(messages, prefix, mapping) if not line.startswith("note: ")]


def notices(*messages, prefix="root.p", **mapping):
    return [line for line in _lines(messages, prefix, mapping) if line.startswith("note: ")]


def _lines(messages, prefix, options):
    lines, mapping = [], Mapping(prefix, **options)
    sink = PrintingSink(replace(mapping, zone=UTC), lines.append)
    sink.store(messages, Decoder(mapping, Precision.MS, sink.find_text_series).decode(messages))
    return [" ".join(line.partition(" -> ")[2].split()) for line in lines]
