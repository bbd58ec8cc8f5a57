"""Operators: streams of batches that filter, compute, sort, limit, merge and fill rows."""
