"""A `cached_property` that never waits for another thread. Delete it when the minimum version of Python is 3.12."""

import functools
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    cached_property = functools.cached_property  # noqa: TID251
else:

    class cached_property(functools.cached_property):  # noqa: TID251
        """Behaves as in Python 3.12: two threads may both compute the value of one object.

        Python 3.11 has one lock for all objects of the class. A small request would wait there for the property of a
        large one, such as its decompressed body.
        """

        def __get__(self, instance, owner=None):
            if instance is None:
                return self
            return instance.__dict__.setdefault(self.attrname, self.func(instance))
