"""Parses SQL statements of both dialects into frozen dataclasses.

The *current dialect* is the SQL of today's Apache IoTDB, and the *2020 dialect* is that of IoTDB 0.10. `rules.py` lists
how their meanings differ. A *strict* session is one of a client of IoTDB 0.10: it uses the 2020 dialect, and may not
use the clauses that were added later, with a few exceptions such as SET CONSISTENCY LEVEL.

This package runs no statement, and may import only the shared modules, such as `types`.
"""
