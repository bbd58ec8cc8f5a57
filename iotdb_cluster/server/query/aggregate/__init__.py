"""Computes aggregates: where the points are stored if possible, otherwise from rows.

A *partial aggregate* is a count, sum, minimum or similar value of some points, which can be combined with that of other
points. A *call* is one use of an aggregate function in a statement. A *grid* is a sequence of equally long time
windows. A *scan* is a request that reads or aggregates many devices at once, on this node or another one.
"""
