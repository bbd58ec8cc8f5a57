"""Dates, time zones and their clock changes."""
