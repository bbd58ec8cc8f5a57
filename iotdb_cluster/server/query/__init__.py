"""Reads series for queries: SELECT, SHOW and EXPLAIN.

Each package imports only those after it: `show`, `plan`, `fragments`, `aggregate`, `scan`, `remote`, `operators`,
`functions`.
"""
