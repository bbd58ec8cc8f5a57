"""Parses SQL statements of both dialects into frozen dataclasses. `rules.py` has the differences of meaning.

It runs no statement, and may import only the shared modules, such as `types`.
"""
