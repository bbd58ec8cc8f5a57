"""Exempts the objects that imports create from garbage collection."""

import gc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def lasting_objects() -> Iterator[None]:
    """Pause the garbage collector, and exempt all objects that exist at the end from its later runs.

    Imports create hundreds of thousands of objects that live as long as the process. The collector would look at them
    again and again while their number grows, and once more when the process exits.
    """
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        if was_enabled:
            gc.enable()
