"""Measures work by counting calls. Unlike a time, the count is the same on a busy machine."""

import sys
from collections.abc import Callable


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
    sys.setprofile(note)
    try:
        work()
    finally:
        sys.setprofile(before)
    return count
