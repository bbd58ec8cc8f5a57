"""Lets the nodes do a part of a query: choose columns, devices and times, aggregate, or find the newest rows.

A scan may return more rows than the query needs, because DuckDB still tests all conditions. It must never return fewer.
So each rule here applies only to forms that it knows, and anything else reads all rows.
"""
