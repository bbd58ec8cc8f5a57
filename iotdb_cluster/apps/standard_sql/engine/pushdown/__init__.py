"""Lets the nodes do a part of a query: choose columns and rows, aggregate, or stop at a limit.

A scan may return more rows than the query needs, but never fewer. A condition leaves the query only if the scan applies
it exactly. So each rule here applies only to forms that it knows, and anything else reads all rows.
"""
