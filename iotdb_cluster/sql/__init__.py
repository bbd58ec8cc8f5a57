"""Parses SQL statements of both dialects into frozen dataclasses. `rules.py` has the differences of meaning."""
