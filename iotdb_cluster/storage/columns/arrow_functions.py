"""Calls Arrow's functions without loading `pyarrow.compute`.

That module has the same names. But it builds hundreds of functions when it loads, which slows each start.
"""

try:
    from pyarrow._compute import CastOptions, SetLookupOptions, TakeOptions, call_function
except ImportError:
    from pyarrow.compute import CastOptions, SetLookupOptions, TakeOptions, call_function

__all__ = ["CastOptions", "SetLookupOptions", "TakeOptions", "call_function"]
