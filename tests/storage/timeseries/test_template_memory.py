"""A set of measurements that no device has any more takes no memory."""

import weakref

from iotdb_cluster.storage.timeseries.schema.templates import NO_MEASUREMENTS, Templates
from iotdb_cluster.types.schema import DataType, Measurement


def test_the_latest_template_is_freed_with_its_last_device():
    templates = Templates()
    template = templates.with_more(NO_MEASUREMENTS, (Measurement("s", DataType.DOUBLE),)).template
    templates.add_user(template)
    templates.remove_user(template)
    reference = weakref.ref(template)
    del template
    assert reference() is None
