"""Gives each name in a query its meaning, once, by PostgreSQL's rules (docs/internals/standard-sql.md, "Names").

DuckDB has other rules: it ignores the case of quoted names, and prefers an alias in more places. So it gets a tree in
which no rule can matter. In that *resolved* tree:

- Each relation in a FROM has an alias, and each WITH query a name, that nothing else in the statement has.
- The columns of a relation have different names, even if their case is ignored.
- Each column is written with the alias of its relation, and with the exact name that it has there.
- ORDER BY, GROUP BY and DISTINCT ON mean a selected column only by its position.
- Stars, USING, NATURAL and the names of whole rows are written out. Only `SELECT table.*` stays as the outermost query.

The exceptions are names that are left to DuckDB, such as those of PIVOT. `resolve_names` then returns False.
"""
