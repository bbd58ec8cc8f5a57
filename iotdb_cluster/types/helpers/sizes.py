"""Sizes in bytes."""

MIB = 1024 * 1024
"""The unit of the settings that end with `_mb`."""

CALL_BYTES = 768 * 1024
"""The rows in one request of a restore, a merge or a pipe take at most this. It fits the least `frame_max_mb`."""
