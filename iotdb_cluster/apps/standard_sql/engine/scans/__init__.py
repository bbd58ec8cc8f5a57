"""Reads rows or partial aggregates of a table from the nodes, as Arrow batches. The pushdown chooses what to read."""
