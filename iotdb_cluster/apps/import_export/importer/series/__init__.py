"""Chooses the type and the unit of each series that a file fills."""
