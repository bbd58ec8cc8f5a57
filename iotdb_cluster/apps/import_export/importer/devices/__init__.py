"""Finds the device to which each row of a file belongs."""
