"""Reads columns of strings as dates, times and values."""
