"""Writes the results of a query into series, for SELECT INTO and for continuous queries."""
