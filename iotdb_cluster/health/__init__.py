"""The health checks, which produce one list of problems for `status`, the console, the metrics and the alerts.

Nodes report facts, and only this package judges them. `checks.py` has the table of all kinds of problem, and says how
to add one.
"""
