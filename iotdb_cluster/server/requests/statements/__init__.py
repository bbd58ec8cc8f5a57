"""Executes SQL statements: queries, and changes of data, schema and accounts."""
