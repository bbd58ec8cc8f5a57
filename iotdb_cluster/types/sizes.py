"""Units of size."""

MIB = 1024 * 1024
"""The unit of the settings that end with `_mb`."""
