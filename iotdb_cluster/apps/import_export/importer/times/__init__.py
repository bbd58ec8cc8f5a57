"""Finds the columns of a file that have its times, and their format and zone."""
