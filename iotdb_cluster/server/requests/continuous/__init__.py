"""Computes the windows of continuous queries, and expires the databases that they read.

`run` is one run of a query, and `guarded_expiry` is one round of expiry. The controllers in `controllers/retention`
decide when these are due.
"""
