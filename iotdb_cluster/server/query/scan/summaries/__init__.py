"""Builds summaries, and computes aggregates from them. Both use the aggregation code of scans.

A summary holds precomputed totals, and often hourly statistics, for each series in a time range of a database.

Their files are in `storage.timeseries.summaries`, because the readers of a store also use them to skip data files.
"""
