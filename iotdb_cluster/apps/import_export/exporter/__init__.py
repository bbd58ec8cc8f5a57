"""Writes results and series to files."""
