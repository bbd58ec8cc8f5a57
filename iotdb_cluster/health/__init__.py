"""The health checks, which produce one list of problems for every place that shows the health of a cluster.

Nodes report facts, and only this package judges them. `checks.py` has the table of all kinds of problem, and says how
to add one.
"""
