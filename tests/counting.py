"""Measures work by counting calls or lines. Unlike a time, the count is the same on a busy machine."""

import gc
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager


@contextmanager
def without_garbage_collection() -> Iterator[None]:
    """A collection runs the finalizers of earlier work, and a callback of Hypothesis. A count must leave those out."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


def calls_in(work: Callable[[], object]) -> int:
    """The calls of Python and C functions that `work` makes in this thread.

    Work inside one C function, such as the search of a regular expression, counts once. To catch a quadratic cost
    there, choose an input so large that the test would run into its time-out.
    """
    count = 0

    def note(frame, event, argument):
        nonlocal count
        count += event in ("call", "c_call")

    before = sys.getprofile()
    with without_garbage_collection():
        sys.setprofile(note)
        try:
            work()
        finally:
            sys.setprofile(before)
    return count


def lines_in(work: Callable[[], object]) -> int:
    """The lines of Python that `work` runs in this thread. Those in a loop count once for each round."""
    count = 0

    def note(frame, event, argument):
        nonlocal count
        count += event == "line"
        return note

    before = sys.gettrace()
    with without_garbage_collection():
        sys.settrace(note)
        try:
            work()
        finally:
            sys.settrace(before)
    return count
